//! The promises about what a caller is told.

use std::time::Duration;

use tairlock::{Error, Leadership, Lease, LeaseState, ReleaseOutcome};
use tairlock_offline::world::now;

use super::{Call, Checker, Wish, call_of, show};
use crate::{locks::profile::Promises, ms};

/// The client's default.
const RESPONSE_TIMEOUT: Duration = ms(1_000);

impl Checker {
    /// Returns the number of a new call.
    pub(crate) fn begin(&mut self, machine: usize, wish: Wish) -> usize {
        let number = self.calls.len();
        self.note(|| format!("machine {machine} begins #{number}: {wish:?}"));
        self.calls.push(Call {
            machine,
            wish,
            began: now(),
            unpolled_until: Duration::ZERO,
            returned: None,
            is_failing: None,
            lease: None,
            last_state: LeaseState::Held,
            left: None,
            is_detached: false,
        });
        number
    }

    pub(crate) fn wish_to_resume(&self, call: usize) -> Wish {
        Wish { wait: Duration::ZERO, min: None, resumes: Some(call), ..self.calls[call].wish }
    }

    pub(crate) fn tag(&self, call: usize) {
        self.machines[self.calls[call].machine].condition().tag = call as u32;
    }

    pub(crate) fn unpolled(&mut self, call: usize, until: Duration) {
        self.note(|| format!("#{call} is not polled until {until:?}"));
        self.count("unpolled call", true);
        self.calls[call].unpolled_until = until;
    }

    /// Checks the result of a call, which is `None` if it was cancelled.
    pub(crate) fn returned(&mut self, number: usize, result: Option<Result<Lease, &Error>>) {
        let shown = || {
            format!(
                "#{number} returns {:?}",
                result.as_ref().map(|it| it.as_ref().map(|it| show(it.token())))
            )
        };
        self.note(shown);
        self.calls[number].returned = Some(now());
        self.count("cancellation", result.is_none());
        let (call, Some(outcome)) = (&self.calls[number], &result) else { return };
        let wish = call.wish;
        // A caller behind others reports what they have learned.
        let is_failing = call.is_failing.unwrap_or(self.is_failing[call.machine][wish.key]);
        let is_punctual = self.held_up_until(call) < call.began;
        let has_seen_error = self.failed_at[call.machine].is_some_and(|at| at >= call.began);
        // A resumption may repeat its request, and `confirm` adds its timeout and three steps.
        let steps =
            1 + u32::from(wish.resumes.is_some()) + 4 * u32::from(self.profile.has_replica());
        let is_in_time = now() - call.began <= (wish.wait + RESPONSE_TIMEOUT * steps) * 101 / 100;
        self.expect(is_in_time || !is_punctual, "a call returns in time", shown);
        let is_honest = match outcome {
            Ok(lease) => return self.granted(number, lease.clone()),
            Err(error) if error.is_busy() => !is_failing || self.profile.quorum.is_some(),
            Err(Error::Closed) => {
                self.machines[self.calls[number].machine].client.is_shutting_down()
            }
            Err(Error::Lost { .. }) => wish.resumes.is_some(),
            Err(Error::NotReplicated { .. }) => self.profile.has_replica(),
            Err(Error::Backend { .. } | Error::NoQuorum { .. }) => {
                self.expect(!self.profile.is_undisturbed(), "nothing fails without a fault", shown);
                has_seen_error || !is_punctual || !self.profile.keeps(Promises::Cleanup)
            }
            Err(_) => false,
        };
        self.count("busy lock", outcome.as_ref().is_err_and(|it| it.is_busy()));
        self.count("failure", outcome.as_ref().is_err_and(|it| !it.is_busy()));
        self.expect(is_honest, "a failure is not a busy lock", shown);
        self.expect(!self.profile.has_lone_caller(), "a minority stops no caller", shown);
    }

