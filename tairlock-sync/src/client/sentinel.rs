//! The builder's targets for a primary that sentinels watch.

use tairlock_core::driver::redis::{sentinel_master, target, validate_seeds};

use crate::{ClientBuilder, ConfigError, client::connect::settings};

/// Targets: a primary that sentinels watch.
impl ClientBuilder {
    /// Sets the target: the primary that these sentinels know by a name, whichever server that is.
    ///
    /// `primary` is that name, or a URL as for [`Client::connect`](crate::Client::connect) with the name in place of
    /// the host, for its user, password, database, TLS and protocol: `rediss://user:password@main/3`. `sentinels` are
    /// URLs with the addresses of the sentinels, and with the user and password for them.
    ///
    /// The client follows the sentinels' announcements of a failover, and asks each of them once a second, on a thread
    /// for each. As soon as one names a newer primary, all connections move: nothing is granted, renewed or written on
    /// the old one any more, although it may still accept that.
    ///
    /// By default, a write counts only when the replicas have it, so a failover keeps it. With `Confirm::none()` as
    /// [`ClientBuilder::confirm`], a failover can lose the last writes, and a client that reaches the old primary, but
    /// no sentinel that knows of the new one, keeps writing there.
    ///
    /// [`ClientBuilder::build`] fails as for one server, and with [`ConfigError::Address`] if there is no sentinel, or
    /// one that has a database or is a unix socket. If no sentinel knows the name, the error's kind is
    /// [`BackendErrorKind::Config`](crate::BackendErrorKind::Config).
    ///
    /// ```no_run
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::builder()
    ///     .sentinel("main", ["redis://10.0.0.1:26379", "redis://10.0.0.2:26379"])
    ///     .build()?;
    /// # Ok(()) }
    /// ```
    pub fn sentinel(
        mut self,
        primary: impl AsRef<str>,
        sentinels: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Self {
        let primary = sentinel_master(primary.as_ref(), &mut self.config.urls);
        let sentinels = tairlock_core::driver::redis::sentinels(sentinels, &mut self.config.urls);
        self.primary(primary, sentinels)
    }

    /// As [`ClientBuilder::sentinel`], with these `redis::Client`s. Use it for certificates of your own, and for
    /// whatever else a URL cannot express. The host of `primary` is the name that the sentinels know.
    pub fn sentinel_clients(
        self,
        primary: redis::Client,
        sentinels: impl IntoIterator<Item = redis::Client>,
    ) -> Self {
        let sentinels = validate_seeds(sentinels.into_iter().collect(), "sentinels");
        self.primary(Ok(primary), sentinels)
    }

    fn primary(
        self,
        primary: Result<redis::Client, ConfigError>,
        sentinels: Result<Vec<redis::Client>, ConfigError>,
    ) -> Self {
        self.with_target(Box::new(|context| {
            target::sentinels(primary?, sentinels?, settings(context)?)
        }))
    }
}
