//! Futures of the async driver, dropped after each of their polls: nothing is left on the server or in the client.

#[cfg(feature = "tokio")]
mod shutdown;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures_util::future::join;
use tairlock::{Client, LockGuard, ReleaseOutcome, Versioned, WaitMode};
use tairlock_tests::{
    Proxy, Server, cancel_at::at_every_poll, proxy::Fault, real_time::wait_until, server::Builder,
    targets::tair,
};

use crate::{
    HANG_TIMEOUT,
    executor::{self, Executor, for_each_executor},
};

for_each_executor!(
    acquire_dropped_at_any_poll_leaves_nothing,
    connecting_acquire_dropped_leaves_nothing,
    reconnecting_acquire_dropped_leaves_nothing,
    waiting_acquire_dropped_leaves_nothing,
    several_locks_dropped_at_any_poll_leave_nothing,
    release_dropped_at_any_poll_completes,
    update_dropped_at_any_poll_is_atomic,
    close_dropped_at_any_poll_completes,
    guard_dropped_during_renewal_is_not_renewed,
    callers_connection_stays_in_step,
);

/// Far longer than any test: a missing key was released.
const TTL: Duration = Duration::from_secs(300);

/// The tasks of the other client's connection: its I/O, and one that notices the end of the runtime.
const TASKS: usize = 2;

struct Setup<'a, E> {
    executor: &'a E,
    server: Server,
    /// A client that checks whether the lock is free, and stays connected.
    other: Client,
    alone: BTreeMap<String, String>,
}

impl<'a, E: Executor> Setup<'a, E> {
    fn new(executor: &'a E) -> Self {
        Self::on(Server::redis7(), executor)
    }

    fn on(server: Builder, executor: &'a E) -> Self {
        let server = server.start().expect("a server");
        // It polls: a listener of its own would come and go.
        let client = Client::builder().url(server.url()).wait_mode(WaitMode::Poll).build();
        let other = executor.block_on(client).expect("a client");
        executor.block_on(release(take(&other, "warm")));
        // The start has also opened a confirming connection, whose end the server learns later.
        let mut alone = registered(&server);
        wait_until("two connected clients", || {
            alone = registered(&server);
            alone["connected_clients"] == "2"
        });
        Self { executor, server, other, alone }
    }

    fn client(&self) -> Client {
        self.executor.block_on(connect(&self.server.url()))
    }

    /// A waiter for `k` gets it, long before its TTL has passed.
    async fn soon_free(&self) {
        release(take(&self.other, "k")).await;
    }

    /// Drops the client, and asserts that its connections, tasks, registrations and keys are gone.
    fn nothing_remains_of(&self, client: Client) {
        assert!(self.executor.block_on(client.close()), "every release is answered");
        drop(client);
        self.nothing_remains();
    }

    fn nothing_remains(&self) {
        let until = Instant::now() + HANG_TIMEOUT;
        // The others' runtime has to run for its tasks to end.
        while self.executor.tasks().is_some_and(|tasks| tasks > TASKS) {
            assert!(Instant::now() < until, "tasks: {:?}", self.executor.tasks());
            self.executor.block_on(executor::yield_once());
        }
        let mut now = registered(&self.server);
        while now != self.alone {
            assert!(Instant::now() < until, "{now:?}, and {:?} before", self.alone);
            self.executor.block_on(executor::yield_once());
            now = registered(&self.server);
        }
        assert_eq!(keys(&self.server), Vec::<String>::new());
    }
}

async fn connect(url: &str) -> Client {
    Client::connect(url).await.expect("a client")
}

async fn take(client: &Client, key: &str) -> LockGuard {
    client.lock(key).ttl(TTL).wait(HANG_TIMEOUT).acquire().await.expect("free, or soon is")
}

async fn release(guard: impl Future<Output = LockGuard>) {
    assert_eq!(guard.await.release().await.expect("release"), ReleaseOutcome::Released);
}

