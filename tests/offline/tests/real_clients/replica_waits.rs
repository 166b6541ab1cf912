//! A caller that waits for replicas holds no lock meanwhile, and keeps its place and its last attempt.

use futures_util::future::{join, join5};
use tairlock::{Confirm, Error};
use tairlock_offline::world::{Machine, now, server, simulate, sleep, sleep_until};

use crate::ms;

fn pause_replica(millis: u64) {
    server(0, |it| it.replicate());
    server(0, |it| it.replica_paused_until = now() + ms(millis));
}

/// Holds the lock on a machine of its own. All times are milliseconds.
async fn hold(name: &str, from: u64, wait: u64, work: u64) -> Result<std::time::Duration, Error> {
    sleep_until(ms(from)).await;
    let machine = Machine::new(name);
    let lock = machine.client.lock("k");
    let (guard, granted) = (lock.wait(ms(wait)).acquire().await?, now());
    sleep(ms(work)).await;
    guard.release().await.map(|_| granted)
}

#[test]
fn waiter_keeps_no_free_lock_busy() {
    simulate(0, async {
        pause_replica(20_000);
        let others = async {
            let machine = Machine::with("unconfirmed", |it| it.confirm(Confirm::none()));
            sleep(ms(2_000)).await;
            for _ in 0..120 {
                drop(machine.client.lock("k").wait(ms(0)).acquire().await.expect("a free lock"));
                sleep(ms(100)).await;
            }
            hold("confirmed", 0, 0, 0).await
        };
        let (granted, refused) = join(hold("waiter", 0, 30_000, 0), others).await;
        assert!(matches!(refused, Err(Error::NotReplicated { .. })), "{refused:?}");
        assert!((ms(20_000)..ms(20_500)).contains(&granted.unwrap()));
    });
}

#[test]
fn pause_ends_after_its_period_and_begins_anew_for_a_replica_that_has_returned() {
    simulate(0, async {
        pause_replica(100_000);
        let first = hold("first", 0, 90_000, 0).await.expect("the end of the pause");
        assert!((ms(60_000)..ms(63_000)).contains(&first), "{first:?}");
        let second = hold("second", 70_000, 0, 0).await.expect("no wait for the replica");
        assert!(second < ms(70_010), "{second:?}");
        hold("third", 110_000, 0, 0).await.expect("a replica");
        pause_replica(100_000);
        let refused = hold("fourth", 0, 50_000, 0).await;
        assert!(matches!(refused, Err(Error::NotReplicated { .. })), "{refused:?}");
    });
}

#[test]
fn replica_that_returns_just_before_the_deadline_serves_the_call() {
    for wait in (2_000..4_500).step_by(25) {
        simulate(wait, async move {
            pause_replica(wait - 20);
            hold("waiter", 0, wait, 0).await.unwrap_or_else(|error| panic!("{wait} ms: {error}"));
        });
    }
}

#[test]
fn waiter_returns_to_its_place_and_forgets_the_pause() {
    for is_patient in [true, false] {
        simulate(0, async move {
            pause_replica(0);
            let pause = async {
                sleep(ms(900)).await;
                pause_replica(1_500);
            };
            let (_, (), first, second, third) = join5(
                hold("holder", 0, 0, 1_000),
                pause,
                hold("first", 200, if is_patient { 20_000 } else { 5_000 }, 100),
                hold("second", 400, 20_000, 6_000),
                hold("third", 600, 20_000, 100),
            )
            .await;
            match first {
                Ok(first) => assert!((second.unwrap()..third.unwrap()).contains(&first)),
                Err(error) => {
                    assert!(!is_patient && matches!(error, Error::TimedOut { .. }), "{error}")
                }
            }
        });
    }
}
