//! A connection of redis-rs ends in the middle of a reply. That is a lost reply, and no sign of a server with another protocol.

use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions},
    proxy::Fault,
};

use crate::{for_each_driver, patient_client_at, take};

for_each_driver!(acquire_is_repeated_after_half_a_reply);

fn acquire_is_repeated_after_half_a_reply(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    // With RESP3, redis-rs carries the commands on every runtime.
    let client = patient_client_at(driver, format!("{}?protocol=resp3", proxy.url()));
    // The reply has a fence, so that half of it is more than its first line.
    let lock = |key| LockOptions::new(key).fenced().wait(60_000);
    let _warm = take(&*client, &lock("warm"));
    proxy.once("EVALSHA", Fault::CutMidFrame);
    assert!(take(&*client, &lock("k")).lease().is_held());
}
