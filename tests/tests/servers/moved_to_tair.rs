//! Values and records that were stored as hashes, on a server that now has TairStrings.

use redis::cmd;
use tairlock::{BackendError, BackendErrorKind, CommandSet, Error};
use tairlock_tests::{
    LONG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, OnceOptions, TestClient, ValueOptions},
    proxy::Profile,
    targets::tair,
};

use crate::{
    for_each_driver, patient_client_at,
    transactions::add_one_to_each,
    values::{add_one, number},
};

for_each_driver!(
    hash_takes_every_action_and_its_successor_is_native,
    finished_run_is_replayed,
    update_over_both_forms_is_atomic,
);

pub(crate) fn client_with(
    driver: &dyn Driver,
    server: &Server,
    command_set: CommandSet,
) -> Box<dyn TestClient> {
    let (url, limit) = (Some(server.url()), Some(LONG_TIMEOUT));
    let config = Config { url, command_set, connect: limit, response: limit, ..Config::default() };
    driver.connect(&config).expect("a client")
}

fn type_of(server: &Server, key: &str) -> String {
    cmd("TYPE").arg(key).query(&mut server.cli()).expect("TYPE")
}

fn hash_takes_every_action_and_its_successor_is_native(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    let proxy = Proxy::standing_in(server.addr(), Profile::Tair).expect("a proxy");
    let clients =
        [client_with(driver, &server, CommandSet::Scripts), patient_client_at(driver, proxy.url())];
    let [before, after] = clients.each_ref().map(|it| it.value(&ValueOptions::new("k")));
    let version = before.create(b"1").expect("create");
    assert!(matches!(after.create(b"9"), Err(Error::Conflict { .. })));
    assert_eq!(after.compare_and_set(b"2", version).expect("a swap"), version + 1);
    assert_eq!(after.overwrite(b"3").expect("an overwrite"), version + 2);
    after.update(&mut add_one).expect("an update");
    for value in [&before, &after] {
        assert_eq!(value.read().expect("a read").expect("a value").value, b"4");
    }
    after.remove(version + 3).expect("a removal");
    after.create(b"1").expect("create");
    assert_eq!(type_of(&server, "k"), "exstrtype");
}

fn finished_run_is_replayed(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    for (command_set, receipt) in [(CommandSet::Scripts, 1), (CommandSet::Detect, 2)] {
        let client = client_with(driver, &server, command_set);
        let result = client.once(&OnceOptions::new("payment"), &mut |_| Ok(vec![receipt]));
        assert_eq!(result.expect("a receipt"), Some(vec![1]));
    }
}

fn update_over_both_forms_is_atomic(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    let proxy = Proxy::standing_in(server.addr(), Profile::Tair).expect("a proxy");
    let keys = ["{k}native", "{k}hash", "{k}new"];
    let (all, client) = (keys.map(ValueOptions::new), patient_client_at(driver, proxy.url()));
    client.value(&all[0]).create(b"10").expect("create");
    client_with(driver, &server, CommandSet::Scripts).value(&all[1]).create(b"20").expect("create");
    let numbers = || -> Vec<_> {
        let read = client.read_values(&all).expect("a read").into_iter();
        read.map(|it| it.map(|it| number(&it.value))).collect()
    };
    let allow = |rule| {
        cmd("ACL")
            .arg(&["SETUSER", "default", "+@all", rule])
            .exec(&mut server.cli())
            .expect("ACL");
    };
    // In each pair, the server would refuse only the second write.
    for (rule, pair) in [("-hset", &all[..2]), ("-exset", &all[1..])] {
        allow(rule);
        let error = client.update_values(pair, None, &mut add_one_to_each).expect_err(rule);
        assert_eq!(
            error.backend_error().map(BackendError::kind),
            Some(BackendErrorKind::Permission)
        );
        assert_eq!(numbers(), [Some(10), Some(20), None], "{rule}");
    }
    allow("+@all");
    client.update_values(&all, None, &mut add_one_to_each).expect("an update");
    assert_eq!(numbers(), [Some(11), Some(21), Some(1)]);
    assert_eq!(keys.map(|key| type_of(&server, key)), ["exstrtype", "hash", "exstrtype"]);

    let error =
        client_with(driver, &server, CommandSet::Tair).read_values(&all).expect_err("a hash");
    assert!(error.to_string().contains("leave `command_set`"), "{error}");
}