/// Returns the server's list of its clients.
fn registered(server: &Server) -> BTreeMap<String, String> {
    const FIELDS: [&str; 5] = [
        "connected_clients",
        "blocked_clients",
        "tracking_clients",
        "pubsub_channels",
        "pubsub_patterns",
    ];
    let info: String = redis::cmd("INFO").query(&mut server.cli()).expect("INFO");
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    let of_clients = fields.filter(|(name, _)| FIELDS.contains(name));
    of_clients.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// All keys but that of the counter which the updates are about.
fn keys(server: &Server) -> Vec<String> {
    let mut keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut server.cli()).expect("KEYS");
    keys.retain(|key| key != "counter");
    keys
}

fn acquire_dropped_at_any_poll_leaves_nothing(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let client = setup.client();
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let done = drop_after.run(client.lock("k").ttl(TTL).acquire()).await;
            let done = done.map(|guard| guard.expect("a free lock")).is_some();
            setup.soon_free().await;
            done
        })
    });
    setup.nothing_remains_of(client);
}

fn connecting_acquire_dropped_leaves_nothing(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let url = setup.server.url();
    at_every_poll(|drop_after| {
        let first = async { connect(&url).await.lock("k").ttl(TTL).acquire().await };
        let done = executor.block_on(async {
            let done =
                drop_after.run(first).await.map(|guard| guard.expect("a free lock")).is_some();
            setup.soon_free().await;
            done
        });
        // The client was dropped with the future, wherever it was.
        setup.nothing_remains();
        done
    });
}

fn reconnecting_acquire_dropped_leaves_nothing(executor: &impl Executor) {
    let setup = Setup::new(executor);
    // A command that may be in flight on two connections is rolled back again a response timeout later.
    let response = Duration::from_millis(250);
    at_every_poll(|drop_after| {
        let proxy = Proxy::start(setup.server.addr()).expect("a proxy");
        let build = Client::builder().url(proxy.url()).response_timeout(response).build();
        let client = executor.block_on(build).expect("a client");
        proxy.cut();
        let done = executor.block_on(async {
            let done = drop_after.run(client.lock("k").ttl(TTL).wait(HANG_TIMEOUT).acquire()).await;
            let done = done.map(|guard| guard.expect("a free lock")).is_some();
            setup.soon_free().await;
            done
        });
        drop(client);
        setup.nothing_remains();
        done
    });
}

fn waiting_acquire_dropped_leaves_nothing(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let client = setup.client();
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let holder = take(&setup.other, "k").await;
            let lock = client.lock("k").ttl(TTL).wait(Duration::from_millis(200));
            let done = drop_after.run(lock.acquire()).await;
            assert!(matches!(done, None | Some(Err(tairlock::Error::TimedOut { .. }))));
            release(std::future::ready(holder)).await;
            setup.soon_free().await;
            // No waiter is left in that client's queue either.
            release(take(&client, "k")).await;
            done.is_some()
        })
    });
    setup.nothing_remains_of(client);
}

/// Locks of all kinds together, of which one is busy at first.
fn several_locks_dropped_at_any_poll_leave_nothing(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let client = setup.client();
    let all = |client: &Client| {
        let (reader, permits) = (client.rw_lock("r").reader(), client.semaphore("s", 3).permits(2));
        let all = client.lock_all([client.lock("a"), client.lock("k"), reader, permits]);
        all.ttl(TTL).wait(HANG_TIMEOUT)
    };
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let holder = take(&setup.other, "k").await;
            let released = async {
                executor::yield_once().await;
                release(std::future::ready(holder)).await;
            };
            let locks = all(&client);
            let (done, ()) = join(drop_after.run(locks.acquire()), released).await;
            let done = done.map(|guards| guards.expect("soon free")).is_some();
            let guards = all(&setup.other).acquire().await.expect("soon free");
            assert_eq!(guards.release().await.expect("release"), [ReleaseOutcome::Released; 4]);
            done
        })
    });
    setup.nothing_remains_of(client);
}

fn release_dropped_at_any_poll_completes(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let client = setup.client();
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let guard = take(&client, "k").await;
            let lease = guard.lease().clone();
            let done = drop_after.run(guard.release()).await;
            assert!(!lease.is_held(), "given back, whatever came of it");
            setup.soon_free().await;
            assert!(matches!(done, None | Some(Ok(ReleaseOutcome::Released))), "{done:?}");
            done.is_some()
        })
    });
    setup.nothing_remains_of(client);
}

