//! The server processes of a scenario, and the resources that they and this process use.

use std::{
    env, fs,
    net::TcpListener,
    path::PathBuf,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use redis::InfoDict;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tairlock_core::key::slot::SLOTS;

use crate::relay;

/// A kind of server. Each has other commands for a lock.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Redis7,
    Redis8,
    Valkey,
    TairString,
    /// Redis 7 with a self-signed certificate, which the clients do not verify.
    Tls,
    /// Primaries of Redis 7 with equal shares of the slots.
    Cluster,
    /// A primary of Redis 7, and a replica at [`REPLICA_ROUND_TRIP`].
    Replicated,
    /// The same with a memory limit and `volatile-lru`, as a provider sets it up.
    Hosted,
}

const REPLICA_ROUND_TRIP: Duration = Duration::from_micros(500);

/// Servers on loopback, which end with this value.
#[derive(Default)]
pub(crate) struct Servers {
    pub(crate) urls: Vec<String>,
    ports: Vec<u16>,
    processes: Vec<Child>,
    /// The files in which the nodes of a cluster keep their state, and certificates.
    files: Vec<PathBuf>,
}

impl Servers {
    pub(crate) fn start(kind: Kind, count: usize) -> Result<Self> {
        let path =
            |name| env::var(name).with_context(|| format!("{name} is not set; use bench/run"));
        let program = path(match kind {
            Kind::Redis8 => "TAIRLOCK_REDIS8_SERVER",
            Kind::Valkey => "TAIRLOCK_VALKEY_SERVER",
            _ => "TAIRLOCK_REDIS_SERVER",
        })?;
        let mut servers = Self::default();
        for _ in 0..count {
            let (port, mut command) = (free_port()?, Command::new(&program));
            command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]);
            if kind == Kind::TairString {
                command.arg("--loadmodule").arg(path("TAIRLOCK_TAIRSTRING_MODULE")?);
            }
            if kind == Kind::Cluster {
                let file = env::temp_dir().join(format!("tairlock-bench-{port}.conf"));
                command.args(["--cluster-enabled", "yes", "--cluster-config-file"]).arg(&file);
                command.arg("--cluster-port").arg(free_port()?.to_string());
                servers.files.push(file);
            }
            if kind == Kind::Hosted {
                command.args(["--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"]);
            }
            let mut url = plain_url(port);
            if kind == Kind::Tls {
                tairlock_core::driver::redis::tls::choose_cryptography();
                let file = env::temp_dir().join(format!("tairlock-bench-{port}.pem"));
                let pair = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
                fs::write(&file, pair.cert.pem() + &pair.signing_key.serialize_pem())?;
                command.args([
                    "--port",
                    "0",
                    "--tls-port",
                    &port.to_string(),
                    "--tls-auth-clients",
                    "no",
                ]);
                command.arg("--tls-cert-file").arg(&file).arg("--tls-key-file").arg(&file);
                servers.files.push(file);
                url = format!("rediss://127.0.0.1:{port}/#insecure");
            }
            servers.spawn(command, port, url)?;
        }
        if kind == Kind::Cluster {
            servers.form_cluster()?;
        }
        if matches!(kind, Kind::Replicated | Kind::Hosted) {
            servers.add_replica(&program)?;
        }
        Ok(servers)
    }

    /// Kills the last `count` servers, whose addresses stay in the list.
    pub(crate) fn kill_last(&mut self, count: usize) -> Result<()> {
        for mut process in self.processes.split_off(self.processes.len() - count) {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    /// Replaces the address of each server by that of a relay, which delays its replies by `round_trip`.
    pub(crate) fn at_distance(mut self, round_trip: Duration) -> Result<Self> {
        self.urls.clear();
        for server_port in std::mem::take(&mut self.ports) {
            self.spawn_relay(server_port, round_trip)?;
        }
        Ok(self)
    }

    /// Returns the port of the new relay.
    fn spawn_relay(&mut self, server_port: u16, round_trip: Duration) -> Result<u16> {
        let port = free_port()?;
        let job = relay::Job { port, server_port, round_trip };
        let mut command = Command::new(env::current_exe()?);
        command.arg("--relay").arg(serde_json::to_string(&job)?);
        self.spawn(command, port, plain_url(port))?;
        Ok(port)
    }

    /// Starts a process, and waits until it serves `port`.
    fn spawn(&mut self, mut command: Command, port: u16, url: String) -> Result<()> {
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let program = command.get_program().display();
        self.processes.push(process.with_context(|| format!("cannot start {program}"))?);
        wait_until(|| info(&url).is_ok()).with_context(|| format!("{program} does not reply"))?;
        self.urls.push(url);
        self.ports.push(port);
        Ok(())
    }

    /// Starts the replica of the only server. Clients are not told of it.
    fn add_replica(&mut self, program: &str) -> Result<()> {
        let primary = self.urls[0].clone();
        query::<()>(&primary, "CONFIG SET repl-diskless-sync-delay 0")?;
        let relay = self.spawn_relay(self.ports[0], REPLICA_ROUND_TRIP)?;
        let port = free_port()?;
        let mut command = Command::new(program);
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""]);
        command.args(["--replicaof", "127.0.0.1", &relay.to_string()]);
        command.args(["--repl-diskless-load", "swapdb"]);
        self.spawn(command, port, plain_url(port))?;
        self.urls.truncate(1);
        self.ports.truncate(1);
        let acked = || -> Result<(u32,)> {
            let mut connection = redis::Client::open(&*primary)?.get_connection()?;
            let mut write = redis::pipe();
            write.set("ready", 1).ignore().cmd("WAIT").arg(1).arg(10);
            Ok(write.query(&mut connection)?)
        };
        wait_until(|| acked().is_ok_and(|it| it == (1,))).context("the replica does not follow")
    }

    fn form_cluster(&self) -> Result<()> {
        let (_, bus): (String, u16) = query(&self.urls[0], "CONFIG GET cluster-port")?;
        let share = slots_per_node(self.urls.len());
        for (url, first) in self.urls.iter().zip((0..SLOTS).step_by(share.into())) {
            let last = (first + share).min(SLOTS) - 1;
            query::<()>(url, &format!("CLUSTER ADDSLOTSRANGE {first} {last}"))?;
            query::<()>(url, &format!("CLUSTER MEET 127.0.0.1 {} {bus}", self.ports[0]))?;
        }
        let is_ready = |url: &String| {
            query::<String>(url, "CLUSTER INFO").is_ok_and(|it| it.contains("cluster_state:ok"))
        };
        wait_until(|| self.urls.iter().all(is_ready)).context("the cluster does not form")
    }

    pub(crate) fn version(&self) -> Result<String> {
        let Some(url) = self.urls.first() else { return Ok("No server".into()) };
        let info = info(url)?;
        let named = |name, field| Some(format!("{name} {}", info.get::<String>(field)?));
        let version = named("Valkey", "valkey_version").or_else(|| named("Redis", "redis_version"));
        version.context("INFO has no version")
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for process in &mut self.processes {
            _ = process.kill().and_then(|()| process.wait());
        }
        self.files.iter().for_each(|file| _ = fs::remove_file(file));
    }
}

