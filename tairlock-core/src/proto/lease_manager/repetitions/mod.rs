//! [`Repetitions`]: sends releases again that a failover may have lost.
//!
//! A primary without its replica still acknowledges releases, and the promoted replica would keep
//! their tokens for a whole TTL. So the client remembers them. Replicas receive writes in order,
//! and its next confirmed grant on the same server shows that they have those releases too. After
//! a disruption it may be another server, and they are sent again. That ends no other lease,
//! because a released token is never used again.
//!
//! Repetitions are kept apart from the releases that have yet to be completed, so that nothing
//! which waits for those waits for them. `docs/design/lost-releases.md` has the reasons.

mod backlog;
mod repetition;

use std::{collections::BTreeMap, time::Duration};

use self::backlog::Backlog;
pub(super) use self::repetition::Repetition;
use super::disruptions::{Disruptions, Epoch};
use crate::{
    BackendError, Key,
    op::{Op, Response},
    proto::Address,
    time::Timestamp,
};

/// The time between two reviews of the remembered releases.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a calm interval. Another node of a cluster may keep failing.
const MAX_DELAY: Duration = Duration::from_secs(10);

/// The acknowledged releases of one client that the replicas may lack.
#[derive(Debug)]
pub(super) struct Repetitions {
    disruptions: Disruptions,
    nodes: BTreeMap<Option<Address>, Backlog>,
    next_review: Timestamp,
    /// The epoch of the last review.
    reviewed: Epoch,
}

/// A request in flight, which [`Repetitions::on_reply`] takes back.
#[derive(Debug)]
pub(super) struct Sent {
    node: Option<Address>,
    releases: Vec<Repetition>,
    at: Timestamp,
}

impl Repetitions {
    pub(super) fn new(disruptions: Disruptions) -> Self {
        let reviewed = disruptions.epoch();
        Self { disruptions, nodes: BTreeMap::new(), next_review: Timestamp::NEVER, reviewed }
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.disruptions.epoch()
    }

    /// Takes a release that has just been acknowledged.
    pub(super) fn remember(
        &mut self,
        release: Repetition,
        node_of: impl Fn(&Key) -> Option<Address>,
    ) {
        self.next_review = self.next_review.min(release.acknowledged_at + REVIEW_INTERVAL);
        self.nodes.entry(node_of(&release.key)).or_default().on_acknowledged(release);
    }

    /// Takes a grant of `node` that was `sent` then, and that the replicas have confirmed.
    ///
    /// What becomes due is sent by the next review at the latest, so no grant wakes the driver.
    pub(super) fn on_confirmed(&mut self, node: Option<Address>, sent: Timestamp) {
        if let Some(backlog) = self.nodes.get_mut(&node) {
            backlog.on_confirmed(sent, self.disruptions.epoch());
        }
    }

    pub(super) const fn next_review(&self) -> Timestamp {
        self.next_review
    }

    /// Returns the next time at which there is something to do. A node that is due already waits
    /// for a renewal's reply.
    pub(super) fn wakeup(&self, now: Timestamp) -> Timestamp {
        let requests = self.nodes.values().filter_map(Backlog::next_request_at);
        requests.filter(|&at| at > now).fold(self.next_review, Timestamp::min)
    }

    /// Queues the releases from before a disruption that is over, and those whose slot has moved.
    /// They cannot wait for a grant, because all callers may be waiting for those very keys.
    pub(super) fn review(&mut self, node_of: impl Fn(&Key) -> Option<Address>, now: Timestamp) {
        if now < self.next_review {
            return;
        }
        let epoch = self.epoch();
        let is_calm = std::mem::replace(&mut self.reviewed, epoch) == epoch;
        self.nodes.retain(|node, backlog| {
            let cannot_wait = |release: &Repetition| {
                let is_time = is_calm || release.acknowledged_at + MAX_DELAY <= now;
                (release.epoch != epoch && is_time) || node_of(&release.key) != *node
            };
            backlog.review(cannot_wait, now);
            backlog.len() > 0
        });
        self.next_review =
            if self.nodes.is_empty() { Timestamp::NEVER } else { now + REVIEW_INTERVAL };
    }

    /// Returns the next request, for a node of which `is_renewing` is false.
    pub(super) fn next_request(
        &mut self,
        is_renewing: impl Fn(&Option<Address>) -> bool,
        has_queues: bool,
        now: Timestamp,
    ) -> Option<(Op, Sent)> {
        let (node, backlog) = self.nodes.iter_mut().find(|(node, backlog)| {
            backlog.next_request_at().is_some_and(|at| at <= now) && !is_renewing(node)
        })?;
        let releases = backlog.take_batch();
        let op = match &releases[..] {
            [only] => only.op(has_queues, now),
            all => Op::ReleaseBatch(all.iter().map(|it| it.op(has_queues, now)).collect()),
        };
        Some((op, Sent { node: node.clone(), releases, at: now }))
    }

    pub(super) fn on_reply(
        &mut self,
        Sent { node, releases, at }: Sent,
        reply: Result<Response, BackendError>,
        node_of: impl Fn(&Key) -> Option<Address>,
        now: Timestamp,
    ) {
        let replies = Response::split_batch(reply, releases.len());
        let (mut acknowledged, mut failed) = (Vec::new(), Vec::new());
        for (release, reply) in releases.into_iter().zip(replies) {
            match reply {
                Ok(_) => acknowledged.push(release),
                Err(error) if error.may_pass() => failed.push(release),
                // The server would refuse it again, so the key is left to its TTL.
                Err(_) => {}
            }
        }
        self.nodes.entry(node).or_default().on_reply(failed, at, now);
        for mut release in acknowledged {
            (release.acknowledged_at, release.epoch) = (now, self.epoch());
            self.remember(release, &node_of);
        }
    }
}
