//! Waiters that lost their turn: to callers without a wait, and because their entries for permits lapsed.

use std::time::Duration;

use redis::Commands;
use tairlock::{Key, ReleaseOutcome, Token};
use tairlock_core::{
    Permits, Ttl,
    key::slot::waiters_key,
    op::{EnterMode, Op, QueueEntry},
};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions, TestClient},
    exchange::send,
    for_each_driver,
};

for_each_driver!(release_of_a_try_never_frees_a_lock_with_a_waiter, try_follows_its_clients_drop);

/// Returns an entry that outlasts the test.
fn entry(token: &Token) -> QueueEntry {
    let entry =
        QueueEntry::without_queue(&Key::new("k").expect("a key"), token, Ttl::DEFAULT, None);
    let lifetime = Duration::from_millis(9_999);
    QueueEntry { mode: EnterMode::Join(None), lifetime, offer: Ttl::DEFAULT, ..entry }
}

fn distant_client(driver: &dyn Driver, server: &Server) -> (Proxy, Box<dyn TestClient>) {
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = driver.connect(&Config::patient(proxy.url())).expect("a client");
    proxy.delay(Duration::from_millis(15));
    (proxy, client)
}

fn release_of_a_try_never_frees_a_lock_with_a_waiter(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let ((_proxy, client), mut cli) = (distant_client(driver, &server), server.cli());
    cli.set::<_, _, ()>("k", "holder").expect("SET");
    assert!(client.try_acquire(&LockOptions::new("k")).expect("a reply").is_none());
    cli.del::<_, ()>("k").expect("DEL");
    let guard = client
        .try_acquire(&LockOptions::new("k").ttl(60_000))
        .expect("a reply")
        .expect("a free lock");
    send(&mut cli, &Op::Enter(entry(&Token::from_bytes("waiter")))).expect("a place");
    redis::cmd("CONFIG").arg("RESETSTAT").exec(&mut cli).expect("RESETSTAT");
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    let commands: String = redis::cmd("INFO").arg("commandstats").query(&mut cli).expect("INFO");
    assert!(!commands.contains("cmdstat_del"), "{commands}");
    assert_eq!(cli.get::<_, String>("k").expect("the offer"), "waiter");
}

fn try_follows_its_clients_drop(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let (_proxy, client) = distant_client(driver, &server);
    for round in 0..5 {
        let guard = client.try_acquire(&LockOptions::new("k").ttl(60_000)).expect("a reply");
        assert!(guard.is_some(), "round {round}");
    }
}

#[test]
fn shared_refresh_changes_only_the_time_of_existing_entries() {
    let server = Server::redis7().start().expect("a server");
    let token = |name| Token::from_bytes(name).for_permits(Some(Permits::WRITE));
    let waiters = waiters_key(&Key::new("k").expect("a key"));
    let record = |name: &str| -> Option<String> {
        server.cli().hget(waiters.as_bytes(), name).expect("HGET")
    };
    for name in ["holder", "a", "b"] {
        send(&mut server.cli(), &Op::Enter(entry(&token(name)))).expect("a grant or a place");
    }
    // The refresher may have been offered its permits meanwhile.
    for refresher in ["a", "holder"] {
        let before = record("b").expect("an entry");
        let also_refreshes = vec![token("gone"), token("b")];
        let refresh =
            QueueEntry { mode: EnterMode::Refresh, also_refreshes, ..entry(&token(refresher)) };
        send(&mut server.cli(), &Op::Enter(refresh)).expect("a reply");
        let after = record("b").expect("an entry");
        assert!(after[..16] > before[..16] && after[16..] == before[16..], "{before}\n{after}");
        assert_eq!(record("gone"), None);
    }
}
