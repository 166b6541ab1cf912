//! The [`Value`] trait: one interface to the versioned values of either driver.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tairlock::{After, Error, Expiry, Snapshot};

use super::TestClient;

/// The options of a value.
#[derive(Clone, Debug)]
pub struct ValueOptions {
    /// The key, without the client's prefix.
    pub key: Vec<u8>,
    /// See the driver's `Versioned`.
    pub expiry: After<Expiry>,
    /// See the driver's `Versioned`; by the server's clock unless named.
    pub initial_version: Option<u64>,
    /// See the driver's `Versioned`.
    pub attempts: u32,
    /// See the driver's `Versioned`.
    pub timeout: Duration,
    /// Whether updates go through `#[optimistic_retry]`, which has no option for the initial version.
    pub by_attribute: bool,
}

impl ValueOptions {
    /// A value without `expire`, with more than enough attempts and time for it.
    #[must_use]
    pub fn new(key: impl AsRef<[u8]>) -> Self {
        let expiry = After::Access(Expiry::default());
        let timeout = Duration::from_secs(60);
        let key = key.as_ref().to_vec();
        Self { key, expiry, initial_version: None, attempts: 10_000, timeout, by_attribute: false }
    }

    /// With an expiry that every access sets.
    #[must_use]
    pub fn expire(self, expiry: impl Into<Expiry>) -> Self {
        self.expire_after(After::Access(expiry.into()))
    }

    /// With an expiry that the chosen calls set.
    #[must_use]
    pub fn expire_after(self, expiry: After<Expiry>) -> Self {
        Self { expiry, ..self }
    }

    /// With this first version.
    #[must_use]
    pub fn initial_version(self, version: u64) -> Self {
        Self { initial_version: Some(version), ..self }
    }

    /// With updates through the attribute.
    #[must_use]
    pub fn by_attribute(self) -> Self {
        Self { by_attribute: true, ..self }
    }

    /// With so many attempts.
    #[must_use]
    pub fn attempts(self, attempts: u32) -> Self {
        Self { attempts, ..self }
    }
}

/// The change that an update makes to a copy.
pub type Change<'a, T> = &'a mut dyn FnMut(&mut T) -> Result<(), Error>;

/// A handle on a value, as bytes.
pub trait Value: Send + Sync {
    /// Another handle, which shares what this one remembers.
    fn another(&self) -> Box<dyn Value>;

    /// As the driver's `read`.
    fn read(&self) -> Result<Option<Snapshot<Vec<u8>>>, Error>;

    /// As the driver's `read`, as text.
    fn read_text(&self) -> Result<Option<Snapshot<String>>, Error>;

    /// As the driver's `read`, as a JSON number.
    fn read_json(&self) -> Result<Option<Snapshot<u64>>, Error>;

