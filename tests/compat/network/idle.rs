//! TCP keepalive holds an idle connection open, and a probe that is lost fails no later call.

use std::{thread, time::Duration};

use anyhow::{Result, ensure};
use tairlock_tests::HANG_TIMEOUT;

use crate::{
    ALL_DRIVERS, BOTH_DRIVERS, Deploy, Stage, Suite,
    deployment::Deployment,
    hosts::{Host, poll},
};

/// The client probes after 60 s, and the kernel may fire so long a timer an eighth later.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(70);

/// A timeout in milliseconds that a busy machine keeps.
const PATIENT: u64 = 10_000;

pub(crate) fn add(suite: &mut Suite) {
    let deployments: [(&str, Deploy); 5] = [
        ("one server", Deployment::single),
        ("TLS", Deployment::tls),
        ("quorum", Deployment::quorum),
        ("cluster", Deployment::cluster),
        ("sentinels", Deployment::sentinels),
    ];
    let count = if suite.is_full { deployments.len() } else { 2 };
    for &(name, deploy) in &deployments[..count] {
        let name = format!("idle sockets have keepalive / {name}");
        suite.add(&name, ALL_DRIVERS, move |stage| client_of_urls(stage, deploy));
    }
    suite.add("idle sockets of a user's client keep their settings", BOTH_DRIVERS, own_client);
    if !suite.is_full {
        return;
    }
    suite.add("idle connection outlasts a gateway", ALL_DRIVERS, forgetful_gateway);
    for &(name, deploy) in &deployments[..3] {
        let name = format!("idle connection loses its probes / {name}");
        suite.add(&name, ALL_DRIVERS, move |stage| lost_probes(stage, deploy));
    }
}

/// Starts a deployment whose clients send no renewal during a test.
fn quiet(stage: &Stage, deploy: Deploy) -> Result<Deployment> {
    let deployment = deploy(&stage.hosts)?.with("TAIRLOCK_TTL", "1h");
    Ok(deployment.with("RESPONSE_MILLIS", PATIENT).with("CONNECT_MILLIS", PATIENT))
}

fn client_of_urls(stage: &Stage, deploy: Deploy) -> Result<()> {
    let deployment = quiet(stage, deploy)?;
    let client = stage.connect(Host::CLIENT, &deployment)?;
    client.call("lock", "lock:job", PATIENT)?.result()?;
    poll("every socket has a keepalive timer", HANG_TIMEOUT, || {
        let sockets = stage.hosts.client_sockets()?;
        Ok(!sockets.is_empty() && sockets.iter().all(|it| it.has_keepalive))
    })
}

fn own_client(stage: &Stage) -> Result<()> {
    let deployment = quiet(stage, Deployment::single)?;
    let url = deployment.servers[0].url();
    let _client = stage.connect(Host::CLIENT, &deployment.with("OWN_CLIENT", url))?;
    stage.hosts.await_retransmissions()?;
    let sockets = stage.hosts.client_sockets()?;
    ensure!(!sockets.is_empty(), "the client has no connection");
    ensure!(sockets.iter().all(|it| !it.has_keepalive), "a socket has a keepalive timer");
    Ok(())
}

fn forgetful_gateway(stage: &Stage) -> Result<()> {
    let deployment = quiet(stage, Deployment::single)?;
    stage.hosts.forget_idle_connections(FORGOTTEN_AFTER)?;
    let client = stage.connect(Host::CLIENT, &deployment)?;
    client.call("try", "lock:first", 0)?.result()?;
    thread::sleep(FORGOTTEN_AFTER + Duration::from_secs(5));
    client.call("try", "lock:second", 0)?.result()?;
    deployment.await_no_lock()
}

/// Each call has a client of its own, because only the first call meets the socket's error.
fn lost_probes(stage: &Stage, deploy: Deploy) -> Result<()> {
    let deployment = quiet(stage, deploy)?;
    stage.hosts.hasten_probes()?;
    let mut callers = Vec::new();
    for (verb, expected) in [("release", "Released"), ("health", ""), ("try", "")] {
        let client = stage.connect(Host::CLIENT, &deployment)?;
        client.call("hold", &format!("lock:{verb}"), PATIENT)?.result()?;
        callers.push((client, verb, expected));
    }
    stage.hosts.await_retransmissions()?;
    let idle: Vec<_> = stage.hosts.client_sockets()?.into_iter().map(|it| it.port).collect();
    stage.hosts.partition(&[Host::CLIENT])?;
    // No socket ends before its first probe, and each question below starts a process.
    thread::sleep(Duration::from_secs(60));
    poll("the kernel ends the idle sockets", HANG_TIMEOUT, || {
        Ok(stage.hosts.client_sockets()?.iter().all(|it| !idle.contains(&it.port)))
    })?;
    stage.hosts.heal()?;
    let mut failures = Vec::new();
    for (client, verb, expected) in callers {
        let result = client.call(verb, "lock:job", PATIENT)?.outcome()?.result;
        if result.as_deref() != Ok(expected) {
            failures.push((verb, result));
        }
    }
    ensure!(failures.is_empty(), "{failures:?}");
    Ok(())
}
