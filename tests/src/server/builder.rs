//! How a server is to be started.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process;
use std::sync::{
    Mutex,
    atomic::{AtomicU32, Ordering},
};

use super::certificates::Certificates;
use super::journal::Journal;
use super::{Error, Ports, Server, folder, start};
use crate::binaries::Binary;

/// The settings of a [`Server`] to be. Without any: no persistence, no password, TCP only.
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it is started"]
pub struct Builder {
    binary: Binary,
    settings: Vec<Vec<String>>,
    modules: Vec<PathBuf>,
    pub(crate) has_tairstring: bool,
    sentinel: bool,
    pub(super) environment: Vec<(&'static str, OsString)>,
    pub(crate) password: Option<String>,
    pub(super) unix_socket: bool,
    tls: Option<Certificates>,
    pub(crate) tls_cluster: bool,
}

impl Builder {
    pub(super) fn new(binary: Binary) -> Self {
        Self {
            binary,
            settings: Vec::new(),
            modules: Vec::new(),
            has_tairstring: false,
            sentinel: false,
            environment: Vec::new(),
            password: None,
            unix_socket: false,
            tls: None,
            tls_cluster: false,
        }
    }

    /// Adds a line to the configuration file, word by word: `["replicaof", "127.0.0.1", "6379"]`.
    pub fn config<W: Into<String>>(mut self, words: impl IntoIterator<Item = W>) -> Self {
        self.settings.push(words.into_iter().map(Into::into).collect());
        self
    }

    /// The default user's password. It goes into URLs as it is, so letters and digits.
    pub fn password(mut self, password: &str) -> Self {
        self.password = Some(password.into());
        self.config(["requirepass", password])
    }

    /// An ACL user, in words as `ACL SETUSER` takes them: `"alice on >secret ~a:* +@all"`.
    pub fn user(self, rules: &str) -> Self {
        self.config(["user"].into_iter().chain(rules.split_whitespace()))
    }

    /// A unix socket beside the TCP port: [`Server::unix_url`].
    pub fn unix_socket(mut self) -> Self {
        self.unix_socket = true;
        self
    }

    /// TLS on a port of its own, beside the plain one: [`Server::tls_url`].
    pub fn tls(mut self, certificates: &Certificates) -> Self {
        self.tls = Some(certificates.clone());
        self
    }

    /// TLS among the nodes of a cluster too, which then tell clients of their ports for TLS.
    pub fn tls_cluster(mut self, certificates: &Certificates) -> Self {
        self.tls_cluster = true;
        self.tls(certificates).config(["tls-cluster", "yes"]).config(["tls-replication", "yes"])
    }

    /// A variable of the server's environment.
    pub fn env(mut self, name: &'static str, value: impl Into<OsString>) -> Self {
        self.environment.push((name, value.into()));
        self
    }

    /// A module to load.
    pub fn module(mut self, path: impl Into<PathBuf>) -> Self {
        self.modules.push(path.into());
        self
    }

    /// The memory limit (`"1mb"`), past which writes are refused.
    pub fn maxmemory(self, limit: &str) -> Self {
        self.config(["maxmemory", limit]).config(["maxmemory-policy", "noeviction"])
    }

    /// The settings of a provider's small plan. Clients log in by [`Self::as_managed_user`].
    pub fn managed(self) -> Self {
        self.maxmemory("64mb")
            .config(["maxmemory-policy", "volatile-lru"])
            .config(["maxclients", "128"])
            .user("app on >secret ~* &* +@all -@dangerous +info")
    }

    /// Returns `url` with the login of the user of a [`managed`](Self::managed) server.
    #[must_use]
    pub fn as_managed_user(url: &str) -> String {
        url.replace("://", "://app:secret@")
    }

    /// A replica of `primary`.
    pub fn replica_of(self, primary: &Server) -> Self {
        self.config(["replicaof", "127.0.0.1", &primary.port().to_string()])
    }

    /// A node of a cluster that is still to be formed.
    pub fn cluster(self) -> Self {
        self.config(["cluster-enabled", "yes"])
    }

    /// A sentinel, whose lines are said with [`config`](Self::config).
    pub fn sentinel(mut self) -> Self {
        self.sentinel = true;
        self
    }

