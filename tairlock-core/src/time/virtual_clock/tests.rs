//! Tests of the clock that a test moves: its time, its timers, and the calls that it waits for.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    task::Wake,
    thread,
};

use super::*;
use crate::{
    Lease, LossReason, Token,
    lease::{expiry::Timers, notice::Notices, set::Leases},
    time::Clock,
};

const SECOND: Duration = Duration::from_secs(1);

/// A task that counts how often it was woken.
#[derive(Default)]
struct Task(AtomicUsize);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl Task {
    fn new() -> (Arc<Self>, Waker) {
        let task = Arc::new(Self::default());
        (Arc::clone(&task), task.into())
    }

    fn wakes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

fn clocks() -> (Arc<VirtualClock>, Clock) {
    let clock = VirtualClock::new(|| 7);
    (Arc::clone(&clock), Clock::of_test(clock))
}

fn poll(sleep: &mut Sleep, task: &Waker) -> Poll<()> {
    sleep.as_mut().poll(&mut Context::from_waker(task))
}

/// Runs `work` on a thread with this name.
#[expect(clippy::disallowed_methods, reason = "the clock tells threads apart by their names")]
fn on_thread<T: Send>(name: &str, work: impl FnOnce() -> T + Send, meanwhile: impl FnOnce()) -> T {
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(name.into()).spawn_scoped(scope, work).unwrap();
        meanwhile();
        thread.join().unwrap()
    })
}

/// Blocks until a call waits for `clock`, and nothing runs.
fn await_waiting_call(clock: &VirtualClock) {
    loop {
        let changed = clock.listen();
        if clock.has_waiting_call() && !clock.is_running() {
            return;
        }
        changed.wait_timeout(STUCK_AFTER).expect("a call waits");
    }
}

#[test]
fn time_and_random_bits_are_those_of_the_test() {
    let (clock, of_client) = clocks();
    assert_eq!((clock.moves(), clock.is_following()), (0, false));
    clock.step(ORIGIN + SECOND);
    clock.step(ORIGIN + 3 * SECOND);
    assert_eq!((clock.moves(), clock.elapsed()), (2, 3 * SECOND));
    assert_eq!((of_client.unix_micros(), of_client.random()), (1_767_225_603_000_000, Some(7)));

    clock.follow(|| Some(ORIGIN + 5 * SECOND));
    assert_eq!((clock.is_following(), clock.elapsed()), (true, 5 * SECOND));
    clock.step(Timestamp::NEVER);
    assert!(clock.unix_micros() > 1_767_225_605_000_000, "the wall clock does not go back");
}

#[test]
fn timers_of_one_instant_all_fire_unless_they_are_dropped() {
    let ((clock, _), (task, waker)) = (clocks(), Task::new());
    let mut sleeps = [1, 2, 2].map(|at| VirtualClock::sleep_until(&clock, ORIGIN + at * SECOND));
    assert!(sleeps.iter_mut().all(|sleep| poll(sleep, &waker).is_pending()));
    let [dropped, mut first, mut second] = sleeps;
    drop(dropped);
    assert_eq!(clock.next_timer(), Some(ORIGIN + 2 * SECOND));
    assert!(!clock.step(ORIGIN + 9 * SECOND));
    assert_eq!(task.wakes(), 2);
    assert!(poll(&mut first, &waker).is_ready() && poll(&mut second, &waker).is_ready());
    assert_eq!(clock.next_timer(), None, "a sleep that is over sets no timer");

    let mut endless = VirtualClock::sleep_until(&clock, Timestamp::NEVER);
    assert!(poll(&mut endless, &waker).is_pending() && !clock.has_waiting_call());
}

#[test]
#[should_panic = "which the test has not moved"]
fn call_panics_only_if_the_clock_stands_still() {
    let ((clock, _), (task, waker)) = (clocks(), Task::new());
    let mut sleep = VirtualClock::sleep_until(&clock, ORIGIN + 9 * SECOND);
    let mut survives = || {
        let polled = std::panic::AssertUnwindSafe(|| poll(&mut sleep, &waker));
        assert!(std::panic::catch_unwind(polled).is_ok(), "the call has ended too early");
    };
    clock.abandon(0);
    survives();
    clock.step(ORIGIN + SECOND);
    clock.abandon(0);
    survives();

    clock.abandon(1);
    assert_eq!(task.wakes(), 1);
    let mut of_task = VirtualClock::sleep_until(&clock, ORIGIN + 9 * SECOND);
    assert!(on_thread(BACKGROUND, || poll(&mut of_task, &waker), || ()).is_pending());
    _ = poll(&mut sleep, &waker);
}

#[test]
fn woken_call_is_busy_for_all_tasks_but_its_own() {
    let ((clock, of_client), (_, own), (_, other)) = (clocks(), Task::new(), Task::new());
    let seen = |task| (clock.is_busy(task), clock.has_unpolled(task));
    let call = of_client.begin();
    assert_eq!(seen(&own), (true, false));
    let mut waker = Waker::noop().clone();
    _ = call.poll(&mut Context::from_waker(&own), |cx| {
        waker.clone_from(cx.waker());
        Poll::<()>::Pending
    });
    assert_eq!(seen(&own), (false, false));
    waker.wake_by_ref();
    assert_eq!((seen(&own), seen(&other)), ((false, true), (true, false)));
    drop(call);
    waker.wake();
    assert!(!clock.is_running(), "a call that has ended is not woken");
}

#[test]
fn test_waits_for_background_tasks_but_not_for_calls() {
    let (clock, of_client) = clocks();
    let _call = of_client.begin();
    assert!(!clock.is_background_busy());
    of_client.run_background();

    let (task, is_done) = (of_client.begin_background(), AtomicBool::new(false));
    assert!(clock.is_background_busy());
    let work = || {
        // A test that did not wait would go on in this time.
        _ = Event::new().listen().wait_timeout(Duration::from_millis(20));
        of_client.run_background();
        is_done.store(true, Ordering::Relaxed);
        task.rest();
    };
    on_thread(BACKGROUND, work, || {
        of_client.run_background();
        assert!(is_done.load(Ordering::Relaxed));
    });
}

#[test]
fn wait_after_a_blocking_call_does_not_revive_it() {
    let (clock, of_client) = clocks();
    of_client.begin().run(|| ());
    of_client.wait(Event::new().listen(), ORIGIN);
    assert!(!clock.is_running());
}

#[test]
fn end_of_the_clock_notifies_its_listeners() {
    let changed = VirtualClock::new(|| 0).listen();
    assert!(changed.wait_timeout(Duration::ZERO).is_some());
}

#[test]
fn thread_that_waits_for_leases_is_woken_by_a_loss() {
    let (clock, of_client) = clocks();
    let (key, token) = (crate::Key::new("k").unwrap(), Token::from_bytes("t"));
    let timers = Timers { clock: of_client, ..Timers::default() };
    let lease = Lease::new(key, token, None, Timestamp::NEVER, Timestamp::NEVER, timers, ());
    let leases: Leases = [lease.clone()].into_iter().collect();
    let lost = on_thread(
        "caller",
        || leases.wait_lost(SECOND),
        || {
            await_waiting_call(&clock);
            let mut notices = Notices::default();
            lease.mark_lost(LossReason::HeldByOther, &mut notices);
            notices.deliver();
        },
    );
    assert_eq!(lost.map(|(_, reason)| reason), Some(LossReason::HeldByOther));
}
