//! Valkey 9 stalls a command that arrives in two parts behind a `WAIT` that blocks.

use std::{thread, time::Duration};

use anyhow::{Result, ensure};
use tairlock_tests::binaries::Binary;

use crate::{BOTH_DRIVERS, Stage, Suite, deployment::Deployment, hosts::Host};

/// A stall lasts for the whole response timeout. No delay of a busy machine is so long.
const TIMEOUT: Duration = Duration::from_secs(8);

/// A client updates the history of the replicas once a second, so each of its calls does.
const PAUSE: Duration = Duration::from_millis(1_100);

pub(crate) fn add(suite: &mut Suite) {
    let rounds = if suite.is_full { 40 } else { 8 };
    // Without a wait, `WAIT` has a round trip of its own.
    for (name, wait) in [("with a wait", 30_000), ("without a wait", 0)] {
        suite.add(&format!("Valkey does not stall / {name}"), BOTH_DRIVERS, move |stage| {
            let deployment = Deployment::endpoint(&stage.hosts, Binary::Valkey9, 1)?;
            paced_locks(
                stage,
                &deployment.with("RESPONSE_MILLIS", TIMEOUT.as_millis()),
                rounds,
                wait,
            )
        });
    }
}

/// Five clients take turns, so that each request crosses the link alone.
fn paced_locks(stage: &Stage, deployment: &Deployment, rounds: usize, wait: u64) -> Result<()> {
    stage.hosts.limit_rate(Host::SERVER, "100mbit")?;
    let clients = [(); 5].map(|()| stage.connect(Host::CLIENT, deployment));
    let (clients, mut calls) = (clients.into_iter().collect::<Result<Vec<_>>>()?, Vec::new());
    for client in clients.iter().cycle().take(rounds * clients.len()) {
        calls.push(client.call("lock", &format!("lock:{}", calls.len()), wait)?);
        thread::sleep(PAUSE / 5);
    }
    let outcomes = calls.into_iter().map(|call| call.outcome()).collect::<Result<Vec<_>>>()?;
    let slowest = outcomes.iter().map(|it| it.took).max().unwrap_or_default();
    let stalled = outcomes.iter().filter(|it| it.result.is_err() || it.took >= TIMEOUT).count();
    let all = outcomes.len();
    ensure!(stalled == 0, "{stalled} of {all} locks have stalled or failed");
    println!("{}: the slowest of {all} locks on Valkey took {slowest:?}", stage.program.driver);
    Ok(())
}
