//! Rules of the pool whose absence a retry would hide from the search.

use std::{pin::pin, time::Duration};

use futures_util::future::{FutureExt, join, join_all};
use tairlock::{Client, Confirm, Error};
use tairlock_offline::world::{now, simulate, sleep, spawn, timeout};

use crate::{
    client::Setup,
    ms,
    servers::{Latency, Servers, with},
};

const WRITES: u32 = 20;

const fn add(count: &mut i64) -> Result<(), Error> {
    *count += 1;
    Ok(())
}

/// Returns a client all of whose connections wait for a paused replica, and one that needs no replica.
async fn crowded_pool() -> (Client, Client) {
    Servers::start(0, 1, 1);
    let client = Setup::stating(Confirm::replicas(1)).connect(0).await;
    with(|it| it.primary().replicas[0].pause(ms(10_000)));
    for number in 0..WRITES {
        let value = client.versioned::<i64>(number.to_string()).timeout(ms(20_000));
        drop(spawn(async move { value.create(&1).await }));
        sleep(ms(20)).await;
    }
    sleep(ms(2_500)).await;
    (client, Setup::PLAIN.connect(1).await)
}

#[test]
fn acquire_passes_writes_that_wait_for_a_replica() {
    simulate(0, async {
        let (client, plain) = crowded_pool().await;
        let _held = plain.lock("job").acquire().await.unwrap();
        assert!(client.lock("job").try_acquire().await.unwrap().is_none());
    });
}

/// After a miss, the result of a run is the only write of a value that is still sent.
#[test]
fn queued_results_join_a_wait_for_a_replica() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let client = Setup::stating(Confirm::replicas(1)).connect(0).await;
        for number in 0..WRITES {
            let once = client
                .once(number.to_string())
                .keep(tairlock::Expiry::LONGEST)
                .on_error(tairlock::OnError::Retry);
            let work = async move |_| {
                sleep(ms(1_000) + ms(20) * number).await;
                Ok::<_, Error>(number)
            };
            drop(spawn(async move { once.run(work).await }));
        }
        sleep(ms(500)).await;
        with(|it| it.primary().replicas[0].pause(ms(10_000)));
        sleep(ms(2_500)).await;
        let plain = Setup::PLAIN.connect(1).await;
        for number in 0..WRITES {
            let once = plain
                .once(number.to_string())
                .keep(tairlock::Expiry::LONGEST)
                .on_error(tairlock::OnError::Retry)
                .wait(Duration::ZERO);
            assert_eq!(once.run(async |_| Ok::<_, Error>(WRITES)).await.unwrap(), number);
        }
    });
}

#[test]
fn opening_that_times_out_costs_no_open_connection() {
    simulate(0, async {
        Servers::start(0, 1, 0);
        let setup = Setup { is_pooled: true, connect_timeout: ms(500), ..Setup::PLAIN };
        let value = setup.connect(0).await.versioned::<i64>("value");
        let read = async |delay| {
            sleep(ms(delay)).await;
            value.read().await.unwrap();
        };
        read(0).await;
        with(|it| it.latency = Latency::of(ms(600)));
        // This read starts an opening, which times out while the only connection is idle.
        let abandoned = async {
            sleep(ms(400)).await;
            timeout(ms(50), value.read()).await
        };
        join(read(0), abandoned).await;
        read(1_000).await;
    });
}

/// The late acquire would take the lock for a whole TTL, without a holder.
#[test]
fn request_is_not_sent_after_its_caller_has_timed_out() {
    simulate(0, async {
        Servers::start(0, 1, 0);
        let client = Setup { is_pooled: true, ..Setup::PLAIN }.connect(0).await;
        let lock = client.lock("job").wait(ms(5_000));
        _ = lock.acquire().await.unwrap().release().await.unwrap();
        with(|it| it.task_delay = Some(ms(3_000)));
        _ = lock.acquire().await.unwrap().release().await.unwrap();
        sleep(ms(5_000)).await;
        assert!(client.inspect("job").await.unwrap().is_none());
    });
}

