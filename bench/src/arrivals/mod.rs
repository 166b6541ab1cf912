//! Calls that arrive at random, as those of a service do, at several loads.
//!
//! A caller in a loop sends nothing while it waits, so a long wait counts only once. Here, calls
//! keep arriving, and each is timed from its planned arrival.

mod plan;
pub(crate) mod round;
pub(crate) mod service;

use std::{
    env,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Result, ensure};
use round::{Job, Round};
use service::Service;

use crate::{
    process::Build,
    report::{Curve, Curves},
    servers::Servers,
};

/// The time that the relay adds to each reply of the server.
const ROUND_TRIP: Duration = Duration::from_micros(500);

/// Measures each subject of `service` at each of its loads. The subjects take turns.
pub(crate) fn measure(
    service: &Service,
    rounds: u8,
    time: Duration,
    beside: Option<&Build>,
) -> Result<Curves> {
    let servers = Servers::start(service.server, 1)?.at_distance(ROUND_TRIP)?;
    let mut subjects = Vec::new();
    for &subject in &service.subjects {
        subjects.push((None, Curve::new(subject, subject.name())));
        if let Some(build) = beside.filter(|_| subject.is_own()) {
            subjects.push((Some(build), Curve::new(subject, build.name_of(subject))));
        }
    }
    for &load in service.loads {
        for seed in 0..rounds.into() {
            for (build, curve) in &mut subjects {
                if curve.fails_below(load) {
                    continue;
                }
                let job = Job {
                    subject: curve.subject,
                    traffic: service.traffic,
                    load,
                    time,
                    seed,
                    urls: servers.urls.clone(),
                };
                curve.add(load, run_in_process(*build, &job)?);
            }
        }
    }
    let curves = subjects.into_iter().map(|(_, curve)| curve).collect();
    Ok(Curves::new(service, servers.version()?, curves))
}

/// Runs a round in a new process, so that its unfinished calls cannot burden the next round.
fn run_in_process(build: Option<&Build>, job: &Job) -> Result<Round> {
    let mut program = match build {
        Some(build) => build.command(),
        None => Command::new(env::current_exe()?),
    };
    program.arg("--arrive").arg(serde_json::to_string(job)?);
    let output = program.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "{} failed at {} calls/s", job.subject.name(), job.load);
    Ok(serde_json::from_slice(&output.stdout)?)
}
