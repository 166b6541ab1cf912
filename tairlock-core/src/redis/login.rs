//! [`Access`] and [`Login`]: the passwords and certificates that change while a client lives.

use std::{fmt, sync::Arc, time::Duration};

use redis::{Client, ConnectionAddr};

use super::{
    REJECTED, address,
    callback::{Callback, CallbackError, Function},
    connect_error,
    credentials::Credentials,
};
use crate::{BackendError, BackendErrorKind, driver::Io, time};

/// The callbacks of a client, as its builder sets them.
#[derive(Clone, Default)]
pub struct Access {
    credentials: Option<Function<Credentials>>,
    sentinel_credentials: Option<Function<Credentials>>,
    /// Only a [`Client`] can carry parsed certificates. Its other settings are ignored.
    certificates: Option<Function<Client>>,
}

fn function<T, E: Into<CallbackError>>(
    callback: impl Fn(&str) -> Result<T, E> + Send + Sync + 'static,
) -> Function<T> {
    Arc::new(move |address| callback(address).map_err(Into::into))
}

impl Access {
    /// Sets the callback for the credentials of the servers.
    pub fn set_credentials<E: Into<CallbackError>>(
        &mut self,
        callback: impl Fn(&str) -> Result<Credentials, E> + Send + Sync + 'static,
    ) {
        self.credentials = Some(function(callback));
    }

    /// Sets the callback for the credentials of the sentinels.
    pub fn set_sentinel_credentials<E: Into<CallbackError>>(
        &mut self,
        callback: impl Fn(&str) -> Result<Credentials, E> + Send + Sync + 'static,
    ) {
        self.sentinel_credentials = Some(function(callback));
    }

    /// Sets the callback for certificates, which returns them inside a client.
    pub fn set_certificates(
        &mut self,
        callback: impl Fn(&str) -> Result<Client, CallbackError> + Send + Sync + 'static,
    ) {
        self.certificates = Some(Arc::new(callback));
    }

    /// Returns the login to one server.
    #[must_use]
    pub fn login(&self) -> Login {
        self.login_by("credentials", self.credentials.as_ref())
    }

    /// Returns the login to one sentinel.
    pub(super) fn sentinel_login(&self) -> Login {
        self.login_by("sentinel_credentials", self.sentinel_credentials.as_ref())
    }

    fn login_by(&self, name: &'static str, credentials: Option<&Function<Credentials>>) -> Login {
        Login {
            credentials: credentials.map(|function| Callback::new(name, function)),
            certificates: self.certificates.as_ref().map(|it| Callback::new("certificates", it)),
        }
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").finish_non_exhaustive()
    }
}

/// The credentials and certificates for one server.
pub struct Login {
    credentials: Option<Arc<Callback<Credentials>>>,
    certificates: Option<Arc<Callback<Client>>>,
}

impl Login {
    /// Returns `client` with the credentials and certificates for a new connection, within `limit`.
    ///
    /// # Errors
    /// That of a callback which has never succeeded.
    pub async fn client(
        &self,
        io: &dyn Io,
        client: &Client,
        limit: Duration,
    ) -> Result<Client, BackendError> {
        let (address, deadline) = (address(client.get_connection_info()), time::now() + limit);
        let (mut credentials, mut certificates) = (None, None);
        if let Some(callback) = &self.credentials {
            credentials = Some(callback.get(io, &address, limit).await?);
        }
        if let Some(callback) = self.certificates_of(client) {
            certificates = Some(callback.get(io, &address, deadline.since(time::now())).await?);
        }
        with_secrets(client, credentials.as_ref(), certificates.as_ref())
    }

    /// As [`Login::client`], with the callbacks on this thread.
    pub(super) fn client_blocking(&self, client: &Client) -> Result<Client, BackendError> {
        let address = address(client.get_connection_info());
        let credentials = self.credentials.as_ref().map(|it| it.call(&address)).transpose()?;
        let certificates = self.certificates_of(client).map(|it| it.call(&address)).transpose()?;
        with_secrets(client, credentials.as_ref(), certificates.as_ref())
    }

    fn certificates_of(&self, client: &Client) -> Option<&Arc<Callback<Client>>> {
        self.certificates.as_ref().filter(|_| has_tls(client))
    }

    /// Returns `error`, with the callback in place of the URL as the source of a password that was rejected.
    #[must_use]
    pub fn explain(&self, error: BackendError) -> BackendError {
        let (Some(callback), text) = (&self.credentials, error.to_string()) else { return error };
        let Some(address) = text.strip_suffix(REJECTED) else { return error };
        let source = match callback.last_error() {
            Some(failure) => format!("that were last returned; since then {failure}"),
            None => "that the callback returned; check that they are current".to_owned(),
        };
        let text = format!("{address}the server rejected the user name or the password {source}");
        BackendError::new(BackendErrorKind::Auth, text)
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

fn has_tls(client: &Client) -> bool {
    matches!(client.get_connection_info().addr(), ConnectionAddr::TcpTls { .. })
}

fn with_secrets(
    client: &Client,
    credentials: Option<&Credentials>,
    certificates: Option<&Client>,
) -> Result<Client, BackendError> {
    let info = client.get_connection_info().clone();
    let (mut addr, mut settings) = (info.addr().clone(), info.redis_settings().clone());
    if let Some(Credentials { user, password, .. }) = credentials {
        settings = settings.set_password(password);
        if let Some(user) = user {
            settings = settings.set_username(user);
        }
    }
    if let ConnectionAddr::TcpTls { tls_params, .. } = &mut addr
        && let Some(ConnectionAddr::TcpTls { tls_params: renewed, .. }) =
            certificates.map(|client| client.get_connection_info().addr())
    {
        tls_params.clone_from(renewed);
    }
    let opened = Client::open(info.set_addr(addr).set_redis_settings(settings));
    opened.map_err(|error| connect_error(&error, &address(client.get_connection_info())))
}