/// The next call sent the acquire after the client had given it up, and the lock had no holder.
#[test]
fn acquire_that_is_polled_only_once_leaves_no_lock() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let client = Setup::URL_ALONE.connect(0).await;
        _ = client.lock("other").acquire().await.unwrap().release().await.unwrap();
        let lock = client.lock("job");
        let mut left = pin!(lock.acquire());
        assert!(left.as_mut().now_or_never().is_none());
        sleep(ms(20_000)).await;
        _ = client.lock("other").acquire().await.unwrap().release().await.unwrap();
        sleep(ms(1_000)).await;
        assert!(client.inspect("job").await.unwrap().is_none());
    });
}

/// Takes a lock after each of the `delays`. Returns the `WAIT`s until 100 ms later, and the number of grants by then.
async fn acquire_after(client: &Client, delays: impl Iterator<Item = Duration>) -> (usize, usize) {
    with(|it| it.waits = 0);
    let calls = delays.enumerate().map(|(number, delay)| async move {
        sleep(delay).await;
        let guard = timeout(ms(100), client.lock(number.to_string()).acquire()).await?;
        guard.unwrap().release().await.ok()
    });
    let granted = join_all(calls).await.into_iter().flatten().count();
    (with(|it| it.waits), granted)
}

#[test]
fn confirmed_calls_join_a_task_that_is_about_to_start_and_pass_a_late_one() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let client = Setup::URL_ALONE.connect(0).await;
        let every = |micros| (0..WRITES).map(move |it| Duration::from_micros(micros) * it);
        // These open all connections of the pool.
        for _ in 0..3 {
            acquire_after(&client, every(200)).await;
        }
        with(|it| it.task_delay = Some(Duration::from_micros(500)));
        assert_eq!(acquire_after(&client, every(10)).await, (1, WRITES as usize));
        with(|it| it.task_delay = Some(ms(3_000)));
        let (_, granted) = acquire_after(&client, every(10_000).take(2)).await;
        assert_eq!(granted, 1, "only the first call waits for that task");
    });
}

/// Starts callers that each take a lock of their own every 4 s, one after the other.
fn keep_calling(client: &Client, callers: u32) {
    for number in 0..callers {
        let client = client.clone();
        drop(spawn(async move {
            sleep(ms(4_000) / callers * number).await;
            loop {
                _ = join(client.lock(number.to_string()).acquire().map(drop), sleep(ms(4_000)))
                    .await;
            }
        }));
    }
}

/// Each refused caller opened a connection, until `maxclients` kept the replica out.
#[test]
fn pause_opens_no_further_connection() {
    for hides_replicas in [false, true] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            with(|it| it.hides_replicas = hides_replicas);
            keep_calling(&Setup::URL_ALONE.connect(0).await, 8);
            sleep(ms(10_000)).await;
            let before = with(|it| it.open_sockets());
            with(|it| it.primary().replicas.clear());
            let mut counts = Vec::new();
            for _ in 0..500 {
                sleep(ms(100)).await;
                counts.push(with(|it| it.open_sockets()));
            }
            // The check of the primary has a connection for one round trip.
            let further = counts.iter().filter(|it| **it > before).count();
            assert!(
                further <= 5 && counts.iter().all(|it| *it <= before + 1),
                "{before}: {counts:?}"
            );
        });
    }
}

#[test]
fn connections_of_a_burst_close_in_a_pause_or_after_an_idle_minute() {
    for is_pause in [false, true] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            let client = Setup::URL_ALONE.connect(0).await;
            let every = |micros| (0..WRITES).map(move |it| Duration::from_micros(micros) * it);
            let open = async |time| {
                sleep(ms(time)).await;
                with(|it| it.open_sockets())
            };
            // Whatever closes them must do so again after each earlier burst.
            for _ in 0..if is_pause { 1 } else { 2 } {
                for _ in 0..3 {
                    acquire_after(&client, every(200)).await;
                }
                let burst = open(100).await;
                if is_pause {
                    with(|it| it.primary().replicas.clear());
                    client.lock("job").acquire().await.unwrap_err();
                    // The lease manager opens its own connection, to release the token once more.
                    assert_eq!(open(10).await, burst - 7 + 1, "one of eight stays");
                } else {
                    assert_eq!([open(58_000).await, open(3_000).await], [burst, burst - 7]);
                    _ = client.lock("job").try_acquire().await.unwrap().unwrap();
                }
            }
        });
    }
}

