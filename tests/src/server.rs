//! A real server process, with a port and a folder of its own, that ends with its fixture.

mod builder;
mod certificates;
mod folder;
mod haproxy;
mod journal;
mod twemproxy;

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use redis::{ConnectionAddr, IntoConnectionInfo as _, RedisConnectionInfo};
use rustix::process::Signal;
use tempfile::TempDir;

pub use self::builder::{Builder, free_port};
pub use self::certificates::Certificates;
pub use self::haproxy::Haproxy;
use self::journal::{Journal, Start};
pub use self::twemproxy::Twemproxy;
use crate::binaries::{Binary, Missing};
use crate::{HANG_TIMEOUT, process};

/// A server that could not be started.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no such server here.
    #[error(transparent)]
    Missing(#[from] Missing),
    /// The system would not let it run.
    #[error("starting a server: {0}")]
    Io(#[from] io::Error),
    /// The server ended, or was not ready in time.
    #[error("the server did not come up; its log:\n{log}")]
    NotReady {
        /// The server's log.
        log: String,
    },
}

/// Where it listens.
#[derive(Clone, Copy, Debug)]
struct Ports {
    plain: u16,
    tls: Option<u16>,
}

/// A running (or stopped, paused, killed) server.
#[derive(Debug)]
pub struct Server {
    config: Builder,
    binary: PathBuf,
    child: Child,
    ports: Ports,
    dir: TempDir,
    journal: Journal,
}

impl Server {
    /// Redis 6.2.
    pub fn redis62() -> Builder {
        Builder::new(Binary::Redis62)
    }

    /// Redis 7.
    pub fn redis7() -> Builder {
        Builder::new(Binary::Redis7)
    }

    /// Redis 8.4 or later.
    pub fn redis8() -> Builder {
        Builder::new(Binary::Redis8)
    }

    /// Valkey 9.
    pub fn valkey9() -> Builder {
        Builder::new(Binary::Valkey9)
    }

    /// Apache Kvrocks. It takes none of the builder's settings.
    pub fn kvrocks() -> Builder {
        Builder::new(Binary::Kvrocks)
    }

    /// The URL for clients, with the default user's password if there is one.
    #[must_use]
    pub fn url(&self) -> String {
        match &self.config.password {
            Some(password) => format!("redis://:{password}@127.0.0.1:{}/", self.port()),
            None => format!("redis://127.0.0.1:{}/", self.port()),
        }
    }

    /// The URL of its unix socket.
    ///
    /// # Panics
    ///
    /// If it was started without [`Builder::unix_socket`].
    #[must_use]
    pub fn unix_url(&self) -> String {
        assert!(self.config.unix_socket, "started without a unix socket");
        let path = self.dir.path().join("socket");
        match &self.config.password {
            Some(password) => format!("redis+unix://{}?pass={password}", path.display()),
            None => format!("redis+unix://{}", path.display()),
        }
    }

    /// The port for clients that speak TLS.
    ///
    /// # Panics
    ///
    /// If it was started without [`Builder::tls`].
    #[must_use]
    pub fn tls_port(&self) -> u16 {
        self.ports.tls.expect("started without TLS")
    }

    /// The URL for clients that speak TLS.
    ///
    /// # Panics
    ///
    /// If it was started without [`Builder::tls`].
    #[must_use]
    pub fn tls_url(&self) -> String {
        let port = self.tls_port();
        match &self.config.password {
            Some(password) => format!("rediss://:{password}@127.0.0.1:{port}/"),
            None => format!("rediss://127.0.0.1:{port}/"),
        }
    }

    /// The port by which the nodes of a cluster know it: that for TLS, if they speak it among themselves.
    #[must_use]
    pub fn cluster_port(&self) -> u16 {
        self.ports.tls.filter(|_| self.config.tls_cluster).unwrap_or(self.ports.plain)
    }

    /// The TCP port on 127.0.0.1.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.ports.plain
    }

    /// The address that it listens on.
    #[must_use]
    pub fn addr(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port()).into()
    }

    /// The process, which [`restart`](Self::restart) replaces.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Its configuration file, which it reads again at a restart. Its data lies beside that file.
    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir.path().join("server.conf")
    }

    /// All that it printed, over all restarts.
    #[must_use]
    pub fn log(&self) -> String {
        self.journal.text()
    }

    /// Returns whether it has ended without a call of [`stop`](Self::stop) or [`kill`](Self::kill).
    pub(crate) fn has_died(&self) -> bool {
        process::is_zombie(&self.child)
    }

    /// A plain blocking RESP2 connection of the default user, for assertions.
    ///
    /// # Panics
    ///
    /// If the server can't be reached within 10 s.
    #[must_use]
    pub fn cli(&self) -> redis::Connection {
        let mut settings = RedisConnectionInfo::default().set_skip_set_lib_name();
        if let Some(password) = &self.config.password {
            settings = settings.set_password(password);
        }
        let open = || {
            let info = ConnectionAddr::Tcp("127.0.0.1".into(), self.port())
                .into_connection_info()?
                .set_redis_settings(settings.clone());
            let connection =
                redis::Client::open(info)?.get_connection_with_timeout(HANG_TIMEOUT)?;
            // A paused server must fail the test, not hang it.
            connection.set_read_timeout(Some(HANG_TIMEOUT))?;
            Ok::<_, redis::RedisError>(connection)
        };
        let began = Instant::now();
        loop {
            let error = match open() {
                Ok(connection) => return connection,
                Err(error) => error,
            };
            // A sentinel that changes a server's role closes all its connections, including one
            // that is just logging in.
            let was_closed = error.is_connection_dropped() && !error.is_connection_refusal();
            let may_reconnect = was_closed && began.elapsed() < HANG_TIMEOUT;
            assert!(may_reconnect, "connecting to the server: {error}");
        }
    }

    /// Fills the server, until it has evicted every key that its policy allows. It then has room
    /// again. A node of a cluster must have such a key.
    ///
    /// # Panics
    ///
    /// If the server does not answer, or has no limit.
    pub fn evict_all(&self) {
        let mut cli = self.cli();
        // A node of a cluster may refuse this key.
        _ = redis::cmd("SETEX").arg(("cached", 600, "v")).exec(&mut cli);
        let info: redis::InfoDict = redis::cmd("INFO").query(&mut cli).expect("INFO");
        let limit = info.get("maxmemory").filter(|it| *it > 0).expect("a limit");
        let policy: String = info.get("maxmemory_policy").expect("a policy");
        crate::real_time::wait_until("the eviction", || {
            // A command's arguments count as used memory, and this one needs no key of the node.
            _ = redis::cmd("SELECT").arg(vec![b'x'; limit]).exec(&mut cli);
            let keys = redis::cmd("INFO").arg("keyspace").query::<String>(&mut cli).expect("INFO");
            !keys.contains("db0") || (policy.starts_with("volatile") && keys.contains("expires=0"))
        });
    }

    /// Empties all its databases.
    ///
    /// # Panics
    ///
    /// If the server can't be reached or refuses.
    pub fn flush(&self) {
        redis::cmd("FLUSHALL").exec(&mut self.cli()).expect("FLUSHALL");
    }

    /// Ends it gracefully (SIGTERM), and waits until it has ended.
    ///
    /// # Panics
    ///
    /// If it takes more than 10 s.
    pub fn stop(&mut self) {
        self.end_by(Signal::TERM);
    }

    /// Ends it as a crash does (SIGKILL), and waits until it is gone.
    ///
    /// # Panics
    ///
    /// If it takes more than 10 s.
    pub fn kill(&mut self) {
        self.end_by(Signal::KILL);
    }

    /// Stops the process in its tracks (SIGSTOP): connections stay open, nothing answers.
    ///
    /// # Panics
    ///
    /// If the process is gone.
    pub fn pause(&self) {
        process::signal(self.pid(), Signal::STOP).expect("pausing the server");
    }

    /// Lets a paused process go on (SIGCONT).
    ///
    /// # Panics
    ///
    /// If the process is gone.
    pub fn resume(&self) {
        process::signal(self.pid(), Signal::CONT).expect("resuming the server");
    }

    /// Starts it again on the same port and folder, stopping it first if it still runs.
    ///
    /// # Errors
    ///
    /// [`Error`] if it does not come up.
    pub fn restart(&mut self) -> Result<(), Error> {
        self.stop();
        let child = start(&self.config, &self.binary, self.ports, &self.dir, &self.journal)?;
        self.child = child.ok_or_else(|| Error::NotReady { log: self.log() })?;
        Ok(())
    }

    /// Kills it, and starts it again without data. Even with `save ""`, a server loads the snapshot of a replica's last full
    /// synchronization.
    ///
    /// # Errors
    ///
    /// [`Error`] if it does not come up.
    pub fn restart_empty(&mut self) -> Result<(), Error> {
        self.kill();
        match fs::remove_file(self.dir.path().join("dump.rdb")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => self.restart(),
        }
    }

    fn end_by(&mut self, signal: Signal) {
        if !matches!(self.child.try_wait(), Ok(None)) {
            return;
        }
        // Redis discards a SIGTERM while it writes its first AOF, as after a replica's full sync.
        let ended = (0..HANG_TIMEOUT.as_secs()).any(|_| {
            process::signal(self.pid(), signal)
                .and_then(|()| process::wait(&mut self.child, Duration::from_secs(1)))
                .expect("ending the server")
        });
        assert!(ended, "the server is still there after {HANG_TIMEOUT:?}");
    }
}

