//! Every key name, field, record, message and serialised form of `docs/design/formats.md`, as literal bytes.
//!
//! A literal here never changes: what a release stored must open in every later one. Those of idempotent requests are in
//! `tests/tests/http`, and those of the command line in `cli/tests/cli/formats.rs`.

use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, UNIX_EPOCH},
};

use tairlock_core::{key::slot, op::PubSubChannel};
use tairlock_sync::{
    Confirm, DetachedLease, Key, KeyBuilder, Lock, LockGuard, LockKind, OnceStatus, ReleaseOutcome,
    WaitMode,
};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Replicated},
    jobs::Jobs as _,
    real_time::wait_until,
};

use crate::{await_waiter, builder, client, now, raw, redis, tair};

const TTL: Duration = Duration::from_secs(600);
const UUID: &str = "????????-????-4???-????-????????????";
const MICROS: &str = "################";
const MILLIS: &str = "#############";
const TOKEN: &str = "web-0@1790000000000/6f1c1f0e-8a55-4c1b-9d0e-3b1a7c2d9e11";
const QUEUE: &str = "{633}:tairlock:queue:order:42";
const WAITERS: &str = "{633}:tairlock:waiters:order:42";
const FENCE: &str = "{633}:tairlock:fence:order:42";

/// Compares a text that has times and random parts: in `shape`, `#` is a digit and `?` a hexadecimal digit.
#[track_caller]
fn assert_shape(text: &str, shape: &str) {
    let fits = |(got, wanted): (u8, u8)| match wanted {
        b'#' => got.is_ascii_digit(),
        b'?' => matches!(got, b'0'..=b'9' | b'a'..=b'f'),
        _ => got == wanted,
    };
    assert!(
        text.len() == shape.len() && text.bytes().zip(shape.bytes()).all(fits),
        "\n{text}\n{shape}"
    );
}

fn keys(server: &Server) -> Vec<String> {
    let mut keys: Vec<String> = raw(server, &["KEYS", "*"]);
    keys.sort();
    keys
}

fn fields(server: &Server, key: &str) -> BTreeMap<String, String> {
    raw(server, &["HGETALL", key])
}

fn token(guard: &LockGuard) -> String {
    String::from_utf8(guard.lease().token().as_bytes().to_vec()).expect("text")
}

#[test]
fn names_of_keys() {
    let name = |key: Key| String::from_utf8(key.as_bytes().to_vec()).expect("text");
    let key = |text| Key::new(text).expect("a key");
    assert_eq!(name(slot::claim_key(&key("stock"))), "{9465}:tairlock:claim:stock");
    assert_eq!(name(slot::fence_key(&key("a}b"))), "{20658}:tairlock:fence:a}b");
    let sharded = PubSubChannel::generate().for_slot_of(&key("order:42"));
    assert_shape(
        str::from_utf8(&sharded.name).expect("text"),
        &format!("{{633}}:tairlock:client:{UUID}"),
    );

    let built = KeyBuilder::new()
        .literal("a:")
        .value("b:%{}é")
        .literal(":")
        .value("")
        .literal(":")
        .raw("c:d");
    assert_eq!(built.finish(), "a:b%3A%25%7B%7Dé:%_:c:d".as_bytes());
}

#[test]
fn lock_and_fence() {
    let server = redis();
    let client = builder(&server).prefix("billing:").build().expect("a client");
    let guard = client.lock("order:42").ttl(TTL).fence(true).acquire().expect("a free lock");
    let record = "{9188}:tairlock:fence:billing:order:42";
    assert_eq!(keys(&server), ["billing:order:42", record]);
    let stored: String = raw(&server, &["GET", "billing:order:42"]);
    assert_shape(&stored, &format!("web-1@{MILLIS}/{UUID}"));
    assert_eq!(
        raw::<String>(&server, &["GET", record]),
        format!("{} {stored}", guard.fence().expect("a fence"))
    );

    let unlabelled = builder(&server).label(None).build().expect("a client");
    let _guard = unlabelled.lock("bare").ttl(TTL).acquire().expect("a free lock");
    assert_shape(&raw::<String>(&server, &["GET", "bare"]), UUID);
}

