//! Two clients count under one lock, while packets are lost or a partition causes a failover.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use tairlock_tests::{HANG_TIMEOUT, binaries::Binary};

use crate::{
    BOTH_DRIVERS, Deploy, Stage, Suite,
    client::Client,
    deployment::Deployment,
    hosts::{Host, poll},
};

/// In a cluster, this key is on the first server.
const COUNTER: &str = "b";

pub(crate) fn add(suite: &mut Suite) {
    if !suite.is_full {
        return;
    }
    for percent in [1, 3] {
        suite.add(&format!("loss of {percent} % is safe"), BOTH_DRIVERS, move |stage| {
            let deployment = Deployment::endpoint(&stage.hosts, Binary::Valkey9, 1)?;
            count_through(stage, &deployment, || {
                stage.hosts.lose_packets(percent)?;
                thread::sleep(Duration::from_secs(30));
                Ok(())
            })?;
            deployment.await_no_lock()
        });
    }
    let deployments: [(&str, Deploy); 2] =
        [("sentinels", Deployment::sentinels), ("cluster", Deployment::cluster)];
    for (name, deploy) in deployments {
        suite.add(&format!("failover by partition is safe / {name}"), BOTH_DRIVERS, move |stage| {
            // The client behind the partition may hold the lock, which then has to expire.
            let deployment = deploy(&stage.hosts)?.with("TAIRLOCK_TTL", "10s");
            count_through(stage, &deployment, || fail_over(stage, &deployment))
        });
    }
}

/// Cuts the first primary off together with one client, until its successor has counted further.
fn fail_over(stage: &Stage, deployment: &Deployment) -> Result<()> {
    let witness = stage.connect(Host::OTHER_CLIENT, deployment)?;
    stage.hosts.partition(&[Host::CLIENT, Host::SERVER])?;
    poll("the new primary serves", HANG_TIMEOUT, || {
        Ok(witness.call("overwrite", &format!("{{{COUNTER}}}:other"), 1)?.outcome()?.result.is_ok())
    })?;
    thread::sleep(Duration::from_secs(15));
    Ok(())
}

/// A confirmed count, and the microseconds between which its lock was held.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    began: u64,
    ended: u64,
    count: u64,
}

fn count_through(
    stage: &Stage,
    deployment: &Deployment,
    trouble: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let clients = [Host::CLIENT, Host::OTHER_CLIENT].map(|host| stage.connect(host, deployment));
    let (clients, is_over) =
        (clients.into_iter().collect::<Result<Vec<_>>>()?, AtomicBool::new(false));
    let mut turns = thread::scope(|scope| {
        let counting: Vec<_> =
            clients.iter().map(|client| scope.spawn(|| count_until(client, &is_over))).collect();
        thread::sleep(Duration::from_secs(2));
        let played = trouble().and_then(|()| stage.hosts.heal());
        is_over.store(true, Relaxed);
        let turns = counting.into_iter().map(|thread| thread.join().expect("no panic"));
        played.and(turns.collect::<Result<Vec<_>>>())
    })?
    .into_iter()
    .flatten()
    .collect::<Vec<_>>();
    turns.sort_unstable();
    for pair in turns.windows(2) {
        ensure!(pair[0].ended <= pair[1].began, "the lock had two holders: {pair:?}");
        ensure!(pair[0].count < pair[1].count, "a confirmed update was lost: {pair:?}");
    }
    println!("{}: {} turns without a violation", stage.program.driver, turns.len());
    Ok(())
}

/// Counts until a call succeeds that has begun after the trouble.
fn count_until(client: &Client, is_over: &AtomicBool) -> Result<Vec<Turn>> {
    let mut turns = Vec::new();
    poll("the client counts after the trouble", HANG_TIMEOUT * 2, || {
        let is_last = is_over.load(Relaxed);
        let Ok(text) = client.call("count", COUNTER, 3_000)?.outcome()?.result else {
            return Ok(false);
        };
        let numbers = text.split(' ').map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let [count, began, ended] = numbers.try_into().ok().context("not three numbers")?;
        turns.push(Turn { began, ended, count });
        Ok(is_last)
    })?;
    Ok(turns)
}
