//! With `rerun_unknown`, a result that the replicas lack keeps its lock against duplicates.

use std::{cell::Cell, time::Duration};

use futures_util::future::join3;
use tairlock::{Confirm, Error};
use tairlock_offline::world::{Machine, now, server, simulate, sleep, sleep_until};

use crate::{
    jobs::Jobs as _,
    lost_releases::{TTL, cut_replica, is_locked, machines, machines_with, refuse_records},
    ms,
};

const LARGE: usize = 1 << 20;

/// Returns how often two callers pay if the replica misses the result, and is promoted at `failover`.
async fn payments(size: usize, ttl: Duration, failover: Duration) -> u32 {
    let [owner, other] = machines();
    let runs = Cell::new(0);
    let pay = async |machine: &Machine, from| {
        sleep_until(ms(from)).await;
        let body = |_| async {
            runs.set(runs.get() + 1);
            sleep(ms(1_000)).await;
            Ok::<_, Error>("x".repeat(size))
        };
        let once = machine.client.job::<String>("k").ttl(ttl).wait(2 * TTL);
        once.rerun_unknown(true).run(body).await.expect("a result");
    };
    let fail_over = async {
        sleep(ms(800)).await;
        cut_replica();
        sleep_until(failover).await;
        server(0, |it| it.fail_over(ms(2_000)));
    };
    join3(pay(&owner, 0), pay(&other, 400), fail_over).await;
    // A large result has long pauses, and one attempt meets the old primary's broken connection.
    let limit = if size < LARGE { ms(7_000) } else { ms(30_000) };
    assert!(now() < failover + limit, "the duplicate has waited until {:?}", now());
    runs.get()
}

/// The wait for the replica ends after 2 s. A release that the old primary had not answered then
/// was retried on the new one, where it overtook the result.
#[test]
fn duplicate_pays_nothing_whenever_the_failover_comes() {
    for at in (2_000..2_030).chain([900, 1_500, 2_500, 9_000]) {
        for (seed, size) in (0..6).zip([1, 100_000].into_iter().cycle()) {
            let runs = simulate(seed, payments(size, TTL, ms(at)));
            assert_eq!(runs, 1, "seed {seed}, {size} bytes, a failover at {at} ms");
        }
    }
}

/// The lock would expire on the new primary in the pause between two copies.
#[test]
fn lock_is_renewed_until_a_large_result_is_back() {
    assert_eq!(simulate(0, payments(LARGE, ms(12_000), ms(7_000))), 1);
}

/// Growing pauses let the lease expire on a healthy primary before the next attempt.
#[test]
fn medium_result_is_back_soon_after_a_late_failover() {
    assert_eq!(simulate(0, payments(20_000, ms(60_000), ms(54_000))), 1);
}

/// Ends a run of `k` with `result` while the replica is silent.
async fn run_without_replica(owner: &Machine, result: Result<u32, Error>) -> Result<u32, Error> {
    let body = |_| async {
        cut_replica();
        result
    };
    owner.client.job::<u32>("k").ttl(TTL).rerun_unknown(true).run(body).await
}

#[test]
fn result_is_replayed_at_once_and_its_lock_is_freed_when_the_replica_returns() {
    simulate(0, async {
        let [owner, other] = machines_with(Confirm::replicas(1));
        assert_eq!(run_without_replica(&owner, Ok(7)).await.expect("a result"), 7);
        for machine in [&owner, &other] {
            assert_eq!(run_without_replica(machine, Ok(8)).await.expect("a replay"), 7);
        }
        assert!(now() < ms(1_100), "a caller has waited for more than one `WAIT`");
        sleep(ms(70_000)).await;
        assert!(is_locked(&other).await);
        server(0, |it| it.is_replaced = false);
        assert!(owner.client.shutdown(ms(2_000)).await);
        assert!(!is_locked(&other).await);
    });
}

/// Its retry needs the lock, and repeats no work if a failover brings *begun* back.
#[test]
fn unconfirmed_undo_frees_its_lock_at_once() {
    simulate(0, async {
        let [owner, other] = machines();
        run_without_replica(&owner, Err(Error::Closed)).await.expect_err("the body's error");
        assert!(!is_locked(&other).await);
    });
}

#[test]
fn closed_client_keeps_the_lock_until_its_result_is_back() {
    simulate(0, async {
        let [owner, other] = machines();
        run_without_replica(&owner, Ok(7)).await.expect("a result");
        assert!(!owner.client.shutdown(ms(2_000)).await);
        assert!(is_locked(&other).await);
        server(0, |it| it.fail_over(ms(2_000)));
        let duplicate = other.client.job::<u32>("k").wait(ms(20_000)).rerun_unknown(true);
        assert_eq!(duplicate.run(|_| async { Ok::<_, Error>(8) }).await.expect("a replay"), 7);
        sleep(ms(1_000)).await;
        assert!(!is_locked(&other).await);
    });
}

#[test]
fn lock_ends_with_its_ttl_if_the_replica_never_returns() {
    simulate(0, async {
        let [owner, other] = machines_with(Confirm::replicas(1));
        run_without_replica(&owner, Ok(7)).await.expect("a result");
        sleep(TTL).await;
        assert!(!is_locked(&other).await);
    });
}

#[test]
fn lock_is_freed_when_the_default_gives_up_the_replica() {
    simulate(0, async {
        let [owner, other] = machines();
        run_without_replica(&owner, Ok(7)).await.expect("a result");
        sleep_until(ms(59_000)).await;
        assert!(is_locked(&other).await);
        sleep_until(ms(65_000)).await;
        assert!(!is_locked(&other).await);
        assert!(owner.client.shutdown(ms(2_000)).await);
    });
}

#[test]
fn result_that_is_given_up_leaves_its_lock_to_the_ttl() {
    simulate(0, async {
        let [owner, other] = machines();
        run_without_replica(&owner, Ok(7)).await.expect("a result");
        refuse_records().await;
        server(0, |it| it.fail_over(ms(2_000)));
        sleep_until(TTL - ms(1_000)).await;
        assert!(is_locked(&other).await);
        sleep(ms(2_000)).await;
        assert!(!is_locked(&other).await);
    });
}
