//! Claims of slices of time: the script and the embedded store give the same answers, and an ACL may deny them.

use std::time::{Duration, Instant};

use tairlock::{Key, Token};
use tairlock_core::{
    memory::Store,
    op::{Claim, Op, Response},
    time::Timestamp,
};
use tairlock_sync::{Client, Values};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, exchange::send};

const NOW: Timestamp = Timestamp::from_nanos(1 << 50);

fn claim(key: &str, notice: u64, length: u64) -> Op {
    let [notice, length] = [notice, length].map(Duration::from_millis);
    Op::Claim(Key::new(key).expect("a key"), Claim { notice, length })
}

fn servers() -> impl Iterator<Item = Server> {
    let all = [Server::redis7(), Server::redis62(), Server::redis8(), Server::valkey9()];
    all.into_iter().map(|server| server.start().expect("a server"))
}

const fn slice_in(millis: u64) -> Response {
    Response::SliceIn(Duration::from_millis(millis))
}

#[test]
fn slice_follows_the_last_one() {
    for server in servers() {
        let (mut cli, mut store, began) = (server.cli(), Store::new(), Instant::now());
        let (first, second) = (claim("k", 700, 199), claim("k", 0, 0));
        assert_eq!(store.apply(&first, NOW), Ok(slice_in(700)));
        assert_eq!(send(&mut cli, &first), Ok(slice_in(700)));
        assert_eq!(store.apply(&second, NOW), Ok(slice_in(900)));
        let Ok(Response::SliceIn(wait)) = send(&mut cli, &second) else { panic!("no slice") };
        // The server's clock runs, in whole milliseconds.
        let (end, tick) = (Duration::from_millis(900), Duration::from_millis(2));
        assert!(wait <= end + tick && end <= wait + began.elapsed() + tick, "{wait:?}");
    }
}

#[test]
fn claim_is_refused_beyond_a_second() {
    for server in servers() {
        let (mut cli, mut store) = (server.cli(), Store::new());
        store.put(Key::new("foreign").expect("a key"), Token::from_bytes("x"));
        redis::cmd("SET").arg("foreign").arg("x").exec(&mut cli).expect("a key without a TTL");
        for (op, response) in [
            (claim("k", 500, 500), Response::Busy),
            (claim("k", 500, 499), slice_in(500)),
            (claim("foreign", 0, 0), Response::Busy),
        ] {
            assert_eq!(store.apply(&op, NOW).as_ref(), Ok(&response), "{op:?}");
            assert_eq!(send(&mut cli, &op), Ok(response), "{op:?}");
        }
        let ttl: i64 = redis::cmd("PTTL").arg("foreign").query(&mut cli).expect("a TTL");
        assert_eq!(ttl, -1, "the key of another program stays");
    }
}

/// Each denied command is an entry in the server's ACL log.
#[test]
fn multi_key_updates_repeat_no_denied_claim() {
    let server = Server::redis7().start().expect("a server");
    let mut rules = redis::cmd("ACL");
    rules.arg(&["SETUSER", "default", "resetkeys", "~a", "~b"]);
    rules.exec(&mut server.cli()).expect("a user without the key of claims");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = Client::connect(&*proxy.url()).expect("a client");
    let winner = Client::connect(&*server.url()).expect("a client").versioned::<u64>("b");
    let claims_of_an_update = || {
        proxy.clear();
        let value = |key: &str| client.versioned::<u64>(key).default(0).timeout(HANG_TIMEOUT);
        let mut conflicts = 0..6;
        let updated = Values::new((value("a"), value("b"))).update(|(a, _)| {
            *a += 1;
            conflicts.next().map(|it| winner.overwrite(&it)).transpose()
        });
        updated.expect("the seventh attempt wins");
        proxy.texts().iter().filter(|text| text.contains(":tairlock:claim:b")).count()
    };
    assert_eq!([claims_of_an_update(), claims_of_an_update()], [1, 0]);
}