/// Returns the number of consecutive slots of each node of a cluster. The last one may have fewer.
pub(crate) const fn slots_per_node(nodes: usize) -> u16 {
    SLOTS.div_ceil(nodes as u16)
}

fn plain_url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}/")
}

fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

fn wait_until(is_so: impl Fn() -> bool) -> Result<()> {
    for _ in 0..2_000 {
        if is_so() {
            return Ok(());
        }
        thread::sleep(Duration::from_millis(10));
    }
    bail!("20 s have passed")
}

/// Used resources. Times are in seconds.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) struct Usage {
    pub(crate) client_cpu: f64,
    pub(crate) server_cpu: f64,
    /// The reads of the servers from their sockets. A pipeline is usually one read.
    pub(crate) reads: f64,
    /// The commands of the servers, with those inside scripts.
    pub(crate) commands: f64,
    pub(crate) scripts: f64,
}

impl Usage {
    pub(crate) fn now(urls: &[String]) -> Result<Self> {
        let client_cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?.as_secs_f64();
        let mut usage =
            Self { client_cpu, server_cpu: 0.0, reads: 0.0, commands: 0.0, scripts: 0.0 };
        for url in urls {
            let info = info(url)?;
            let field = |name| info.get::<f64>(name).with_context(|| format!("INFO has no {name}"));
            usage.server_cpu += field("used_cpu_sys")? + field("used_cpu_user")?;
            usage.reads += field("total_reads_processed")?;
            usage.commands += field("total_commands_processed")?;
            usage.scripts +=
                calls(&info, "eval").unwrap_or(0.0) + calls(&info, "evalsha").unwrap_or(0.0);
        }
        Ok(usage)
    }

    /// Returns the usage since `before`, divided by `units`.
    pub(crate) fn per(self, before: Self, units: f64) -> Self {
        Self {
            client_cpu: (self.client_cpu - before.client_cpu) / units,
            server_cpu: (self.server_cpu - before.server_cpu) / units,
            reads: (self.reads - before.reads) / units,
            commands: (self.commands - before.commands) / units,
            scripts: (self.scripts - before.scripts) / units,
        }
    }
}

pub(crate) fn query<T: redis::FromRedisValue>(url: &str, command: &str) -> Result<T> {
    let words: Vec<_> = command.split(' ').collect();
    Ok(redis::Cmd::new().arg(words).query(&mut redis::Client::open(url)?.get_connection()?)?)
}

fn info(url: &str) -> Result<InfoDict> {
    query(url, "INFO default commandstats")
}

/// Returns how often the server has run `command`; `None` if it never has.
fn calls(info: &InfoDict, command: &str) -> Option<f64> {
    let statistics: String = info.get(&format!("cmdstat_{command}"))?;
    statistics.strip_prefix("calls=")?.split(',').next()?.parse().ok()
}