    /// As the driver's `update`.
    fn update(&self, change: Change<'_, Vec<u8>>) -> Result<(), Error>;

    /// As the driver's `update_or`.
    fn update_or(&self, default: &[u8], change: Change<'_, Vec<u8>>) -> Result<(), Error>;

    /// As the driver's `update_option`.
    fn update_option(&self, change: Change<'_, Option<Vec<u8>>>) -> Result<(), Error>;

    /// As the driver's `update` of a JSON number.
    fn update_json(&self, change: Change<'_, u64>) -> Result<(), Error>;

    /// As the driver's `compare_and_set`.
    fn compare_and_set(&self, value: &[u8], version: u64) -> Result<u64, Error>;

    /// As the driver's `create`.
    fn create(&self, value: &[u8]) -> Result<u64, Error>;

    /// As the driver's `overwrite`.
    fn overwrite(&self, value: &[u8]) -> Result<u64, Error>;

    /// As the driver's `remove`.
    fn remove(&self, version: u64) -> Result<(), Error>;
}

/// Handles that take turns, call by call. Each call gets a new handle of its client, as an annotated function does.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "a client has nothing to show")]
pub struct Turns {
    clients: Vec<Arc<dyn TestClient>>,
    options: ValueOptions,
    calls: Arc<AtomicUsize>,
}

impl Turns {
    /// The value of `options`, through each of `clients` in turn.
    #[must_use]
    pub fn new(clients: Vec<Arc<dyn TestClient>>, options: ValueOptions) -> Self {
        Self { clients, options, calls: Arc::default() }
    }

    fn next(&self) -> Box<dyn Value> {
        let turn = self.calls.fetch_add(1, Ordering::Relaxed) % self.clients.len();
        self.clients[turn].value(&self.options)
    }
}

impl Value for Turns {
    fn another(&self) -> Box<dyn Value> {
        Box::new(self.clone())
    }

    fn read(&self) -> Result<Option<Snapshot<Vec<u8>>>, Error> {
        self.next().read()
    }

    fn read_text(&self) -> Result<Option<Snapshot<String>>, Error> {
        self.next().read_text()
    }

    fn read_json(&self) -> Result<Option<Snapshot<u64>>, Error> {
        self.next().read_json()
    }

    fn update(&self, change: Change<'_, Vec<u8>>) -> Result<(), Error> {
        self.next().update(change)
    }

    fn update_or(&self, default: &[u8], change: Change<'_, Vec<u8>>) -> Result<(), Error> {
        self.next().update_or(default, change)
    }

    fn update_option(&self, change: Change<'_, Option<Vec<u8>>>) -> Result<(), Error> {
        self.next().update_option(change)
    }

    fn update_json(&self, change: Change<'_, u64>) -> Result<(), Error> {
        self.next().update_json(change)
    }

    fn compare_and_set(&self, value: &[u8], version: u64) -> Result<u64, Error> {
        self.next().compare_and_set(value, version)
    }

    fn create(&self, value: &[u8]) -> Result<u64, Error> {
        self.next().create(value)
    }

    fn overwrite(&self, value: &[u8]) -> Result<u64, Error> {
        self.next().overwrite(value)
    }

    fn remove(&self, version: u64) -> Result<(), Error> {
        self.next().remove(version)
    }
}

/// Declares the module `$module` with the updates of [`Value`] as annotated functions of the crate `$krate`.
macro_rules! annotated {
    ($module:ident, $krate:ident $(, $async:tt)?) => {
        pub(super) mod $module {
            use $krate::{Client, Error, optimistic_retry};

            use super::ValueOptions;

            #[optimistic_retry(key = options.key, codec = bytes, using = client, expire = options.expiry,
                max_attempts = options.attempts, timeout = options.timeout)]
            pub(crate) $($async)? fn update(
                #[value] value: &mut Vec<u8>,
                client: &Client,
                options: &ValueOptions,
                change: &mut dyn FnMut(&mut Vec<u8>) -> Result<(), Error>,
            ) -> Result<(), Error> {
                change(value)
            }

            #[optimistic_retry(key = options.key, codec = bytes, using = client, expire = options.expiry,
                max_attempts = options.attempts, timeout = options.timeout, default = initial.to_vec())]
            pub(crate) $($async)? fn update_or(
                #[value] value: &mut Vec<u8>,
                client: &Client,
                options: &ValueOptions,
                initial: &[u8],
                change: &mut dyn FnMut(&mut Vec<u8>) -> Result<(), Error>,
            ) -> Result<(), Error> {
                change(value)
            }

            #[optimistic_retry(key = options.key, codec = bytes, using = client, expire = options.expiry,
                max_attempts = options.attempts, timeout = options.timeout)]
            pub(crate) $($async)? fn update_option(
                #[value] value: &mut Option<Vec<u8>>,
                client: &Client,
                options: &ValueOptions,
                change: &mut dyn FnMut(&mut Option<Vec<u8>>) -> Result<(), Error>,
            ) -> Result<(), Error> {
                change(value)
            }

            #[optimistic_retry(key = options.key, using = client, expire = options.expiry,
                max_attempts = options.attempts, timeout = options.timeout)]
            pub(crate) $($async)? fn update_json(
                #[value] value: &mut u64,
                client: &Client,
                options: &ValueOptions,
                change: &mut dyn FnMut(&mut u64) -> Result<(), Error>,
            ) -> Result<(), Error> {
                change(value)
            }
        }
    };
}

