//! While Redis 8 resizes its key table, `SET IFEQ` can write a lock's token to an unrelated key, and leave the lock's TTL as it was.

use std::time::Duration;

use redis::Commands as _;
use tairlock::CommandSet;
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions},
};

use crate::{for_each_driver, patient_client_at, take};

for_each_driver!(
    renewal_while_the_key_table_shrinks_changes_only_its_key,
    redis_gets_no_conditional_set_whatever_the_client_assumes,
    valkey_renews_without_scripts,
    refused_script_is_tried_again_at_the_next_renewal,
);

const HOUR: Duration = Duration::from_secs(3_600);
const WITHOUT_SCRIPTS: &str = "worker on >secret ~* &* +@all -@scripting";

fn renewal_while_the_key_table_shrinks_changes_only_its_key(driver: &dyn Driver) {
    // Only commands then advance the resizing, so that it lasts until the renewal on a slow machine too.
    let server = Server::redis8().config(["activerehashing", "no"]).start().expect("a server");
    let (client, mut cli) = (patient_client_at(driver, server.url()), server.cli());
    // The fault needs two keys in one bucket, so each round has other names.
    for round in 0..300 {
        let lock = format!("lock:{round}");
        let guard = take(&*client, &LockOptions::new(&lock).ttl(60_000));
        let keys: Vec<_> = (0..63).map(|number| format!("balance:{round}:{number}")).collect();
        let (kept, deleted) = keys.split_at(7);
        let balances: Vec<_> = keys.iter().map(|key| (key, "100")).collect();
        redis::pipe().mset(&balances).mget(&keys).del(deleted).exec(&mut cli).expect("other data");

        guard.extend(HOUR).expect("a renewal");
        assert_eq!(cli.mget::<_, Vec<String>>(kept).expect("MGET"), ["100"; 7], "round {round}");
        assert!(cli.ttl::<_, i64>(&lock).expect("TTL") > 60, "round {round}");
        _ = guard.release().expect("a release");
        server.flush();
    }
}

fn redis_gets_no_conditional_set_whatever_the_client_assumes(driver: &dyn Driver) {
    let server = Server::redis8().user(WITHOUT_SCRIPTS).start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for command_set in [CommandSet::Detect, CommandSet::Redis, CommandSet::Valkey] {
        let url = Some(format!("redis://worker:secret@{}/", proxy.addr()));
        let config = Config { url, command_set, ..Config::default() };
        let client = driver.connect(&config).expect("a client");
        let guard = take(&*client, &LockOptions::new(format!("{command_set:?}")).ttl(60_000));
        let error = guard.extend(HOUR).expect_err("no safe command");
        assert!(error.to_string().contains("grant the user EVALSHA"), "{error}");
    }
    let texts = proxy.texts();
    assert!(!texts.iter().any(|it| it.starts_with("SET") && it.contains("IFEQ")), "{texts:?}");
}

fn refused_script_is_tried_again_at_the_next_renewal(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(60_000));
    for refusal in ["-NOPERM no permissions to run 'evalsha'\r\n", "-ERR unknown command\r\n"] {
        proxy.answer("EVALSHA", refusal.as_bytes());
        guard.extend(HOUR).expect_err("a refusal");
        proxy.heal();
        guard.extend(HOUR).expect("a renewal");
    }
}

fn valkey_renews_without_scripts(driver: &dyn Driver) {
    let server = Server::valkey9().user(WITHOUT_SCRIPTS).start().expect("a server");
    let client = patient_client_at(driver, format!("redis://worker:secret@{}/", server.addr()));
    let guard = take(&*client, &LockOptions::new("k").ttl(60_000));
    guard.extend(HOUR).expect("a renewal");
    assert!(server.cli().ttl::<_, i64>("k").expect("TTL") > 60);
}
