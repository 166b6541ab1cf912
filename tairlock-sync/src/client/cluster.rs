//! The builder's targets for a cluster.

use tairlock_core::driver::redis::{cluster, target, validate_seeds};

use crate::{ClientBuilder, ConfigError, client::connect::settings};

/// Targets: a cluster.
impl ClientBuilder {
    /// Sets the target: the Redis or Valkey Cluster that these nodes belong to. The client asks one of them for the
    /// others.
    ///
    /// Each address is a URL as for [`Client::connect`](crate::Client::connect), without a database. All nodes are
    /// reached with the user, password, TLS and protocol of the first. Each has a pool of
    /// [`pool_size`](ClientBuilder::pool_size) connections, and one connection for the background. All keys of a lock,
    /// such as its fence, are in one slot, whatever bytes the lock's key has.
    ///
    /// The client follows redirections (`MOVED`, `ASK`). While slots move or a primary is replaced, it retries within
    /// the caller's deadline, on the node that then serves the key. By default, a write counts only when the
    /// replicas of its shard have it, so a failover keeps it.
    ///
    /// While a slot migrates, some calls have to wait for the end of the migration: a lock with a
    /// fencing token, an update of several values of which one is new, a confirmed update that
    /// changes nothing, and the acquires and releases of read/write locks and semaphores. Renewals
    /// go on.
    ///
    /// [`ClientBuilder::build`] fails as for one server, and with [`ConfigError::Address`] if there is no address, or
    /// one that has a database or is a unix socket. If the servers form no cluster, the error's kind is
    /// [`BackendErrorKind::Config`](crate::BackendErrorKind::Config).
    ///
    /// ```no_run
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::builder()
    ///     .cluster(["redis://10.0.0.1:7000", "redis://10.0.0.2:7000"])
    ///     .build()?;
    /// # Ok(()) }
    /// ```
    pub fn cluster(mut self, urls: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let seeds = cluster(urls, &mut self.config.urls);
        self.seeds(seeds)
    }

    /// As [`ClientBuilder::cluster`], with the nodes that these `redis::Client`s connect to. Use it for certificates of
    /// your own, and for whatever else a URL cannot express.
    pub fn cluster_clients(self, clients: impl IntoIterator<Item = redis::Client>) -> Self {
        self.seeds(validate_seeds(clients.into_iter().collect(), "a cluster"))
    }

    fn seeds(self, seeds: Result<Vec<redis::Client>, ConfigError>) -> Self {
        self.with_target(Box::new(move |context| {
            if context.user_pool.is_some() {
                return Err(ConfigError::Builder("a cluster has pools of its own"));
            }
            target::cluster(&seeds?, settings(context)?)
        }))
    }
}
