//! What a connection finds out about its server, at which cost, and that a client never uses two primaries.

use std::{collections::BTreeSet, thread, time::Duration};

use tairlock::{CommandSet, Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::wait_until,
    targets::tair,
};

use crate::{
    degrading::{self, grant},
    for_either_driver, push, take,
    troubles::{Relayed, value},
};

for_either_driver!(
    locked_write_reads_on_the_primary_that_has_granted_its_lock,
    primary_that_was_promoted_earlier_costs_no_round_trip,
    other_server_that_has_replaced_none_moves_no_client,
    unconfirmed_client_and_stated_command_set_ask_nothing,
    write_survives_a_pause_whatever_info_replies,
    error_of_info_confirms_nothing_and_is_not_remembered,
    error_at_the_opening_makes_no_proxy_for_good,
);

const ONE: Confirm = Confirm::replicas(1);
const EARLY: &str = "WAIT 1 125";
const TEAPOT: &[u8] = b"-ERR purple teapot\r\n";

/// Promotes the replica, and returns a replica of that. The old primary stays reachable.
pub(crate) fn fail_over(it: &Relayed) -> Server {
    it.servers.await_sync().expect("in sync");
    it.servers.promote(0).expect("promoted");
    let new = it.servers.replica(0);
    let replica =
        tair(Server::redis7()).config(["replicaof", "127.0.0.1", &new.port().to_string()]);
    let replica = replica.start().expect("a replica");
    let lock = LockOptions::new("in-sync").ttl(600_000).wait(90_000).confirm(ONE);
    drop(take(&*direct(&BlockingDriver, new), &lock));
    replica
}

pub(crate) fn direct(driver: &dyn Driver, server: &Server) -> Box<dyn TestClient> {
    driver.connect(&Config::patient(server.url())).expect("a client")
}

pub(crate) fn stored(client: &dyn TestClient, key: &str) -> Vec<u8> {
    client.value(&value(key)).read().expect("a read").expect("a value").value
}

fn config(proxy: &Proxy, confirm: Confirm) -> Config {
    Config {
        confirm: Some(confirm),
        confirms_writes: true,
        polls: true,
        ..Config::patient(proxy.url())
    }
}

/// Returns the number of connections that have sent a command with `word`.
fn connections_with(proxy: &Proxy, word: &str) -> usize {
    let commands = proxy.commands().into_iter().filter(|it| it.words.contains(&word.into()));
    commands.map(|it| it.connection).collect::<BTreeSet<_>>().len()
}

fn locked_write_reads_on_the_primary_that_has_granted_its_lock(driver: &dyn Driver) {
    let it = Relayed::start();
    direct(driver, it.servers.primary()).value(&value("v")).overwrite(b"").expect("a value");
    let clients = [
        (CommandSet::Detect, ONE, true),
        (CommandSet::Detect, ONE, false),
        (CommandSet::Detect, degrading::CONFIRM, true),
        (CommandSet::Tair, degrading::CONFIRM, true),
    ]
    .map(|(command_set, confirm, has_locked)| {
        let client = driver.connect(&Config { command_set, ..config(&it.proxy, confirm) });
        let client = client.expect("a client");
        if has_locked {
            grant(&*client, "k");
        }
        stored(&*client, "v");
        (client, has_locked)
    });
    let _replica = fail_over(&it);
    it.proxy.retarget(it.servers.replica(0).addr());
    let other = direct(driver, it.servers.replica(0));
    for (client, has_locked) in clients {
        other.value(&value("v")).overwrite(b"new").expect("a value");
        if has_locked {
            // Only the confirming connection breaks.
            it.proxy.once("SET k", Fault::LoseRequest);
        }
        let guard = take(&*client, &LockOptions::new("k").ttl(600_000).wait(60_000));
        let next = [stored(&*client, "v"), b"er".to_vec()].concat();
        client.value(&value("v")).overwrite(&next).expect("a write");
        assert_eq!(stored(&*other, "v"), b"newer");
        assert!(guard.release().expect("a release").was_held());
    }
}

#[test]
fn idle_connections_of_the_users_pool_are_compared_too() {
    let it = Relayed::start();
    let pool = r2d2::Pool::builder().max_size(6).test_on_check_out(false);
    let of_pool = Proxy::start(it.servers.primary().addr()).expect("a proxy");
    let pool = pool.build(redis::Client::open(of_pool.url()).expect("a URL")).expect("a pool");
    let builder = || {
        tairlock_sync::Client::builder()
            .response_timeout(HANG_TIMEOUT)
            .connect_timeout(HANG_TIMEOUT)
    };
    // The client tries the pool's connections for half of this time.
    let client = builder().connect_timeout(Duration::from_secs(6)).pool(pool).url(it.proxy.url());
    let client = client.confirm(ONE).build().expect("a client");
    let wallet = client.versioned::<u32>("v").timeout(HANG_TIMEOUT);
    wallet.overwrite(&1).expect("a value");
    let _replica = fail_over(&it);
    it.proxy.retarget(it.servers.replica(0).addr());
    let other = builder().url(it.servers.replica(0).url()).build().expect("a client");
    other.versioned::<u32>("v").timeout(HANG_TIMEOUT).overwrite(&2).expect("a value");
    let guard = client.lock("k").ttl(HANG_TIMEOUT * 5).wait(HANG_TIMEOUT).acquire().expect("free");
    // While the pool still leads to the old primary, the client uses its URL.
    assert!(client.inspect("k").expect("a reply").is_some());
    of_pool.retarget(it.servers.replica(0).addr());
    assert_eq!(wallet.read().expect("a read").expect("a value").value, 2);
    assert!(guard.release().expect("a release").was_held());
}