    fn granted(&mut self, number: usize, lease: Lease) {
        let (wish, token, fence) = (self.calls[number].wish, lease.token().clone(), lease.fence());
        self.calls[number].lease = Some(lease);
        let machine = self.calls[number].machine;
        self.is_failing[machine][wish.key] = false;
        let is_open = !self.machines[machine].client.is_shutting_down();
        self.expect(is_open, "a closed client grants nothing", || show(&token));
        self.history(&token).holder = Some(number);
        self.count("grant", true);
        self.count("transfer", call_of(&token) != number);
        self.count("fence", fence.is_some());
        self.count("resumption", wish.resumes.is_some());
        if let Some(detached) = wish.resumes.and_then(|call| self.calls[call].lease.clone()) {
            // An acquire that arrives late stores the token again, and nobody else has the lock then.
            let history = self.history(detached.token());
            history.resumed += 1;
            let holds = history.resumed <= history.stored && fence == detached.fence();
            self.expect(holds, "one client resumes a lease", || format!("#{number} has {fence:?}"));
        } else if let Some(fence) = fence {
            let last = std::mem::replace(&mut self.fences[wish.key], fence);
            let holds = self.history(&token).fences.contains(&fence)
                && (fence > last || !self.profile.keeps(Promises::Exclusion));
            self.expect(holds, "fences increase", || format!("#{number} has {fence} after {last}"));
        }
        self.expect(fence.is_some() || !wish.has_fence, "fences increase", || {
            format!("#{number} has none")
        });
        self.check_key(wish.key);
    }

    /// Checks the end of a body, which its lease has ended if `is_told`.
    pub(crate) fn worked(&mut self, number: usize, is_told: bool) {
        self.note(|| format!("#{number} has worked"));
        let call = &self.calls[number];
        let lease = call.lease.clone().expect("a lease");
        let end = self.machines[call.machine].clock().when(lease.valid_until());
        let is_in_time = !is_told
            || now()
                <= end.max(self.held_up_until(call)).max(call.returned.unwrap_or_default()) + ms(1);
        let holds = is_in_time && (now() < end || !lease.is_held());
        self.count("loss", is_told);
        self.expect(holds, "a loss is reported", || format!("#{number} has ended at {end:?}"));
    }

    pub(crate) fn detached(&mut self, call: usize) {
        self.calls[call].is_detached = true;
    }

    pub(crate) fn released(&mut self, number: usize, outcome: &Result<ReleaseOutcome, Error>) {
        self.note(|| format!("#{number} is released: {outcome:?}"));
        let call = &self.calls[number];
        let token = call.lease.as_ref().expect("a lease").token().clone();
        let is_transferred = self.machines[call.machine].core.state.keys.has_lease(&token);
        let is_released = matches!(outcome, Ok(ReleaseOutcome::Released));
        let holds = !is_released || is_transferred || self.history(&token).deleted > 0;
        self.expect(holds, "a release tells what it found", || {
            format!("#{number} was not deleted")
        });
    }

    pub(crate) fn left(&mut self, call: usize) {
        self.calls[call].left = Some(now());
    }

    pub(crate) fn observed(&mut self, machine: usize, key: usize, leadership: &Leadership) {
        self.note(|| format!("machine {machine} observes {leadership:?}"));
        self.count("observation", true);
        let seen = self.observations[machine].get_or_insert_default();
        let leader = leadership.leader();
        let call = leader.and_then(|it| it.payload()?.parse().ok());
        (seen.key, seen.leader) =
            (key, (!matches!(leadership, Leadership::Unknown(_))).then_some(call));
        let Some(term) = leader.and_then(|it| it.term()) else { return };
        let last = std::mem::replace(&mut seen.term, term);
        // A failover loses terms that were seen, and never confirmed.
        let holds =
            term >= last || !self.profile.keeps(Promises::Exclusion) || self.profile.has_replica();
        self.expect(holds, "fences increase", || format!("term {term} is observed after {last}"));
    }
}
