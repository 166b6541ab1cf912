//! An endpoint leads new connections to the promoted replica, while old ones stay on the replaced primary.

use std::{collections::BTreeSet, thread};

use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions, OnceOptions, TestClient},
    proxy::Command,
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{
    degrading::{
        CONFIRM, await_no_replica, await_refusal, end_grace_period, grant, pass_grace_period,
        refusal, set_record,
    },
    for_either_driver, patient, push, take,
    troubles::{Relayed, value},
};

for_either_driver!(
    waiting_calls_move_during_the_period,
    wait_across_the_end_of_the_period_moves,
    client_that_was_idle_for_the_period_moves,
    probe_that_has_failed_is_repeated,
    primary_that_cannot_be_compared_confirms_nothing,
    empty_primary_moves_no_client,
    dead_replica_costs_no_connection,
    alternating_endpoint_moves_no_client_back,
);

const UNREACHED: &str = "no new connection has reached this primary";

/// Promotes the replica. It is older than the grace period, which begins on the replaced primary.
fn promote(driver: &dyn Driver, it: &Relayed) {
    it.servers.await_sync().expect("in sync");
    it.servers.promote(0).expect("promoted");
    await_no_replica(it.servers.primary());
    for server in [it.servers.primary(), it.servers.replica(0)] {
        let lock = LockOptions::new("census").ttl(600_000);
        let hasty = CONFIRM.timeout(std::time::Duration::from_millis(1));
        assert!(direct(driver, server).acquire(&lock.confirm(hasty)).is_err());
    }
    pass_grace_period(it.servers.replica(0));
}

fn direct(driver: &dyn Driver, server: &Server) -> Box<dyn TestClient> {
    patient(driver, Endpoint::Url(server.url()))
}

fn credit(client: &dyn TestClient) {
    client.value(&value("v")).update(&mut push).expect("a credit");
}

/// Returns who has charged the order.
fn pay(client: &dyn TestClient, payer: &[u8]) -> Vec<u8> {
    let paid = client.once(&OnceOptions::new("order"), &mut |_| Ok(payer.to_vec()));
    paid.expect("a payment").expect("a result")
}

/// Asserts that the new primary has one credit, and does not charge the order again.
#[track_caller]
fn assert_survived(driver: &dyn Driver, it: &Relayed) {
    let other = direct(driver, it.servers.replica(0));
    assert_eq!(other.value(&value("v")).read().expect("a read").expect("a value").value, b"x");
    assert_eq!(pay(&*other, b"second"), b"first");
}

fn waiting_calls_move_during_the_period(driver: &dyn Driver) {
    let it = Relayed::start();
    let client = it.client(driver, CONFIRM);
    promote(driver, &it);
    thread::scope(|scope| {
        scope.spawn(|| credit(&*client));
        scope.spawn(|| pay(&*client, b"first"));
        // The first probe finds the old primary.
        it.await_more("WAIT 1", 8);
        it.proxy.retarget(it.servers.replica(0).addr());
    });
    assert_survived(driver, &it);
}

fn wait_across_the_end_of_the_period_moves(driver: &dyn Driver) {
    let it = Relayed::start();
    let client = it.client(driver, CONFIRM);
    promote(driver, &it);
    thread::scope(|scope| {
        scope.spawn(|| credit(&*client));
        it.await_more("WAIT 1", 4);
        it.proxy.retarget(it.servers.replica(0).addr());
        end_grace_period(it.servers.primary());
    });
    pay(&*client, b"first");
    assert_survived(driver, &it);
}

fn client_that_was_idle_for_the_period_moves(driver: &dyn Driver) {
    let it = Relayed::start();
    let client = it.client(driver, CONFIRM);
    promote(driver, &it);
    it.proxy.retarget(it.servers.replica(0).addr());
    end_grace_period(it.servers.primary());
    pay(&*client, b"first");
    credit(&*client);
    assert_survived(driver, &it);
}

fn probe_that_has_failed_is_repeated(driver: &dyn Driver) {
    let it = Relayed::start();
    let client = it.client(driver, CONFIRM);
    promote(driver, &it);
    it.proxy.refuse(true);
    pass_grace_period(it.servers.primary());
    assert!(refusal(&*client, "k").contains(UNREACHED));
    it.proxy.retarget(it.servers.replica(0).addr());
    it.proxy.refuse(false);
    let moved = direct(driver, it.servers.replica(0)).value(&value("w"));
    wait_until("the client has moved", || {
        client.value(&value("w")).overwrite(b"").is_ok() && moved.read().expect("a read").is_some()
    });
}