#[test]
fn stored_lock_and_fence_are_read() {
    let server = redis();
    let client = client(&server);
    for stored in [TOKEN, &format!("{TOKEN}.2")] {
        raw::<()>(&server, &["SET", "order:42", stored, "PX", "600000"]);
        assert!(client.lock("order:42").try_acquire().expect("a reply").is_none());
        let holder = client.force_release("order:42").expect("a reply").expect("a holder");
        assert_eq!(holder.label(), Some("web-0"));
    }
    // Ahead of the clock, so that only the record can be the source of the next fence.
    raw::<()>(&server, &["SET", FENCE, &format!("8000000000000000 {TOKEN}")]);
    let guard = client.lock("order:42").ttl(TTL).fence(true).acquire().expect("a free lock");
    assert_eq!(guard.fence(), Some(8_000_000_000_000_001));
}

#[test]
fn keys_of_the_scripts_for_queues() {
    let server = redis();
    raw::<()>(&server, &["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    let _guard =
        client(&server).semaphore("order:42", 1).ttl(TTL).acquire().expect("a free permit");
    let log: Vec<(u64, u64, u64, Vec<String>, String, String)> =
        raw(&server, &["SLOWLOG", "GET", "100"]);
    let keys = ["order:42", QUEUE, WAITERS, FENCE, "{633}:tairlock:absent:order:42"];
    assert!(log.iter().any(|entry| entry.3.get(3..8).is_some_and(|sent| sent == keys)), "{log:?}");
}

#[test]
fn leader() {
    let server = redis();
    let election = client(&server).election("order:42").ttl(TTL).payload("10.0.0.7:80");
    let term = election.campaign().expect("a term");
    let stored: String = raw(&server, &["GET", "order:42"]);
    assert_shape(&stored, &format!("payload=10.0.0.7:80@{MILLIS}/{UUID}"));
    assert_eq!(raw::<String>(&server, &["GET", FENCE]), format!("{} {stored}", term.number()));
}

#[test]
fn values() {
    let server = redis();
    let client = client(&server);
    client
        .versioned::<Vec<String>>("json")
        .initial_version(5)
        .create(&vec!["a".into()])
        .expect("created");
    let stored = fields(&server, "json");
    assert_eq!(Vec::from_iter(stored.keys()), ["mark", "value", "version"]);
    assert_eq!((&*stored["value"], &*stored["version"]), (r#"["a"]"#, "5"));
    stored["mark"].parse::<u64>().expect("a decimal number");

    client.versioned::<()>("text").text().create(&"é\"".into()).expect("created");
    client.versioned::<()>("integer").integer().create(&-7).expect("created");
    client.versioned::<()>("bytes").bytes().create(&vec![0, 255]).expect("created");
    for (key, bytes) in [("text", &b"\xc3\xa9\""[..]), ("integer", b"-7"), ("bytes", b"\0\xff")] {
        assert_eq!(raw::<Vec<u8>>(&server, &["HGET", key, "value"]), bytes);
        assert_shape(&raw::<String>(&server, &["HGET", key, "version"]), MICROS);
    }

    raw::<()>(&server, &["HSET", "old", "value", "41", "version", "9", "mark", "255"]);
    let read = client.versioned::<u8>("old").read().expect("a reply").expect("a value");
    assert_eq!((read.value, read.version), (41, 9));
}

#[test]
fn values_on_tair() {
    let server = tair();
    let client = client(&server);
    client.versioned::<u8>("new").initial_version(5).create(&7).expect("created");
    assert_eq!(raw::<(String, u64)>(&server, &["EXGET", "new"]), ("7".into(), 5));
    raw::<()>(&server, &["EXSET", "old", "41", "ABS", "9"]);
    let read = client.versioned::<u8>("old").read().expect("a reply").expect("a value");
    assert_eq!((read.value, read.version), (41, 9));
}

#[test]
fn records_of_once() {
    let server = redis();
    let client = client(&server);
    let record = || raw::<String>(&server, &["HGET", "new:tairlock:once", "value"]);
    let ran = client.job("new").run(|_| {
        assert_eq!(keys(&server), ["new", "new:tairlock:once"]);
        assert_shape(
            &record(),
            "begun ???????????????? holder=web-1 lease=???????? began=############# keep=86400000\n",
        );
        Ok::<_, tairlock_sync::Error>([7])
    });
    assert_eq!(ran.expect("it runs"), [7]);
    assert_shape(
        &record(),
        "done ???????????????? holder=web-1 lease=???????? began=#############\n[7]",
    );

    let run = |record| {
        raw::<()>(&server, &["HSET", "old:tairlock:once", "value", record, "version", "9"]);
        client.job::<u8>("old").run(|_| Ok::<_, tairlock_sync::Error>(0))
    };
    assert_eq!(run("done 00000000000000ff\n41").expect("stored"), 41);
    let begun = run("begun 00000000000000ff\n");
    assert!(matches!(begun, Err(tairlock_sync::Error::OutcomeUnknown { .. })), "{begun:?}");
}

#[test]
fn described_records_of_once() {
    const SHA256: &str = "37498d2e36653e67c935034c0ba30126377a8076601f21846701b20be7a41fbf";
    let server = redis();
    let client = client(&server);
    let charge = |key: &str, amount| client.job::<u8>(key).name("pay é").fingerprint(amount);
    let store = |record: &str| {
        raw::<()>(&server, &["HSET", "old:tairlock:once", "value", record, "version", "9"]);
    };
    let record = |key| raw::<String>(&server, &["HGET", key, "value"]);
    let pay = |key, amount| charge(key, amount).run(|_| Ok::<_, tairlock_sync::Error>(7));

    assert_eq!(pay("new", "30 EUR").expect("it runs"), 7);
    let words =
        format!("name=pay%20%C3%A9 holder=web-1 lease=???????? began={MILLIS} sha256={SHA256}");
    assert_shape(&record("new:tairlock:once"), &format!("done ???????????????? {words}\n7"));

    let words = format!(
        "name=pay%20%C3%A9 holder=web%200 lease=6f1c1f0e began=1790000000000 sha256={SHA256}"
    );
    store(&format!("begun 00000000000000ff {words}\n"));
    let old = charge("old", "30 EUR");
    let Ok(OnceStatus::Unknown { run, .. }) = old.status() else { panic!("not unknown") };
    assert!(old.resolve_run(&run, &41).expect("a reply"));
    let resolved = format!("done 00000000000000ff {words} resolved=web-1\n41");
    assert_eq!(record("old:tairlock:once"), resolved);

    let Ok(OnceStatus::Done { run, result: 41, .. }) = charge("old", "30 EUR").status() else {
        panic!("no result");
    };
    let parts = [run.name(), run.holder(), run.fingerprint(), run.resolved_by()];
    assert_eq!(parts, ["pay é", "web 0", SHA256, "web-1"].map(Some));
    assert_eq!(run.began(), Some(UNIX_EPOCH + Duration::from_secs(1_790_000_000)));
    let other = pay("old", "31 EUR");
    assert!(matches!(other, Err(tairlock_sync::Error::FingerprintMismatch { .. })), "{other:?}");
}

#[test]
fn fenced_values() {
    for server in [redis(), tair()] {
        let client = client(&server);
        client.fenced::<u8>("new").set(&7, 33).expect("set");
        assert_eq!(
            fields(&server, "new"),
            [("fence".into(), "33".into()), ("value".into(), "7".into())].into()
        );
        raw::<()>(&server, &["HSET", "old", "value", "41", "fence", "9"]);
        let read = client.fenced::<u8>("old").get().expect("a reply").expect("a value");
        assert_eq!((read.value, read.fence), (41, 9));
    }
}

#[test]
fn permits() {
    let server = redis();
    let client = client(&server);
    for (lock, state, count) in [
        (client.semaphore("order:42", 5).permits(2), "semaphore 5 2", "2"),
        (client.rw_lock("order:42").reader(), "rw 4294967295 1", "1"),
        (client.rw_lock("order:42").writer(), "rw 4294967295 4294967295", "4294967295"),
    ] {
        let guard = lock.ttl(TTL).acquire().expect("a free lock");
        let stored = fields(&server, "order:42");
        assert_eq!(Vec::from_iter(stored.keys()), ["state", &token(&guard)]);
        assert_shape(&stored["state"], &format!("{state} {MICROS}"));
        assert_shape(&stored[&token(&guard)], &format!("{count} {MICROS}"));
        assert_eq!(guard.release().expect("a reply"), ReleaseOutcome::Released);
    }

    raw::<()>(&server, &["HSET", "old", "state", "semaphore 3 2 1", TOKEN, "2 8000000000000000"]);
    let semaphore = client.semaphore("old", 3).ttl(TTL);
    assert!(semaphore.try_acquire_many(2).expect("a reply").is_none());
    assert!(semaphore.try_acquire().expect("a reply").is_some());
}

/// Returns the token, the time of arrival and the record of the only waiter, once it `polls` or has a channel.
fn entry_of_the_waiter(server: &Server, polls: bool) -> (String, f64, String) {
    let (mut cli, mut found) = (server.cli(), None);
    wait_until("a waiter", || {
        let mut read = redis::pipe();
        read.atomic().zrange_withscores(QUEUE, 0, -1).hgetall(WAITERS);
        let (queue, mut records): (Vec<(String, f64)>, BTreeMap<String, String>) =
            read.query(&mut cli).expect("EXEC");
        let [(token, arrival)] = &queue[..] else { return false };
        let record = records.remove(token).expect("a record");
        found = (record.ends_with(":none") == polls).then(|| (token.clone(), *arrival, record));
        found.is_some()
    });
    found.expect("it was found")
}

#[test]
fn waiter_in_the_queue() {
    let server = redis();
    let holder = client(&server);
    for (mode, channel) in [(WaitMode::Push, UUID), (WaitMode::Poll, "none")] {
        let waiter = builder(&server).wait_mode(mode).build().expect("a client");
        let plain = [&holder, &waiter].map(|client| client.lock("order:42"));
        let permits = [&holder, &waiter].map(|client| client.semaphore("order:42", 3).permits(2));
        for ([held, wanted], count) in [(plain, ""), (permits, " 0000000002")] {
            let guard = held.ttl(TTL).acquire().expect("a free lock");
            thread::scope(|scope| {
                let waiting =
                    scope.spawn(|| wanted.ttl(TTL).wait(HANG_TIMEOUT).acquire().expect("the lock"));
                let (token, arrival, record) = entry_of_the_waiter(&server, mode == WaitMode::Poll);
                assert_shape(
                    &format!("{token} {arrival}"),
                    &format!("web-1@{MILLIS}/{UUID} {MICROS}"),
                );
                let id = "?".repeat(40);
                let shape = format!(
                    "{MICROS} ####### {id}  PUBLISH 000000#### 0000000000{count} tairlock:client:{channel}"
                );
                assert_shape(&record, &shape);
                // The offer time has two round trips in it. Releases of 1832ad9 expect a lifetime of 3 s at most.
                let [lifetime, offer] =
                    [17..24, 75..85].map(|at| record[at].parse::<u64>().expect("digits"));
                assert!((250..=1_000).contains(&offer), "{record}");
                assert!((offer * 1_000..=2_000_000).contains(&lifetime), "{record}");
                if mode == WaitMode::Push {
                    assert_eq!(keys(&server), ["order:42", QUEUE, WAITERS]);
                }
                drop(guard);
                drop(waiting.join().expect("the waiter ends"));
            });
            server.flush();
        }
    }
}

/// Releases `lock` while a waiter of release 1832ad9 stands in the queue, and returns the message that the waiter receives.
fn message_at_release(server: &Server, lock: &Lock, waits: bool, rest_of_record: &str) -> String {
    let mut connection = server.cli();
    let mut channel = connection.as_pubsub();
    channel.set_read_timeout(Some(HANG_TIMEOUT)).expect("a timeout");
    channel.subscribe("tairlock:client:old").expect("a subscription");
    // A holder that had to wait releases by the queue's script. Another one deletes the key first.
    let guard = thread::scope(|scope| {
        if waits {
            raw::<()>(server, &["SET", "order:42", TOKEN, "PX", "600000"]);
        }
        let acquiring = scope.spawn(|| lock.acquire().expect("the lock"));
        if waits {
            await_waiter(&client(server), "order:42");
            raw::<()>(server, &["DEL", "order:42"]);
        }
        acquiring.join().expect("the caller ends")
    });
    // Refreshed in the future, so that it is alive however busy the machine is. The ID is the SHA-1 of its token.
    let refreshed = now(server) + 600_000_000;
    let record = format!(
        "{refreshed} 3000000 bda55eb01505bf9c8d7684bcb0c1f1124f64efa9  PUBLISH {rest_of_record} tairlock:client:old"
    );
    raw::<()>(server, &["HSET", WAITERS, "waiter", &record]);
    raw::<()>(server, &["ZADD", QUEUE, "1", "waiter"]);
    assert!(guard.release().expect("a reply").was_held());
    channel.get_message().expect("a message").get_payload().expect("text")
}

#[test]
fn messages_to_a_waiter() {
    let server = redis();
    let lock = || client(&server).lock("order:42").ttl(TTL).wait(HANG_TIMEOUT);
    for waits in [false, true] {
        server.flush();
        let message = message_at_release(&server, &lock(), waits, "0000600000 0000000000");
        assert_eq!(message, "granted 0 bda55eb01505bf9c8d7684bcb0c1f1124f64efa9 order:42");
        assert_eq!(raw::<String>(&server, &["GET", "order:42"]), "waiter");
        // It takes the message for its grant, so it gets its whole TTL and no offer.
        assert!(raw::<u64>(&server, &["PTTL", "order:42"]) > 300_000);
    }
    assert_shape(&fields(&server, WAITERS)["since"], MICROS);

    server.flush();
    raw::<()>(&server, &["SET", FENCE, &format!("8000000000000000 {TOKEN}")]);
    let message = message_at_release(&server, &lock(), false, "0000600000 0604800000");
    assert_eq!(
        message,
        "granted 8000000000000001 bda55eb01505bf9c8d7684bcb0c1f1124f64efa9 order:42"
    );

    server.flush();
    let message =
        message_at_release(&server, &lock().min_hold(TTL), false, "0000600000 0000000000");
    assert_eq!(message, "enter bda55eb01505bf9c8d7684bcb0c1f1124f64efa9 order:42");
}

#[test]
fn detached_leases() {
    let server = redis();
    let client = builder(&server).label(None).build().expect("a client");
    let uuid = UUID.replace('-', "%2D");
    let plain = client.lock("order:42").ttl(TTL).fence(true).acquire().expect("a free lock");
    let secret = plain.detach().expect("it is held").to_secret();
    assert_shape(
        &secret,
        &format!("tairlock-lease-1:600000:1:{MICROS}:::::{MILLIS}:order%3A42:{uuid}"),
    );
    let permits = client.semaphore("slots", 3).ttl(TTL).acquire_many(2).expect("free permits");
    let secret = permits.detach().expect("it is held").to_secret();
    assert_shape(
        &secret,
        &format!("tairlock-lease-2:600000:1::::::{MILLIS}:slots:{uuid}:semaphore:3:2"),
    );

    for (text, kind) in [
        (
            "tairlock-lease-1:600000:1:7:r1:500:1000:900000:1790000000000:order%3A42:a%40b",
            LockKind::Exclusive,
        ),
        (
            "tairlock-lease-2:600000:0:7:f0:500:::1790000000000:order%3A42:a%40b:rw:4294967295:1",
            LockKind::ReadWrite,
        ),
    ] {
        let lease: DetachedLease = serde_json::from_str(&format!("\"{text}\"")).expect(text);
        assert_eq!(
            (lease.key().as_bytes(), lease.kind(), lease.fence(), lease.ttl()),
            (&b"order:42"[..], kind, Some(7), TTL)
        );
        assert_eq!(serde_json::to_string(&lease).expect("JSON"), format!("\"{text}\""));
    }
}

/// Takes and releases a lock, and returns the words of the record in `field` once it has `count`.
fn record_of_replicas(primary: &Server, lock: &Lock, field: &str, count: usize) -> Vec<String> {
    let mut words = Vec::new();
    wait_until("a record", || {
        _ = lock.acquire();
        let text = fields(primary, "billing:tairlock:replicas").remove(field).unwrap_or_default();
        words = text.split(' ').map(str::to_owned).collect();
        words.len() == count
    });
    words
}

fn term(primary: &Server) -> String {
    raw::<redis::InfoDict>(primary, &["INFO", "replication"]).get("master_replid").expect("an ID")
}

#[test]
fn record_of_replicas_is_written() {
    let mut servers = Replicated::start(Server::redis7, 2).expect("replicas");
    let client = builder(servers.primary()).prefix("billing:").build().expect("a client");
    let lock = client.lock("k").ttl(TTL).wait(Duration::ZERO);
    let stated = lock.clone().confirm(Confirm::degrading_after(2, TTL));
    let locks = [(lock, "needed"), (stated, "needed:2:600")];
    let mut members = [0, 1].map(|at| servers.replica(at).addr());
    members.sort();
    let head = format!("2 {} {},{} - -", term(servers.primary()), members[0], members[1]);
    for (lock, field) in &locks {
        let record = record_of_replicas(servers.primary(), lock, field, 6);
        assert_eq!(record.join(" "), format!("{head} -"));
    }
    let week = 604_800_000;
    let left: u64 = raw(servers.primary(), &["PTTL", "billing:tairlock:replicas"]);
    assert!((week - 600_000..=week).contains(&left), "{left}");

    servers.replica_mut(1).kill();
    for (lock, field) in &locks {
        let record = record_of_replicas(servers.primary(), lock, field, 11);
        assert_eq!(record[..5].join(" "), head);
        let [lasted, seen, best, counters, clocks, psyncs] = &record[5..] else { unreachable!() };
        assert_eq!((clocks, psyncs), (&format!("-,{lasted}"), counters));
        assert!(lasted.parse::<u64>().expect("a number") <= 120_000);
        assert_shape(seen, MILLIS);
        let (syncs, connections) = counters.split_once(',').expect(counters);
        assert_eq!((&**best, syncs), ("1", "2"));
        connections.parse::<u64>().expect("a number");
    }
}

#[test]
fn record_of_replicas_is_in_the_first_slot_of_its_shard() {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let builder = tairlock_sync::Client::builder().cluster(cluster.urls()).prefix("billing:");
    let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let client = builder.build().expect("a client");
    // The tag `3560` is in slot 0, and the tag `b` in slot 3300 of the same shard.
    let _guard = client.lock("{b}").ttl(TTL).wait(HANG_TIMEOUT).acquire().expect("a free lock");
    let primary = &cluster.nodes()[cluster.owner(b"{b}").expect("a primary")];
    assert!(fields(primary, "{3560}:tairlock:replicas:billing:").contains_key("needed"));
}

#[test]
fn stored_record_of_replicas_is_read() {
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let primary = servers.primary();
    let replica = servers.replica(0).addr();
    let term = term(primary);
    let store = |text: &str| raw::<()>(primary, &["HSET", "tairlock:replicas", "needed", text]);
    let lock = |wait| client(primary).lock("k").ttl(TTL).wait(wait).acquire().map(drop);
    for period in [
        "-",
        "- later words",
        "5000 1790000000000 1 - later words",
        "5000 1790000000000 1 - -,5000 - later",
    ] {
        store(&format!("2 {term} 10.0.0.7:6379,{replica} - - {period}"));
        let error = lock(Duration::ZERO).expect_err("a pause").to_string();
        assert!(error.contains("the replica 10.0.0.7:6379 is missing"), "{period}: {error}");
    }

    // The counters show that no replica has returned since, so this period has ended long ago.
    // In format 8, a backup since then does not matter.
    for counters in ["1,0", "0,0 -,5000 1,0"] {
        store(&format!("2 {term} 10.0.0.7:6379,{replica} - - 5000 1790000000000 1 {counters}"));
        lock(Duration::from_secs(50)).expect("a lock");
        assert_eq!(
            fields(primary, "tairlock:replicas")["needed"],
            format!("1 {term} {replica} - - -")
        );
    }
}

/// It has its own servers, because an earlier client may still count the replica in the background.
#[test]
fn stored_out_of_sync_replica_does_not_count_although_it_is_connected() {
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let primary = servers.primary();
    let record = format!("0 {} - {} - -", term(primary), servers.replica(0).addr());
    servers.link(0).stall();
    raw::<()>(primary, &["HSET", "tairlock:replicas", "needed", &record]);
    let lock = client(primary).lock("k").ttl(TTL).wait(Duration::from_secs(50));
    drop(lock.acquire().expect("a lock"));
}

/// Releases 0.1.5 to 0.1.15 keep these fields in the same hash.
#[test]
fn history_of_replicas_and_degrading_lease_keep_their_form() {
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let primary = servers.primary();
    let history = [
        ("accepted", "7"),
        ("departures", "0"),
        ("in_sync", "0"),
        ("run", "bda55eb01505bf9c8d7684bcb0c1f1124f64efa9"),
        ("seen", "1790000000000000"),
        ("silent", "0"),
        ("since", "1790000000000000"),
        ("term", "806a1a6ef447307fc288b85e7065b7347a3ee17b"),
    ];
    for (field, value) in history {
        raw::<()>(primary, &["HSET", "tairlock:replicas", field, value]);
    }
    let client = client(primary);
    let lock = |key| client.lock(key).ttl(TTL).wait(HANG_TIMEOUT);
    let stated = lock("stated").confirm(Confirm::degrading_after(1, Duration::from_secs(60)));
    for (lock, confirm) in [(stated, "r001"), (lock("default"), "")] {
        let secret = lock.acquire().expect("a free lock").detach().expect("it is held").to_secret();
        assert_eq!(secret.split(':').nth(4), Some(confirm));
    }
    let mut stored = fields(primary, "tairlock:replicas");
    for field in ["needed", "needed:1:60"] {
        assert!(stored.remove(field).is_some_and(|it| it.starts_with("1 ")), "{field}");
    }
    assert_eq!(stored, history.map(|(field, value)| (field.into(), value.into())).into());
}
