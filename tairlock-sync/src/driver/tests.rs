//! Tests of the blocking driver on the embedded server, and on a server that loses replies.

use std::{
    cell::OnceCell,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use crate::{
    __private::{self as private, hold, outcome},
    BackendError, BackendErrorKind, Client, Error, Key, LeaseState, LossReason, ReleaseOutcome,
    io::BlockingIo,
};
use tairlock_core::{
    Label,
    client::config::ClientOptions,
    driver::{
        BoxFuture,
        backend::{Backend, Call, Connection, ConnectionRole, SharedConnection},
        memory::MemoryBackend,
    },
    memory::SharedStore,
    op::PubSubChannel,
    op::{Op, Response},
    options::{CommandSet, Timeouts, WaitMode},
    proto::OnInvalidation,
    time::{self, Clock},
};

const LONG: Duration = Duration::from_secs(60);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Polls until `condition` is true, because the other threads of these tests notify nothing.
fn eventually(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + LONG;
    while !condition() {
        assert!(Instant::now() < deadline, "{what}: not after {LONG:?}");
        thread::sleep(ms(1));
    }
}

fn with_store() -> (Client, Arc<SharedStore>) {
    let store = Arc::new(SharedStore::default());
    (Client::builder().in_memory_with(Arc::clone(&store)).build().unwrap(), store)
}

fn delete(store: &SharedStore, key: &str) {
    assert!(store.with_store(|store| store.delete(&Key::new(key).unwrap(), time::now())));
}

fn is_free(store: &SharedStore) -> bool {
    store.with_store(|store| store.is_empty(time::now()))
}

#[test]
fn public_types_are_send_and_sync() {
    fn shared<T: Send + Sync + std::fmt::Debug>() {}
    shared::<Client>();
    shared::<crate::ClientBuilder>();
    shared::<crate::Lock>();
    shared::<crate::LockGuard>();
}

#[test]
fn lock_of_16_threads_loses_no_increment() {
    let (client, count) = (Client::in_memory(), AtomicU64::new(0));
    thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| {
                let lock = client.lock("count").wait(LONG);
                for _ in 0..1_000 {
                    let guard = lock.acquire().unwrap();
                    let seen = count.load(Ordering::Relaxed);
                    thread::yield_now();
                    count.store(seen + 1, Ordering::Relaxed);
                    drop(guard);
                }
            });
        }
    });
    assert_eq!(count.into_inner(), 16_000);
}

#[test]
fn clients_of_one_store_exclude_each_other() {
    let (a, store) = with_store();
    let b = Client::builder().in_memory_with(Arc::clone(&store)).build().unwrap();
    let count = AtomicU64::new(0);
    thread::scope(|scope| {
        for client in [&a, &b] {
            scope.spawn(|| {
                for _ in 0..50 {
                    let guard = client.lock("count").wait(LONG).acquire().unwrap();
                    let seen = count.load(Ordering::Relaxed);
                    thread::yield_now();
                    count.store(seen + 1, Ordering::Relaxed);
                    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
                }
            });
        }
    });
    assert_eq!(count.into_inner(), 100);
    assert!(is_free(&store));
}

#[test]
fn busy_lock_reports_none_busy_or_timed_out() {
    let client = Client::in_memory();
    let guard = client.lock("k").acquire().unwrap();
    assert!(client.lock("k").try_acquire().unwrap().is_none());

    let at_once = client.lock("k").wait(Duration::ZERO).acquire().unwrap_err();
    assert!(matches!(at_once, Error::Busy { .. }), "{at_once:?}");

    let began = Instant::now();
    let waited = client.lock("k").wait(ms(30)).acquire().unwrap_err();
    assert!(matches!(waited, Error::TimedOut { waited, .. } if waited >= ms(30)), "{waited:?}");
    assert!(began.elapsed() < Duration::from_secs(10));

    drop(guard);
    assert!(client.lock("k").try_acquire().unwrap().is_some());
}

#[test]
fn invalid_options_are_refused_before_sending() {
    let (client, store) = with_store();
    for lock in [client.lock(""), client.lock("k").ttl(ms(9)), client.lock("k").ttl(Duration::MAX)]
    {
        assert!(matches!(lock.acquire(), Err(Error::Config(_))));
        assert!(matches!(lock.try_acquire(), Err(Error::Config(_))));
    }
    assert_eq!(store.with_store(|store| store.applied()), 0);
    assert!(Client::builder().in_memory().response_timeout(Duration::ZERO).build().is_err());
}

