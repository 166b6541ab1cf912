//! A failover loses releases. Their owner repeats them, but never before the end of a run is back.

use std::{rc::Rc, time::Duration};

use futures_util::future::{join, join3, join4};
use tairlock::{BackendError, Confirm, Error};
use tairlock_core::op::Op;
use tairlock_offline::world::{
    Event, Faults, Machine, Server, now, observe_all, server, set_faults, simulate, sleep,
    sleep_until, timeout,
};

use crate::{jobs::Jobs as _, ms};

pub(crate) const TTL: Duration = ms(130_000);
const FAILOVER: Duration = ms(9_000);

pub(crate) fn machines() -> [Machine; 2] {
    server(0, Server::replicate);
    ["owner", "other"].map(Machine::new)
}

pub(crate) fn machines_with(confirm: Confirm) -> [Machine; 2] {
    server(0, Server::replicate);
    ["owner", "other"].map(|name| Machine::with(name, |it| it.confirm(confirm)))
}

pub(crate) fn cut_replica() {
    server(0, |it| it.is_replaced = true);
}

fn cut_replica_before(is_lost: fn(&Op) -> bool) {
    observe_all(move |event| {
        if now() < FAILOVER && matches!(event, Event::Arrived(it) if is_lost(&it.op)) {
            cut_replica();
        }
    });
}

const fn is_release(op: &Op) -> bool {
    matches!(op, Op::Release { .. } | Op::Leave { .. })
}

const fn is_of_record(op: &Op) -> bool {
    matches!(op, Op::Value(_))
}

/// Promotes the replica, and keeps `owner` busy with another lock for half a minute.
async fn fail_over(owner: &Machine) {
    sleep_until(FAILOVER).await;
    server(0, |it| it.fail_over(ms(2_000)));
    for _ in 0..15 {
        _ = owner.client.lock("other").wait(ms(10_000)).acquire().await;
        sleep(ms(2_000)).await;
    }
}

pub(crate) async fn is_locked(machine: &Machine) -> bool {
    machine.client.inspect("k").await.expect("a reply").is_some()
}

#[test]
fn repetitions_free_every_kind_of_lock_and_spare_the_next_holders() {
    for seed in 0..10 {
        simulate(seed, async {
            let [owner, _] = machines();
            let (client, wait) = (&owner.client, ms(25_000));
            let acquire = async || {
                let lock = client.lock("k").ttl(TTL).wait(wait).acquire().await?;
                let permit = client.semaphore("s", 1).ttl(TTL).wait(wait).acquire().await?;
                let writer = client.rw_lock("rw").ttl(TTL).wait(wait).write().await?;
                Ok::<_, Error>((lock, permit, writer.downgrade().await?))
            };
            let first = acquire().await.expect("free locks");
            cut_replica();
            drop(first);
            sleep_until(FAILOVER).await;
            server(0, |it| it.fail_over(ms(2_000)));
            let (lock, permit, reader) = acquire().await.expect("locks that were released");
            sleep(TTL).await;
            assert!(lock.is_held() && permit.is_held() && reader.is_held());
        });
    }
}

#[test]
fn undone_grant_blocks_neither_its_waiter_nor_later_callers() {
    let hasty = Confirm::replicas(1).timeout(ms(500));
    for confirm in [None, Some(Confirm::replicas(1)), Some(hasty)] {
        simulate(0, async move {
            let [owner, other] = confirm.map_or_else(machines, machines_with);
            let first = other.client.lock("k").acquire().await.expect("a free lock");
            let strand = async {
                sleep(ms(1_000)).await;
                // The replica gets the waiter's grant too late, and never gets its rollback.
                server(0, |it| it.replica_distance = Some(ms(3_000)));
                _ = first.release().await.expect("a release");
                cut_replica_before(is_release);
                sleep_until(FAILOVER).await;
                server(0, |it| it.replica_distance = None);
                fail_over(&owner).await;
            };
            let wait =
                async { owner.client.lock("k").ttl(TTL).wait(ms(30_000)).acquire().await.is_ok() };
            assert_eq!(join(wait, strand).await.0, confirm != Some(hasty));
            assert!(!is_locked(&other).await);
        });
    }
}

/// The ways in which a record is left before the release of its lock.
#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Result,
    Undo,
    Forgotten,
    /// The body is cancelled, so there is nothing to write.
    Missing,
}

/// Leaves the record of `k` with `end`. From then on, the replica misses the first operation that
/// `is_lost`, and all later ones.
async fn run(owner: &Machine, end: End, is_lost: fn(&Op) -> bool) {
    let once = |machine: &Machine| machine.client.job::<u32>("k").ttl(TTL);
    let body = |_| async {
        if end != End::Forgotten {
            cut_replica_before(is_lost);
        }
        match end {
            End::Result => Ok(7),
            End::Undo => Err(Error::Closed),
            End::Forgotten | End::Missing => std::future::pending().await,
        }
    };
    let earlier = Machine::new("earlier");
    let runner = if end == End::Forgotten { &earlier } else { owner };
    _ = timeout(ms(3_000), once(runner).run(body)).await;
    if end == End::Forgotten {
        sleep(ms(100)).await;
        cut_replica_before(is_lost);
        assert!(once(owner).forget().await.expect("the primary has forgotten it"));
    }
}

/// Lets the new primary refuse all records, so that a lost end is given up.
pub(crate) async fn refuse_records() {
    sleep_until(FAILOVER).await;
    let refuse = |server: &mut Server, op: &Op| match op {
        Op::Value(_) => Err(BackendError::from_server("NOPERM", "this user has no records")),
        _ => server.apply(op),
    };
    server(0, |it| it.wrapper = Some(Rc::new(refuse)));
}

#[test]
fn release_after_a_confirmed_or_missing_end_is_repeated() {
    for end in [End::Result, End::Undo, End::Forgotten, End::Missing] {
        simulate(0, async move {
            let [owner, other] = machines();
            run(&owner, end, is_release).await;
            fail_over(&owner).await;
            assert!(!is_locked(&other).await, "{end:?}");
        });
    }
}

#[test]
fn release_after_an_end_that_is_given_up_is_never_repeated() {
    for end in [End::Result, End::Undo, End::Forgotten] {
        simulate(0, async move {
            let [owner, other] = machines();
            join3(run(&owner, end, is_of_record), refuse_records(), fail_over(&owner)).await;
            assert!(is_locked(&other).await, "{end:?}");
        });
    }
}

/// The next local caller would get the token of the run, and repeat its own release of it.
#[test]
fn lease_of_an_unconfirmed_end_is_not_transferred() {
    simulate(0, async {
        // Only a lease of a few milliseconds is transferred.
        set_faults(Faults { latency: Duration::from_micros(50), ..Faults::default() });
        let [owner, other] = machines_with(Confirm::replicas(1).timeout(ms(1)));
        server(0, |it| it.replica_distance = Some(Duration::ZERO));
        let next = async {
            while !server(0, |it| it.is_replaced) {
                sleep(Duration::from_micros(100)).await;
            }
            _ = owner.client.lock("k").ttl(TTL).acquire().await;
        };
        join4(run(&owner, End::Undo, is_of_record), next, refuse_records(), fail_over(&owner))
            .await;
        assert!(is_locked(&other).await);
    });
}
