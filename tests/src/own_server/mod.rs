//! [`OwnServer`]: a user's own server, which the suite has not started and which holds other data.
//!
//! Every client gets a new random prefix. The keys of the cases are recorded and deleted by name,
//! because a user or a proxy may lack `SCAN`, and a large database makes it slow.

mod nodes;
mod survey;

use std::{
    collections::BTreeSet,
    env,
    error::Error,
    hash::{BuildHasher as _, RandomState},
    sync::Mutex,
    time::{Duration, Instant},
};

use tairlock::{BackendErrorKind, Confirm, Key};
use tairlock_core::{
    client::url_options::UrlOptions,
    dialect::{
        Command, Reply, ping, {PollForm, RecordPlace},
    },
    driver::redis::{
        deployment::{Deployment, Environment},
        reply,
        tls::choose_cryptography,
    },
    key::slot::{claim_key, fence_key, queue_key, waiters_key},
    sync::lock_ignoring_poison,
};

use self::nodes::Nodes;
pub use self::survey::Survey;
use crate::{
    LONG_TIMEOUT,
    driver::{Config, Driver},
    test_server::Endpoint,
};

/// A result whose error is a message for the user.
pub type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

/// A user's own server, cluster or primary under sentinels.
#[allow(missing_debug_implementations, reason = "it has a password")]
pub struct OwnServer {
    /// The beginning of every key. An ACL that follows the manual permits it.
    pub prefix: String,
    /// The time that a `PING` took.
    pub round_trip: Duration,
    /// The settings of the user's service, with the prefix of this run.
    pub(crate) config: Config,
    pub(crate) deployment: Deployment,
    nodes: Mutex<Nodes>,
    /// The keys that may exist, without the prefix.
    keys: Mutex<BTreeSet<Vec<u8>>>,
    /// The whole prefixes of the clients, each of which may have a record of the replicas.
    prefixes: Mutex<BTreeSet<Vec<u8>>>,
}

impl OwnServer {
    /// Connects to `address`, with the other settings from the variables that a service reads.
    ///
    /// # Errors
    /// If a setting is invalid or names a quorum, or if the client of `driver` cannot connect.
    pub fn connect(address: &str, driver: &dyn Driver) -> Result<Self> {
        choose_cryptography();
        let lookup = |name: String| match &*name {
            "TAIRLOCK_URL" => Some(address.into()),
            _ => env::var_os(name),
        };
        let environment = Environment::read(lookup)?;
        let of_service = environment.prefix.unwrap_or_default();
        let mut options = UrlOptions::default();
        let deployment = environment.target.open(&mut options)?;
        options.check(of_service.as_bytes())?;
        let prefix = format!("{of_service}tairlock:check:{:016x}:", RandomState::new().hash_one(0));
        let config = Config {
            prefix: prefix.clone().into(),
            command_set: environment.command_set.unwrap_or_default(),
            confirm: environment.confirm,
            confirms_writes: environment.confirm_writes.unwrap_or(true),
            connect: Some(LONG_TIMEOUT),
            response: Some(LONG_TIMEOUT),
            ..Config::at(Endpoint::Parsed(deployment.clone().into()))
        };
        // The product's error for a wrong address or login names the remedy, and no password.
        // One of its remedies is a longer `TAIRLOCK_TIMEOUT`, which must therefore apply here.
        let connect = environment.timeout.or(config.connect);
        driver.connect(&Config { connect, ..config.clone() })?;
        let mut nodes = Nodes::new(&deployment)?;
        // The first one opens the connection.
        nodes.send(prefix.as_bytes(), &ping())?;
        let began = Instant::now();
        nodes.send(prefix.as_bytes(), &ping())?;
        let round_trip = began.elapsed();
        let nodes = Mutex::new(nodes);
        let prefixes = Mutex::new(BTreeSet::from([config.prefix.clone()]));
        Ok(Self { prefix, round_trip, config, deployment, nodes, keys: Mutex::default(), prefixes })
    }

    /// Describes the kind of deployment and the settings, without an address.
    #[must_use]
    pub fn settings(&self) -> String {
        let kind = match self.deployment {
            Deployment::Cluster(_) => "a cluster",
            Deployment::Sentinel(..) => "sentinels",
            _ => "one endpoint",
        };
        let Config { command_set, confirm, confirms_writes, .. } = &self.config;
        format!(
            "{kind}, command_set: {command_set:?}, confirm: {confirm:?}, confirm_writes: {confirms_writes}"
        )
    }