fn primary_that_cannot_be_compared_confirms_nothing(driver: &dyn Driver) {
    let Relayed { proxy: old, servers } = Relayed::start();
    let it = Relayed { proxy: Proxy::start(old.addr()).expect("a proxy"), servers };
    let client = it.client(driver, CONFIRM);
    promote(driver, &it);
    it.proxy.retarget(it.servers.replica(0).addr());
    old.answer("INFO replication", b"-BUSY Redis is busy running a script.\r\n");
    end_grace_period(it.servers.primary());
    assert!(refusal(&*client, "k").contains(UNREACHED));
}

fn empty_primary_moves_no_client(driver: &dyn Driver) {
    let (mut it, empty) = (Relayed::start(), Server::redis7().start().expect("a server"));
    let client = it.client(driver, CONFIRM);
    it.servers.replica_mut(0).kill();
    await_no_replica(it.servers.primary());
    it.proxy.retarget(empty.addr());
    refusal(&*client, "k");
    end_grace_period(it.servers.primary());
    await_refusal(&*client, UNREACHED);
    it.proxy.retarget(it.servers.primary().addr());
    credit(&*client);
    assert_one_connection_has_waited(&it);
}

fn dead_replica_costs_no_connection(driver: &dyn Driver) {
    for refuses_probes in [false, true] {
        let mut it = Relayed::start();
        let client = it.client(driver, CONFIRM);
        let guard = take(&*client, &LockOptions::new("job").ttl(600_000).wait(30_000));
        it.servers.replica_mut(0).kill();
        it.proxy.refuse(refuses_probes);
        let probes = || it.proxy.accepted() + it.proxy.refused();
        thread::scope(|scope| {
            let call = scope.spawn(|| credit(&*client));
            it.await_more("WAIT 1", 4);
            let before = probes();
            wait_until("another probe", || probes() > before);
            end_grace_period(it.servers.primary());
            if refuses_probes {
                // Each of these reads the record.
                it.await_more("INFO commandstats", 3);
                assert!(!call.is_finished(), "the period has ended without a probe");
                it.proxy.refuse(false);
            }
        });
        assert!(guard.release().expect("a release").was_held());
        let before = probes();
        (0..20).for_each(|_| credit(&*client));
        assert!(probes() - before < 5, "the probes end with the period");
        assert_one_connection_has_waited(&it);
    }
}

/// Counts only the connections of callers, because the watch in the background has its own.
#[track_caller]
fn assert_one_connection_has_waited(it: &Relayed) {
    let commands = it.proxy.commands();
    let connections = |has: fn(&Command) -> bool| -> BTreeSet<_> {
        commands.iter().filter(|it| has(it)).map(|it| it.connection).collect()
    };
    let waiting = connections(|it| it.is("ROLE"));
    let calling = connections(|it| it.words.iter().any(|word| word == b"k" || word == b"v"));
    assert_eq!(waiting.intersection(&calling).count(), 1, "{waiting:?} {calling:?}");
}

fn alternating_endpoint_moves_no_client_back(driver: &dyn Driver) {
    let it = Relayed::start();
    promote(driver, &it);
    it.proxy.retarget(it.servers.replica(0).addr());
    let client = it.client(driver, CONFIRM);
    // The plain connection compares its server now, so that only probes ask later.
    client.value(&value("w")).overwrite(b"new").expect("a write");
    client.value(&value("w")).read().expect("a read");
    it.proxy.retarget(it.servers.primary().addr());
    // The new primary begins a period of its own, in which the probes reach the old one.
    set_record(it.servers.replica(0), "1 - - - - -");
    await_refusal(&*client, "so writes pause");
    [it.servers.primary(), it.servers.replica(0)].into_iter().for_each(end_grace_period);
    await_refusal(&*client, UNREACHED);
    let read = client.value(&value("w")).read().expect("a read");
    assert_eq!(read.expect("the value of the new primary").value, b"new");
    it.proxy.retarget(it.servers.replica(0).addr());
    credit(&*client);
    grant(&*client, "k");
    pay(&*client, b"first");
    assert_survived(driver, &it);
}
