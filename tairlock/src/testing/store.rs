//! [`TestStore`]: a store in memory for one test, and the clients of its machines.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tairlock_core::{
    driver::testing::backend,
    sync::lock_ignoring_poison,
    testing::{Entry, Fault, HeldElsewhere, LeaseId, Pace, TestServer, valid_key},
    time::{Clock, Timestamp},
};

use super::settle::{advance, wait_until, watch};
use crate::{Client, ClientBuilder, Key, LossReason, driver::ClientCore};

/// The machine of [`TestStore::client`].
const OWN_MACHINE: &str = "test";

/// An in-memory store for one test, with a clock that the test moves.
///
/// Locks, fences, updates and expiries behave as on a real server. Clones are the same store. Keys are named with their
/// prefix, if a client has one.
///
/// ```
/// use std::time::Duration;
/// use tairlock::testing::TestStore;
///
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let store = TestStore::new();
/// let guard = store.client().lock("order:7").acquire().await?;
/// assert!(store.machine("b").lock("order:7").try_acquire().await?.is_none());
///
/// store.advance(Duration::from_secs(3600)).await; // the lease is renewed meanwhile
/// store.assert_held_by("order:7", "test");
/// drop(guard);
/// store.assert_released("order:7");
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct TestStore {
    pub(super) server: Arc<TestServer>,
    machines: Arc<Mutex<BTreeMap<String, Client>>>,
    /// The locks of these clients last until they expire.
    crashed: Arc<Mutex<Vec<Client>>>,
}

impl Default for TestStore {
    fn default() -> Self {
        Self::new()
    }
}

impl TestStore {
    /// Creates an empty store, with the seed 0.
    #[must_use]
    pub fn new() -> Self {
        Self::with_seed(0)
    }

    /// Creates an empty store. Tokens, and the random parts of pauses, are those of `seed` in every run.
    #[must_use]
    pub fn with_seed(seed: u64) -> Self {
        let server = TestServer::new(seed);
        watch(server.virtual_clock());
        Self::of_server(&server)
    }

    /// Returns the store of `server`, which clients of the crates `tairlock` and `tairlock-sync` can share. Each crate has
    /// machines of its own.
    ///
    /// ```
    /// let store = tairlock::testing::TestStore::new();
    /// let shared = tairlock::testing::TestStore::of_server(store.server()); // or that of the other crate
    /// let _elsewhere = store.hold("job");
    /// shared.assert_held("job");
    /// ```
    #[must_use]
    pub fn of_server(server: &Arc<TestServer>) -> Self {
        Self { server: Arc::clone(server), machines: Arc::default(), crashed: Arc::default() }
    }

    /// Returns the server behind the store, for [`TestStore::of_server`]. Its own methods are exempt from semantic
    /// versioning.
    #[must_use]
    pub const fn server(&self) -> &Arc<TestServer> {
        &self.server
    }

    /// Returns the client of the machine `test`.
    #[must_use]
    pub fn client(&self) -> Client {
        self.machine(OWN_MACHINE)
    }

    /// Returns the client of `machine`. The same name is the same client, until a [crash](Self::crash).
    ///
    /// # Panics
    /// If the name cannot be a [label](crate::ClientBuilder::label).
    #[must_use]
    #[track_caller]
    pub fn machine(&self, machine: &str) -> Client {
        self.machine_with(machine, |builder| builder)
    }

    /// As [`TestStore::machine`], with options of the client, which count when the machine is first named.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let store = tairlock::testing::TestStore::new();
    /// let billing = store.machine_with("b", |client| client.prefix("billing:"));
    /// let _guard = billing.lock("7").acquire().await?;
    /// store.assert_held("billing:7");
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// If an option is not valid, or names a server.
    #[must_use]
    #[track_caller]
    pub fn machine_with(
        &self,
        machine: &str,
        options: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Client {
        if let Some(client) = lock_ignoring_poison(&self.machines).get(machine) {
            return client.clone();
        }
        let mut builder = options(Client::builder().label(machine));
        let clock = Clock::of_machine(Arc::clone(self.server.virtual_clock()), machine);
        builder.config.clock = clock.clone();
        let commands = builder.config.command_set;
        let built = builder
            .with_target({
                let backend = backend(&self.server, machine, clock, commands);
                Box::new(|_| Ok(backend))
            })
            .client();
        let client = built.unwrap_or_else(|error| panic!("machine {machine:?}: {error}"));
        let mut machines = lock_ignoring_poison(&self.machines);
        machines.entry(machine.to_owned()).or_insert(client).clone()
    }

    /// Moves the clock by `duration`, timer by timer, and waits until everything that is due by then has happened.
    ///
    /// Leases are then renewed or lost, their holders know it, and waiters hold their locks or have given up.
    ///
    /// A long `duration` costs real processor time: a lock with a TTL of 10 s is renewed a thousand
    /// times in an hour.
    ///
    /// # Panics
    /// If a call that is due does not proceed for 10 s of real time.
    ///
    /// # Cancel safety
    /// If the future is dropped, the clock has moved by a part of `duration`.
    pub async fn advance(&self, duration: Duration) {
        advance(self.server.virtual_clock(), duration).await;
    }

    /// Waits until a call waits for the lock `key`, on any machine.
    ///
    /// Use it before [`TestStore::advance`], if the call is made on another thread or in another task.
    ///
    /// # Panics
    /// If no call waits for the lock within 10 s of real time.
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn wait_for_waiter(&self, key: impl AsRef<[u8]>) {
        let key = valid_key(key.as_ref());
        let has_waiter = || self.clients().iter().any(|client| has_waiter(client.inner(), &key));
        wait_until(self.server.virtual_clock(), "no call waits for the lock", has_waiter).await;
    }

    /// Returns the time by which the clock has moved.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.server.virtual_clock().elapsed()
    }

