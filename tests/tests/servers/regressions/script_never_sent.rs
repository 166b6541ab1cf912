//! A server puts `NOSCRIPT` behind `ERR`, as older Kvrocks does, and never gets the script's text.

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions, ValueOptions},
};

use crate::{for_each_driver, patient_client_at, take};

for_each_driver!(script_is_sent_after_noscript_behind_err);

fn script_is_sent_after_noscript_behind_err(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.answer("EVALSHA", b"-ERR NOSCRIPT No matching script\r\n");
    let client = patient_client_at(driver, proxy.url());
    client.value(&ValueOptions::new("v")).create(b"1").expect("a value");
    let guard = take(&*client, &LockOptions::new("k").ttl(600_000));
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
}
