//! [`Servers`]: what the deployments have in common. Their servers have data that loads slowly.

pub(super) mod cluster;
pub(super) mod endpoint;
pub(super) mod primary;
pub(super) mod sentinels;

use std::{
    error::Error,
    time::{Duration, Instant},
};

use redis::{Connection, RedisResult, cmd};
use tairlock_tests::{
    deployment::await_acks,
    server::{Builder, Server},
};

use super::pause;
use crate::plan::Kind;

pub(super) type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The hash tag of all keys. On a cluster, it puts them on the primary that the faults hit.
pub(super) const TAG: &str = "{b}";

/// The time for which a partition goes on after the primary has been replaced.
pub(super) const SPLIT: Duration = Duration::from_secs(3);

/// The time that a server takes to load one key. A few keys so stand for a large data set.
const KEY_LOAD_DELAY: Duration = Duration::from_millis(10);

/// The longest wait for a recovery. Sentinels whose votes are split try again after 20 s.
const PATIENCE: Duration = Duration::from_secs(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Planned,
    Crash,
    /// The primary falls silent, as when its machine loses power. So does a sentinel beside it.
    SilentMachine,
    /// The primary is cut off from the replica that replaces it, but not from the clients.
    Partition {
        clients_reach_both: bool,
    },
    KilledReplica,
    SilentReplica,
    /// A replica that was dead before the fault comes back empty, and loads its copy.
    LoadingReplica,
}

/// A deployment that was started for one fault.
pub(crate) trait Servers {
    fn url(&self) -> String;

    /// Returns when the fault is over, or another server is the primary. A server that has failed
    /// stays away.
    fn inject(&mut self, fault: Fault) -> Outcome;
}

/// Returns a server with the recommended settings of replication, which loads slowly.
pub(super) fn aged((name, server): Kind) -> Builder {
    let server = server().config(["repl-ping-replica-period", "1"]).config(["repl-timeout", "5"]);
    // It would answer nobody during the whole load, unlike a server with real data.
    if name == "redis 6.2" {
        return server;
    }
    server
        .config(["key-load-delay", &KEY_LOAD_DELAY.as_micros().to_string()])
        .config(["loading-process-events-interval-bytes", "1024"])
}

/// Gives `primary` and its `replicas` data that takes 4 s to load, or 13 s if that is the `fault`.
pub(super) fn fill(primary: &Server, replicas: usize, fault: Fault) -> Outcome {
    const SCRIPT: &str = "for i = 1, ARGV[1] do \
        redis.call('SET', KEYS[1] .. i, redis.sha1hex(i) .. redis.sha1hex(-i)) end";
    let load = Duration::from_secs(if fault == Fault::LoadingReplica { 13 } else { 4 });
    let keys = (load.as_millis() / KEY_LOAD_DELAY.as_millis()).to_string();
    let mut primary = primary.cli();
    cmd("EVAL").arg(SCRIPT).arg(1).arg(TAG).arg(keys).exec(&mut primary)?;
    Ok(await_acks(&mut primary, replicas)?)
}

/// Starts a dead replica without its data, and returns when it has loaded its copy.
pub(super) fn reload(replica: &mut Server) -> Outcome {
    replica.restart_empty()?;
    await_info(replica, "master_link_status:up")
}

/// Waits until the server's report on replication has this `line`.
pub(super) fn await_info(server: &Server, line: &str) -> Outcome {
    await_that(line, || {
        let info = cmd("INFO").arg("replication").query::<String>(&mut server.cli());
        info.is_ok_and(|info| info.contains(line))
    })
}

pub(super) fn await_that(what: &str, mut is_so: impl FnMut() -> bool) -> Outcome {
    let began = Instant::now();
    while !is_so() {
        if began.elapsed() > PATIENCE {
            return Err(format!("not within {PATIENCE:?}: {what}").into());
        }
        pause(Duration::from_millis(200));
    }
    Ok(())
}

pub(super) fn send(connection: &mut Connection, line: &str) -> RedisResult<()> {
    let mut command = redis::Cmd::new();
    line.split(' ').for_each(|word| _ = command.arg(word));
    command.exec(connection)
}
