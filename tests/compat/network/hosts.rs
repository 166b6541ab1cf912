//! [`Hosts`]: five machines in network namespaces, and the router that splits and loses their packets.

use std::{
    ffi::OsStr,
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use tairlock_tests::HANG_TIMEOUT;
use tempfile::TempDir;

/// One machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Host(u8);

impl Host {
    /// The machine of the client whose link has the trouble.
    pub(crate) const CLIENT: Self = Self(1);
    pub(crate) const OTHER_CLIENT: Self = Self(2);
    pub(crate) const SERVERS: [Self; 3] = [Self(3), Self(4), Self(5)];
    /// The first server's machine, which also has the name [`Host::NAME`].
    pub(crate) const SERVER: Self = Self::SERVERS[0];
    pub(crate) const NAME: &str = "db.test";

    pub(crate) fn ip(self) -> String {
        format!("10.0.{}.2", self.0)
    }
}

/// The machines of one test. Dropping them ends all of their processes.
pub(crate) struct Hosts {
    keeper: Child,
    started: Mutex<Vec<Child>>,
    folder: TempDir,
}

impl Hosts {
    pub(crate) fn create() -> Result<Self> {
        let folder = TempDir::with_prefix("tairlock-network-")?;
        let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/network/hosts.sh"));
        command.arg(folder.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut hosts = Self { keeper: command.spawn()?, started: Mutex::default(), folder };
        let mut line = String::new();
        BufReader::new(hosts.keeper.stdout.take().context("no pipe")?).read_line(&mut line)?;
        ensure!(line == "ready\n", "hosts.sh cannot create the network namespaces");
        Ok(hosts)
    }

    /// Returns a folder that the test and all machines share.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns a command that runs `program` on `host`.
    pub(crate) fn command(&self, host: Host, program: impl AsRef<OsStr>) -> Command {
        let mut command = self.on_router("nsenter");
        let namespace: PathBuf = self.folder().join(format!("host{}", host.0));
        command.arg(format!("--net={}", namespace.display())).arg(program);
        command
    }

    /// Starts a program that runs until the machines end.
    pub(crate) fn start(&self, command: &mut Command) -> Result<()> {
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?;
        self.started.lock().expect("no panic").push(child);
        Ok(())
    }

    fn on_router(&self, program: &str) -> Command {
        let (mut command, keeper) = (Command::new("nsenter"), self.keeper.id());
        command.args(["--target", &keeper.to_string(), "--preserve-credentials"]);
        command.args(["--user", "--net", "--mount"]);
        command.arg(format!("--pid=/proc/{keeper}/ns/pid_for_children")).arg(program);
        // Debian leaves the folders of `nft` and `tc` out of an ordinary user's path.
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
        command
    }

    /// Replaces the router's rules. A sender learns nothing of a packet that they drop.
    fn filter(&self, rules: &str) -> Result<()> {
        let text = format!(
            "flush ruleset
            table ip faults {{
                set silenced {{ type ipv4_addr; flags dynamic; }}
                set ports {{ type inet_service; flags dynamic; }}
                set known {{ type inet_service; flags dynamic, timeout; }}
                chain pass {{
                    type filter hook forward priority 0
                    {rules}
                }}
            }}"
        );
        output(self.on_router("nft").arg(text)).map(drop)
    }

    /// Lets all packets pass again.
    pub(crate) fn heal(&self) -> Result<()> {
        self.filter("")
    }

    /// Drops every packet between the machines of `side` and the others.
    pub(crate) fn partition(&self, side: &[Host]) -> Result<()> {
        let side = side.iter().map(|host| host.ip()).collect::<Vec<_>>().join(",");
        self.filter(&format!(
            "ip saddr {{ {side} }} ip daddr != {{ {side} }} drop
            ip daddr {{ {side} }} ip saddr != {{ {side} }} drop"
        ))
    }

    /// Lets `requests` of the client pass, and drops all of its packets from the next request on.
    pub(crate) fn partition_after(&self, requests: usize) -> Result<()> {
        let client = Host::CLIENT.ip();
        self.filter(&format!(
            "ip saddr {client} tcp flags psh numgen inc mod 1000000 {requests} add @silenced {{ ip saddr }}
            ip saddr @silenced drop
            ip daddr @silenced drop"
        ))
    }

    /// Drops the packets of the client's open connections, as a firewall does that has forgotten them.
    pub(crate) fn forget_connections(&self) -> Result<()> {
        let ports: Vec<_> = self.client_sockets()?.into_iter().map(|it| it.port).collect();
        ensure!(!ports.is_empty(), "the client has no connection");
        let ports = ports.join(",");
        self.filter(&format!("tcp sport {{ {ports} }} drop; tcp dport {{ {ports} }} drop"))
    }

    /// Makes the router a gateway that silently forgets each new connection of the client once that
    /// has sent nothing for the time `idle`.
    pub(crate) fn forget_idle_connections(&self, idle: Duration) -> Result<()> {
        let client = Host::CLIENT.ip();
        let remember = format!("update @known {{ tcp sport timeout {}s }} accept", idle.as_secs());
        self.filter(&format!(
            "ip saddr {client} tcp flags syn {remember}
            ip saddr {client} tcp sport @known {remember}
            ip saddr {client} drop"
        ))
    }

    /// Lets the client's kernel repeat a lost keepalive probe after 1 s, instead of 75 s.
    pub(crate) fn hasten_probes(&self) -> Result<()> {
        let script = "echo 1 >/proc/sys/net/ipv4/tcp_keepalive_intvl";
        output(self.command(Host::CLIENT, "sh").args(["-c", script])).map(drop)
    }

    /// Keeps the client's next connection to `port` of each server from opening.
    ///
    /// Its repeated `SYN` is dropped too, so that a test may have a connect timeout above 1 s.
    pub(crate) fn lose_next_connection(&self, port: u16) -> Result<()> {
        let client = Host::CLIENT.ip();
        let rules = Host::SERVERS.map(|server| {
            let server = server.ip();
            format!(
                "ip saddr {client} ip daddr {server} tcp dport {port} tcp flags syn \
                 numgen inc mod 1000000 0 add @ports {{ tcp sport }}\n"
            )
        });
        self.filter(&format!("{} ip saddr {client} tcp sport @ports drop", rules.concat()))
    }

    /// Drops this percentage of all packets.
    pub(crate) fn lose_packets(&self, percent: u8) -> Result<()> {
        self.filter(&format!("numgen random mod 100 < {percent} drop"))
    }

    /// Limits the packets to `host` to `rate`, as in `100mbit`. They then arrive one by one, as on a wire.
    pub(crate) fn limit_rate(&self, host: Host, rate: &str) -> Result<()> {
        let line = format!("qdisc add dev port{} root tbf burst 1600 latency 5s rate", host.0);
        output(self.on_router("tc").args(line.split(' ')).arg(rate)).map(drop)
    }

    /// Waits until the client's kernel has nothing left to repeat, also on sockets that were closed.
    pub(crate) fn await_retransmissions(&self) -> Result<()> {
        poll("the client's kernel has sent all", HANG_TIMEOUT, || {
            Ok(self.client_sockets()?.iter().all(|it| !it.has_unacknowledged))
        })
    }

    pub(crate) fn client_sockets(&self) -> Result<Vec<Socket>> {
        let listing = output(self.command(Host::CLIENT, "ss").arg("-Htno"))?;
        let parse = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_state, _received, unacknowledged, local, ..] => {
                let (_, port) = local.rsplit_once(':').context("no port")?;
                Ok(Socket {
                    port: port.into(),
                    has_unacknowledged: unacknowledged != "0",
                    has_keepalive: line.contains("timer:(keepalive"),
                })
            }
            _ => bail!("ss has printed {line:?}"),
        };
        listing.lines().map(parse).collect()
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        // This closes the keeper's input first.
        _ = self.keeper.wait();
        for child in self.started.get_mut().into_iter().flatten() {
            _ = child.wait();
        }
    }
}

pub(crate) struct Socket {
    pub(crate) port: String,
    has_unacknowledged: bool,
    /// Whether its keepalive timer runs. The timer of unacknowledged data hides that.
    pub(crate) has_keepalive: bool,
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Asks `is_so` ten times a second, for at most `bound`. Some questions start a process.
pub(crate) fn poll(
    what: &str,
    bound: Duration,
    mut is_so: impl FnMut() -> Result<bool>,
) -> Result<()> {
    let began = Instant::now();
    while !is_so()? {
        ensure!(began.elapsed() < bound, "not within {bound:?}: {what}");
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