#[test]
#[cfg(feature = "cluster")]
fn pool_that_does_not_fit_the_target_is_refused() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = &format!("redis://{}", server.local_addr().unwrap());
    let redis = redis::Client::open(url.as_str()).unwrap();
    let pool = r2d2::Pool::builder().min_idle(Some(0)).build_unchecked(redis);
    let pooled = || Client::builder().pool(pool.clone());
    for (built, expected) in [
        (pooled().in_memory().build(), "a client in memory has no pool"),
        (pooled().cluster([url]).build(), "a cluster has pools of its own"),
        (pooled().quorum([url]).build(), "a quorum has a pool of its own for each server"),
        (pooled().url(url).build_lazy(), "pass one of them, or call `build`"),
        (pooled().pool_size(1).build(), "`pool_size` is for a pool of the client's own"),
        (Client::builder().url(url).pool_size(0).build(), "a pool has at least 1 connection"),
    ] {
        let Err(error @ Error::Config(_)) = built else { panic!("{expected}: {built:?}") };
        assert!(error.to_string().ends_with(expected), "{error}");
    }
}

#[test]
fn wait_in_the_drop_of_a_thread_local_times_out() {
    struct AtExit(crate::Lock, mpsc::Sender<Error>);
    impl Drop for AtExit {
        fn drop(&mut self) {
            self.1.send(self.0.acquire().unwrap_err()).unwrap();
        }
    }
    thread_local!(static LAST: OnceCell<AtExit> = const { OnceCell::new() });
    let lock = Client::in_memory().lock("k").wait(ms(5));
    let _held = lock.acquire().unwrap();
    let (sender, errors) = mpsc::channel();
    thread::spawn(move || {
        // The thread's timers are first used after `LAST`, and therefore destroyed before it.
        LAST.with(|last| last.get_or_init(|| AtExit(lock, sender)).0.acquire().is_err())
    });
    assert!(matches!(errors.recv_timeout(LONG), Ok(Error::TimedOut { .. })));
}

#[test]
fn foreign_key_is_an_error_at_once() {
    let (client, store) = with_store();
    store.with_store(|store| store.put_foreign(Key::new("k").unwrap()));
    let error = client.lock("k").wait(LONG).acquire().unwrap_err();
    assert_eq!(error.backend_error().map(BackendError::kind), Some(BackendErrorKind::WrongType));
}