    /// Lets a machine called `elsewhere` hold the lock `key`, until the result is dropped.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let store = tairlock::testing::TestStore::new();
    /// let elsewhere = store.hold("order:7");
    /// assert!(store.client().lock("order:7").try_acquire().await?.is_none());
    /// drop(elsewhere);
    /// assert!(store.client().lock("order:7").try_acquire().await?.is_some());
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// If a machine holds the lock.
    #[track_caller]
    pub fn hold(&self, key: impl AsRef<[u8]>) -> HeldElsewhere {
        self.server.hold(key.as_ref())
    }

    /// Takes the lease of the lock `key` away from its holder, for `reason`. The holder learns it at once.
    ///
    /// ```
    /// use tairlock::LossReason;
    ///
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let store = tairlock::testing::TestStore::new();
    /// let guard = store.client().lock("import").acquire().await?;
    /// store.lose("import", LossReason::Unreachable);
    /// assert!(!guard.is_held());
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// If no machine of this store holds the lock.
    #[track_caller]
    pub fn lose(&self, key: impl AsRef<[u8]>, reason: LossReason) {
        let key = valid_key(key.as_ref());
        let is_lost = self.clients().iter().any(|client| {
            client.inner().lease_worker.with_manager(|manager| manager.lose(&key, reason))
        });
        if !is_lost {
            self.server.assert_held(key.as_bytes(), None);
            panic!("no machine of this store holds {key:?}");
        }
        self.server.take_away(&key, reason);
    }

    /// Crashes `machine`. Its calls stop where they are, it releases and records nothing more, and
    /// its locks expire on the store's clock. From now on, the name is that of a new client.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let store = tairlock::testing::TestStore::new();
    /// let guard = store.machine("a").lock("import").ttl(Duration::from_secs(5)).acquire().await?;
    /// store.crash("a");
    /// drop(guard);
    /// store.assert_held_by("import", "a");
    /// store.advance(Duration::from_secs(6)).await;
    /// store.assert_released("import");
    /// # Ok(()) }
    /// ```
    ///
    /// A call stops by a panic, so make it in a task or thread of its own. The async body of a locked
    /// function or a run stops at once, and so does a future under [`with_default`](super::with_default).
    /// Other code, and all blocking code, goes on until it next waits for this crate or its body ends.
    ///
    /// # Panics
    /// If no such machine runs. Called by the body of one of the machine's locked functions or runs,
    /// it stops that body. A guard alone has no body.
    #[track_caller]
    pub fn crash(&self, machine: &str) {
        let client = lock_ignoring_poison(&self.machines).remove(machine);
        let Some(client) = client else {
            panic!(
                "no machine {machine:?} runs; `machine` starts one, and `client` that called \"test\""
            )
        };
        lock_ignoring_poison(&self.crashed).push(client.clone());
        client.inner().crash();
    }

    /// Lets `fault` happen to the next command that it fits.
    ///
    /// ```
    /// use tairlock::{BackendErrorKind, testing::{Fault, TestStore}};
    ///
    /// # #[tokio::main] async fn main() {
    /// let store = TestStore::new();
    /// store.inject(Fault::refused(BackendErrorKind::Permission).on("order:7"));
    /// let error = store.client().lock("order:7").acquire().await.unwrap_err();
    /// assert_eq!(error.backend_error().unwrap().kind(), BackendErrorKind::Permission);
    /// # }
    /// ```
    pub fn inject(&self, fault: Fault) {
        self.server.inject(fault);
    }

    /// Removes all faults that have yet to happen.
    pub fn heal(&self) {
        self.server.heal();
    }

    /// Gives the store one replica, or lets that replica catch up.
    ///
    /// The replica lags as far as a real one may: it receives later writes only when this is called again, or when a client waits for
    /// it, as clients do by default from now on. Without a replica, the store refuses a stated `confirm`.
    pub fn replicate(&self) {
        self.server.replicate();
    }

    /// Promotes the replica, so that all writes which it has not received are lost. The new primary has a replica again.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let store = tairlock::testing::TestStore::new();
    /// store.replicate();
    /// let _safe = store.client().lock("a").acquire().await?;
    /// let _lost = store.client().lock("b").confirm(tairlock::Confirm::none()).acquire().await?;
    /// store.fail_over();
    /// store.assert_held("a");
    /// store.assert_released("b");
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// If [`TestStore::replicate`] or [`TestStore::set_replicas`] was not called before.
    #[track_caller]
    pub fn fail_over(&self) {
        self.server.fail_over();
    }

