//! A round: the instances of one subject serve the planned calls of one load.

use std::{
    process,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout_at;
use tokio_timerfd::Delay;

use super::plan::{Arrival, Traffic};
use crate::{
    placement,
    round::{TTL, key_name},
    section::{Mode, Section},
    subjects::{Client, Subject},
};

/// The calls of this first time are not timed, because they open connections and load scripts.
const WARM_UP: Duration = Duration::from_millis(200);
/// The time after the end of a round in which its calls may still finish.
const DRAIN: Duration = Duration::from_secs(1);

#[derive(Deserialize, Serialize)]
pub(crate) struct Job {
    pub(super) subject: Subject,
    pub(super) traffic: Traffic,
    pub(super) load: u32,
    pub(super) time: Duration,
    pub(super) seed: u64,
    pub(super) urls: Vec<String>,
}

/// The figures of a round. Times are in seconds.
///
/// Failed and unfinished calls rank as the slowest. A percentile that falls on one is `None`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Round {
    pub(crate) calls: usize,
    pub(crate) failed: usize,
    pub(crate) unfinished: usize,
    pub(crate) p50: Option<f64>,
    pub(crate) p99: Option<f64>,
}

enum Outcome {
    Served { latency: Duration, section: Option<(Instant, Instant)> },
    Failed,
    Unfinished,
}

type Call = (Arrival, Outcome);

/// Runs the round of `job`, prints its figures as JSON, and ends the process.
pub(crate) fn run(job: &Job) -> Result<()> {
    let mut instances = Vec::new();
    for _ in 0..job.traffic.instances {
        // On a shared runtime, the timers of all instances would fire in the same instant.
        let runtime = placement::runtime()?;
        let client = runtime.block_on(job.subject.connect(&job.urls, TTL))?;
        instances.push((runtime, client));
    }
    let (runtime, client) = &instances[0];
    let keys: Vec<_> = (0..job.traffic.keys).map(key_name).collect();
    runtime.block_on(try_join_all(keys.iter().map(|key| client.prepare(key, Mode::Exclusive))))?;

    let plans = job.traffic.plan(job.load, WARM_UP + job.time, job.seed);
    let start = Instant::now();
    let deadline = start + WARM_UP + job.time + DRAIN;
    let serving = instances.iter().zip(plans).map(|((runtime, client), plan)| {
        runtime.spawn(serve(Arc::clone(client), plan, start, deadline))
    });
    let mut calls = Vec::new();
    for served in runtime.block_on(try_join_all(serving))? {
        calls.extend(served?);
    }

    let counts = runtime.block_on(try_join_all(keys.iter().map(|key| client.count(key))))?;
    match counts.into_iter().sum() {
        Some(stored) => check_count(&calls, stored)?,
        None => check_exclusion(&calls)?,
    }
    println!("{}", serde_json::to_string(&Round::of(&calls)?)?);
    // Nothing needs the locks of unfinished calls, because the next round has other keys.
    process::exit(0)
}

/// Starts each call of an instance at its time, whatever has become of the earlier calls.
async fn serve(
    client: Arc<dyn Client>,
    plan: Vec<Arrival>,
    start: Instant,
    deadline: Instant,
) -> Result<Vec<Call>> {
    // The timers of tokio would bunch the arrivals at whole milliseconds.
    let mut timer = Delay::new(start)?;
    let mut tasks = Vec::new();
    for &arrival in &plan {
        timer.reset(start + arrival.at);
        (&mut timer).await?;
        let calling = call(Arc::clone(&client), arrival, start);
        tasks.push(tokio::spawn(timeout_at(deadline.into(), calling)));
    }
    let mut calls = Vec::new();
    for (arrival, task) in plan.into_iter().zip(tasks) {
        calls.push((arrival, task.await?.unwrap_or(Outcome::Unfinished)));
    }
    Ok(calls)
}

async fn call(client: Arc<dyn Client>, arrival: Arrival, start: Instant) -> Outcome {
    let mut section = Section::new(Mode::Exclusive, arrival.work);
    if client.call(&key_name(arrival.key), &mut section).await.is_err() {
        return Outcome::Failed;
    }
    let latency = (start + arrival.at).elapsed() - section.held();
    Outcome::Served { latency, section: section.times }
}

/// Fails if an update was lost or doubled. A call that was not served may still have written.
fn check_count(calls: &[Call], stored: u64) -> Result<()> {
    let served = calls.iter().filter(|(_, outcome)| matches!(outcome, Outcome::Served { .. }));
    let expected = served.count() as u64..=calls.len() as u64;
    ensure!(expected.contains(&stored), "{stored} updates are stored, instead of {expected:?}");
    Ok(())
}

/// Fails if two sections of one key overlap.
fn check_exclusion(calls: &[Call]) -> Result<()> {
    let mut sections = Vec::new();
    for (arrival, outcome) in calls {
        if let Outcome::Served { section: Some((began, ended)), .. } = outcome {
            sections.push((arrival.key, began, ended));
        }
    }
    sections.sort_unstable();
    for [(key, _, ended), (next_key, began, _)] in sections.array_windows() {
        ensure!(key != next_key || ended <= began, "two callers held the lock at once");
    }
    Ok(())
}

impl Round {
    fn of(calls: &[Call]) -> Result<Self> {
        let mut latencies = Vec::new();
        let mut failed = 0;
        let mut unfinished = 0;
        for (arrival, outcome) in calls {
            match outcome {
                Outcome::Served { .. } if arrival.at < WARM_UP => {}
                Outcome::Served { latency, .. } => latencies.push(*latency),
                Outcome::Failed => failed += 1,
                Outcome::Unfinished => unfinished += 1,
            }
        }
        latencies.sort_unstable();
        let calls = latencies.len() + failed + unfinished;
        ensure!(calls > 0, "no call arrived in a round; raise --millis");
        let percentile =
            |percent: usize| latencies.get(calls * percent / 100).map(Duration::as_secs_f64);
        Ok(Self { calls, failed, unfinished, p50: percentile(50), p99: percentile(99) })
    }
}