#[test]
fn lock_after_an_idle_minute_opens_no_connection() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        with(|it| it.latency = Latency::of(ms(30)));
        let client = Setup::URL_ALONE.connect(0).await;
        let hold = async || {
            let (began, sockets) = (now(), with(|it| it.sockets.len()));
            _ = client.lock("job").acquire().await.unwrap().release().await.unwrap();
            ((now() - began).as_millis() / 30, with(|it| it.sockets.len()) - sockets)
        };
        hold().await;
        sleep(ms(200_000)).await;
        assert_eq!(hold().await, (2, 0), "round trips, and new connections");
        // After a stall, two connections get their replies at once, and so become idle together.
        let holder = Setup::PLAIN.connect(1).await;
        let _held = holder.lock_all(["0", "1"]).ttl(ms(900_000)).acquire().await.unwrap();
        for _ in 0..3 {
            with(|it| it.primary().stalled_until = now() + ms(200));
            let tries = (0..2).map(async |number| {
                sleep(ms(2) * number).await;
                assert!(client.lock(number.to_string()).try_acquire().await.unwrap().is_none());
            });
            join_all(tries).await;
        }
        sleep(ms(200_000)).await;
        assert_eq!(hold().await.1, 0, "new connections after a burst");
    });
}

#[test]
fn replaced_primary_confirms_no_update_on_the_connection_that_was_kept() {
    for (replicas, idle) in [(1, 1_000), (1, 200_000), (2, 1_000), (2, 200_000)] {
        simulate(0, async move {
            Servers::start(0, 1, replicas);
            let client = Setup::URL_ALONE.connect(0).await;
            let count = |client: &Client| client.versioned::<i64>("n").timeout(ms(130_000));
            count(&client).create(&0).await.unwrap();
            sleep(ms(200_000)).await;
            with(|it| it.promote().map(|node| it.move_address(node)));
            sleep(ms(idle)).await;
            let added = count(&client).update(add).await;
            let found = count(&Setup::PLAIN.connect(1).await).read().await.unwrap().unwrap();
            assert!(added.is_err() || found.value == 1, "{replicas} replicas, {idle} ms");
            let again = count(&client).update(add).await;
            again.expect("the client has moved");
        });
    }
}

#[test]
fn lease_with_rare_renewals_outlasts_a_server_that_accepts_no_connection() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let client = Setup::URL_ALONE.connect(0).await;
        let guard = client.lock("job").ttl(ms(300_000)).acquire().await.unwrap();
        with(|it| it.primary().closed_until = Duration::MAX);
        sleep(ms(700_000)).await;
        assert!(guard.is_held());
    });
}

#[test]
fn number_that_only_one_lock_states_holds_no_other_up() {
    simulate(0, async {
        Servers::start(0, 1, 1);
        let client = Setup::URL_ALONE.connect(0).await;
        let stated = client.lock("stated").confirm(Confirm::replicas(2)).wait(ms(60_000));
        drop(spawn(async move { stated.acquire().await.map(drop) }));
        for _ in 0..20 {
            sleep(ms(370)).await;
            let began = now();
            _ = client.lock("other").acquire().await.unwrap();
            assert!(now() - began < ms(100), "{:?} at {began:?}", now() - began);
        }
    });
}

#[test]
fn burst_asks_each_question_once() {
    simulate(0, async {
        Servers::start(0, 1, 0);
        let client = Setup::URL_ALONE.connect(0).await;
        acquire_after(&client, [Duration::ZERO].into_iter()).await;
        sleep(ms(1_100)).await;
        with(|it| it.infos = 0);
        acquire_after(&client, (0..200).map(|_| Duration::ZERO)).await;
        assert_eq!(with(|it| it.infos), 1);
    });
}

#[test]
fn burst_sees_a_new_replica_although_the_caller_that_asks_is_not_polled() {
    simulate(0, async {
        Servers::start(0, 1, 0);
        let client = Setup::URL_ALONE.connect(0).await;
        acquire_after(&client, [Duration::ZERO].into_iter()).await;
        with(|it| it.primary().attach_replicas(1));
        with(|it| it.primary().replicas[0].pause(ms(30_000)));
        sleep(ms(1_100)).await;
        let lock = client.lock("asks");
        let mut asks = pin!(lock.acquire());
        assert!(asks.as_mut().now_or_never().is_none());
        assert_eq!(acquire_after(&client, (0..50).map(|_| Duration::ZERO)).await.1, 0);
    });
}
