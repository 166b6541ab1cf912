//! The [`Driver`] trait: one interface to tairlock's async and blocking drivers, so that a case is written once.

#[cfg(any(feature = "tokio", feature = "smol", feature = "async-std"))]
mod asynchronous;
mod election;
mod multi;
mod once;
mod permits;
mod several_values;
mod values;

use std::{collections::HashMap, fs, io, path::PathBuf, sync::Arc, task::Waker, time::Duration};

pub use election::{ElectionOptions, TestTerm};
pub use multi::TestGuards;
pub use once::{ListedRun, OnceBody, OnceOptions};
pub use permits::Part;
use tairlock::{
    CommandSet, Confirm, Credentials, DetachedLease, Error, FencedSnapshot, Holder, Holders,
    Leader, Leadership, Lease, ReleaseOutcome, Snapshot, doctor::Report,
};
pub use values::{Change, Turns, Value, ValueOptions};

/// The lock `$lock` with `$options`.
macro_rules! lock_with {
    ($lock:expr, $options:expr) => {{
        let options: &super::LockOptions = $options;
        let mut lock = $lock.ttl(options.ttl).wait(options.wait).renew(options.renew);
        lock = lock.fence(options.fence);
        if let Some(name) = options.name {
            lock = lock.name(name);
        }
        if let Some(max) = options.max_hold {
            lock = lock.max_hold(max);
        }
        if let Some(min) = options.min_hold {
            lock = lock.min_hold(min);
        }
        if let Some(confirm) = options.confirm {
            lock = lock.confirm(confirm);
        }
        lock
    }};
}
use lock_with;

/// The client's `$builder` with the servers of `$deployment`.
macro_rules! deployed {
    ($builder:expr, $deployment:expr) => {{
        use tairlock_core::driver::redis::deployment::Deployment;
        match $deployment {
            Deployment::Server(server) => $builder.redis_client(server),
            Deployment::Cluster(seeds) => $builder.cluster_clients(seeds),
            Deployment::Sentinel(primary, all) => $builder.sentinel_clients(primary, all),
            Deployment::Quorum(members) => $builder.quorum_clients(members),
        }
    }};
}
use deployed;

use crate::test_server::{Endpoint, TestServer};

