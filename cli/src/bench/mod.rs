//! `tairlock bench`: what a lock costs on this server, beside the bare commands.

mod chart;
mod measurement;

use std::{sync::Arc, time::Duration};

use anyhow::bail;
use redis::{Cmd, ExistenceCheck, SetExpiry, SetOptions, aio::MultiplexedConnection};
use tairlock::Client;
use tairlock_core::dialect::{Reply, key_state};

use self::measurement::{Measurement, measure};
use crate::{
    arguments::{BenchArguments, TargetArguments},
    deployment::{Deployment, NodeConnection, connect},
    output::{Progress, Table, print, print_json},
};

/// A number of tasks, on the same lock or on one each.
struct Workload {
    name: &'static str,
    /// The number of clients. The callers of one client wait in its own queue.
    clients: usize,
    tasks: usize,
    is_shared: bool,
}

const WORKLOADS: [Workload; 3] = [
    Workload { name: "one client, one lock", clients: 1, tasks: 1, is_shared: false },
    Workload { name: "16 clients, one lock", clients: 16, tasks: 16, is_shared: true },
    Workload { name: "one client, 64 locks", clients: 1, tasks: 64, is_shared: false },
];

/// The lease of each lock.
const TTL: Duration = Duration::from_secs(10);

/// The time after which a waiter gives up, which ends the benchmark.
const WAIT: Duration = Duration::from_secs(60);

/// Measures each workload, and prints the results.
pub(crate) async fn bench(
    arguments: &BenchArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    let mut results = Vec::new();
    let progress = Progress::new();
    for workload in &WORKLOADS {
        progress.show(format!("{}: with tairlock", workload.name));
        results.push(with_locks(workload, arguments.time, target).await?);
        progress.show(format!("{}: with bare commands", workload.name));
        results.push(with_bare_commands(workload, arguments.time, target).await?);
    }
    drop(progress);
    if json {
        results.iter().try_for_each(print_json)?;
    } else {
        let mut table = Table::new(["WORKLOAD", "BY", "LOCKS/S", "P50", "P99"]);
        results.iter().for_each(|result| table.add(result.cells()));
        print(&table.to_string())?;
    }
    if let Some(file) = &arguments.svg {
        chart::draw(file, &results)?;
    }
    Ok(())
}

impl Workload {
    /// Returns the key of a task.
    fn key(&self, task: usize) -> String {
        let number = if self.is_shared { 0 } else { task };
        format!("tairlock:bench:{}:{number}", std::process::id())
    }
}

async fn with_locks(
    workload: &Workload,
    time: Duration,
    target: &TargetArguments,
) -> anyhow::Result<Measurement> {
    let mut clients: Vec<Client> = Vec::new();
    for _ in 0..workload.clients {
        clients.push(connect(target).await?);
    }
    let tasks = (0..workload.tasks).map(|task| {
        let client = &clients[task % clients.len()];
        let lock = Arc::new(client.lock(workload.key(task)).ttl(TTL).wait(WAIT));
        move || {
            let lock = Arc::clone(&lock);
            async move {
                _ = lock.acquire().await?.release().await?;
                Ok(())
            }
        }
    });
    let measured = measure(workload.name, "tairlock", time, tasks).await;
    for client in clients {
        client.close().await;
    }
    measured
}

async fn with_bare_commands(
    workload: &Workload,
    time: Duration,
    target: &TargetArguments,
) -> anyhow::Result<Measurement> {
    let deployment = Deployment::new(target)?;
    let mut clients = Vec::new();
    for _ in 0..workload.clients {
        clients.push(deployment.connect_nodes(target).await?);
    }
    let mut locks = Vec::new();
    for task in 0..workload.tasks {
        let key = format!("{}{}", target.prefix, workload.key(task));
        locks.push(BareLock::new(&clients[task % clients.len()], key, TTL).await?);
    }
    let tasks = locks.into_iter().map(|lock| {
        move || {
            let lock = lock.clone();
            async move { lock.pair().await }
        }
    });
    measure(workload.name, "SET NX, DEL", time, tasks).await
}

/// A lock by `SET NX` and `DEL`, without tokens, renewals or a queue: the least that a lock can cost.
#[derive(Clone)]
pub(super) struct BareLock {
    connection: MultiplexedConnection,
    acquire: Cmd,
    release: Cmd,
}

/// The pause of a waiter between two attempts.
const PAUSE: Duration = Duration::from_millis(1);

impl BareLock {
    /// Creates the lock on that of `nodes` which serves `key`.
    pub(super) async fn new(
        nodes: &[NodeConnection],
        key: String,
        ttl: Duration,
    ) -> anyhow::Result<Self> {
        let ttl = ttl.as_millis().try_into()?;
        let options = SetOptions::default()
            .conditional_set(ExistenceCheck::NX)
            .with_expiration(SetExpiry::PX(ttl));
        for node in nodes {
            let replies = node.clone().send(&key_state(key.as_bytes()).into()).await?;
            if !matches!(replies.first(), Some(Reply::Error(_)) | None) {
                let acquire = Cmd::set_options(&key, "bench", options);
                let release = Cmd::del(&key);
                return Ok(Self { connection: node.connection(), acquire, release });
            }
        }
        bail!("no server serves the key {key:?}")
    }

    /// Acquires the lock, and releases it.
    pub(super) async fn pair(mut self) -> anyhow::Result<()> {
        while self.acquire.query_async::<Option<String>>(&mut self.connection).await?.is_none() {
            tokio::time::sleep(PAUSE).await;
        }
        Ok(self.release.query_async::<()>(&mut self.connection).await?)
    }
}
