//! An upgrade keeps the data and the held locks, and the old server accepts no further write.

use redis::{Commands, Value};
use tairlock::{Confirm, Error};
use tairlock_tests::{
    Server,
    deployment::TcpLink,
    driver::{Config, Driver, LockOptions, TestClient},
    real_time::wait_until,
    server::Builder,
};

use super::{
    operator::{PASSWORD, await_role, configure, in_production, role_says, send, try_send},
    page::{Passage, section},
    shop::{add_foreign_keys, lock, pay, sell},
};
use crate::{for_each_driver, patient_client_at, refusal, take};

for_each_driver!(
    upgrade_behind_an_endpoint_keeps_data_and_locks,
    upgrade_with_a_new_url_refuses_old_instances,
);

fn step(number: u8) -> Passage {
    section("An upgrade").step(number)
}

/// Starts a server that would be writable as a replica, and gives it the page's settings.
pub(super) fn prepare(kind: Builder) -> Server {
    let server = in_production(kind).config(["replica-read-only", "no"]).start().expect("a server");
    for setting in step(1).spans() {
        configure(&server, &setting.replace("masterauth", &format!("masterauth {PASSWORD}")));
    }
    server
}

fn follow(replica: &Server, primary: &Server) {
    let address = format!("127.0.0.1 {}", primary.port());
    send(replica, &step(2).code("REPLICAOF").replace("OLD_HOST OLD_PORT", &address));
}

pub(super) fn attach(old: &Server, new: &Server, its_replica: Option<&Server>) {
    follow(new, old);
    await_role(new, step(2).code("connected"));
    let Some(replica) = its_replica else { return };
    follow(replica, new);
    if step(2).says("on each") {
        await_role(replica, step(2).code("connected"));
    }
}

/// Returns the host and the port of the replica that `ROLE` lists on a primary.
fn listed_replica(primary: &Server) -> Option<String> {
    let (_, _, replicas): (Value, Value, Vec<Vec<String>>) =
        try_send(primary, step(3).code("ROLE")).ok()?;
    Some(replicas.first()?.get(..2)?.join(" "))
}

pub(super) fn fail_over(old: &Server, new: &Server) {
    wait_until("the new server is the primary", || {
        if let Some(address) = listed_replica(old) {
            send(old, &step(3).code("FAILOVER").replace("NEW_HOST NEW_PORT", &address));
        }
        wait_until("the failover ends or times out", || {
            let info: String = try_send(old, "INFO replication").expect("INFO");
            info.contains("master_failover_state:no-failover")
        });
        role_says(new, step(3).code("master"))
    });
}

/// Checks that locks pause, and then lets the record on `primary` say that they have for an hour.
fn skip_pause(client: &dyn TestClient, primary: &Server) {
    let free = LockOptions::new("free");
    let mut cli = primary.cli();
    let error = refusal(client, &free);
    assert!(matches!(error, Error::NotReplicated { .. }), "{error}");
    wait_until("the pause ends", || {
        let record: String = cli.hget("tairlock:replicas", "needed").expect("a record");
        let mut words: Vec<_> = record.split(' ').collect();
        if let [_, _, _, _, _, _, _, _, _, clocks, _] = &mut words[..] {
            let clocks_of_an_hour =
                clocks.split(',').map(|it| if it == "-" { it } else { "3600000" });
            let clocks_of_an_hour = clocks_of_an_hour.collect::<Vec<_>>().join(",");
            words[9] = &clocks_of_an_hour;
            cli.hset::<_, _, _, ()>("tairlock:replicas", "needed", words.join(" ")).expect("HSET");
        }
        client.try_acquire(&free).is_ok()
    });
}

fn upgrade_behind_an_endpoint_keeps_data_and_locks(driver: &dyn Driver) {
    for (kind, confirm) in
        [(Server::redis8(), None), (Server::valkey9(), Some(Confirm::replicas(1)))]
    {
        let mut old = prepare(Server::redis7());
        add_foreign_keys(&mut old.cli(), "");
        let new = prepare(kind);
        let replica = confirm.map(|_| prepare(Server::valkey9()));
        attach(&old, &new, replica.as_ref());
        let endpoint = TcpLink::to(old.addr()).expect("an endpoint");
        let url = format!("redis://:{PASSWORD}@{}/", endpoint.addr());
        let config = Config { confirm, ..Config::patient(url) };
        let holder = driver.connect(&config).expect("a client");
        let rival = driver.connect(&config).expect("a client");
        if let Some(replica) = &replica {
            assert_eq!(replica.cli().exists("cart:0"), Ok(true), "it could not confirm yet");
        }
        let lock = lock("lock");
        let guard = take(&*holder, &lock);
        assert_eq!(pay(&*holder, b"first"), b"first");
        assert_eq!(sell(&*rival), b"1");

        fail_over(&old, &new);
        // Open connections stay on the old server.
        endpoint.redirect(new.addr());

        assert_eq!(sell(&*holder), b"2");
        assert_eq!(sell(&*rival), b"3");
        assert!(role_says(&old, "slave"));
        old.stop();
        if confirm.is_none() {
            assert!(step(5).says("pause"));
            skip_pause(&*holder, &new);
        }
        assert_eq!(sell(&*holder), b"4");
        assert_eq!(pay(&*rival, b"second"), b"first");
        assert!(rival.try_acquire(&lock).expect("an answer").is_none());
        guard.extend(lock.ttl).expect("a renewal");
        assert!(guard.release().expect("a release").was_held());
        assert!(take(&*rival, &lock).release().expect("a release").was_held());
    }
}

fn upgrade_with_a_new_url_refuses_old_instances(driver: &dyn Driver) {
    let mut old = prepare(Server::redis7());
    let new = prepare(Server::redis8());
    let old_instance = patient_client_at(driver, old.url());
    let guard = take(&*old_instance, &lock("lock"));
    assert_eq!(pay(&*old_instance, b"first"), b"first");
    assert_eq!(sell(&*old_instance), b"1");

    attach(&old, &new, None);
    fail_over(&old, &new);

    let error = refusal(&*old_instance, &LockOptions::new("free"));
    assert!(error.to_string().contains("READONLY"), "{error}");
    let new_instance = patient_client_at(driver, new.url());
    assert_eq!(sell(&*new_instance), b"2");
    assert_eq!(pay(&*new_instance, b"second"), b"first");
    assert!(new_instance.try_acquire(&lock("lock")).expect("an answer").is_none());
    assert!(guard.lease().is_held());

    old.restart().expect("a restart");
    assert!(role_says(&old, "master"), "the last step has lost its reason");
}