/// Declares the drivers: a module each, [`all`] of them, and `for_each_driver!`. The first argument is a
/// dollar sign, for the macro that this one defines. That leaves out async-std, which runs on smol's
/// adapter, so only the conformance suite has it.
macro_rules! drivers {
    ($d:tt $($(#[$with:meta])* $module:ident: $Driver:ident,)*) => {
        $($(#[$with])* mod $module; $(#[$with])* pub use $module::$Driver;)*
        #[cfg(feature = "async-std")]
        mod async_std;

        /// Every driver, each in a runtime of its own.
        #[must_use]
        pub fn all() -> Vec<Arc<dyn Driver>> {
            let all: &[Arc<dyn Driver>] = &[
                $($(#[$with])* Arc::new($Driver::default()),)*
                #[cfg(feature = "async-std")]
                Arc::new(async_std::AsyncStdDriver::default()),
            ];
            all.to_vec()
        }

        /// Makes a test of each function for each driver.
        #[macro_export]
        macro_rules! for_each_driver {
            ($d($d name:ident),* $d(,)?) => {
                $($(#[$with])* mod $module {
                    $d(#[test] fn $d name() {
                        super::$d name(&$crate::driver::$Driver::default());
                    })*
                })*
            };
        }
    };
}

// A new driver is a file in this folder and an entry here.
drivers! { $
    #[cfg(feature = "tokio")] tokio: TokioDriver,
    #[cfg(feature = "smol")] smol: SmolDriver,
    blocking: BlockingDriver,
}

/// A driver.
pub trait Driver: Send + Sync {
    /// The name.
    fn name(&self) -> &'static str;

    /// Returns a new client of the endpoint in `config`, or else of an embedded server of its own.
    fn connect(&self, config: &Config) -> Result<Box<dyn TestClient>, Error>;

    /// As [`Self::connect`], with the endpoint and the `confirm` of `test_server` as the defaults.
    fn client(
        &self,
        test_server: &TestServer,
        config: &Config,
    ) -> Result<Box<dyn TestClient>, Error> {
        let endpoint = config.endpoint().or_else(|| Some(test_server.endpoint()));
        let confirm = config.confirm.or_else(|| test_server.confirm());
        let config = Config { endpoint, confirm, ..config.clone() };
        match test_server {
            TestServer::Own(own) => self.connect(&own.configure(&config)),
            _ => self.connect(&config),
        }
    }

    /// Blocks every thread of the driver's executor for `duration`, if it has an executor of its own.
    fn block_executor(&self, _duration: Duration) {}
}

/// The configuration of a client.
#[derive(Clone, Debug)]
pub struct Config {
    /// The prefix of every key.
    pub prefix: Vec<u8>,
    /// The label in every token.
    pub label: Option<&'static str>,
    /// The URL to use instead of the test server's own.
    pub url: Option<String>,
    /// The endpoint to use instead of the test server's own.
    pub endpoint: Option<Endpoint>,
    /// The response timeout, if not the default.
    pub response: Option<Duration>,
    /// The connect timeout, if not the default.
    pub connect: Option<Duration>,
    /// Whether it is built without a connection.
    pub is_lazy: bool,
    /// Whether it polls for busy locks.
    pub polls: bool,
    /// The commands in use.
    pub command_set: CommandSet,
    /// The confirmation of its locks.
    pub confirm: Option<Confirm>,
    /// Whether that covers the writes of values too, as it does by default.
    pub confirms_writes: bool,
    /// Whether all work goes on where the server can evict keys.
    pub accepts_eviction: bool,
    /// The retention of its fences, if not the default.
    pub fence_retention: Option<Duration>,
    /// The file from which its callback reads the password.
    pub password_file: Option<PathBuf>,
    /// The time for which each password is valid.
    pub password_lifetime: Option<Duration>,
    /// The port to connect to, for each one that servers announce.
    pub ports: Option<HashMap<u16, u16>>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            prefix: Vec::new(),
            label: None,
            url: None,
            endpoint: None,
            response: None,
            connect: None,
            is_lazy: false,
            polls: false,
            command_set: CommandSet::default(),
            confirm: None,
            confirms_writes: true,
            accepts_eviction: false,
            fence_retention: None,
            password_file: None,
            password_lifetime: None,
            ports: None,
        }
    }
}

impl Config {
    /// Returns the product's defaults for `endpoint`, which may be a URL.
    #[must_use]
    pub fn at(endpoint: impl Into<Endpoint>) -> Self {
        Self { endpoint: Some(endpoint.into()), ..Self::default() }
    }

    /// As [`Self::at`], with timeouts that no busy machine misses. Use it unless a timeout must end a call.
    #[must_use]
    pub fn patient(endpoint: impl Into<Endpoint>) -> Self {
        let limit = Some(crate::HANG_TIMEOUT);
        Self { response: limit, connect: limit, ..Self::at(endpoint) }
    }

    fn credentials(&self) -> Option<impl Fn(&str) -> io::Result<Credentials> + use<>> {
        let (file, lifetime) = (self.password_file.clone()?, self.password_lifetime);
        Some(move |_: &str| {
            let credentials = Credentials::new(fs::read_to_string(&file)?);
            Ok(lifetime.into_iter().fold(credentials, Credentials::expires_in))
        })
    }

    fn endpoint(&self) -> Option<Endpoint> {
        self.url.clone().map(Endpoint::Url).or_else(|| self.endpoint.clone())
    }
}

/// A client.
pub trait TestClient: Send + Sync {
    /// Another handle on the same client.
    fn another(&self) -> Box<dyn TestClient>;

    /// As the driver's `acquire`.
    fn acquire(&self, options: &LockOptions) -> Result<Box<dyn TestGuard>, Error>;

    /// As `acquire` of the driver's `lock_all`. Each lock has options of its own.
    fn acquire_all(&self, all: &[LockOptions]) -> Result<Box<dyn TestGuards>, Error>;

    /// As the driver's `try_acquire`.
    fn try_acquire(&self, options: &LockOptions) -> Result<Option<Box<dyn TestGuard>>, Error>;

    /// Polls an `acquire` once, and returns it to be kept or dropped. Returns `None` if the driver is blocking.
    fn poll_acquire_once(&self, _options: &LockOptions, _waker: &Waker) -> Option<Box<dyn Send>> {
        None
    }

    /// As `holders` of the lock.
    fn holders(&self, options: &LockOptions) -> Result<Holders, Error>;

    /// As `resize` of the semaphore.
    fn resize(&self, options: &LockOptions, permits: u32) -> Result<(), Error>;

    /// As `campaign` of the driver's `election`.
    fn campaign(&self, options: &ElectionOptions) -> Result<Box<dyn TestTerm>, Error>;

    /// As `leader` of the driver's `election`.
    fn leader(&self, options: &ElectionOptions) -> Result<Option<Leader>, Error>;

    /// As `observe` of the driver's `election`.
    fn observe(
        &self,
        options: &ElectionOptions,
    ) -> Result<Box<dyn Iterator<Item = Leadership> + Send>, Error>;

    /// As the driver's `inspect`.
    fn inspect(&self, key: &[u8]) -> Result<Option<Holder>, Error>;

    /// As the driver's `waiters`.
    fn waiters(&self, key: &[u8]) -> Result<u64, Error>;

    /// As the driver's `status`.
    fn status(&self, key: &[u8]) -> Result<tairlock::LockSnapshot, Error>;

    /// As the driver's `force_release_holder`.
    fn force_release_holder(&self, key: &[u8], holder: &Holder) -> Result<bool, Error>;

    /// As the driver's `force_release`.
    fn force_release(&self, key: &[u8]) -> Result<Option<Holder>, Error>;

    /// As the driver's `resume`.
    fn resume(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error>;

    /// As the driver's `resume_writer`.
    fn resume_writer(&self, lease: DetachedLease) -> Result<Box<dyn TestGuard>, Error>;

    /// As `get` of the driver's `fenced`, as bytes.
    fn fenced_get(&self, key: &[u8]) -> Result<Option<FencedSnapshot<Vec<u8>>>, Error>;

    /// As `set` of the driver's `fenced`, as bytes.
    fn fenced_set(&self, key: &[u8], value: &[u8], fence: u64) -> Result<(), Error>;

    /// A handle on a versioned value, as the driver's `versioned`.
    fn value(&self, value_options: &ValueOptions) -> Box<dyn Value>;

    /// As `read` of the driver's `Values`, as bytes.
    fn read_values(&self, all: &[ValueOptions]) -> Result<Vec<Option<Snapshot<Vec<u8>>>>, Error>;

    /// As `update` of the driver's `Values`, as bytes that may be missing.
    fn update_values(
        &self,
        all: &[ValueOptions],
        guard: Option<&Lease>,
        change: Change<'_, Vec<Option<Vec<u8>>>>,
    ) -> Result<(), Error>;

    /// As `run` of the driver's `once`, as bytes; as `try_run` if the options do not wait.
    fn once(&self, options: &OnceOptions, body: OnceBody<'_>) -> Result<Option<Vec<u8>>, Error>;

    /// As all pages of the driver's `unknown_runs`, sorted. An unreadable record is an error.
    fn unknown_runs(&self, pattern: &[u8]) -> Result<Vec<ListedRun>, Error>;

    /// As `forget` of the driver's `once`.
    fn forget(&self, options: &OnceOptions) -> Result<bool, Error>;

    /// As the driver's `check_health`.
    fn check_health(&self, timeout: Duration) -> Result<(), Error>;

    /// As the driver's `doctor`.
    fn doctor(&self) -> Result<Report, Error>;

    /// As the driver's `close`.
    fn close(&self) -> bool;
}

/// A guard of either driver, which releases when it is dropped.
pub trait TestGuard: Send {
    /// The guard's lease.
    fn lease(&self) -> &Lease;

    /// As the guard's `fence`.
    fn fence(&self) -> Option<u64>;

    /// As the `downgrade` of a writer.
    fn downgrade(self: Box<Self>) -> Result<Box<dyn TestGuard>, Error>;

    /// As the guard's `extend`.
    fn extend(&self, ttl: Duration) -> Result<Duration, Error>;

    /// As the guard's `detach`.
    fn detach(self: Box<Self>) -> Result<DetachedLease, Error>;

    /// As the guard's `release`.
    fn release(self: Box<Self>) -> Result<ReleaseOutcome, Error>;
}

/// The options of a lock.
#[derive(Clone, Debug)]
pub struct LockOptions {
    /// The key, without the client's prefix.
    pub key: Vec<u8>,
    /// The part of the lock that an acquire takes.
    pub part: Part,
    /// See the driver's `Lock`.
    pub ttl: Duration,
    /// See the driver's `Lock`.
    pub wait: Duration,
    /// See the driver's `Lock`.
    pub renew: bool,
    /// See the driver's `Lock`.
    pub fence: bool,
    /// See the driver's `Lock`.
    pub max_hold: Option<Duration>,
    /// See the driver's `Lock`.
    pub min_hold: Option<Duration>,
    /// See the driver's `Lock`.
    pub confirm: Option<Confirm>,
    /// See the driver's `Lock`.
    pub name: Option<&'static str>,
    /// See the driver's `Semaphore`.
    pub adopts_permits: bool,
}

impl LockOptions {
    /// A lease of 10 s, renewed, without waiting.
    #[must_use]
    pub fn new(key: impl AsRef<[u8]>) -> Self {
        let (ttl, wait) = (Duration::from_secs(10), Duration::ZERO);
        let (max_hold, min_hold) = (None, None);
        Self {
            key: key.as_ref().to_vec(),
            part: Part::Whole,
            ttl,
            wait,
            renew: true,
            fence: false,
            max_hold,
            min_hold,
            confirm: None,
            name: None,
            adopts_permits: false,
        }
    }

    /// Under this name in spans and metrics.
    #[must_use]
    pub fn named(self, name: &'static str) -> Self {
        Self { name: Some(name), ..self }
    }

    /// With this TTL, in milliseconds.
    #[must_use]
    pub fn ttl(self, ms: u64) -> Self {
        Self { ttl: Duration::from_millis(ms), ..self }
    }

    /// With this wait, in milliseconds.
    #[must_use]
    pub fn wait(self, ms: u64) -> Self {
        Self { wait: Duration::from_millis(ms), ..self }
    }

    /// To acquire this part of the lock.
    #[must_use]
    pub fn part(self, part: Part) -> Self {
        Self { part, ..self }
    }

    /// Accepting the number of permits that the semaphore has.
    #[must_use]
    pub fn adopting(self) -> Self {
        Self { adopts_permits: true, ..self }
    }

    /// With a fence.
    #[must_use]
    pub fn fenced(self) -> Self {
        Self { fence: true, ..self }
    }

    /// Held for so many milliseconds at most.
    #[must_use]
    pub fn max_hold(self, ms: u64) -> Self {
        Self { max_hold: Some(Duration::from_millis(ms)), ..self }
    }

    /// Held for so many milliseconds at least.
    #[must_use]
    pub fn min_hold(self, ms: u64) -> Self {
        Self { min_hold: Some(Duration::from_millis(ms)), ..self }
    }

    /// With this confirmation.
    #[must_use]
    pub fn confirm(self, confirm: Confirm) -> Self {
        Self { confirm: Some(confirm), ..self }
    }

    /// Not to be renewed.
    #[must_use]
    pub fn fixed(self) -> Self {
        Self { renew: false, ..self }
    }
}
