//! The server processes of a scenario, and the resources that they and this process use.

use std::{
    env,
    net::TcpListener,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use redis::InfoDict;
use rustix::time::{ClockId, clock_gettime};

/// A kind of server. Each has other commands for a lock.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Redis7,
    Redis8,
    Valkey,
    TairString,
}

/// Independent servers on loopback, which end with this value.
pub(crate) struct Servers {
    pub(crate) urls: Vec<String>,
    processes: Vec<Child>,
}

impl Servers {
    pub(crate) fn start(kind: Kind, count: usize) -> Result<Self> {
        let path =
            |name| env::var(name).with_context(|| format!("{name} is not set; use bench/run"));
        let program = path(match kind {
            Kind::Redis7 | Kind::TairString => "TAIRLOCK_REDIS_SERVER",
            Kind::Redis8 => "TAIRLOCK_REDIS8_SERVER",
            Kind::Valkey => "TAIRLOCK_VALKEY_SERVER",
        })?;
        let mut servers = Self { urls: Vec::new(), processes: Vec::new() };
        for _ in 0..count {
            let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port().to_string();
            let mut command = Command::new(&program);
            command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]);
            if kind == Kind::TairString {
                command.arg("--loadmodule").arg(path("TAIRLOCK_TAIRSTRING_MODULE")?);
            }
            let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
            servers.processes.push(process.with_context(|| format!("cannot start {program}"))?);
            servers.urls.push(format!("redis://127.0.0.1:{port}/"));
        }
        for _ in 0..1_000 {
            if Usage::now(&servers.urls).is_ok() {
                return Ok(servers);
            }
            thread::sleep(Duration::from_millis(10));
        }
        bail!("{program} did not reply within 10 s")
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
    }
}

/// Used resources. Times are in seconds.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) client_cpu: f64,
    pub(crate) server_cpu: f64,
    /// The reads of the servers from their sockets. A pipeline is usually one read.
    pub(crate) reads: f64,
}

impl Usage {
    pub(crate) fn now(urls: &[String]) -> Result<Self> {
        let client_cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?.as_secs_f64();
        let mut usage = Self { client_cpu, server_cpu: 0.0, reads: 0.0 };
        for url in urls {
            let info = info(url)?;
            let field = |name| info.get::<f64>(name).with_context(|| format!("INFO has no {name}"));
            usage.server_cpu += field("used_cpu_sys")? + field("used_cpu_user")?;
            usage.reads += field("total_reads_processed")?;
        }
        Ok(usage)
    }

    /// Returns the usage since `before`, divided by `units`.
    pub(crate) fn per(self, before: Self, units: f64) -> Self {
        Self {
            client_cpu: (self.client_cpu - before.client_cpu) / units,
            server_cpu: (self.server_cpu - before.server_cpu) / units,
            reads: (self.reads - before.reads) / units,
        }
    }
}

pub(crate) fn query<T: redis::FromRedisValue>(url: &str, command: &str) -> Result<T> {
    Ok(redis::cmd(command).query(&mut redis::Client::open(url)?.get_connection()?)?)
}

fn info(url: &str) -> Result<InfoDict> {
    query(url, "INFO")
}
