//! The waits for a busy lock without a queue: on a quorum, and with `fair(false)` and no listener.

mod contender;
mod load;

use self::load::Load;
use crate::ms;

/// Asserts that no call times out, and that the geometric means of the figures keep these limits.
#[track_caller]
fn assert_keeps_up(loads: &[Load], slowdown: f64, requests: f64) {
    let all: Vec<_> = loads.iter().map(|load| load.play()).collect();
    let root = |product: f64| product.powf(1.0 / loads.len() as f64);
    assert!(all.iter().all(|it| it.timeouts == 0), "calls time out");
    let mean = root(all.iter().map(|it| it.slowdown).product());
    assert!(mean <= slowdown, "p99 is {mean:.1} times the ideal");
    let mean = root(all.iter().map(|it| it.requests).product());
    assert!(mean <= requests, "a call takes {mean:.1} requests");
}

/// A steady client was taken for a loop, and its callers waited through gaps of 150 ms.
#[test]
fn only_client_of_a_quorum_leaves_no_needless_gaps() {
    assert_keeps_up(&[Load::random(1, 5, 0.3), Load::random(1, 15, 0.5)], 2.0, 2.1);
}

/// The lock stood idle while its waiters slept for up to 100 ms.
#[test]
fn busy_lock_on_a_quorum_stays_near_an_ideal_queue() {
    let loads = [
        Load::random(2, 5, 0.5),
        Load::random(4, 5, 0.5),
        Load::random(4, 15, 0.7),
        Load::random(32, 15, 0.7),
        Load { servers: 5, ..Load::random(8, 5, 0.5) },
    ];
    assert_keeps_up(&loads, 3.0, 4.5);
}

#[test]
fn busy_unfair_lock_stays_near_an_ideal_queue() {
    let loads = [Load::random(4, 5, 0.5), Load::random(32, 15, 0.5)];
    assert_keeps_up(&loads.map(|load| Load { servers: 1, ..load }), 3.0, 4.5);
}

#[test]
fn waiter_beside_a_loop_never_times_out() {
    let loads = [Load::beside(2, 300), Load::beside(1, 50)];
    assert_eq!(loads.map(|load| load.play().timeouts), [0; 2]);
}

/// Its pauses of up to 200 ms can miss a gap of 150 ms, but rarely all the gaps of its wait.
#[test]
fn foreign_poller_beside_a_loop_rarely_times_out() {
    for load in [Load::beside(1, 50), Load::beside(2, 20)] {
        let timeouts = Load { are_foreign: true, ..load }.play().timeouts;
        assert!(timeouts <= load.calls / 200, "{timeouts} timeouts");
    }
}

/// Every later call waited for its whole `wait` at a free lock.
#[test]
fn waits_return_to_normal_after_one_slow_section() {
    for (servers, wait, slow) in [(3, 500, 1_200), (3, 3_000, 3_500), (1, 500, 1_200)] {
        let slow_section = Some(ms(slow));
        let load = Load { servers, wait: ms(wait), slow_section, ..Load::random(1, 2, 0.25) };
        let median = load.play().median_wait;
        assert!(median < ms(5), "{median:?}");
    }
}

/// Each caller's last attempt cut the long gap short, and the next caller owed all of it again.
#[test]
fn short_wait_does_not_keep_a_busy_client_in_its_gap() {
    let load = Load { wait: ms(200), ..Load::random(1, 15, 0.75) };
    let timeouts = load.play().timeouts;
    assert!(timeouts <= load.calls / 10, "{timeouts} timeouts");
}
