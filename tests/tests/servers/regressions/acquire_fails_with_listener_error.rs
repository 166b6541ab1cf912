//! Errors of the connection that tracks keys: they fail no caller, and a transient one does not switch tracking off.

use std::time::{Duration, Instant};

use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::wait_until,
};

use crate::{client_at, for_each_driver, take};

for_each_driver!(refused_tracking_fails_no_acquire, tracking_resumes_after_its_subscriber_was_cut);

/// Waits for a lock that another program holds, until the client has asked for tracking `count` times.
fn request_tracking(client: &dyn TestClient, server: &Server, proxy: &Proxy, count: usize) {
    redis::cmd("SET").arg("held").arg("other").exec(&mut server.cli()).expect("SET");
    wait_until("the client asks for tracking", || {
        let has_asked = proxy.count("CLIENT TRACKING") >= count;
        let error = client.acquire(&LockOptions::new("held").wait(100)).err().expect("it is held");
        assert!(error.is_busy(), "{error}");
        has_asked
    });
}

fn refused_tracking_fails_no_acquire(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.deny("CLIENT TRACKING");
    let client = client_at(driver, proxy.url());
    request_tracking(&*client, &server, &proxy, 1);
    // Each connection breaks, so that the pauses grow beyond the short timeouts of this TTL.
    proxy.always("SET k", Fault::LoseRequest);
    let options = LockOptions::new("k").ttl(100).wait(1_000);
    let error = client.acquire(&options).err().expect("no request arrives");
    assert!(error.is_transient(), "{error}");
    proxy.heal();
    take(&*client, &LockOptions::new("k").wait(10_000));
}

fn tracking_resumes_after_its_subscriber_was_cut(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let reply = b"-ERR The client ID you want redirect to does not exist\r\n";
    proxy.once("CLIENT TRACKING", Fault::Answer(reply.to_vec()));
    let began = Instant::now();
    request_tracking(&*client_at(driver, proxy.url()), &server, &proxy, 2);
    // In RESP2, the subscriber first asks for its ID.
    proxy.deny("HELLO");
    let client = client_at(driver, proxy.url());
    proxy.once("CLIENT ID", Fault::Answer(b"+OK\r\n".to_vec()));
    request_tracking(&*client, &server, &proxy, proxy.count("CLIENT TRACKING") + 1);
    assert!(began.elapsed() < Duration::from_secs(50), "it took the minute that follows a refusal");
}
