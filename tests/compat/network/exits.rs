//! A connection ends with a reset, which must not discard the last releases of a clean exit.

use anyhow::Result;

use crate::{ALL_DRIVERS, Deploy, Stage, Suite, deployment::Deployment, hosts::Host};

pub(crate) fn add(suite: &mut Suite) {
    let deployments: [(&str, Deploy); 4] = [
        ("one server", Deployment::single),
        ("TLS", Deployment::tls),
        ("HAProxy", Deployment::haproxy),
        ("quorum", Deployment::quorum),
    ];
    for (name, deploy) in deployments {
        suite.add(&format!("exit releases all locks / {name}"), ALL_DRIVERS, move |stage| {
            exit_with_guards(stage, deploy)
        });
    }
}

/// The first server is slow to get the releases, so that a quorum has its majority without it.
fn exit_with_guards(stage: &Stage, deploy: Deploy) -> Result<()> {
    let deployment = deploy(&stage.hosts)?.with("TAIRLOCK_TIMEOUT", "10s");
    let client = stage.connect(Host::CLIENT, &deployment)?;
    for nth in 0..100 {
        client.call("hold", &format!("lock:{nth}"), 30_000)?.result()?;
    }
    stage.hosts.limit_rate(Host::SERVER, "1mbit")?;
    client.exit()?;
    deployment.await_no_lock()
}
