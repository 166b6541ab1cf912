//! A silent outage leaves nothing behind, although the kernel repeats the requests that it has lost.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use tairlock_tests::binaries::Binary;

use crate::{
    ALL_DRIVERS, BOTH_DRIVERS, Deploy, Stage, Suite,
    client::{Call, Client},
    deployment::Deployment,
    hosts::Host,
};

/// A wait in milliseconds that outlasts every outage.
const PATIENT: u64 = 140_000;

const KINDS: [&str; 7] = ["lock", "fenced", "permit", "reader", "writer", "leader", "several"];

/// The lengths of the full run's outages, in seconds.
const LONG_OUTAGES: [u64; 20] =
    [2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 14, 16, 18, 20, 24, 28, 32, 36, 40, 45];

pub(crate) fn add(suite: &mut Suite) {
    let deployments: [(&str, Deploy); 4] = [
        ("one server", Deployment::single),
        ("TLS", Deployment::tls),
        ("confirmed", |hosts| Deployment::endpoint(hosts, Binary::Redis7, 1)),
        ("quorum", Deployment::quorum),
    ];
    for (name, deploy) in deployments {
        // A quorum has only plain locks.
        let kinds = if name == "quorum" { &KINDS[..1] } else { &KINDS };
        suite.add(&format!("outage leaves no lock / {name}"), ALL_DRIVERS, move |stage| {
            steady_calls(stage, &deploy(&stage.hosts)?, kinds, Duration::from_secs(5))
        });
    }
    for millis in [100, 500, 1_000, 3_000] {
        let timeout = Duration::from_millis(millis);
        let deploy = move |stage: &Stage| {
            Deployment::single(&stage.hosts).map(|it| it.with("RESPONSE_MILLIS", millis))
        };
        suite.add(
            &format!("outage leaves no lock / timeout {timeout:?}"),
            BOTH_DRIVERS,
            move |it| steady_calls(it, &deploy(it)?, &KINDS, timeout + Duration::from_secs(4)),
        );
        let name = format!("brief outage leaves no lock / timeout {timeout:?}");
        suite.add(&name, BOTH_DRIVERS, move |it| brief_outage(it, &deploy(it)?, timeout));
        let name = format!("lost overwrite replaces no later value / timeout {timeout:?}");
        suite.add(&name, BOTH_DRIVERS, move |it| lost_overwrite(it, deploy(it)?));
    }
    for requests in 0..5 {
        let name = format!("outage leaves no run unknown / after {requests} requests");
        suite.add(&name, BOTH_DRIVERS, move |stage| interrupted_run(stage, requests));
    }
    suite.add("quorum leaves forgotten connections", ALL_DRIVERS, forgotten_quorum);
    if !suite.is_full {
        return;
    }
    for seconds in LONG_OUTAGES {
        suite.add(&format!("long outage leaves no lock / {seconds} s"), BOTH_DRIVERS, move |it| {
            let deployment = Deployment::single(&it.hosts)?;
            steady_calls(it, &deployment, &KINDS[..1], Duration::from_secs(seconds))
        });
    }
}

/// Connects a client, and lets it open its connections and load its scripts.
fn warm_client(stage: &Stage, deployment: &Deployment, kinds: &[&str]) -> Result<Client> {
    let client = stage.connect(Host::CLIENT, deployment)?;
    let calls = kinds.iter().cycle().take(8).enumerate();
    let calls = calls.map(|(nth, kind)| client.call(kind, &format!("lock:warm:{nth}"), PATIENT));
    calls.collect::<Result<Vec<_>>>()?.into_iter().try_for_each(|it| it.result().map(drop))?;
    deployment.await_no_lock()?;
    Ok(client)
}

