//! `shutdown` and `close` of a blocking client, whose bodies cannot be stopped.

use std::{sync::mpsc, thread};

use tairlock_sync::{
    Client, Error, Lease, LeaseState, LossReason, distributed_lock,
    testing::{Fault, TestStore},
};

use crate::{assert_lost_by_close, assert_refused, secs};

#[distributed_lock(key = "export", lease = lease, using = client)]
fn export<T>(client: &Client, body: impl FnOnce(Lease) -> T) -> Result<T, Error> {
    Ok(body(lease))
}

/// Begins a shutdown on another thread, and returns when it has ended the terms of leaders.
pub(crate) fn begin_shutdown(client: &Client) -> thread::JoinHandle<bool> {
    let (term, client) = (client.election("witness").campaign().unwrap(), client.clone());
    let shutdown = thread::spawn(move || client.shutdown(secs(600)));
    assert_eq!(term.wait_lost(secs(1)), Some(LossReason::Closed));
    shutdown
}

/// `close` released the key, so that the export of the next instance ran at the same time.
#[test]
fn close_renews_the_key_until_the_body_returns() {
    let store = TestStore::new();
    let client = store.client();
    assert_lost_by_close(export(&client, |lease| {
        assert!(!store.run(|| client.close()));
        assert_eq!(store.elapsed(), secs(2));
        assert_eq!(lease.state(), LeaseState::Lost(LossReason::Closed));
        assert!(lease.remaining().is_zero());
        store.advance(secs(60));
        store.assert_held_by("export", "test");
    }));
    store.assert_released("export");
    assert!(client.close());
}

#[test]
fn shutdown_lets_a_body_finish_with_its_nested_locks() {
    let store = TestStore::new();
    let client = store.client();
    let shutdown = export(&client, |lease| {
        let (waiter, (report, reported)) = (client.lock("export"), mpsc::channel());
        thread::spawn(move || report.send(waiter.acquire().map(drop)).unwrap());
        store.wait_for_waiter("export");
        let shutdown = begin_shutdown(&client);
        assert_refused(reported.recv().unwrap());
        store.advance(secs(60));
        assert!(lease.is_held() && client.lock("nested").acquire().is_ok());
        shutdown
    });
    assert!(shutdown.unwrap().join().unwrap());
    store.assert_all_released();
}

#[test]
fn leader_is_told_to_stop_and_keeps_its_key_until_it_does() {
    let store = TestStore::new();
    let client = store.client();
    assert_refused(client.election("e").run_while_leader(|term| {
        let shutdown = begin_shutdown(&client);
        assert!(!term.is_held());
        store.advance(secs(700));
        assert!(!shutdown.join().unwrap());
        store.assert_held_by("e", "test");
    }));
    store.assert_all_released();
}

#[test]
fn shutdown_uses_the_rest_of_its_grace_for_releases() {
    let store = TestStore::new();
    let guard = store.client().lock("k").ttl(secs(130)).acquire().unwrap();
    store.inject(Fault::outage().times(10));
    drop(guard);
    assert!(store.run(|| store.client().shutdown(secs(20))));
    assert!(store.elapsed() > secs(2), "`close` would have given up");
    store.assert_released("k");
}
