//! A round: the callers of one subject run a scenario for some time.

use std::{
    collections::BTreeSet,
    process,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::{runtime::Handle, task};

use crate::{
    scenario::Scenario,
    section::{Mode, RATE, Section},
    servers::Usage,
    subjects::{Client, Subject},
};

pub(crate) const TTL: Duration = Duration::from_secs(10);

/// Returns the name of a key that no other process uses on the same server.
pub(crate) fn key_name(number: usize) -> String {
    format!("bench-{}-{number}", process::id())
}

/// The figures of a round. Times are in seconds.
#[derive(Deserialize, Serialize)]
pub(crate) struct Round {
    pub(crate) per_second: f64,
    /// The times of all calls without their sections, sorted.
    pub(crate) latencies: Vec<f64>,
    /// The fewest calls of a caller, divided by the most.
    pub(crate) fairness: f64,
    /// The times from the end of a section to the next one, if that is another caller's.
    pub(crate) gaps: Vec<f64>,
    pub(crate) per_call: Usage,
}

struct Call {
    caller: usize,
    latency: Duration,
    /// Whether it ended within the round. The last call of a caller may end much later, while others have stopped.
    is_in_time: bool,
    section: Option<(Instant, Instant)>,
}

/// The connected clients of one subject.
pub(crate) struct Callers<'a> {
    subject: Subject,
    scenario: &'a Scenario,
    urls: &'a [String],
    clients: Vec<Arc<dyn Client>>,
}

impl<'a> Callers<'a> {
    pub(crate) async fn connect(
        subject: Subject,
        scenario: &'a Scenario,
        urls: &'a [String],
    ) -> Result<Self> {
        let running = &urls[..urls.len() - scenario.dead];
        // The bare commands are the floor, so they lose no time with a dead server.
        let listed = if subject == Subject::Bare { running } else { urls };
        let clients =
            try_join_all((0..scenario.clients).map(|_| subject.connect(listed, TTL))).await?;
        let callers = Self { subject, scenario, urls: running, clients };
        callers.clients[0].prepare(&callers.key(0), scenario.mode).await?;
        Ok(callers)
    }

    fn key(&self, caller: usize) -> String {
        // The bare scripts have no readers, so nothing excludes them.
        let is_shared = self.scenario.is_contended && self.subject != Subject::ScriptPair;
        key_name(if is_shared { 0 } else { caller })
    }

    /// Runs a round. Fails if two sections of a lock overlap, or if a counter misses an update.
    pub(crate) async fn run(&self, time: Duration) -> Result<Round> {
        if self.scenario.mode == Mode::Paced {
            self.spread_permits(&self.key(0)).await?;
        }
        let counted = self.count().await?;
        let (before, began) = (Usage::now(self.urls)?, Instant::now());
        // The bare commands cannot wait for a lock.
        let callers = if self.subject == Subject::BareAlone { 1 } else { self.scenario.callers };
        let running = (0..callers).map(|caller| self.spawn(caller, began + time));
        let calls = try_join_all(running).await?.into_iter().collect::<Result<Vec<_>>>()?;
        let after = Usage::now(self.urls)?;

        let shares =
            || calls.iter().map(|calls| calls.iter().filter(|it| it.is_in_time).count() as f64);
        let per_second = shares().sum::<f64>() / time.as_secs_f64();
        let fairness = shares().fold(f64::MAX, f64::min) / shares().fold(1.0, f64::max);
        let calls: Vec<Call> = calls.into_iter().flatten().collect();
        let expected = counted.map(|count| count + calls.len() as u64);
        ensure!(self.count().await? == expected, "an update was lost");
        let mut latencies: Vec<f64> = calls.iter().map(|call| call.latency.as_secs_f64()).collect();
        latencies.sort_by(f64::total_cmp);
        let takes_turns = self.scenario.is_contended && self.scenario.mode == Mode::Exclusive;
        Ok(Round {
            per_second,
            latencies,
            fairness,
            gaps: if takes_turns { gaps(&calls)? } else { Vec::new() },
            per_call: after.per(before, calls.len() as f64),
        })
    }

    /// Returns the sum of all counters; `None` for locks.
    async fn count(&self) -> Result<Option<u64>> {
        let keys: BTreeSet<_> = (0..self.scenario.callers).map(|caller| self.key(caller)).collect();
        let counts = try_join_all(keys.iter().map(|key| self.clients[0].count(key))).await?;
        Ok(counts.into_iter().sum())
    }

    /// Takes all permits at even intervals, so that they end one by one, as in a service that has run for a while.
    async fn spread_permits(&self, key: &str) -> Result<()> {
        let mut section = Section::new(Mode::Paced, Duration::from_secs(1) / RATE);
        for _ in 0..RATE {
            self.clients[0].call(key, &mut section).await?;
        }
        Ok(())
    }

    fn spawn(&self, caller: usize, until: Instant) -> task::JoinHandle<Result<Vec<Call>>> {
        let (client, key) =
            (Arc::clone(&self.clients[caller % self.clients.len()]), self.key(caller));
        let &Scenario { mode, section: length, .. } = self.scenario;
        let calling = async move {
            let mut calls = Vec::new();
            loop {
                let (began, mut section) = (Instant::now(), Section::new(mode, length));
                if began >= until {
                    return Ok(calls);
                }
                client.call(&key, &mut section).await?;
                let ended = Instant::now();
                calls.push(Call {
                    caller,
                    latency: ended - began - section.held(),
                    is_in_time: ended <= until,
                    section: section.times,
                });
            }
        };
        if self.subject.is_blocking() {
            task::spawn_blocking(|| Handle::current().block_on(calling))
        } else {
            task::spawn(calling)
        }
    }
}

fn gaps(calls: &[Call]) -> Result<Vec<f64>> {
    let mut sections: Vec<_> =
        calls.iter().filter_map(|call| Some((call.section?, call.caller))).collect();
    sections.sort_unstable();
    let mut gaps = Vec::new();
    for &[((_, ended), first), ((began, _), second)] in sections.array_windows() {
        ensure!(ended <= began, "two callers held the lock at once");
        if first != second {
            gaps.push((began - ended).as_secs_f64());
        }
    }
    Ok(gaps)
}