#[cfg(any(feature = "tokio", feature = "smol", feature = "async-std"))]
annotated!(annotated_async, tairlock, async);
annotated!(annotated_blocking, tairlock_sync);

/// Implements [`Value`] for a type with the fields `value`, `client` and `value_options`. `$annotated` is the module of its
/// annotated functions, and `$run` turns what a call returns into its result.
macro_rules! value {
    ($Type:ty $(where $E:ident: $Bound:ident)?, $annotated:ident, |$this:ident, $call:ident| $run:expr) => {
        impl $(<$E: $Bound>)? super::Value for $Type {
            fn another(&self) -> Box<dyn super::Value> {
                Box::new(self.clone())
            }

            fn read(&self) -> Result<Option<Snapshot<Vec<u8>>>, Error> {
                let ($this, $call) = (self, self.value.read());
                $run
            }

            fn read_text(&self) -> Result<Option<Snapshot<String>>, Error> {
                let text = self.value.clone().text();
                let ($this, $call) = (self, text.read());
                $run
            }

            fn read_json(&self) -> Result<Option<Snapshot<u64>>, Error> {
                let json = self.json();
                let ($this, $call) = (self, json.read());
                $run
            }

            fn update(&self, change: super::Change<'_, Vec<u8>>) -> Result<(), Error> {
                if self.value_options.by_attribute {
                    let update = super::values::$annotated::update;
                    let $call = update(&self.client, &self.value_options, change);
                    let $this = self;
                    return $run;
                }
                let ($this, $call) = (self, self.value.update(change));
                $run
            }

            fn update_or(
                &self,
                default: &[u8],
                change: super::Change<'_, Vec<u8>>,
            ) -> Result<(), Error> {
                if self.value_options.by_attribute {
                    let update = super::values::$annotated::update_or;
                    let $call = update(&self.client, &self.value_options, default, change);
                    let $this = self;
                    return $run;
                }
                let ($this, $call) = (self, self.value.update_or(default.to_vec(), change));
                $run
            }

            fn update_option(
                &self,
                change: super::Change<'_, Option<Vec<u8>>>,
            ) -> Result<(), Error> {
                if self.value_options.by_attribute {
                    let update = super::values::$annotated::update_option;
                    let $call = update(&self.client, &self.value_options, change);
                    let $this = self;
                    return $run;
                }
                let ($this, $call) = (self, self.value.update_option(change));
                $run
            }

            fn update_json(&self, change: super::Change<'_, u64>) -> Result<(), Error> {
                if self.value_options.by_attribute {
                    let update = super::values::$annotated::update_json;
                    let $call = update(&self.client, &self.value_options, change);
                    let $this = self;
                    return $run;
                }
                let json = self.json();
                let ($this, $call) = (self, json.update(change));
                $run
            }

            fn compare_and_set(&self, value: &[u8], version: u64) -> Result<u64, Error> {
                let value = value.to_vec();
                let ($this, $call) = (self, self.value.compare_and_set(&value, version));
                $run
            }

            fn create(&self, value: &[u8]) -> Result<u64, Error> {
                let value = value.to_vec();
                let ($this, $call) = (self, self.value.create(&value));
                $run
            }

            fn overwrite(&self, value: &[u8]) -> Result<u64, Error> {
                let value = value.to_vec();
                let ($this, $call) = (self, self.value.overwrite(&value));
                $run
            }

            fn remove(&self, version: u64) -> Result<(), Error> {
                let ($this, $call) = (self, self.value.remove(version));
                $run
            }
        }
    };
}
pub(super) use value;

/// Applies `$value_options` to a `Versioned`.
macro_rules! with_options {
    ($versioned:expr, $value_options:expr) => {{
        let with_options = $versioned
            .expire($value_options.expiry)
            .max_attempts($value_options.attempts)
            .timeout($value_options.timeout);
        match $value_options.initial_version {
            Some(version) => with_options.initial_version(version),
            None => with_options,
        }
    }};
}
pub(super) use with_options;
