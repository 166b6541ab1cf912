//! Rules of the pool whose absence a retry would hide from the search.

use futures_util::future::join;
use tairlock::{Client, Confirm};
use tairlock_offline::world::{simulate, sleep, spawn, timeout};

use crate::{
    client::Setup,
    ms,
    servers::{Latency, Servers, with},
};

const WRITES: u32 = 20;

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

#[test]
fn queued_writes_join_a_wait_for_a_replica() {
    simulate(0, async {
        let (_client, plain) = crowded_pool().await;
        for number in 0..WRITES {
            let stored = plain.versioned::<i64>(number.to_string()).read().await.unwrap();
            assert_eq!(stored.map(|it| it.value), Some(1), "write {number}");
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
