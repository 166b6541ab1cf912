//! Tests of the warning that commands bypass the user's pool.

use tairlock_sync::Client;
use tairlock_tests::{HANG_TIMEOUT, Proxy, proxy::Fault, real_time::wait_until};

use crate::{recorder, server};

#[test]
fn use_of_the_address_is_logged_once() {
    recorder::listen();
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let pool = r2d2::Pool::builder().max_size(1).test_on_check_out(false);
    let pool = pool.build(redis::Client::open(proxy.url()).expect("a URL")).expect("a pool");
    let client = Client::builder().pool(pool.clone()).url(proxy.url());
    // The pool has a head start of an eighth of the response timeout.
    let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT / 5);
    let client = client.build().expect("a client");
    let warnings_after_a_cut = || {
        proxy.once("SET", Fault::LoseRequest);
        let lock = client.lock("bypass").ttl(HANG_TIMEOUT * 4).wait(HANG_TIMEOUT);
        drop(lock.acquire().expect("a free lock"));
        recorder::store().with_message("the given pool has no connection").len()
    };
    wait_until("a full pool", || pool.state().idle_connections == 1);
    assert_eq!(warnings_after_a_cut(), 0);
    let _kept = pool.get().expect("a connection");
    assert_eq!([warnings_after_a_cut(), warnings_after_a_cut()], [1, 1]);
}
