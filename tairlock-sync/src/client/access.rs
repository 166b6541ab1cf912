//! The builder's options for passwords and certificates that change, and for addresses that servers announce.
// Made of `tairlock/src/client/access.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::error::Error;

use crate::{ClientBuilder, Credentials};

/// Passwords and certificates that change.
impl ClientBuilder {
    /// Sets the source of the password, in place of the URL's: for tokens that expire, and passwords that are rotated.
    ///
    /// `callback` is called for each new connection, with the server's `host:port`. It runs on a thread of its own, so it may
    /// block, and its time is part of the [connect timeout](Self::connect_timeout). If it fails or is late, the client logs
    /// that, and uses what it last returned. Its error is shown, and must not contain a secret.
    ///
    /// Open connections log in again before a token ends ([`Credentials::expires_in`]).
    ///
    /// A connection that the server has closed meanwhile is replaced. After a rejected login, the
    /// callback is asked again. If its answer is rejected too, the call fails with
    /// `BackendErrorKind::Auth`. A throttled login is retried within the call's `wait`.
    ///
    /// The callback applies to a server, the nodes of a cluster, the members of a quorum, and the primary that sentinels name.
    ///
    /// ```no_run
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// use tairlock_sync::{Client, Credentials};
    ///
    /// let client = Client::builder()
    ///     .url("redis://billing@cache.example.com")
    ///     .credentials(|_server| std::fs::read_to_string("/run/secrets/token").map(Credentials::new))
    ///     .build()?;
    /// # Ok(()) }
    /// ```
    pub fn credentials<E: Into<Box<dyn Error + Send + Sync>>>(
        mut self,
        callback: impl Fn(&str) -> Result<Credentials, E> + Send + Sync + 'static,
    ) -> Self {
        self.config.urls.expect_password();
        self.access.set_credentials(callback);
        self
    }

    /// As [`ClientBuilder::credentials`], for the sentinels themselves.
    #[cfg(feature = "sentinel")]
    pub fn sentinel_credentials<E: Into<Box<dyn Error + Send + Sync>>>(
        mut self,
        callback: impl Fn(&str) -> Result<Credentials, E> + Send + Sync + 'static,
    ) -> Self {
        self.access.set_sentinel_credentials(callback);
        self
    }

    /// Sets the source of the client's certificate, and of the CA certificates that it trusts.
    ///
    /// `callback` is called as that of [`ClientBuilder::credentials`] is, for each new connection with TLS, also to a sentinel.
    /// Certificates that cannot be parsed, and a key that does not match its certificate, count as a failure: the client goes on
    /// with the last valid ones for that server. No error shows their content. Open connections keep their certificates.
    ///
    /// The PEM text may have byte order marks and indentation. A `TRUSTED CERTIFICATE` is refused.
    #[cfg(feature = "rustls-no-provider")]
    pub fn certificates<E: Into<Box<dyn Error + Send + Sync>>>(
        mut self,
        callback: impl Fn(&str) -> Result<redis::TlsCertificates, E> + Send + Sync + 'static,
    ) -> Self {
        self.access.set_certificates(move |server| {
            let certificates = callback(server).map_err(Into::into)?;
            Ok(tairlock_core::driver::redis::tls::parse_certificates(&certificates)?)
        });
        self
    }
}

/// Addresses that a cluster or sentinels announce.
#[cfg(any(feature = "cluster", feature = "sentinel"))]
impl ClientBuilder {
    /// Sets the host and port by which the client reaches a server that a cluster or the sentinels announce: behind NAT, in
    /// containers, or through tunnels. `map` gets the announced host and port before each connect, and must not block.
    ///
    /// Addresses that the builder was given are used as they are.
    pub fn address_map(
        mut self,
        map: impl Fn(&str, u16) -> (String, u16) + Send + Sync + 'static,
    ) -> Self {
        self.access.set_address_map(map);
        self
    }

    /// Sets the name that the certificate of a server must have which is announced by its IP address.
    ///
    /// In blocking code, the name must resolve to that IP address alone, because redis-rs connects to the name that it checks.
    /// If the servers have different IP addresses, map each to a name of its own by [`ClientBuilder::address_map`].
    pub fn tls_name(mut self, name: impl AsRef<str>) -> Self {
        self.access.set_tls_name(name.as_ref());
        self
    }
}
