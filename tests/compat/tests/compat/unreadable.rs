//! Records in a layout that this version does not know, as a later version might write them.

use std::{collections::BTreeMap, thread, time::Duration};

use tairlock_sync::{Client, Error, Lock};
use tairlock_tests::{HANG_TIMEOUT, Server};

use crate::{await_waiter, client, now, raw, redis};

const TTL: Duration = Duration::from_secs(600);

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>) {
    let error = result.expect_err("a refusal").to_string();
    assert!(error.contains("this version of tairlock cannot read"), "{error}");
}

fn fields(server: &Server) -> BTreeMap<String, String> {
    raw(server, &["HGETALL", "k"])
}

/// The earliest end in `state` has passed, as after every renewal, so the scripts read all holders.
#[test]
fn permits_of_an_unreadable_holder_are_not_granted_again() {
    let server = redis();
    let semaphore = client(&server).semaphore("k", 1);
    for (state, holder) in
        [("semaphore 1 1 1", "1 8000000000000000 x"), ("semaphore 1 1 1 x", "1 8000000000000000")]
    {
        raw::<()>(&server, &["HSET", "k", "state", state, "later", holder]);
        let before = fields(&server);
        assert_refused(semaphore.try_acquire());
        assert_refused(semaphore.acquire());
        assert_refused(semaphore.clone().resize(2));
        assert_eq!(fields(&server), before);
    }
}

#[test]
fn unreadable_holder_is_not_hidden_and_can_be_forced_out() {
    let server = redis();
    let client = client(&server);
    raw::<()>(&server, &["HSET", "k", "state", "semaphore 1 1 1", "later", "v2"]);
    assert_refused(client.semaphore("k", 1).holders());
    client.force_release("k").expect("a forced release");
    assert!(client.semaphore("k", 1).try_acquire().expect("a reply").is_some());
}

#[test]
fn release_deletes_no_unreadable_holder() {
    let server = redis();
    let guard = client(&server).semaphore("k", 2).ttl(TTL).acquire().expect("a free permit");
    raw::<()>(&server, &["HSET", "k", "state", "semaphore 2 2 1", "later", "1 8000000000000000 x"]);
    assert_refused(guard.release());
    assert_eq!(fields(&server)["later"], "1 8000000000000000 x");
}

/// The lease has ended, and a later version has taken the key for a kind whose times are in milliseconds.
#[test]
fn late_release_deletes_no_lock_of_an_unknown_kind() {
    let server = redis();
    let guard = client(&server).semaphore("k", 1).ttl(TTL).acquire().expect("a free permit");
    let mut replace = redis::pipe();
    replace
        .atomic()
        .del("k")
        .hset_multiple("k", &[("state", "fair 1 1 1"), ("later", "1 8000000000000")]);
    replace.exec(&mut server.cli()).expect("EXEC");
    assert!(!guard.release().is_ok_and(|outcome| outcome.was_held()));
    assert_eq!(fields(&server)["later"], "1 8000000000000");
}

#[test]
fn forced_release_deletes_no_hash_of_another_program() {
    let server = redis();
    raw::<()>(&server, &["HSET", "k", "state", "paid", "amount", "5"]);
    client(&server).force_release("k").expect_err("it is no lock");
    assert_eq!(fields(&server).len(), 2);
}

#[test]
fn own_record_that_is_unreadable_is_neither_resumed_nor_released() {
    let server = redis();
    let client = client(&server);
    let take = || {
        let guard = client.semaphore("k", 2).ttl(TTL).acquire().expect("a free permit");
        let token = str::from_utf8(guard.lease().token().as_bytes()).expect("text");
        raw::<()>(&server, &["HSET", "k", token, "1 8000000000000000 x"]);
        guard
    };
    let (detached, guard) = (take().detach().expect("it is held"), take());
    let before = fields(&server);
    assert_refused(client.resume(detached));
    assert_refused(guard.release());
    assert_eq!(fields(&server), before);
}

#[test]
fn unreadable_waiter_aborts_no_release() {
    let server = redis();
    let kinds: [fn(&Client) -> Lock; 2] =
        [|client| client.lock("order:42"), |client| client.rw_lock("order:42").writer()];
    // The channel has a subscriber, so that the waiter does not count as dead for the lack of one.
    let mut connection = server.cli();
    let mut channel = connection.as_pubsub();
    channel.subscribe("c").expect("a subscription");
    let (time, id) = (now(&server) + 600_000_000, "a".repeat(40));
    for kind in kinds {
        for record in [
            String::new(),
            "v2".to_owned(),
            format!("{time} 3000000 v2 {id}  PUBLISH 0000600000 0000000000 c"),
            format!("{time} forever {id}  PUBLISH 0000600000 0000000000 c"),
            format!("{time} 3000000 {id}  PUBLISH 0000000000 0000000000 c"),
            format!("{time} 3000000 {id}  PUBLISH 0000000000 0000000000 4294967295 c"),
            format!("{time} 3000000 {id}  PUBLISH 99999999999999999999 0000000000 c"),
            format!("{time} 3000000 {}  PUBLISH 0000600000 0000000000 c", &id[..35]),
            format!("{time} 3000000 {id}  PUBLISH 0000600000 0000000000 everything c"),
        ] {
            let clients = [(); 3].map(|()| client(&server));
            let acquire = |at: usize| {
                kind(&clients[at]).ttl(TTL).wait(HANG_TIMEOUT).acquire().expect(&record)
            };
            let first = acquire(0);
            thread::scope(|scope| {
                // A holder that had to wait releases by the queue's script.
                let second = scope.spawn(|| acquire(1));
                await_waiter(&clients[0], "order:42");
                drop(first);
                let second = second.join().expect("the waiter ends");
                let third = scope.spawn(|| acquire(2));
                await_waiter(&clients[0], "order:42");
                let mut join = redis::pipe();
                join.atomic().hset("{633}:tairlock:waiters:order:42", "later", &record);
                join.hset("{633}:tairlock:waiters:order:42", "since", "1 v2");
                join.zadd("{633}:tairlock:queue:order:42", "later", 1);
                join.exec(&mut server.cli()).expect("EXEC");
                assert!(second.release().expect(&record).was_held(), "{record}");
                drop(third.join().expect("the waiter behind it is served"));
            });
            server.flush();
        }
    }
}
