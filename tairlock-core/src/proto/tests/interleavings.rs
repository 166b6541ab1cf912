//! Every order in which two threads can use what guards, waiters and the lease manager share. `tests/loom` runs them.
//!
//! loom switches threads at the mutexes. Atomics and notifications are the real ones, so weak memory is not modelled.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Wake, Waker},
};

use loom::{model, thread};

use super::{
    lease_manager::Leases,
    transfer::{Fixture, fixture},
    *,
};
use crate::{
    Lease, LeaseState, LossReason,
    lease::{expiry::Timers, notice::Notices},
    options::HoldLimits,
};

fn lease(until: Timestamp) -> Lease {
    Lease::new(key(), token("t"), None, until, Timestamp::NEVER, Timers::default(), ())
}

/// Changes `lease` on another thread, as the lease manager does.
fn change(lease: &Lease, change: fn(&Lease, &mut Notices)) -> thread::JoinHandle<()> {
    let lease = lease.clone();
    thread::spawn(move || {
        let mut notices = Notices::default();
        change(&lease, &mut notices);
        notices.deliver();
    })
}

fn take_away(lease: &Lease, notices: &mut Notices) {
    lease.mark_lost(LossReason::HeldByOther, notices);
}

/// Checks that the state which a guard sees at the end of its lease is the one that stays.
fn state_stays_beside(other: fn(&Lease, &mut Notices)) {
    model(move || {
        let lease = lease(at(100));
        let other = change(&lease, other);
        let seen = lease.state_at(at(100));
        other.join().unwrap();
        assert_eq!(lease.state_at(at(100)), seen);
    });
}

/// A lease that was seen as expired is never seen as lost for another reason later.
#[test]
fn lease_is_lost_for_one_reason() {
    state_stays_beside(take_away);
}

/// A lease that was seen as expired is never seen as released later.
#[test]
fn lease_is_released_or_lost() {
    state_stays_beside(Lease::mark_released);
}

#[test]
fn renewal_revives_no_lease_that_was_seen_lost() {
    state_stays_beside(|lease, notices| _ = lease.extend(at(200), at(99), notices));
}

#[test]
fn renewal_that_counts_keeps_the_lease() {
    model(|| {
        let lease = lease(at(100));
        let guard = change(&lease, |lease, notices| _ = lease.update(at(100), notices));
        let is_renewed = lease.extend(at(200), at(99), &mut Notices::default());
        guard.join().unwrap();
        assert_eq!(lease.state_at(at(150)) == LeaseState::Held, is_renewed);
    });
}

#[derive(Default)]
struct Task(AtomicBool);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn task_that_waits_for_a_loss_is_woken() {
    for is_holder in [true, false] {
        model(move || {
            let (lease, task) = (lease(Timestamp::NEVER), Arc::new(Task::default()));
            let manager = change(&lease, take_away);
            let (waker, mut listener) = (Waker::from(Arc::clone(&task)), None);
            let cx = &mut Context::from_waker(&waker);
            let polled =
                if is_holder { lease.watch(cx) } else { lease.poll_lost(&mut listener, cx) };
            manager.join().unwrap();
            assert!(polled.is_ready() || task.0.load(Ordering::SeqCst));
        });
    }
}

/// Drops the holder's guard, and runs the lease manager until a transfer is overdue. Returns whether it released the lock.
fn drop_guard(mut leases: Leases, (lease, handle): (Lease, LeaseHandle)) -> bool {
    leases.manager.release_in_background(&lease, handle, at(5));
    leases.manager.take_notices().deliver();
    matches!(
        leases.manager.poll(at(50)),
        Step::Send { op: Op::Leave { .. } | Op::Release { .. }, .. }
    )
}

#[test]
fn transferred_lease_is_taken_or_released() {
    model(|| {
        let Fixture { leases, holder, mut next, .. } =
            fixture(&request(30_000, 60_000), HoldLimits::default());
        let manager = thread::spawn(|| drop_guard(leases, holder));
        let step = next.poll(at(6));
        let is_taken = matches!(step, Step::Done(AcquireOutcome::Granted(_)));
        assert_ne!(is_taken, manager.join().unwrap());
    });
}

#[test]
fn lease_for_a_cancelled_waiter_is_released_once() {
    model(|| {
        let Fixture { leases, holder, next, .. } =
            fixture(&request(30_000, 60_000), HoldLimits::default());
        let held = holder.0.token().clone();
        let manager = thread::spawn(|| drop_guard(leases, holder));
        let is_orphaned = next.orphaned_tokens().contains(&held);
        drop(next);
        assert_ne!(is_orphaned, manager.join().unwrap());
    });
}

#[test]
fn overdue_grant_is_taken_or_released() {
    model(|| {
        let keys = Arc::default();
        let mut machine = caller(&keys, &request(30_000, 60_000), "me", at(0));
        let Step::Send { id, .. } = machine.poll(at(0)) else { panic!("an attempt") };
        let manager = thread::spawn(move || {
            let mut manager = LeaseManager::<()>::new(LIMIT).with_keys(keys);
            matches!(manager.poll(at(2_000)), Step::Send { .. })
        });
        let step = machine.advance(Some(Event::Reply(id, Ok(Response::Granted))), at(2_000));
        assert_ne!(matches!(step, Step::Done(_)), manager.join().unwrap());
    });
}
