//! [`Server`]: a server on one of the hosts. The test reaches it by a Unix socket, past all troubles.

use std::{fs, path::PathBuf};

use anyhow::Result;
use redis::{ConnectionAddr, FromRedisValue};
use tairlock_tests::{HANG_TIMEOUT, binaries::Binary};

use crate::hosts::{Host, Hosts, poll};

pub(crate) const PORT: u16 = 6379;

pub(crate) struct Server {
    pub(crate) host: Host,
    pub(crate) port: u16,
    socket: PathBuf,
}

impl Server {
    /// Starts Redis with the default settings on `host`.
    pub(crate) fn redis(hosts: &Hosts, host: Host) -> Result<Self> {
        Self::start(hosts, Binary::Redis7, (host, PORT), "")
    }

    /// Starts `binary` with these lines of a configuration file, and returns when it answers.
    pub(crate) fn start(
        hosts: &Hosts,
        binary: Binary,
        (host, port): (Host, u16),
        settings: &str,
    ) -> Result<Self> {
        let folder = hosts.folder().join(format!("{}-{port}", host.ip()));
        let (file, socket) = (folder.join("server.conf"), folder.join("socket"));
        let is_sentinel = settings.starts_with("sentinel");
        let mut text = format!(
            "port {port}\nprotected-mode no\ndir {}\nunixsocket {}\n{settings}\n",
            folder.display(),
            socket.display()
        );
        if !is_sentinel {
            text.push_str("save \"\"\nrepl-diskless-sync-delay 0\n");
        }
        fs::create_dir(&folder)?;
        fs::write(&file, text)?;
        let mut command = hosts.command(host, binary.find()?);
        hosts.start(command.arg(file).args(is_sentinel.then_some("--sentinel")))?;
        let server = Self { host, port, socket };
        poll("the server answers", HANG_TIMEOUT, || Ok(server.query::<String>("PING").is_ok()))?;
        Ok(server)
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{}", self.host.ip(), self.port)
    }

    pub(crate) fn url(&self) -> String {
        format!("redis://{}", self.address())
    }

    /// Sends a command, whose words have spaces between them.
    pub(crate) fn query<T: FromRedisValue>(&self, line: &str) -> Result<T> {
        let client = redis::Client::open(ConnectionAddr::Unix(self.socket.clone()))?;
        let mut connection = client.get_connection_with_timeout(HANG_TIMEOUT)?;
        Ok(redis::Cmd::new().arg(line.split(' ').collect::<Vec<_>>()).query(&mut connection)?)
    }

    /// Waits until the reply to the command `line` contains `text`.
    pub(crate) fn await_reply(&self, line: &str, text: &str) -> Result<()> {
        poll(text, HANG_TIMEOUT, || Ok(self.query::<String>(line)?.contains(text)))
    }

    /// Waits until this number of replicas acknowledge writes.
    pub(crate) fn await_replicas(&self, count: usize) -> Result<()> {
        poll("the replicas acknowledge", HANG_TIMEOUT, || {
            // A replica reports an offset only after the first write.
            self.query::<()>("PUBLISH channel message")?;
            let info: String = self.query("INFO replication")?;
            let in_sync = |line: &&str| line.contains("=online") && !line.contains("offset=0,");
            Ok(info.lines().filter(in_sync).count() == count)
        })
    }
}