fn primary_that_was_promoted_earlier_costs_no_round_trip(driver: &dyn Driver) {
    let it = Relayed::start();
    let _replica = fail_over(&it);
    direct(driver, it.servers.replica(0)).value(&value("v")).overwrite(b"").expect("a value");
    it.proxy.retarget(it.servers.replica(0).addr());
    let client = driver.connect(&config(&it.proxy, ONE.timeout(HANG_TIMEOUT))).expect("a client");
    it.proxy.clear();
    for _ in 0..3 {
        stored(&*client, "v");
        client.value(&value("w")).overwrite(b"").expect("a write");
    }
    let commands = it.proxy.commands();
    let trips = |is_info| -> BTreeSet<_> {
        commands.iter().filter(|it| it.is("INFO") == is_info).map(|it| it.round_trip).collect()
    };
    assert!(trips(true).is_subset(&trips(false)), "{:?}", it.proxy.texts());
    let reader = commands.iter().find(|it| it.words.contains(&"v".into())).expect("a read");
    let mut comparisons = it.proxy.all_commands();
    comparisons.retain(|it| it.is("INFO replication") && it.connection == reader.connection);
    assert_eq!(
        (comparisons.len(), connections_with(&it.proxy, "v")),
        (1, 1),
        "{:?}",
        it.proxy.texts()
    );
}

fn other_server_that_has_replaced_none_moves_no_client(driver: &dyn Driver) {
    let (it, stranger) = (Relayed::start(), Relayed::start());
    direct(driver, it.servers.primary()).value(&value("v")).overwrite(b"").expect("a value");
    let client = driver.connect(&config(&it.proxy, ONE)).expect("a client");
    let _replica = fail_over(&stranger);
    it.proxy.retarget(stranger.servers.replica(0).addr());
    let _guard = take(&*client, &LockOptions::new("k").ttl(600_000).wait(60_000));
    assert_eq!(stored(&*client, "v"), b"");
}

fn unconfirmed_client_and_stated_command_set_ask_nothing(driver: &dyn Driver) {
    let it = Relayed::start();
    for (command_set, confirm) in [
        (CommandSet::Detect, Confirm::none()),
        (CommandSet::Tair, ONE),
        (CommandSet::Scripts, degrading::CONFIRM),
    ] {
        let config = Config { command_set, confirms_writes: false, ..config(&it.proxy, confirm) };
        let client = driver.connect(&config).expect("a client");
        drop(take(&*client, &LockOptions::new("k").ttl(600_000).wait(600_000)).release());
        assert_eq!(["INFO", EARLY].map(|words| it.proxy.count(words)), [0, 0], "{command_set:?}");
    }
}

/// Updates `v` while the replica pauses, until `waits` have begun.
fn update_in_a_pause(it: &Relayed, client: &dyn TestClient, waits: usize) -> Result<(), Error> {
    it.servers.link(0).stall();
    it.proxy.clear();
    thread::scope(|scope| {
        scope.spawn(|| {
            assert!(it.proxy.wait_for("WAIT 1", waits, HANG_TIMEOUT));
            it.servers.link(0).mend();
        });
        client.value(&value("v")).update(&mut push)
    })
}

fn write_survives_a_pause_whatever_info_replies(driver: &dyn Driver) {
    let it = Relayed::start();
    let other_process = || Fault::Answer(b"$8\r\nrun_id:b\r\n".to_vec());
    for (words, fault, is_proxy) in [
        ("INFO", Fault::Unknown, false),
        ("INFO", Fault::Answer(b"-NOPERM no permissions\r\n".to_vec()), false),
        ("INFO", Fault::Answer(TEAPOT.to_vec()), true),
        ("INFO", Fault::LoseRequest, true),
        ("INFO", other_process(), true),
        // Each shard answers in turn.
        ("INFO server", other_process(), true),
    ] {
        it.proxy.heal();
        it.proxy.always(words, fault.clone());
        let client = it.client(driver, ONE);
        update_in_a_pause(&it, &*client, if is_proxy { 1 } else { 2 }).expect("a known outcome");
        assert_eq!(matches!(it.waits()[..], [30_000..=67_500]), is_proxy, "{words} {fault:?}");
    }
}

fn error_of_info_confirms_nothing_and_is_not_remembered(driver: &dyn Driver) {
    let it = Relayed::start();
    it.proxy.answer("INFO", TEAPOT);
    let client = it.client(driver, ONE);
    it.proxy.heal();
    client.value(&value("v")).update(&mut push).expect("an update");
    it.proxy.answer("INFO", TEAPOT);
    let updated = update_in_a_pause(&it, &*client, 2);
    it.proxy.heal();
    assert!(matches!(updated, Err(Error::MaybeCommitted { .. })), "{updated:?}");
    update_in_a_pause(&it, &*client, 2).expect("a known outcome");
}

fn error_at_the_opening_makes_no_proxy_for_good(driver: &dyn Driver) {
    let it = Relayed::start();
    for error in [TEAPOT, b"-ERR DISABLE You can't write or read against a disable instance\r\n"] {
        it.proxy.answer("CLIENT ID", error);
        it.proxy.answer("INFO", error);
        let client = it.client(driver, degrading::CONFIRM);
        // Only a connection that can degrade asks which replicas are connected.
        let can_degrade = || {
            grant(&*client, "k");
            it.proxy.count("ROLE") > 0
        };
        assert!(!can_degrade(), "a proxy may refuse in the same words");
        it.proxy.heal();
        wait_until("both connections are direct", || can_degrade() && it.proxy.count("CAD k") > 0);
    }
}
