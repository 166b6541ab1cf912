//! The promises that hold at every moment, and those that hold at the end.

use std::time::Duration;

use tairlock::{Lease, LeaseState, LossReason, Token};
use tairlock_core::{key::slot::queue_key, op::REFRESH_INTERVAL, time::Timestamp};
use tairlock_offline::world::{now, server};

use super::{Call, Checker, History, View, call_of, show};
use crate::{
    locks::{nemesis::Blow, profile::Promises},
    ms,
};

/// The time by which every task has ended.
const HORIZON: Duration = ms(120_000);
/// The longest time for which a lock stays free while a caller waits: the longest pause between polls, and delays.
const MAX_FREE_TIME: Duration = ms(300);
/// The time for which waiters leave a free lock to one ahead of them that is not polled.
const DELAY_BY_UNPOLLED: Duration = ms(1_000);
/// The longest time until an observer reports a change: the pause between its polls, and two late requests.
const MAX_OBSERVER_DELAY: Duration = ms(300);
/// The longest time that a release takes to reach the server, where no request is lost.
const RELEASE_TIME: Duration = ms(100);

impl Checker {
    /// Returns whether the run goes on.
    pub(crate) fn tick(&mut self) -> bool {
        for key in 0..self.keys.len() {
            self.check_key(key);
        }
        self.expect(now() < HORIZON, "a call returns in time", || "the run goes on".to_owned());
        self.is_clean()
    }

    fn views(&self, key: usize) -> Vec<View> {
        let view = |number| self.view(number, key, self.profile.keeps(Promises::Cleanup));
        (0..self.profile.servers()).map(view).collect()
    }

    pub(super) fn check_key(&mut self, key: usize) {
        let (mut views, mut holders, mut used) = (None, Vec::new(), 0);
        for number in 0..self.calls.len() {
            let call = &self.calls[number];
            if call.wish.key != key
                || call.lease.is_none()
                || call.left.is_some_and(|at| at + ms(1_000) < now())
            {
                continue;
            }
            let lease = self.valid_lease(call);
            self.check_state(number);
            let Some(lease) = lease else { continue };
            self.check_lease(number, &lease, views.get_or_insert_with(|| self.views(key)));
            let permits = lease.token().held_permits();
            used += permits.map_or(1, |it| u64::from(it.count));
            holders.push(number);
            let fits = used <= permits.map_or(1, |it| it.kind.capacity().into());
            let holds = fits || !self.profile.keeps(Promises::Exclusion);
            self.expect(holds, "mutual exclusion", || format!("{holders:?} hold the lock"));
        }
        if self.profile.keeps(Promises::Cleanup) {
            let views = views.unwrap_or_else(|| self.views(key));
            for (token, _) in views.iter().flat_map(|it| it.holders.iter().chain(&it.waiters)) {
                self.check_attended(token);
            }
            if self.profile.keeps(Promises::Promptness) {
                self.check_taken(key, &views[0]);
                self.check_observers(key, &views[0]);
            }
            if self.profile.keeps(Promises::Calm) {
                self.check_retained(key, &views[0]);
            }
        }
    }

    fn check_state(&mut self, number: usize) {
        let call = &mut self.calls[number];
        let state = call.lease.as_ref().expect("a lease").state_at(Timestamp::default());
        let (last, renews) = (std::mem::replace(&mut call.last_state, state), call.wish.renews);
        let how = || format!("#{number} is {state:?} after {last:?}");
        let may_follow = match last {
            LeaseState::Held => true,
            LeaseState::Uncertain => state != LeaseState::Lost(LossReason::Expired),
            _ => state == last,
        };
        self.expect(may_follow, "a loss is reported", how);
        let is_well = matches!(
            state,
            LeaseState::Held | LeaseState::Released | LeaseState::Lost(LossReason::MaxHold)
        );
        let holds = is_well || !renews || !self.profile.is_undisturbed();
        self.expect(holds, "nothing fails without a fault", how);
    }

    /// Checks that a valid lease ends no later than the servers' replies, their keys and `max_hold` allow.
    fn check_lease(&mut self, number: usize, lease: &Lease, views: &[View]) {
        let (call, needed) = (&self.calls[number], self.profile.needed());
        let end = self.machines[call.machine].clock().when(lease.valid_until());
        let limit =
            call.wish.max.zip(call.returned).map(|(max, granted)| granted + max * 101 / 100);
        let how = || format!("#{number} is valid until {end:?}, and the servers have {views:?}");
        self.expect(limit.is_none_or(|limit| end <= limit), "hold limits are kept", how);
        let justified = self.history(lease.token()).justified;
        let votes = justified.iter().filter(|until| **until >= lease.valid_until()).count();
        self.expect(votes >= needed, "no lease without a reply", how);
        let stores = |(number, view): &(usize, &View)| {
            let expiry = |ttl| server(*number, |it| it.clock.when(it.clock.now() + ttl));
            view.ttl(lease.token()).is_some_and(|ttl| expiry(ttl) >= end)
        };
        let is_stored = views.iter().enumerate().filter(stores).count() >= needed;
        self.expect(is_stored || !self.profile.keeps(Promises::Storage), "mutual exclusion", how);
    }

    /// Returns the end of `min_hold`, if a call has released its lease in time.
    fn retained_until(&self, call: &Call) -> Option<Duration> {
        let is_released =
            call.lease.as_ref()?.state_at(Timestamp::default()) == LeaseState::Released;
        (is_released && !call.is_detached).then_some(call.returned? + call.wish.min?)
    }