    /// Returns `config` with the service's settings, and behind the prefix of this run.
    pub(crate) fn configure(&self, config: &Config) -> Config {
        lock_ignoring_poison(&self.prefixes).insert(self.stored(&config.prefix));
        Config {
            prefix: self.stored(&config.prefix),
            command_set: self.config.command_set,
            confirms_writes: self.config.confirms_writes,
            ..config.clone()
        }
    }

    /// Returns the name on the server of a client's `key`.
    pub(crate) fn stored(&self, key: &[u8]) -> Vec<u8> {
        [self.prefix.as_bytes(), key].concat()
    }

    /// Notes that a client's `key` must be deleted.
    pub(crate) fn record(&self, key: &[u8]) {
        if key.len() + self.prefix.len() <= Key::MAX_LEN {
            lock_ignoring_poison(&self.keys).insert(key.to_vec());
        }
    }

    /// Deletes the recorded keys that contain `name`, and their companion keys. An empty `name`
    /// includes the records of the replicas, which all cases share.
    ///
    /// # Errors
    /// If the server fails to delete one.
    pub fn delete_keys(&self, name: &str) -> Result<()> {
        let keys = lock_ignoring_poison(&self.keys).clone();
        for key in keys.iter().filter(|key| String::from_utf8_lossy(key).contains(name)) {
            let lock = Key::new(self.stored(key))?;
            let all =
                [Key::clone, fence_key, queue_key, waiters_key, claim_key].map(|of| of(&lock));
            self.delete(lock.as_bytes(), &all.each_ref().map(Key::as_bytes))?;
            lock_ignoring_poison(&self.keys).remove(key);
        }
        if name.is_empty() { self.delete_replica_records() } else { Ok(()) }
    }

    fn delete_replica_records(&self) -> Result<()> {
        let slots = lock_ignoring_poison(&self.nodes).first_slots();
        let prefixes = lock_ignoring_poison(&self.prefixes).clone();
        for prefix in &prefixes {
            for slot in slots.iter().copied().map(Some).chain([None]) {
                let read = RecordPlace::new(prefix, slot, Confirm::none())
                    .query(PollForm::Short, false)
                    .remove(0);
                let key = read.args().nth(3).expect("the key of the script");
                self.delete(key, &[key])?;
            }
        }
        Ok(())
    }

    /// Deletes `keys` on the primary of `lock`.
    fn delete(&self, lock: &[u8], keys: &[&[u8]]) -> Result<()> {
        let batch = keys.iter().map(|key| in_script("DEL", lock, key, &[])).collect();
        for value in lock_ignoring_poison(&self.nodes).send(lock, &batch)? {
            // What the user may not delete, it could not write either.
            if let Reply::Error(error) = reply(value)
                && error.kind() != BackendErrorKind::Permission
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Returns the reply to the command `name` on a client's `key`, or on a whole companion key.
    pub(crate) fn query(&self, name: &str, key: &[u8], args: &[&str]) -> Result<redis::Value> {
        let prefix = self.prefix.as_bytes();
        let (lock, key) = match key.windows(prefix.len()).position(|part| part == prefix) {
            Some(at) => (key[at..].to_vec(), key.to_vec()),
            None => (self.stored(key), self.stored(key)),
        };
        let batch = vec![in_script(name, &lock, &key, args)];
        Ok(lock_ignoring_poison(&self.nodes).send(&lock, &batch)?.remove(0).extract_error()?)
    }
}

/// Returns the command `name` on `key` as a script, which a proxy sends to the primary of `lock`.
/// It may send a plain read to a replica, and a companion key to another shard than its lock.
fn in_script(name: &str, lock: &[u8], key: &[u8], args: &[&str]) -> Command {
    let rest: String = (1..=args.len()).map(|nth| format!(", ARGV[{nth}]")).collect();
    let script = format!("return redis.call('{name}', KEYS[2]{rest})");
    let command = Command::new("EVAL").arg(&*script).arg(2).arg(lock).arg(key);
    args.iter().copied().fold(command, Command::arg)
}
