//! What a client concludes when some of its connections end.

use std::pin::pin;

use futures_util::future::{join, select};
use tairlock_offline::world::{now, simulate, sleep};

use super::POOLED;
use crate::{
    client::Setup,
    ms,
    servers::{Latency, Servers, with},
};

/// The confirming connection stays on the old primary. A write that creates its value is never
/// repeated, so it would end as `MaybeCommitted` there.
#[test]
fn ordinary_connection_that_reaches_the_promoted_replica_moves_the_next_write() {
    for setup in [Setup::URL_ALONE, POOLED] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            let client = setup.connect(0).await;
            _ = client.lock("job").acquire().await.unwrap().release().await.unwrap();
            sleep(ms(100)).await;
            with(|it| {
                let promoted = it.promote().unwrap();
                it.move_address(promoted);
                // The confirming connection was the first to open.
                let mut numbers = 0..;
                it.close(|_| numbers.next() == Some(1));
            });
            assert!(client.inspect("job").await.unwrap().is_none());
            let value = client.versioned::<i64>("value");
            value.create(&1).await.unwrap();
            assert_eq!(value.read().await.unwrap().unwrap().value, 1);
        });
    }
}

#[test]
fn opening_that_the_old_primary_answers_late_is_compared_with_its_successor() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let value = Setup::URL_ALONE.connect(0).await.versioned::<i64>("value");
        value.create(&1).await.unwrap();
        sleep(ms(100)).await;
        with(|it| {
            it.latency = Latency::of(ms(30));
            it.close(|_| true);
        });
        let failover = async {
            // The read has found its connection closed, and has begun to open another.
            sleep(ms(20)).await;
            with(|it| it.primary().stalled_until = now() + ms(600));
            sleep(ms(100)).await;
            with(|it| it.promote().map(|node| it.move_address(node)));
            value.overwrite(&2).await.unwrap();
        };
        _ = join(value.read(), failover).await;
        assert_eq!(value.read().await.unwrap().unwrap().value, 2);
    });
}

/// An `overwrite` is never repeated, so it would end as `MaybeCommitted` on a closed connection.
#[test]
fn reply_that_was_under_way_when_all_connections_closed_spares_its_own_no_check() {
    simulate(0, async {
        Servers::start(0, 1, 0);
        let value = POOLED.connect(0).await.versioned::<i64>("value");
        value.overwrite(&1).await.unwrap();
        value.read().await.unwrap();
        with(|it| it.latency = Latency::of(ms(600)));
        let others = async {
            sleep(ms(50)).await;
            with(|it| it.latency = Latency::NEAR);
            value.read().await.unwrap();
            with(|it| it.close(|_| true));
            value.read().await.unwrap();
        };
        join(value.read(), others).await.0.unwrap();
        value.overwrite(&2).await.unwrap();
    });
}

#[test]
fn silent_connection_to_a_lagging_primary_keeps_no_call_from_its_successor() {
    for setup in [Setup::URL_ALONE, POOLED] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            let client = setup.connect(0).await;
            let lock = async |key, delay| {
                sleep(ms(delay)).await;
                client.lock(key).acquire().await.unwrap()
            };
            // Each of these opens a confirming connection.
            with(|it| it.latency = Latency::of(ms(30)));
            let _earlier = join(lock("first", 0), lock("second", 5)).await;
            with(|it| it.primary().replicas[0].pause(ms(60_000)));
            let calls = async {
                select(pin!(lock("third", 0)), pin!(lock("fourth", 5))).await;
                now()
            };
            let failover = async {
                sleep(ms(500)).await;
                with(|it| {
                    it.promote().map(|node| it.move_address(node));
                    it.primary().attach_replica(ms(0));
                    it.sockets[0].is_silent = true;
                    it.close(|socket| !socket.is_silent);
                });
                now()
            };
            let (granted, moved) = join(calls, failover).await;
            assert!(granted - moved < ms(700), "{:?}, {setup:?}", granted - moved);
        });
    }
}

/// A rival doubts a free lock for only 10 s, and the command line needs time to end its command.
#[test]
fn holders_with_a_long_ttl_learn_of_a_restart_within_four_seconds() {
    let outages = [100, 5_000, 28_000, 110_000];
    for (outage, max_hold) in outages.into_iter().flat_map(|it| [(it, 300_000), (it, 900_000)]) {
        simulate(0, async move {
            Servers::start(0, 1, 0);
            let client = Setup::URL_ALONE.connect(0).await;
            let locks = [
                client.lock("plain"),
                client.rw_lock("read").reader(),
                client.rw_lock("written").writer(),
            ];
            let mut guards = Vec::new();
            for lock in locks {
                guards.push(lock.ttl(ms(300_000)).max_hold(ms(max_hold)).acquire().await.unwrap());
            }
            sleep(ms(7_000)).await;
            with(|it| {
                it.close(|_| true);
                it.primary().restart(now() + ms(outage));
                it.primary().lose_keys();
            });
            sleep(ms(outage + 4_000)).await;
            let held: Vec<_> = guards.iter().map(|it| it.is_held()).collect();
            assert_eq!(held, [false; 3], "an outage of {outage} ms, a hold of {max_hold} ms");
        });
    }
}
