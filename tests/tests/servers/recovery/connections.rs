//! Connections that fail while their server is healthy.

use tairlock_tests::{
    driver::{BlockingDriver, Driver},
    real_time::await_renewal,
};

use super::{connect, exists, lock, proxied};

mod real_time {
    use super::lease_outlives_connections_that_a_firewall_forgot;

    tairlock_tests::for_each_driver!(lease_outlives_connections_that_a_firewall_forgot);
}

/// The check of a connection has the whole response timeout, which is far longer than the lease.
fn lease_outlives_connections_that_a_firewall_forgot(driver: &dyn Driver) {
    let (_server, proxy) = proxied();
    let (client, options) = (connect(driver, proxy.url()).expect("a client"), lock("k").ttl(9_000));
    let guard = client.acquire(&options).expect("a free lock");
    guard.extend(options.ttl).expect("a renewal");
    proxy.silence("");
    await_renewal(guard.lease());
    proxy.cut();
}

/// A program may end right after the drop, before any release in the background.
#[test]
fn blocking_drop_releases_after_an_idle_disconnect() {
    let (server, proxy) = proxied();
    let client = connect(&BlockingDriver, proxy.url()).expect("a client");
    let guard = client.acquire(&lock("k")).expect("a free lock");
    proxy.cut();
    proxy.delay(std::time::Duration::from_millis(100));
    drop(guard);
    assert!(!exists(&server, "k"));
}

/// The feature brings tokio's signal handlers.
#[cfg(all(feature = "http", target_os = "linux"))]
#[tokio::test]
async fn signals_cost_a_blocking_client_one_connection() {
    use std::{fs, sync::mpsc, thread, time::Duration};

    use rustix::process::{Pid, Signal, kill_process};
    use tokio::signal::unix::{SignalKind, signal};

    let (_server, proxy) = proxied();
    let client = connect(&BlockingDriver, proxy.url()).expect("a client");
    let _handler = signal(SignalKind::user_defined1()).expect("a handler");
    // Linux delivers a signal to the thread whose id it was sent to.
    let path = fs::read_link("/proc/thread-self").expect("this thread");
    let id = path.file_name().and_then(|id| Pid::from_raw(id.to_str()?.parse().ok()?));
    let at_start = proxy.accepted();
    proxy.delay(Duration::from_millis(30));
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_millis(5))
                == Err(mpsc::RecvTimeoutError::Timeout)
            {
                kill_process(id.expect("an id"), Signal::USR1).expect("a signal");
            }
        });
        while proxy.accepted() == at_start {
            client.inspect(b"k").expect("a reply");
        }
        let released = client.acquire(&lock("k")).expect("a free lock").release();
        assert_eq!(released.expect("a release"), tairlock::ReleaseOutcome::Released);
    });
    assert_eq!(proxy.accepted(), at_start + 1);
}

/// A client of a cluster gives a channel up when it has more than a thousand.
#[cfg(feature = "tokio")]
#[tokio::test]
async fn end_of_a_sharded_subscription_leaves_no_reply_missing() {
    use redis::aio::ConnectionLike;
    use tairlock_core::{Key, dialect, driver::redis::pipeline, op::PubSubChannel};

    let server = super::server();
    let client = redis::Client::open(format!("{}?protocol=resp3", server.url())).expect("a URL");
    let config = redis::AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(Some(tairlock_tests::HANG_TIMEOUT));
    let connecting = client.get_multiplexed_async_connection_with_config(&config);
    let mut connection = connecting.await.expect("a connection");
    let channel = PubSubChannel::generate().for_slot_of(&Key::new("k").expect("a key"));
    for subscribes in [true, false, true] {
        let batch = dialect::change_multiplexed_subscription(&channel, subscribes);
        let count = dialect::awaited_replies(&batch);
        connection.req_packed_commands(&pipeline(&batch), 0, count).await.expect("a reply");
        let channels: Vec<String> =
            redis::cmd("PUBSUB").arg("SHARDCHANNELS").query(&mut server.cli()).expect("PUBSUB");
        assert_eq!(channels.len(), usize::from(subscribes));
    }
}
