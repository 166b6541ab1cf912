//! The targets whose kind is known only at run time: an address of any deployment, and the environment.
// Made of `tairlock/src/client/address.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use tairlock_core::{
    client::url_options::UrlOptions,
    driver::redis::deployment::{Deployment, Environment},
};

use crate::{Client, ClientBuilder, ConfigError, Error, driver::report};

impl Client {
    /// Connects to the server that `TAIRLOCK_URL` names, such as `redis://127.0.0.1/`. Use this
    /// constructor in a service.
    ///
    /// It also applies `TAIRLOCK_CONFIRM`, `TAIRLOCK_TTL` and the other variables that
    /// [`ClientBuilder::env`] lists. To start while the server is down, call
    /// `Client::builder().env().build_lazy()` instead.
    ///
    /// # Errors
    /// - [`Error::Config`]: `TAIRLOCK_URL` is not set, or a variable or a file that it names is
    ///   invalid.
    /// - [`Error::Backend`]: the server is unreachable, or rejects the user name or the password.
    pub fn from_env() -> Result<Self, Error> {
        report(Self::builder().env().build())
    }
}

/// Targets: the environment.
impl ClientBuilder {
    /// Reads the server's address and other options from environment variables. The command-line
    /// tool `tairlock` reads the same variables.
    ///
    /// | Variable | Meaning |
    /// |---|---|
    /// | `TAIRLOCK_URL` | Required: an address as for [`Client::connect`], or several addresses separated by spaces. |
    /// | `TAIRLOCK_CONFIRM` | Replaces the default [`confirm`](Self::confirm): `none`, a number, `connected-of:2`, `degrading:1` or `degrading:1:5m`. |
    /// | `TAIRLOCK_CONFIRM_WRITES` | `0` keeps updates from waiting for the replicas. See [`confirm_writes`](Self::confirm_writes). |
    /// | `TAIRLOCK_TTL` | The [TTL](Self::ttl) of locks that do not set their own, such as `30s`. |
    /// | `TAIRLOCK_PREFIX`, `TAIRLOCK_LABEL` | The [prefix](Self::prefix) of all keys, and the [label](Self::label) that identifies this client. |
    /// | `TAIRLOCK_TIMEOUT` | Both the connect timeout and the response timeout, such as `500ms` or `2s`. |
    /// | `TAIRLOCK_CLUSTER`, `TAIRLOCK_QUORUM` | `true` if the URLs are nodes of a cluster, or the servers of a quorum. |
    /// | `TAIRLOCK_SENTINEL` | The primary's name or URL, if the URLs are sentinels. |
    /// | `TAIRLOCK_PASSWORD_FILE`, `TAIRLOCK_SENTINEL_PASSWORD_FILE` | A file with the password of the servers, or of the sentinels. |
    /// | `TAIRLOCK_CA`, `TAIRLOCK_CERT`, `TAIRLOCK_CERT_KEY` | PEM files with the trusted CA certificates, the client's certificate and its key. They need the feature `rustls`. |
    /// | `TAIRLOCK_COMMAND_SET` | The [commands](Self::command_set) to use: `detect`, `scripts`, `redis`, `valkey` or `tair`. |
    /// | `TAIRLOCK_ACCEPT_EVICTION` | `1` goes on with a server that can evict keys. See [`accept_eviction`](Self::accept_eviction). |
    ///
    /// A variable overrides an option that you set before calling `env`, and an option that you set
    /// afterwards overrides the variable. An empty variable counts as unset. Password and
    /// certificate files are read again for each new connection, so you can rotate them.
    ///
    /// ```no_run
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::builder()
    ///     .prefix("billing:") // unless TAIRLOCK_PREFIX is set
    ///     .env()
    ///     .build_lazy()?;
    /// # Ok(()) }
    /// ```
    ///
    /// Only this method and [`Client::from_env`] apply the variables. A client that you build from
    /// a URL fails if `TAIRLOCK_PREFIX` is set, and logs a warning if `TAIRLOCK_CONFIRM` or
    /// `TAIRLOCK_TTL` is, unless your code sets the same option.
    ///
    /// If `TAIRLOCK_URL` is not set, building fails with [`ConfigError::Setting`]. The client never
    /// falls back to an in-memory store, because its locks would not exclude other instances.
    pub fn env(mut self) -> Self {
        let Environment {
            target,
            prefix,
            label,
            timeout,
            confirm,
            confirm_writes,
            ttl,
            command_set,
            accept_eviction,
        } = match Environment::read(std::env::var_os) {
            Ok(environment) => environment,
            Err(error) => return self.with_address(|_| Err(error)),
        };
        if let Some(prefix) = prefix {
            self = self.prefix(prefix);
        }
        if let Some(label) = label {
            self = self.label(label);
        }
        if let Some(timeout) = timeout {
            self = self.connect_timeout(timeout).response_timeout(timeout);
        }
        if let Some(confirm) = confirm {
            self = self.confirm(confirm);
        }
        if let Some(confirms) = confirm_writes {
            self = self.confirm_writes(confirms);
        }
        if let Some(ttl) = ttl {
            self = self.ttl(ttl);
        }
        if let Some(accepts) = accept_eviction {
            self = self.accept_eviction(accepts);
        }
        if let Some(command_set) = command_set {
            self = self.command_set(command_set);
        }
        if let Some(callback) = target.credentials() {
            self = self.credentials(callback);
        }
        #[cfg(feature = "sentinel")]
        if let Some(callback) = target.sentinel_credentials() {
            self = self.sentinel_credentials(callback);
        }
        #[cfg(feature = "rustls-no-provider")]
        if let Some(callback) = target.certificates() {
            self = self.certificates(callback);
        }
        self.with_address(move |options| target.open(options))
    }

