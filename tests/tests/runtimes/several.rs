//! Tests of a single client in several runtimes, with tokio and smol both compiled in.

use std::{
    future::{Future, poll_fn},
    sync::{Arc, mpsc},
    task::Poll,
    thread,
    time::Duration,
};

use futures_util::future::poll_immediate;
use tairlock::{Client, Error, LockGuard, LossReason, ReleaseOutcome};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, real_time::wait_until};
use tokio::runtime::{Builder, Runtime};

/// Long enough for several renewals of [`TTL`], and for its end without them.
const RENEWALS: Duration = Duration::from_secs(4);
const TTL: Duration = Duration::from_millis(2_400);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("a runtime")
}

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

async fn take(client: &Client, key: &str) -> LockGuard {
    client
        .lock(key)
        .ttl(TTL)
        .wait(HANG_TIMEOUT)
        .acquire()
        .await
        .expect("a lock that is free, or soon is")
}

async fn release(guard: LockGuard) {
    assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
}

#[test]
fn tokio_client_works_from_smol_on_another_thread() {
    let (server, tokio) = (server(), runtime());
    let client = tokio.block_on(Client::connect(server.url())).expect("a client");
    let on_tokio = tokio.block_on(take(&client, "a"));

    // That runtime has one thread, which does not run it now: nothing on smol may depend on it.
    let there = client.clone();
    let (on_tokio, on_smol) = thread::spawn(move || {
        smol::block_on(async {
            assert!(there.lock("a").try_acquire().await.expect("no fault").is_none());
            release(take(&there, "b").await).await;
            release(on_tokio).await;
            (take(&there, "a").await, take(&there, "c").await)
        })
    })
    .join()
    .expect("no panic");

    assert_eq!(on_smol.lease().wait_lost(RENEWALS), None);
    tokio.block_on(release(on_tokio));
    tokio.block_on(release(on_smol));
    assert!(tokio.block_on(client.close()));
    assert_eq!(keys(&server), 0);
}

#[test]
fn client_outlives_its_first_runtime() {
    let (server, first) = (server(), runtime());
    let client = first.block_on(Client::connect(server.url())).expect("a client");
    let guards = first.block_on(async { (take(&client, "a").await, take(&client, "b").await) });
    drop(first);

    assert_eq!(guards.0.lease().wait_lost(RENEWALS), None, "renewed without its runtime");
    let second = runtime();
    second.block_on(release(guards.0));
    second.block_on(async { release(take(&client, "a").await).await });
    drop(second);
    smol::block_on(release(guards.1));
    assert!(smol::block_on(client.close()));
    assert_eq!(keys(&server), 0);
}

/// The update spawned its commit again and again, so that the process never exited.
#[test]
fn update_in_block_on_ends_with_its_runtime() {
    let server = server();
    let proxy = Arc::new(Proxy::start(server.addr()).expect("a proxy"));
    let runtime = Runtime::new().expect("a runtime");
    let builder = Client::builder().url(proxy.url()).connect_timeout(HANG_TIMEOUT);
    let client = runtime.block_on(builder.response_timeout(HANG_TIMEOUT).build());
    let client = client.expect("a client");
    let handle = runtime.handle().clone();
    let add_one = |key: &str| {
        let counter = client.versioned::<u64>(key).default(0).timeout(HANG_TIMEOUT);
        let proxy = Arc::clone(&proxy);
        let body = move |count: &mut u64| {
            *count += 1;
            // From the third write of a value on, nothing gets a reply.
            if *count == 3 {
                proxy.hold();
            }
            Ok::<_, Error>(())
        };
        Box::pin(async move { counter.update(body).await })
    };
    let reader = tairlock_sync::Client::builder().url(server.url()).connect_timeout(HANG_TIMEOUT);
    let reader = reader.response_timeout(HANG_TIMEOUT).build().expect("a client");
    let stored = |key| reader.versioned::<u64>(key).read().expect("a reply").map(|it| it.value);
    // The second write loads the script.
    for _ in 0..2 {
        runtime.block_on(add_one("sent")).expect("an update");
    }

    let mut sent = add_one("sent");
    wait_until("the server has the write", || {
        handle.block_on(poll_immediate(&mut sent)).is_none() && stored("sent") == Some(3)
    });
    let mut reading = add_one("unread");
    assert!(handle.block_on(poll_immediate(&mut reading)).is_none());
    drop(runtime);
    let [sent, reading, late] = [sent, reading, add_one("late")].map(|update| {
        let handle = handle.clone();
        let caller = thread::spawn(move || handle.block_on(update));
        wait_until("the update has ended", || caller.is_finished());
        caller.join().expect("no panic").expect_err("no runtime")
    });
    assert!(matches!(sent, Error::MaybeCommitted { .. }), "{sent}");
    for (key, error) in [("unread", reading), ("late", late)] {
        // A caller that repeats transient errors would keep its process alive too.
        assert!(matches!(error, Error::Backend { .. }) && !error.is_transient(), "{error}");
        assert_eq!(stored(key), None);
    }
}