#[test]
fn waiters_are_served_in_arrival_order() {
    let (client, key) = (Client::in_memory(), Key::new("k").unwrap());
    let order = Mutex::new(Vec::new());
    let first = client.lock("k").acquire().unwrap();
    thread::scope(|scope| {
        for nth in 0..8 {
            let (client, order) = (&client, &order);
            scope.spawn(move || {
                let guard = client.lock("k").wait(LONG).acquire().unwrap();
                order.lock().unwrap().push(nth);
                drop(guard);
            });
            let enqueued = || client.inner().state.keys.waiting(&key);
            eventually("enqueued", || enqueued() == nth + 1);
        }
        drop(first);
    });
    assert_eq!(order.into_inner().unwrap(), [0, 1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn panic_releases_the_lock() {
    let (client, store) = with_store();
    let panicked = catch_unwind(AssertUnwindSafe(|| {
        let _guard = client.lock("k").acquire().unwrap();
        panic!("on purpose");
    }));
    assert!(panicked.is_err() && is_free(&store));

    let panicked = catch_unwind(AssertUnwindSafe(|| {
        hold(client.lock("k"), outcome(), |_| -> Result<(), Error> { panic!("on purpose") })
    }));
    assert!(panicked.is_err() && is_free(&store));
}

#[test]
fn lease_is_renewed_while_its_guard_lives() {
    let (client, store) = with_store();
    let guard = client.lock("k").ttl(ms(300)).acquire().unwrap();
    assert_eq!(guard.wait_lost(ms(1_000)), None);
    assert!(guard.is_held());
    assert_eq!(guard.state(), LeaseState::Held);
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Released);
    assert!(is_free(&store));
}

#[test]
fn lease_without_renew_is_not_renewed() {
    let client = Client::in_memory();
    let guard = client.lock("k").ttl(ms(100)).renew(false).acquire().unwrap();
    assert_eq!(guard.wait_lost(LONG), Some(LossReason::Expired));
    assert_eq!(guard.remaining(), Duration::ZERO);
    assert_eq!(guard.state(), LeaseState::Lost(LossReason::Expired));
}

#[test]
fn deleted_key_loses_the_lease() {
    let (client, store) = with_store();
    let guard = client.lock("k").ttl(ms(300)).acquire().unwrap();
    delete(&store, "k");
    assert_eq!(guard.wait_lost(LONG), Some(LossReason::KeyMissing));
    assert!(!guard.is_held());
}

#[test]
fn loss_is_reported_after_body_and_hides_no_error() {
    let (client, store) = with_store();
    let lock = || client.lock("k").renew(false);
    let lose = |lease: crate::Lease| {
        assert!(lease.is_held());
        delete(&store, "k");
    };
    let answer: Result<u8, Error> = hold(lock(), outcome(), |lease| {
        lose(lease);
        Ok(7)
    });
    let missing = LossReason::KeyMissing;
    assert!(matches!(answer, Err(Error::Lost { reason, .. }) if reason == missing));

    let answer: Result<u8, anyhow::Error> = hold(lock(), outcome(), |lease| {
        lose(lease);
        Err(anyhow::anyhow!("my own"))
    });
    assert_eq!(answer.unwrap_err().to_string(), "my own");

    let or_else = || private::or_else(|error: Error| if error.is_lost() { 1 } else { 2 });
    assert_eq!(hold(lock(), or_else(), |_| 0), 0);
    let answer = hold(lock(), or_else(), |lease| {
        lose(lease);
        0
    });
    assert_eq!(answer, 1);

    let _held = lock().acquire().unwrap();
    assert_eq!(hold(lock().wait(Duration::ZERO), or_else(), |_| 0), 2);
}

#[test]
fn worker_thread_lives_from_grant_to_last_release() {
    let client = Client::in_memory();
    let worker = Arc::clone(&client.inner().lease_worker);
    let held = client.lock("k");
    assert!(!worker.is_running(), "nothing to renew yet");
    let guard = held.acquire().unwrap();
    assert!(worker.is_running());
    drop((client, held));
    assert!(guard.is_held() && worker.is_running(), "a guard outlives its client");
    drop(guard);
    eventually("the thread ends", || !worker.is_running());
}

#[test]
fn closed_client_releases_all_and_grants_no_lock() {
    let (client, store) = with_store();
    let guards: Vec<_> = (0..200).map(|n| client.lock(format!("{n}")).acquire().unwrap()).collect();
    let waiter = thread::spawn({
        let lock = client.lock("0").wait(LONG);
        move || lock.acquire()
    });
    eventually("enqueued", || client.inner().state.keys.waiting(&Key::new("0").unwrap()) == 1);

    assert!(client.close());
    assert!(matches!(waiter.join().unwrap(), Err(Error::Closed)), "granted after the end");
    assert!(matches!(client.lock("k").acquire(), Err(Error::Closed)));
    assert!(guards.iter().all(|guard| guard.state() == LeaseState::Released));
    eventually("all are released", || is_free(&store));
    drop(guards);
    assert!(client.close(), "again");
    eventually("the thread ends", || !client.inner().lease_worker.is_running());
}

/// A server whose connection may lose replies.
#[derive(Debug)]
struct Unreliable {
    store: Arc<SharedStore>,
    loses_replies: AtomicBool,
}

type Pending<'a, T> = BoxFuture<'a, Result<T, BackendError>>;

impl Connection for Unreliable {
    fn execute<'a>(&'a self, op: &'a Op, _call: Call, _timeout: Duration) -> Pending<'a, Response> {
        Box::pin(async {
            let reply = self.store.execute(op);
            if self.loses_replies.load(Ordering::Relaxed) {
                return Err(BackendError::ambiguous(BackendErrorKind::Timeout, "no reply"));
            }
            reply
        })
    }

    fn keeps_order(&self) -> bool {
        false
    }
}

/// The callers' connection is unreliable and never known to be open. That of the background works.
#[derive(Debug)]
struct Split(Arc<Unreliable>, MemoryBackend);

impl Backend for Split {
    fn connection(&self, role: ConnectionRole, timeout: Duration) -> Pending<'_, SharedConnection> {
        match role {
            ConnectionRole::Commands => Box::pin(async { Ok(Arc::clone(&self.0) as _) }),
            _ => self.1.connection(role, timeout),
        }
    }

    fn subscribe(&self, _: PubSubChannel, _: OnInvalidation) -> Pending<'_, SharedConnection> {
        Box::pin(async { Err(BackendError::new(BackendErrorKind::Unsupported, "no tracking")) })
    }

    fn address(&self) -> String {
        "the test's server".to_owned()
    }
}

