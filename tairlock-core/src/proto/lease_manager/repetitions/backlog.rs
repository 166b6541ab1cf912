//! [`Backlog`]: the repetitions for one node, and the pace at which they are sent.

use std::{collections::VecDeque, time::Duration};

use super::repetition::{Repetition, Stage};
use crate::{proto::lease_manager::disruptions::Epoch, time::Timestamp};

/// The largest number of releases that are remembered. The oldest ones stay, because a replica
/// that was cut off has only the grants from before that.
const CAPACITY: usize = 4_096;
/// The size from which no orphaned token is added. Each call that fails in an outage leaves one,
/// and they would crowd out the leases that end later.
const ORPHAN_CAPACITY: usize = CAPACITY / 4;
/// The largest number of repetitions in a request. Callers wait behind it on the server.
const BATCH: usize = 8;
/// The pause after a request, in multiples of its duration. Repetitions thus take an eighth of a
/// server's time at most, and less while its replies are slow because of other work.
const PAUSE_FACTOR: u32 = 7;
/// The longest pause, which is also that after a failure.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// The time before the last repetition. An endpoint can lead to both primaries for some seconds,
/// as HAProxy does.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// The releases that one node has acknowledged. Each queue has its oldest one first.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// These wait for a confirmed grant.
    unconfirmed: VecDeque<Repetition>,
    /// These wait for their last repetition.
    settling: VecDeque<Repetition>,
    due: VecDeque<Repetition>,
    in_flight: usize,
    paused_until: Timestamp,
}

impl Backlog {
    pub(super) fn len(&self) -> usize {
        self.unconfirmed.len() + self.settling.len() + self.due.len() + self.in_flight
    }

    /// Takes a release that the node has just acknowledged, for the first time or again.
    pub(super) fn on_acknowledged(&mut self, release: Repetition) {
        let is_new_orphan = release.plan.is_orphan && release.stage == Stage::Acknowledged;
        if self.len() >= if is_new_orphan { ORPHAN_CAPACITY } else { CAPACITY } {
            return;
        }
        match release.stage {
            Stage::Acknowledged | Stage::InDoubt => self.unconfirmed.push_back(release),
            Stage::Resumed => self.settling.push_back(release),
            Stage::Last => {}
        }
    }

    /// Takes a grant that was `sent` then, and that the replicas have confirmed in `epoch`.
    pub(super) fn on_confirmed(&mut self, sent: Timestamp, epoch: Epoch) {
        while self.unconfirmed.front().is_some_and(|it| it.acknowledged_at <= sent)
            && let Some(release) = self.unconfirmed.pop_front()
        {
            if release.stage == Stage::InDoubt || release.epoch != epoch {
                self.repeat(release, Stage::Resumed);
            }
        }
    }

    /// Forgets what has expired, and queues the last repetitions and those that `cannot_wait` for
    /// a grant.
    pub(super) fn review(&mut self, cannot_wait: impl Fn(&Repetition) -> bool, now: Timestamp) {
        for release in std::mem::take(&mut self.unconfirmed) {
            if cannot_wait(&release) {
                self.repeat(release, Stage::InDoubt);
            } else if now < release.expires_at {
                self.unconfirmed.push_back(release);
            }
        }
        while self.settling.front().is_some_and(|it| it.acknowledged_at + SETTLING_TIME <= now)
            && let Some(release) = self.settling.pop_front()
        {
            self.repeat(release, Stage::Last);
        }
        self.due.retain(|release| now < release.expires_at);
    }

    fn repeat(&mut self, mut release: Repetition, stage: Stage) {
        release.stage = stage;
        self.due.push_back(release);
    }

    /// Returns the time of the next request; `None` if there is none, or if it waits for a reply.
    pub(super) fn next_request_at(&self) -> Option<Timestamp> {
        (self.in_flight == 0 && !self.due.is_empty()).then_some(self.paused_until)
    }

    pub(super) fn take_batch(&mut self) -> Vec<Repetition> {
        self.in_flight = self.due.len().min(BATCH);
        self.due.drain(..self.in_flight).collect()
    }

    /// Ends the request that was `sent` then. Those of its releases that have `failed` stay due.
    pub(super) fn on_reply(&mut self, failed: Vec<Repetition>, sent: Timestamp, now: Timestamp) {
        let pause = if failed.is_empty() { now.since(sent) * PAUSE_FACTOR } else { MAX_PAUSE };
        (self.in_flight, self.paused_until) = (0, now + pause.min(MAX_PAUSE));
        self.due.extend(failed);
    }
}