#[test]
fn unpolled_acquire_delays_no_other_caller() {
    let server = server();
    let client = runtime().block_on(Client::connect(server.url())).expect("a client");
    // This runtime has no connection yet: the first caller has one opened.
    runtime().block_on(async {
        let lock = client.lock("kept");
        let mut kept = std::pin::pin!(lock.acquire());
        let is_pending = poll_fn(|cx| Poll::Ready(kept.as_mut().poll(cx).is_pending())).await;
        assert!(is_pending, "it waits for the connection");
        let other = tokio::time::timeout(HANG_TIMEOUT, take(&client, "other")).await;
        release(other.expect("a connection")).await;
    });
}

#[test]
fn client_needs_no_timers_of_its_runtime() {
    let server = server();
    let runtime = Builder::new_current_thread().enable_io().build().expect("a runtime");
    runtime.block_on(async {
        let remote = Client::connect(server.url()).await.expect("a client");
        for client in [remote, Client::in_memory()] {
            let guard = client.lock("k").ttl(TTL).renew(false).acquire().await.expect("a lock");
            let busy = client.lock("k").wait(Duration::from_millis(1)).acquire().await;
            assert!(matches!(busy, Err(Error::TimedOut { .. })), "{busy:?}");
            assert_eq!(guard.lost().await, LossReason::Expired);
            drop(guard);
            assert!(client.close().await, "released");
        }
    });
}

#[cfg(target_os = "linux")]
#[test]
fn ended_runtimes_leave_nothing_open() {
    const RUNTIMES: usize = 300;
    let (server, first) = (server(), runtime());
    let client = first.block_on(Client::connect(server.url())).expect("a client");
    let open_files = || std::fs::read_dir("/proc/self/fd").expect("a list").count();
    let before = open_files();
    for _ in 0..RUNTIMES {
        runtime().block_on(async { release(take(&client, "k").await).await });
    }
    // Other tests open files too, but not one for each of these runtimes.
    let after = open_files();
    assert!(after < before + RUNTIMES / 2, "{before} files, then {after}");
}

#[test]
fn short_ttl_costs_no_shared_connection() {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    runtime().block_on(async {
        let client = Client::connect(proxy.url()).await.expect("a client");
        release(take(&client, "k").await).await;
        let before = proxy.accepted();
        // Longer than a third of the TTL.
        proxy.delay(Duration::from_millis(24));
        for _ in 0..30 {
            let short = client.lock("short").ttl(Duration::from_millis(30)).wait(Duration::ZERO);
            _ = short.acquire().await;
        }
        // One for the releases in the background.
        let opened = proxy.accepted() - before;
        assert!(opened <= 2, "{opened} connections");
    });
}

#[test]
fn smol_waiter_gets_lock_released_on_tokio() {
    let (server, tokio) = (server(), runtime());
    let client = tokio.block_on(Client::connect(server.url())).expect("a client");
    let held = tokio.block_on(take(&client, "a"));
    let (asked, asks) = mpsc::channel();
    let there = client.clone();
    let waiter = thread::spawn(move || {
        smol::block_on(async {
            let mut acquire = std::pin::pin!(take(&there, "a"));
            assert!(smol::future::poll_once(&mut acquire).await.is_none(), "it is held");
            asked.send(()).expect("the test waits");
            release(acquire.await).await;
        });
    });
    asks.recv().expect("asked");
    tokio.block_on(release(held));
    waiter.join().expect("granted");
}

#[test]
fn guard_dropped_outside_a_runtime_releases() {
    let (server, tokio) = (server(), runtime());
    let client = tokio.block_on(Client::connect(server.url())).expect("a client");
    let guards = [tokio.block_on(take(&client, "a")), smol::block_on(take(&client.clone(), "b"))];
    drop(tokio);
    thread::spawn(move || drop(guards)).join().expect("no panic");
    assert!(smol::block_on(client.close()), "released");
    assert_eq!(keys(&server), 0);
}

/// redis-rs finds its runtime by tokio's context, whichever executor polls. The client does the same.
#[test]
fn client_in_smol_inside_tokio_uses_tokio() {
    let server = server();
    let tokio = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let tokio = tokio.expect("a runtime");
    let entered = tokio.enter();
    let client = smol::block_on(Client::connect(server.url())).expect("a client");
    let guard = smol::block_on(take(&client, "a"));
    assert_eq!(guard.lease().wait_lost(RENEWALS), None);
    drop(entered);
    smol::block_on(release(guard));
    let used = tokio.spawn_blocking(move || {
        smol::block_on(async { release(take(&client, "a").await).await });
    });
    tokio.block_on(used).expect("no panic");
    assert_eq!(keys(&server), 0);
}

fn keys(server: &Server) -> u64 {
    redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE")
}

#[cfg(feature = "tokio")]
#[tokio::test(start_paused = true)]
async fn paused_timers_end_no_wait_for_the_lease_thread() {
    for _ in 0..20 {
        let client = Client::in_memory();
        let guard = client.lock("k").acquire().await.expect("a free lock");
        guard.extend(Duration::from_secs(60)).await.expect("an extension");
        assert!(client.close().await);
    }
}
