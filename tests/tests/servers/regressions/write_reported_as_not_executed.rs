//! Writes that fail after the server has executed them: the caller learns that they may have taken effect.

use tairlock::Error;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, ValueOptions},
    proxy::Fault,
};

use crate::{client_at, for_each_driver, values::add_one};

for_each_driver!(
    refused_expiry_hides_no_commit,
    timeout_of_a_proxy_applies_no_update_twice,
    fenced_write_is_not_repeated
);

fn refused_expiry_hides_no_commit(driver: &dyn Driver) {
    for server in [Server::redis7, Server::redis62, Server::redis8, Server::valkey9] {
        let server = server().start().expect("a server");
        let options = ValueOptions::new("k").expire(tairlock::Expiry::Persist);
        let value = client_at(driver, server.url()).value(&options);
        value.create(b"0").expect("a new value");
        redis::cmd("ACL")
            .arg(&["SETUSER", "default", "-persist"])
            .exec(&mut server.cli())
            .expect("ACL");
        let error = value.update(&mut add_one).expect_err("no permission");
        assert!(matches!(error, Error::MaybeCommitted { .. }), "{error}");
    }
}

/// Tair's proxy reports a timeout for a write that was executed. A retry would apply the update twice.
fn timeout_of_a_proxy_applies_no_update_twice(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let value = client_at(driver, proxy.url()).value(&ValueOptions::new("k"));
    value.create(b"0").expect("a new value");
    value.update(&mut add_one).expect("the script is loaded");
    // Set in the body, so that it hits the write and not the read.
    let mut unset = Some(Fault::Replace(b"-ERR redis temporary failure\r\n".to_vec()));
    let add_one = &mut |bytes: &mut Vec<u8>| {
        unset.take().into_iter().for_each(|fault| proxy.once("EVALSHA", fault));
        add_one(bytes)
    };
    value.update(add_one).expect("an update");
    assert_eq!(value.read().expect("a reply").expect("a value").value, b"2");
}

fn fenced_write_is_not_repeated(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    client.fenced_set(b"k", b"first", 1).expect("the script is loaded");
    proxy.once("EVALSHA", Fault::SwallowAndCut);
    let error = client.fenced_set(b"k", b"second", 1).expect_err("a lost reply");
    assert!(matches!(error, Error::MaybeCommitted { .. }), "{error}");
}