fn unreliable(loses_replies: bool) -> (Client, Arc<SharedStore>, Arc<Unreliable>) {
    let store = Arc::new(SharedStore::default());
    let commands =
        Arc::new(Unreliable { store: Arc::clone(&store), loses_replies: loses_replies.into() });
    let backend = Arc::new(Split(Arc::clone(&commands), MemoryBackend::new(Arc::clone(&store))));
    let options = ClientOptions {
        prefix: Arc::from([]),
        label: Label::none(),
        timeouts: Timeouts { response: ms(50), ..Timeouts::default() },
        wait_mode: WaitMode::Push,
        confirm: None,
        spares_writes: false,
        fence_retention: tairlock_core::FenceRetention::DEFAULT,
        command_set: CommandSet::Detect,
        clock: Clock::system(),
        ..ClientOptions::default()
    };
    (Client::new(Arc::new(BlockingIo::default()), backend, options), store, commands)
}

#[test]
fn drop_defers_release_without_an_open_connection() {
    let (client, store, _) = unreliable(false);
    drop(client.lock("k").acquire().unwrap());
    eventually("released", || is_free(&store));
    assert!(client.close());
}

#[test]
fn lost_grant_reply_is_rolled_back() {
    let (client, store, _) = unreliable(true);
    let error = client.lock("k").try_acquire().unwrap_err();
    assert_eq!(error.backend_error().map(BackendError::kind), Some(BackendErrorKind::Timeout));
    eventually("released again", || is_free(&store));
    assert!(client.close());
}

#[test]
fn lost_acquire_reply_is_resolved_by_retry() {
    let (client, store, commands) = unreliable(true);
    let waiter = thread::spawn({
        let lock = client.lock("k").wait(LONG);
        move || lock.acquire()
    });
    eventually("sent", || store.with_store(|store| store.applied()) > 0);
    commands.loses_replies.store(false, Ordering::Relaxed);
    let guard = waiter.join().unwrap().unwrap();
    assert!(guard.is_held());

    commands.loses_replies.store(true, Ordering::Relaxed);
    assert_eq!(guard.release().unwrap(), ReleaseOutcome::Unknown);
    eventually("released", || is_free(&store));
}

/// Panics when the lease worker first asks for a connection.
#[derive(Debug)]
struct Panicking {
    has_panicked: AtomicBool,
    server: MemoryBackend,
}

impl Backend for Panicking {
    fn connection(&self, role: ConnectionRole, timeout: Duration) -> Pending<'_, SharedConnection> {
        if role == ConnectionRole::Background && !self.has_panicked.swap(true, Ordering::Relaxed) {
            panic!("the test stops the lease worker");
        }
        self.server.connection(role, timeout)
    }

    fn subscribe(&self, to: PubSubChannel, on: OnInvalidation) -> Pending<'_, SharedConnection> {
        self.server.subscribe(to, on)
    }

    fn address(&self) -> String {
        self.server.address()
    }
}

#[test]
fn lease_worker_renews_again_after_a_panic() {
    let server = MemoryBackend::new(Arc::default());
    let backend = Arc::new(Panicking { has_panicked: AtomicBool::new(false), server });
    let io = Arc::new(BlockingIo::default());
    let client = Client::new(io, Arc::clone(&backend) as _, ClientOptions::default());
    let guard = client.lock("k").ttl(LONG).acquire().unwrap();
    eventually("renewed", || guard.extend(LONG * 2).is_ok());
    assert!(backend.has_panicked.load(Ordering::Relaxed));
}
