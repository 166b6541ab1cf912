//! A confirmed call fails because of a command beside its write: the barrier, or `INFO`.

use std::time::Duration;

use tairlock::Confirm;
use tairlock_tests::{
    Proxy, Server,
    deployment::Replicated,
    driver::{Config, Driver, LockOptions, ValueOptions},
    proxy::Fault,
};

use crate::{HANG_TIMEOUT, for_each_driver, take};

for_each_driver!(brief_error_at_the_barrier_is_retried, proxy_with_a_slow_info_confirms);

fn start() -> (Replicated, Proxy, Config) {
    let servers = Replicated::start(Server::redis7, 1).expect("servers");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    let confirm = Some(Confirm::replicas(1));
    let config = Config { confirm, ..Config::patient(proxy.url()) };
    (servers, proxy, config)
}

fn brief_error_at_the_barrier_is_retried(driver: &dyn Driver) {
    let (_servers, proxy, config) = start();
    let client = driver.connect(&config).expect("a client");
    let value = client.value(&ValueOptions { timeout: HANG_TIMEOUT, ..ValueOptions::new("v") });
    value.create(b"1").expect("a value");
    value.update(&mut |_| Ok(())).expect("an update without a change");
    let barrier =
        proxy.texts().into_iter().rfind(|it| it.contains(":barrier:")).expect("a barrier");
    let barrier = barrier.split(' ').take(2).collect::<Vec<_>>().join(" ");

    proxy.clear();
    (0..3).for_each(|_| proxy.once(&barrier, Fault::Answer(b"-ERR purple teapot\r\n".into())));
    value.update(&mut |_| Ok(())).expect("the fourth attempt");
    assert_eq!(proxy.count(&barrier), 4);
}

/// The first `INFO` fits into the connect timeout, and the seven that may follow it do not.
fn proxy_with_a_slow_info_confirms(driver: &dyn Driver) {
    let (_servers, proxy, config) = start();
    proxy.deny("CLIENT");
    proxy.always("INFO server", Fault::Delay(HANG_TIMEOUT));
    for is_lazy in [false, true] {
        let config = Config { is_lazy, connect: Some(Duration::from_secs(4)), ..config.clone() };
        let client = driver.connect(&config).expect("a client");
        _ = take(&*client, &LockOptions::new("k").ttl(60_000).wait(30_000))
            .release()
            .expect("a release");
    }
}