    /// Starts it on a free port, and returns when it answers.
    ///
    /// # Errors
    ///
    /// [`Error`] if there is no such server here, or it does not come up in 10 s.
    pub fn start(mut self) -> Result<Server, Error> {
        let binary = self.binary.find()?;
        if self.has_tairstring {
            self.modules.push(Binary::TairString.find()?);
        }
        let dir = folder::create()?;
        let journal = Journal::default();
        let mut free = ports();
        for _ in 0..50 {
            let (port, tls) = (free.next(), self.tls.as_ref().and_then(|_| free.next()));
            let ports = Ports { plain: port.unwrap_or_default(), tls };
            let child = start(&self, &binary, ports, &dir, &journal)?;
            if let Some(child) = child {
                return Ok(Server { config: self, binary, child, ports, dir, journal });
            }
        }
        Err(Error::NotReady { log: journal.text() })
    }

    /// Returns the arguments that start it with the configuration in `file`.
    pub(super) fn arguments(&self, file: &Path) -> Vec<OsString> {
        match self.binary {
            Binary::Kvrocks => vec!["-c".into(), file.into()],
            _ if self.sentinel => vec![file.into(), "--sentinel".into()],
            _ => vec![file.into()],
        }
    }

    pub(super) fn text(&self, dir: &Path) -> String {
        if self.binary == Binary::Kvrocks {
            return format!("bind 127.0.0.1\ndir {}\nlog-dir stdout\nworkers 2\n", dir.display());
        }
        let mut lines: Vec<Vec<String>> = vec![vec!["bind".into(), "127.0.0.1".into()]];
        if !self.sentinel {
            lines.push(vec!["save".into(), String::new()]);
            lines.push(vec!["appendonly".into(), "no".into()]);
            // A replica that comes is served at once, not after a pause for others to come.
            lines.push(vec!["repl-diskless-sync-delay".into(), "0".into()]);
        }
        if self.unix_socket {
            lines.push(vec!["unixsocket".into(), dir.join("socket").display().to_string()]);
        }
        if let Some(tls) = &self.tls {
            // Clients need no certificate of their own, unless a test says so later.
            lines.push(vec!["tls-auth-clients".into(), "no".into()]);
            for (setting, file) in tls.settings() {
                lines.push(vec![setting.into(), file.display().to_string()]);
            }
        }
        // A sentinel loads no modules.
        for module in self.modules.iter().filter(|_| !self.sentinel) {
            lines.push(vec!["loadmodule".into(), module.display().to_string()]);
        }
        // Last, so that what a test says goes before the defaults.
        lines.extend(self.settings.iter().cloned());
        let mut text = String::new();
        for words in lines {
            let mut words = words.iter();
            // The name of a setting is never quoted, any value may be.
            text.push_str(words.next().map_or("", String::as_str));
            for word in words {
                let _ = write!(text, " \"{}\"", word.replace('\\', "\\\\").replace('"', "\\\""));
            }
            text.push('\n');
        }
        text
    }
}

/// Ports that look free. They lie below those that the kernel gives to outgoing connections: while
/// a server is down for a restart, nothing else may get its port. So does a cluster's bus (port + 10,000),
/// because closed connections keep their ports for a minute. Whether a port *is* free shows when the server binds it.
pub(super) fn ports() -> impl Iterator<Item = u16> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    const FIRST: u32 = 11_000;
    const COUNT: u32 = 10_000;
    // Test processes that run side by side begin far from each other.
    let begin = process::id().wrapping_mul(1_021);
    std::iter::repeat_with(move || begin.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)))
        .filter_map(|number| u16::try_from(FIRST + number % COUNT).ok())
        .filter(|&port| reserve(port) && TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
}

/// Returns a port for a program that a test starts, and may restart.
///
/// # Panics
/// Never, because the search has no end.
#[must_use]
pub fn free_port() -> u16 {
    ports().next().expect("an endless search")
}

/// Keeps other test processes away from `port`, also while its server starts or restarts. The lock is the UDP port of the same
/// number, which the system frees when the process ends. Only the latest ports are kept, because each takes a descriptor.
fn reserve(port: u16) -> bool {
    static RESERVED: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());
    let Ok(socket) = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) else { return false };
    let mut reserved = RESERVED.lock().expect("no panic");
    reserved.push_front(socket);
    reserved.truncate(64);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_quoted_and_follow_the_defaults() {
        let builder = Server::redis7().config(["save", "1 \"2\""]).user("al on >p\\w ~*");
        let text = builder.text(Path::new("/dir"));
        assert!(text.contains("appendonly \"no\"\n"), "{text}");
        assert!(
            text.ends_with("save \"1 \\\"2\\\"\"\nuser \"al\" \"on\" \">p\\\\w\" \"~*\"\n"),
            "{text}"
        );
    }

    #[test]
    fn ports_and_their_buses_stay_below_the_ephemeral_range() {
        // All of them, because the first depends on the process.
        for port in ports().take(25_000) {
            assert!(port >= 1_024 && port + 10_000 < 32_768, "{port}");
        }
    }
}