fn update_dropped_at_any_poll_is_atomic(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let client = setup.client();
    let counter: Versioned<i64> = client.versioned::<i64>("counter").integer();
    executor.block_on(counter.create(&0)).expect("create");
    let mut before = 0;
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let add = counter.update(|count| {
                *count += 1;
                Ok::<_, tairlock::Error>(())
            });
            let done = drop_after.run(add).await.map(|updated| updated.expect("update")).is_some();
            // The client's queue of updates is not blocked, and its cached value is right.
            let after = counter
                .update(|count| Ok::<_, tairlock::Error>(std::mem::replace(count, *count + 1)));
            let after = after.await.expect("update");
            let added = after - before;
            assert!(added == 1 || (added == 0 && !done), "{added} by {drop_after:?}");
            before = after + 1;
            done
        })
    });
    drop(counter);
    setup.nothing_remains_of(client);
}

fn close_dropped_at_any_poll_completes(executor: &impl Executor) {
    let setup = Setup::new(executor);
    at_every_poll(|drop_after| {
        let client = setup.client();
        let done = executor.block_on(async {
            let guards = (take(&client, "k").await, take(&client, "also").await);
            let done = drop_after.run(client.close()).await.is_some();
            assert!(!guards.0.is_held() && !guards.1.is_held(), "closing began at the first poll");
            setup.soon_free().await;
            drop(guards);
            done
        });
        setup.nothing_remains_of(client);
        done
    });
}

fn guard_dropped_during_renewal_is_not_renewed(executor: &impl Executor) {
    // Renewal is one command there, and not that of the release.
    let setup = Setup::on(tair(Server::valkey9()), executor);
    let proxy = Proxy::start(setup.server.addr()).expect("a proxy");
    let late = Fault::Delay(Duration::from_millis(500));
    for fault in [late, Fault::Swallow, Fault::SwallowAndCut, Fault::LoseRequest] {
        // A failed renewal is repeated after a twelfth of the TTL, and the guard must be dropped before.
        let fails_at_once = matches!(fault, Fault::SwallowAndCut | Fault::LoseRequest);
        let ttl = Duration::from_millis(if fails_at_once { 4_500 } else { 1_500 });
        for client_too in [false, true] {
            let client = executor.block_on(connect(&proxy.url()));
            let lock = client.lock("k").ttl(ttl);
            let guard = executor.block_on(lock.acquire()).expect("a free lock");
            proxy.clear();
            proxy.once("CAS k", fault.clone());
            assert!(proxy.wait_for("CAS k", 1, HANG_TIMEOUT), "renewed");
            drop((guard, lock));
            if client_too {
                drop(client);
                executor.block_on(setup.soon_free());
                setup.nothing_remains();
            } else {
                executor.block_on(setup.soon_free());
                setup.nothing_remains_of(client);
            }
            assert_eq!(proxy.count("CAS k"), 1, "{fault:?}: {:?}", proxy.texts());
        }
    }
}

fn callers_connection_stays_in_step(executor: &impl Executor) {
    let setup = Setup::new(executor);
    let url = setup.server.url();
    let opened = redis::Client::open(url).expect("an address");
    let connect = async { opened.get_multiplexed_async_connection().await };
    let mut own = executor.block_on(connect).expect("a connection");
    let build = Client::builder().connection(own.clone()).build();
    let client = executor.block_on(build).expect("a client");
    let mut number = 0_u32;
    at_every_poll(|drop_after| {
        executor.block_on(async {
            let done = drop_after.run(client.lock("k").ttl(TTL).acquire()).await;
            number += 1;
            let echo: u32 =
                redis::cmd("ECHO").arg(number).query_async(&mut own).await.expect("echo");
            assert_eq!(echo, number, "its own reply, and no other: {drop_after:?}");
            let done = done.map(|guard| guard.expect("a free lock")).is_some();
            setup.soon_free().await;
            done
        })
    });
    drop(own);
    setup.nothing_remains_of(client);
}