    /// Makes the store refuse what a cluster refuses: a read or an update of several values, or under a guard, whose keys are in
    /// different slots. A single server accepts those, so a missing hash tag would otherwise first show in production.
    ///
    /// ```
    /// # #[tokio::main] async fn main() {
    /// let store = tairlock::testing::TestStore::new();
    /// store.check_slots();
    /// let accounts = ["account:1", "account:2"].map(|key| store.client().versioned::<i64>(key));
    /// let error = tairlock::Values::new(accounts).read().await.unwrap_err();
    /// assert!(error.to_string().contains("one hash tag"));
    /// # }
    /// ```
    pub fn check_slots(&self) {
        self.server.check_slots();
    }

    /// As [`TestStore::replicate`], with `count` replicas.
    ///
    /// A lock or a value that requires more replicas fails after the timeout of its [`Confirm`](crate::Confirm). Pass 0 for
    /// replicas that are cut off. For [`Confirm::connected_of`](crate::Confirm::connected_of) one replica is enough, as under
    /// sentinels. [`Confirm::degrading`](crate::Confirm::degrading) needs none, as on a cluster. With the
    /// default or another grace period, writes pause for that time, from the first one that misses a replica.
    pub fn set_replicas(&self, count: u32) {
        self.server.set_replicas(count);
    }

    /// Returns the commands that the store received, in order. Those by which clients watch keys are left out.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// use tairlock::{Operation, testing::Outcome};
    ///
    /// let store = tairlock::testing::TestStore::new();
    /// store.client().lock("order:7").acquire().await?.release().await?;
    /// let history: Vec<_> = store.history().iter().map(|entry| (entry.operation, entry.outcome)).collect();
    /// assert_eq!(history, [(Operation::Acquire, Outcome::Granted), (Operation::Release, Outcome::Done)]);
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn history(&self) -> Vec<Entry> {
        self.server.history()
    }

    /// Checks that a machine holds the lock `key`.
    ///
    /// # Panics
    /// If none does. The message shows the last commands about the lock.
    #[track_caller]
    pub fn assert_held(&self, key: impl AsRef<[u8]>) {
        self.server.assert_held(key.as_ref(), None);
    }

    /// Checks that `machine` holds the lock `key`.
    ///
    /// # Panics
    /// If it does not. The message names the holder, and since when it holds the lock.
    #[track_caller]
    pub fn assert_held_by(&self, key: impl AsRef<[u8]>, machine: &str) {
        self.server.assert_held(key.as_ref(), Some(machine));
    }

    /// Checks that the lock `key` is free, also under the prefix of each of the store's clients.
    ///
    /// # Panics
    /// If it is not: a machine holds it, or it is kept for [`min_hold`](crate::Lock::min_hold). The message names the
    /// holder, and since when it holds the lock.
    #[track_caller]
    pub fn assert_released(&self, key: impl AsRef<[u8]>) {
        self.server.assert_released(key.as_ref());
        let crashed = lock_ignoring_poison(&self.crashed).clone();
        for client in self.clients().into_iter().chain(crashed) {
            if let Ok(prefixed) = client.inner().state.key(key.as_ref()) {
                self.server.assert_released(prefixed.as_bytes());
            }
        }
    }

    /// Checks that all locks are free.
    ///
    /// # Panics
    /// If one is not. The message names each holder.
    #[track_caller]
    pub fn assert_all_released(&self) {
        self.server.assert_all_released();
    }

    /// Returns the pace of the clock for a run that begins now.
    pub(super) fn pace(&self) -> Pace {
        Pace::new(self.leases().into_iter().map(|(id, _)| id), self.server.virtual_clock().now())
    }

    /// Returns the real time that a run leaves to the holders of locks before it moves the clock to `next`, if any.
    pub(super) fn delay(&self, pace: &mut Pace, next: Timestamp) -> Option<Duration> {
        let clients = self.clients();
        let is_awaited = |key: &Key| clients.iter().any(|client| has_waiter(client.inner(), key));
        let awaited = self.leases().into_iter().filter(|(_, key)| is_awaited(key));
        pace.delay(awaited.map(|(id, _)| id), self.server.virtual_clock().now(), next)
    }

    /// Returns the leases of all machines, with their keys.
    fn leases(&self) -> Vec<(LeaseId, Key)> {
        let of_client = |client: Client| {
            let leases = client.inner().lease_worker.with_manager(|manager| manager.lease_keys());
            leases.into_iter().map(move |(id, key)| ((client.inner().id(), id), key))
        };
        self.clients().into_iter().flat_map(of_client).collect()
    }

    fn clients(&self) -> Vec<Client> {
        lock_ignoring_poison(&self.machines).values().cloned().collect()
    }
}

/// Returns whether a call of this client waits for `key`.
fn has_waiter(client: &ClientCore, key: &Key) -> bool {
    client.state.keys.waiting(key) > 0
}