/// Makes 20 calls a second on keys of their own, through an outage of this `length`.
fn steady_calls(
    stage: &Stage,
    deployment: &Deployment,
    kinds: &[&str],
    length: Duration,
) -> Result<()> {
    let (client, mut calls) = (warm_client(stage, deployment, kinds)?, Vec::<Call>::new());
    let mut call_for = |span| {
        let began = Instant::now();
        while began.elapsed() < span {
            let nth = calls.len();
            calls.push(client.call(kinds[nth % kinds.len()], &format!("lock:{nth}"), PATIENT)?);
            thread::sleep(Duration::from_millis(50));
        }
        anyhow::Ok(())
    };
    call_for(Duration::from_millis(500))?;
    stage.hosts.partition(&[Host::CLIENT])?;
    call_for(length)?;
    stage.hosts.heal()?;
    calls.into_iter().try_for_each(|call| call.result().map(drop))?;
    stage.hosts.await_retransmissions()?;
    deployment.await_no_lock()
}

/// The outage ends just before the timeout, so the retry and its release pass before the kernel's
/// next repetition of the first attempt. `TCP_USER_TIMEOUT` alone ends that attempt too late.
fn brief_outage(stage: &Stage, deployment: &Deployment, timeout: Duration) -> Result<()> {
    let client = warm_client(stage, deployment, &KINDS[..1])?;
    stage.hosts.partition(&[Host::CLIENT])?;
    let call = client.call("lock", "lock:order", PATIENT)?;
    thread::sleep(timeout.mul_f64(0.9).saturating_sub(Duration::from_millis(20)));
    stage.hosts.heal()?;
    call.result()?;
    stage.hosts.await_retransmissions()?;
    deployment.await_no_lock()
}

fn lost_overwrite(stage: &Stage, deployment: Deployment) -> Result<()> {
    let client = stage.connect(Host::CLIENT, &deployment)?;
    // The short timeout is the subject only for the first client.
    let other = stage.connect(Host::OTHER_CLIENT, &deployment.with("RESPONSE_MILLIS", 20_000))?;
    other.call("overwrite", "price", 1)?.result()?;
    stage.hosts.partition(&[Host::CLIENT])?;
    ensure!(client.call("overwrite", "price", 2)?.outcome()?.result.is_err(), "nothing was lost");
    other.call("overwrite", "price", 3)?.result()?;
    thread::sleep(Duration::from_secs(1));
    stage.hosts.heal()?;
    stage.hosts.await_retransmissions()?;
    let price = other.call("get", "price", 0)?.result()?;
    ensure!(price == "3", "the value {price} has replaced the later value 3");
    Ok(())
}

/// Whichever request of a run meets the outage, the next caller gets a result.
fn interrupted_run(stage: &Stage, requests: usize) -> Result<()> {
    let deployment = Deployment::single(&stage.hosts)?;
    let client = stage.connect(Host::CLIENT, &deployment)?;
    client.call("run", "warm", PATIENT)?.result()?;
    stage.hosts.partition_after(requests)?;
    let call = client.call("run", "payment", 3_000)?;
    thread::sleep(Duration::from_secs(5));
    stage.hosts.heal()?;
    let has_run = call.outcome()?.result.is_ok();
    stage.hosts.await_retransmissions()?;
    let other = stage.connect(Host::OTHER_CLIENT, &deployment)?;
    let second = other.call("run", "payment", 30_000)?.result()?;
    ensure!(second == if has_run { "replayed" } else { "ran" }, "the second caller has {second}");
    Ok(())
}

/// The call usually takes under 2 s.
fn forgotten_quorum(stage: &Stage) -> Result<()> {
    let deployment = Deployment::quorum(&stage.hosts)?;
    let client = warm_client(stage, &deployment, &KINDS[..1])?;
    stage.hosts.forget_connections()?;
    let outcome = client.call("lock", "lock:order", 10_000)?.outcome()?;
    ensure!(outcome.result.is_ok(), "{outcome:?}");
    println!("{}: the quorum has recovered in {:?}", stage.program.driver, outcome.took);
    deployment.await_no_lock()
}
