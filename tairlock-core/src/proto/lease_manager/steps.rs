//! The steps of the lease manager: what is due goes to the queue of its node, and from there to the driver.

use super::{
    InFlight, LeaseManager, ManagedLease,
    node_queue::{LeaseChannel, NodeQueue},
    renewal_pace,
    watch::Watches,
};
use crate::{
    op::Response,
    proto::{Address, Event, StateMachine, Step},
    time::Timestamp,
};

impl<R: Clone> LeaseManager<R> {
    /// Moves whatever is due from the timers to the queues.
    fn collect(&mut self, now: Timestamp) {
        let mut is_renewing = false;
        while let Some(&(at, id)) = self.timers.first() {
            let lease = self.leases.get(&id);
            // Leases whose renewals are due soon fill the batch, which is sent anyway.
            let is_early = |managed: &ManagedLease| {
                managed.renew
                    && !managed.in_flight
                    && at < managed.lease.valid_until()
                    && at <= now + renewal_pace(&managed.lease, managed.ttl).as_duration() / 30
            };
            if at > now && !(is_renewing && lease.is_some_and(is_early)) {
                break;
            }
            if lease.is_some() {
                is_renewing |= self.lease_due(id, now);
                continue;
            }
            self.timers.pop_first();
        }
        let node_of = |key: &_| self.node_lookup.node_of(key);
        self.releases.collect(node_of, now);
        if let Some(repetitions) = &mut self.repetitions {
            repetitions.review(node_of, now);
        }
    }

    /// Returns the next request: renewals first, for whichever node.
    fn next_request(&mut self, now: Timestamp) -> Option<Step<(), LeaseChannel<R>>> {
        while let Some(node) = self.node_with(NodeQueue::can_renew) {
            if let Some(step) = self.renew(node, now) {
                return Some(step);
            }
        }
        self.next_release(now)
    }

    fn node_with(&self, is: impl Fn(&NodeQueue) -> bool) -> Option<Option<Address>> {
        self.nodes.iter().find(|(_, queue)| is(queue)).map(|(node, _)| node.clone())
    }
}

impl<R: Clone> StateMachine for LeaseManager<R> {
    type Output = ();
    type Channel = LeaseChannel<R>;

    fn poll(&mut self, now: Timestamp) -> Step<(), LeaseChannel<R>> {
        self.collect_watches(now);
        if self.keys.next_withdrawal() <= now {
            self.release_overdue(now, now);
        }
        self.collect(now);
        if let Some(step) = self.next_request(now).or_else(|| self.read_watched(now)) {
            return step;
        }
        // Nodes come and go.
        self.nodes.retain(|_, queue| !queue.is_unused());
        if self.closing && self.is_idle() {
            return Step::Done(());
        }
        let timer = self.timers.first().map(|&(at, _)| at);
        let releases = self.releases.wakeup(now);
        if self.recent_due <= now {
            self.recent_due = Timestamp::NEVER;
        }
        let watch = self.watches.as_ref().map(Watches::wakeup);
        let repetition = self.repetitions.as_ref().map(|it| it.wakeup(now));
        let latest = self.recent_due.min(self.keys.next_withdrawal());
        self.next_wakeup = timer
            .into_iter()
            .chain(watch)
            .chain(repetition)
            .fold(latest.min(releases), Timestamp::min);
        self.has_progress = false;
        Step::Wait(self.next_wakeup)
    }

    fn handle(&mut self, event: Event, now: Timestamp) {
        let Event::Reply(id, reply) = event else { return };
        self.has_progress |= self.on_watched_read(id, &reply, now);
        let Some(in_flight) = self.in_flight.remove(&id) else { return };
        self.has_progress = true;
        let node_of = |key: &_| self.node_lookup.node_of(key);
        match in_flight {
            InFlight::Releases(sent) => {
                let remember = |release| {
                    if let Some(repetitions) = &mut self.repetitions {
                        repetitions.remember(release, node_of);
                    }
                };
                self.releases.on_reply(sent, reply, remember, now, &mut self.notices);
            }
            InFlight::Repetitions(sent) => {
                if let Some(repetitions) = &mut self.repetitions {
                    repetitions.on_reply(sent, reply, node_of, now);
                }
            }
            InFlight::Renewals { node, of, fences, sent } => {
                if let Some(queue) = self.nodes.get_mut(&node) {
                    queue.renewals_in_flight -= 1;
                }
                let count = of.len() + fences;
                for (kept, reply) in of.into_iter().zip(Response::split_batch(reply, count)) {
                    self.renewed(kept, reply, sent, now);
                }
            }
        }
    }
}
