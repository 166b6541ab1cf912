//! The steps of `docs/guide/moving.md` lose no data. Its commands and its script are read from it.

use redis::{Commands, RedisResult, cmd};
use tairlock::{Confirm, Expiry};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::TcpLink,
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    real_time::wait_until,
    targets::tair,
};
use tairlock_tidy::tables::code_spans;

use crate::{for_each_driver, patient_client_at, refusal, take, values::add_one};

for_each_driver!(
    upgrade_behind_an_endpoint_keeps_data_and_locks,
    upgrade_with_a_new_url_refuses_old_instances,
    converted_tair_strings_work_on_redis,
);

const PAGE: &str = include_str!("../../../docs/guide/moving.md");

/// Sends the page's command that names the host of `role`, with the address of `peer` filled in.
fn send_printed(server: &Server, role: &str, peer: &Server) -> RedisResult<()> {
    let placeholder = format!("{role}_HOST {role}_PORT");
    let printed = code_spans(PAGE).find(|code| code.contains(&placeholder)).expect("a command");
    let line = printed.replace(&placeholder, &format!("127.0.0.1 {}", peer.port()));
    let words: Vec<_> = line.split(' ').collect();
    cmd(words[0]).arg(&words[1..]).exec(&mut server.cli())
}

fn has_state(server: &Server, state: &str) -> bool {
    let info = cmd("INFO").arg("replication").query::<String>(&mut server.cli());
    info.is_ok_and(|info| info.contains(state))
}

fn await_replication(server: &Server, state: &str) {
    wait_until(state, || has_state(server, state));
}

fn attach(replica: &Server, primary: &Server) {
    send_printed(replica, "OLD", primary).expect("a replica");
    await_replication(replica, "master_link_status:up");
    await_replication(primary, "state=online");
}

fn fail_over(old: &Server, new: &Server) {
    send_printed(old, "NEW", new).expect("a failover");
    wait_until("the new server is the primary", || {
        // The old server refuses the repetition, unless the last failover has timed out.
        _ = send_printed(old, "NEW", new);
        has_state(new, "role:master")
    });
}

fn convert(server: &Server, key: &str) -> RedisResult<bool> {
    let script = PAGE.split("```").find_map(|block| block.strip_prefix("lua\n"));
    cmd("EVAL").arg(script.expect("a script")).arg(1).arg(key).query(&mut server.cli())
}

fn lock() -> LockOptions {
    LockOptions { ttl: 2 * HANG_TIMEOUT, wait: HANG_TIMEOUT, ..LockOptions::new("lock") }
}

/// Counts a sale, and returns the number of all sales.
fn sell(client: &dyn TestClient) -> Vec<u8> {
    let sales = client.value(&ValueOptions::new("sales"));
    sales.update_or(b"0", &mut add_one).expect("an update");
    sales.read().expect("a read").expect("a value").value
}

/// Returns the `receipt` of the call that ran the job.
fn pay(client: &dyn TestClient, receipt: &[u8]) -> Vec<u8> {
    let result = client.once(&OnceOptions::new("payment"), &mut |_| Ok(receipt.to_vec()));
    result.expect("a run").expect("a receipt")
}

fn upgrade_behind_an_endpoint_keeps_data_and_locks(driver: &dyn Driver) {
    for (kind, confirm) in
        [(Server::redis8(), None), (Server::valkey9(), Some(Confirm::replicas(1)))]
    {
        let mut old = Server::redis7().start().expect("a server");
        let new = kind.start().expect("a server");
        attach(&new, &old);
        let _replica = confirm.map(|_| {
            let replica = Server::valkey9().start().expect("a server");
            attach(&replica, &new);
            replica
        });
        let endpoint = TcpLink::to(old.addr()).expect("an endpoint");
        let config = Config { confirm, ..Config::patient(format!("redis://{}/", endpoint.addr())) };
        let holder = driver.connect(&config).expect("a client");
        let rival = driver.connect(&config).expect("a client");
        let guard = take(&*holder, &lock());
        assert_eq!(pay(&*holder, b"first"), b"first");
        assert_eq!(sell(&*rival), b"1");

        fail_over(&old, &new);
        // Open connections stay on the old server.
        endpoint.redirect(new.addr());

        assert_eq!(sell(&*holder), b"2");
        assert_eq!(sell(&*rival), b"3");
        old.stop();
        assert_eq!(sell(&*holder), b"4");
        assert_eq!(pay(&*rival, b"second"), b"first");
        assert!(rival.try_acquire(&lock()).expect("an answer").is_none());
        guard.extend(lock().ttl).expect("a renewal");
        assert!(guard.release().expect("a release").was_held());
        assert!(take(&*rival, &lock()).release().expect("a release").was_held());
    }
}