impl Drop for Server {
    #[expect(clippy::print_stderr, reason = "a failed test's reader needs the server's side")]
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let log = self.log();
            let skip = log.lines().count().saturating_sub(40);
            let tail: Vec<&str> = log.lines().skip(skip).collect();
            eprintln!("--- log of the server on port {}\n{}\n---", self.port(), tail.join("\n"));
        }
    }
}

/// The process, once it answers, or `None` if someone else has the port.
fn start(
    config: &Builder,
    binary: &Path,
    ports: Ports,
    dir: &TempDir,
    journal: &Journal,
) -> Result<Option<Child>, Error> {
    let file = dir.path().join("server.conf");
    // Kept over a restart: the server may have rewritten it.
    if !file.exists() {
        fs::write(&file, config.text(dir.path()))?;
    }
    let mut command = process::command(binary);
    // The ports go last: they are the settings that another attempt changes.
    command.args(config.arguments(&file)).args(["--port", &ports.plain.to_string()]);
    if let Some(port) = ports.tls {
        command.args(["--tls-port", &port.to_string()]);
    }
    command.current_dir(dir.path()).stdin(Stdio::null()).stderr(Stdio::null());
    command.envs(config.environment.iter().cloned()).stdout(Stdio::piped());
    let mut child = process::spawn(command)?;
    let output = child.stdout.take().ok_or_else(|| io::Error::other("no pipe"))?;
    let started = journal.follow(output, HANG_TIMEOUT);
    let answers = match started {
        Start::Ready => ping(ports.plain)?,
        Start::PortTaken => false,
        Start::Ended | Start::TooSlow => {
            child.kill()?;
            child.wait()?;
            return Err(Error::NotReady { log: journal.text() });
        }
    };
    if !answers {
        child.kill()?;
        child.wait()?;
        return Ok(None);
    }
    Ok(Some(child))
}

/// Whether the port answers PING; being asked for a password is an answer as well.
fn ping(port: u16) -> io::Result<bool> {
    let mut socket = TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, port).into(), HANG_TIMEOUT)?;
    socket.set_read_timeout(Some(HANG_TIMEOUT))?;
    socket.write_all(b"*1\r\n$4\r\nPING\r\n")?;
    let mut first = [0];
    socket.read_exact(&mut first)?;
    Ok(matches!(first, [b'+' | b'-']))
}
