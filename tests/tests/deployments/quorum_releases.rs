//! Releases that one member of a quorum misses.

use std::time::Duration;

use tairlock::ReleaseOutcome;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions},
    real_time::wait_until,
    test_server::Endpoint,
};

use crate::{for_either_driver, patient, send, take};

for_either_driver!(
    failing_member_costs_the_others_no_command,
    member_that_is_not_awaited_loses_its_keys
);

fn failing_member_costs_the_others_no_command(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let proxies = servers.each_ref().map(|server| Proxy::start(server.addr()).expect("a proxy"));
    let client = patient(driver, Endpoint::Quorum(proxies.iter().map(Proxy::url).collect()));
    let [first, second, failing] = &proxies;
    for command in ["SET", "EVALSHA", "DELEX", "DELIFEQ"] {
        failing.answer(command, b"-LOADING Redis is loading the dataset in memory\r\n");
    }
    for number in 0..20 {
        let guard = take(&*client, &LockOptions::new(format!("order:{number}")).ttl(300_000));
        assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    }
    // The failing member may get nothing new, because an attempt in flight counts as its last one.
    [first, second].into_iter().for_each(Proxy::clear);
    assert!(client.close(), "a quorum has acknowledged every release");
    let about_locks =
        |proxy: &Proxy| proxy.texts().iter().filter(|text| text.contains("order:")).count();
    assert_eq!([first, second].map(about_locks), [0, 0]);
    assert!(about_locks(failing) > 0, "the member has refused commands");
}

/// A pool withdraws a release that waits behind its grant, so only the repetition removes that key.
fn member_that_is_not_awaited_loses_its_keys(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let distant = Proxy::start(servers[2].addr()).expect("a proxy");
    let client =
        patient(driver, Endpoint::Quorum(vec![servers[0].url(), servers[1].url(), distant.url()]));
    let lock = |key: String| take(&*client, &LockOptions::new(key).ttl(300_000));
    let keys = || send::<usize>(&servers[2], "DBSIZE");
    let held = lock("held".into());
    wait_until("the member has the key", || {
        held.extend(Duration::from_secs(300)).expect("a renewal");
        keys() == 1
    });
    distant.hold();
    for number in 0..20 {
        assert!(lock(format!("order:{number}")).release().expect("a majority").was_held());
    }
    distant.black_hole(true);
    assert!(held.release().expect("a majority").was_held());
    assert!(keys() > 0);
    distant.heal();
    distant.cut();
    wait_until("the member has lost its keys", || keys() == 0);
}