    pub(super) fn with_address(
        mut self,
        open: impl FnOnce(&mut UrlOptions) -> Result<Deployment, ConfigError> + Send + Sync + 'static,
    ) -> Self {
        self.target_set_twice |= self.address.replace(Box::new(open)).is_some();
        self
    }

    /// Sets the target that the address names. This comes last, because `credentials` decides what `word@host` means.
    pub(super) fn open_address(mut self) -> Self {
        let Some(open) = self.address.take() else { return self };
        match open(&mut self.config.urls) {
            Ok(Deployment::Server(server)) => self.redis_client(server),
            Ok(Deployment::Quorum(members)) => self.quorum_clients(members),
            #[cfg(feature = "cluster")]
            Ok(Deployment::Cluster(seeds)) => self.cluster_clients(seeds),
            #[cfg(not(feature = "cluster"))]
            Ok(Deployment::Cluster(_)) => self.with_target(Box::new(|_| Err(disabled("cluster")))),
            #[cfg(feature = "sentinel")]
            Ok(Deployment::Sentinel(primary, sentinels)) => {
                self.sentinel_clients(primary, sentinels)
            }
            #[cfg(not(feature = "sentinel"))]
            Ok(Deployment::Sentinel(..)) => {
                self.with_target(Box::new(|_| Err(disabled("sentinel"))))
            }
            Err(error) => self.with_target(Box::new(|_| Err(error))),
        }
    }
}

#[cfg(not(all(feature = "cluster", feature = "sentinel")))]
fn disabled(feature: &str) -> ConfigError {
    ConfigError::Address(format!(
        "cannot use the server's address: it needs the feature `{feature}`, which is disabled; add \
         `features = [\"{feature}\"]` in Cargo.toml"
    ))
}

#[cfg(test)]
#[cfg(not(any(feature = "cluster", feature = "sentinel")))]
mod tests {
    #[test]
    fn address_names_the_feature_that_it_lacks() {
        for feature in ["cluster", "sentinel"] {
            let url = format!("redis-{feature}://host.invalid?sentinelServiceName=main");
            let text = crate::Client::builder().url(url).build_lazy().unwrap_err().to_string();
            assert!(text.contains(&format!("the feature `{feature}`")), "{text}");
        }
    }
}