    /// Checks that the key of a call, which is gone now, has stayed for its `min_hold`.
    pub(super) fn check_min_hold(&mut self, number: usize) {
        let call = &self.calls[number];
        let Some(until) = self.retained_until(call) else { return };
        let holds =
            now() + ms(20) >= until || self.machines[call.machine].client.is_shutting_down();
        self.expect(holds, "hold limits are kept", || {
            format!("#{number} has ended before {until:?}")
        });
    }

    fn check_retained(&mut self, key: usize, view: &View) {
        for number in 0..self.calls.len() {
            let call = &self.calls[number];
            if call.wish.key == key
                && call.lease.as_ref().is_some_and(|it| view.ttl(it.token()).is_none())
            {
                self.check_min_hold(number);
            }
        }
    }

    /// Checks that somebody will use or release a token that a server has.
    fn check_attended(&mut self, token: &Token) {
        let History { holder, is_overtaken, .. } = *self.history(token);
        let call = &self.calls[holder.unwrap_or_else(|| call_of(token))];
        let machine = &self.machines[call.machine];
        let is_in_use = call.returned.is_none()
            || holder.is_some() && (call.left.is_none() || call.is_detached)
            || machine.core.state.keys.has_lease(token);
        // A resumed lease keeps what is left of the `min_hold` of the first call.
        let first =
            std::iter::successors(Some(call), |it| Some(&self.calls[it.wish.resumes?])).last();
        let retained =
            first.and_then(|it| Some(it.returned? + it.wish.min?)).filter(|_| holder.is_some());
        // A lost reply holds up the releases behind it, and a second release follows a pause. The client tries for one TTL.
        let is_queued = || {
            now() > call.left.or(call.returned).unwrap_or_default() + call.wish.ttl * 98 / 100
                || machine.core.lease_worker.with_manager(|it| it.owns(token))
        };
        let is_attended = is_in_use
            || retained.is_some_and(|until| now() < until)
            || machine.condition().is_dead
            || (is_overtaken || !self.profile.keeps(Promises::Promptness)) && is_queued();
        let history = self.history(token);
        history.orphaned_since = history.orphaned_since.or(Some(now())).filter(|_| !is_attended);
        let holds = history.orphaned_since.is_none_or(|since| now() < since + RELEASE_TIME);
        self.expect(holds, "a cancelled call is undone", || format!("{} stays", show(token)));
    }

    /// Checks that a lock does not stay free while a caller waits for it.
    fn check_taken(&mut self, key: usize, view: &View) {
        let waits = |call: &Call| {
            call.wish.key == key
                && call.returned.is_none()
                && now() > self.held_up_until(call).max(call.began) + MAX_FREE_TIME
                && !self.machines[call.machine].condition().is_dead
        };
        let is_wanted = view.holders.is_empty() && self.calls.iter().any(waits);
        let since = self.free_since[key].or(Some(now())).filter(|_| is_wanted);
        self.free_since[key] = since;
        let mut limit = MAX_FREE_TIME;
        if !self.profile.keeps(Promises::Calm) {
            // Behind two dead waiters, no other waiter tracks the key. The next refresh finds it free.
            limit += REFRESH_INTERVAL;
            if self.calls.iter().any(|call| now() < call.unpolled_until + MAX_FREE_TIME) {
                limit += DELAY_BY_UNPOLLED;
            }
        }
        let holds = since.is_none_or(|since| now() < since + limit);
        self.expect(holds, "no waiter is forgotten", || format!("k{key} is free since {since:?}"));
    }

    fn check_observers(&mut self, key: usize, view: &View) {
        let leader = view.holders.first().map(|(token, _)| call_of(token));
        for at in 0..self.machines.len() {
            let Some(seen) = self.observations[at].as_mut().filter(|it| it.key == key) else {
                continue;
            };
            if seen.actual.0 != leader {
                seen.actual = (leader, now());
            }
            let (condition, seen) = (*self.machines[at].condition(), *seen);
            let holds = seen.leader == Some(leader)
                || now() < seen.actual.1.max(condition.stalled_until) + MAX_OBSERVER_DELAY
                || condition.is_dead
                || self.machines[at].client.is_shutting_down();
            self.expect(holds, "observers learn of changes", || {
                format!("machine {at} has missed {leader:?}")
            });
        }
    }

    /// Checks that nothing is left, long after the last call. No client may send anything from now on.
    pub(crate) fn finish(&mut self) {
        self.is_finished = true;
        for machine in self.machines.clone().iter().filter(|it| !it.condition().is_dead) {
            let is_idle = machine.core.lease_worker.with_manager(|it| it.is_idle());
            let holds = is_idle && machine.core.state.keys.is_empty();
            self.expect(holds, "an idle client is quiet", || {
                format!("{machine:?} has work or callers")
            });
        }
        let keys: Vec<_> = self.keys.iter().flat_map(|key| [key.clone(), queue_key(key)]).collect();
        for number in 0..self.profile.servers() {
            let ends = server(number, |it| {
                // A clock that is set back prolongs keys.
                let now = it.clock.now()
                    + ms(if self.profile.blows.contains(&Blow::SetClock) { 100_000 } else { 0 });
                keys.iter().find_map(|key| it.store.expires(key, now))
            });
            self.expect(ends.is_none(), "a cancelled call is undone", || {
                "a key is left".to_owned()
            });
        }
    }
}