fn upgrade_with_a_new_url_refuses_old_instances(driver: &dyn Driver) {
    let old = Server::redis7().start().expect("a server");
    let new = Server::redis8().start().expect("a server");
    let old_instance = patient_client_at(driver, old.url());
    let guard = take(&*old_instance, &lock());
    assert_eq!(pay(&*old_instance, b"first"), b"first");
    assert_eq!(sell(&*old_instance), b"1");

    attach(&new, &old);
    fail_over(&old, &new);

    let error = refusal(&*old_instance, &LockOptions::new("free"));
    assert!(error.to_string().contains("READONLY"), "{error}");
    let new_instance = patient_client_at(driver, new.url());
    assert_eq!(sell(&*new_instance), b"2");
    assert_eq!(pay(&*new_instance, b"second"), b"first");
    assert!(new_instance.try_acquire(&lock()).expect("an answer").is_none());
    assert!(guard.lease().is_held());
}

fn converted_tair_strings_work_on_redis(driver: &dyn Driver) {
    let old = tair(Server::redis7()).start().expect("a server");
    let before = patient_client_at(driver, old.url());
    let bytes: Vec<_> = (0..=u8::MAX).collect();
    let expiry = Expiry::After(2 * HANG_TIMEOUT);
    let binary = ValueOptions::new("binary").expire(expiry).initial_version((1 << 53) - 1);
    let version = before.value(&binary).create(&bytes).expect("a value");
    assert_eq!(sell(&*before), b"1");
    assert_eq!(pay(&*before, b"first"), b"first");
    let lease = take(&*before, &lock()).detach().expect("a lease");
    assert!(before.close());

    let scan = cmd("SCAN").arg(&["0", "COUNT", "1000", "TYPE", "exstrtype"]).query(&mut old.cli());
    let (_, keys): (u64, Vec<String>) = scan.expect("SCAN");
    for key in keys {
        assert_eq!(convert(&old, &key), Ok(true), "{key}");
        assert_eq!(convert(&old, &key), Ok(false), "{key}, a second time");
    }
    assert_eq!(convert(&old, "lock"), Ok(false));
    let new = Server::redis7().start().expect("a server");
    attach(&new, &old);
    fail_over(&old, &new);

    for (key, expires) in [("sales", false), ("binary", true), ("payment:tairlock:once", true)] {
        assert_eq!(new.cli().pttl(key).map(|ttl: i64| ttl > 0), Ok(expires), "{key}");
    }
    let after = patient_client_at(driver, new.url());
    let stored = after.value(&binary).read().expect("a read").expect("a value");
    assert_eq!(stored.value, bytes);
    assert_eq!(stored.version, version);
    assert_eq!(sell(&*after), b"2");
    assert_eq!(pay(&*after, b"second"), b"first");
    assert!(after.resume(lease).expect("the lock").release().expect("a release").was_held());
}

#[test]
fn script_keeps_a_value_that_it_cannot_convert() {
    let server = tair(Server::redis7()).start().expect("a server");
    let mut cli = server.cli();
    for (version, rule) in [((1_u64 << 53) + 1, "+hset"), (1, "-hset")] {
        cmd("EXSET").arg(&["k", "7", "ABS"]).arg(version).exec(&mut cli).expect("EXSET");
        cmd("ACL").arg(&["SETUSER", "default", rule]).exec(&mut cli).expect("ACL");
        convert(&server, "k").expect_err(rule);
        assert_eq!(cmd("EXGET").arg("k").query(&mut cli), Ok((7, version)), "{rule}");
    }
}
