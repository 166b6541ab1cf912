//! The opener of connections to one server, with the one backoff that they share.

use std::{
    fmt,
    future::Future,
    sync::{Arc, Mutex},
    time::Duration,
};

use redis::Client;
use tairlock_core::{
    client::attempt::SharedAttempt,
    dialect::{self, Detector},
    proto::{ConnectBackoff, ConnectPurpose, Failovers},
    redis::{Login, address, connect_error, login_refusal, refusal, unused_key, with_address},
    sync::lock_ignoring_poison,
    time::{self, Timestamp},
    token::random_seed,
};

use super::{ConnectionSource, RedisConnection, Settings, raw::RawConnection};
use crate::{
    BackendError, BackendErrorKind,
    backend::{ConnectionRole, finished},
    runtime::{AsyncIo, Runtime},
};

/// Opens connections to one server.
pub(in crate::backend) struct Opener {
    pub(super) source: ConnectionSource,
    pub(super) settings: Settings,
    pub(super) detector: Detector,
    pub(super) failovers: Arc<Failovers>,
    backoff: Mutex<ConnectBackoff>,
    login: Login,
}

impl Opener {
    pub(super) fn new(source: ConnectionSource, settings: Settings) -> Arc<Self> {
        let backoff = Mutex::new(ConnectBackoff::new(random_seed()));
        let detector = Detector::new(settings.detection.clone());
        let failovers = match &source {
            ConnectionSource::Sentinels(watch, _) => Arc::clone(watch.failovers()),
            _ => Arc::default(),
        };
        Arc::new(Self {
            login: settings.access.login(),
            source,
            settings,
            detector,
            failovers,
            backoff,
        })
    }

    /// Returns the client with the server's current address, credentials and certificates.
    pub(super) async fn client(&self) -> Result<Client, BackendError> {
        self.login.client(&AsyncIo, &self.locate().await?, self.settings.connect_timeout).await
    }

    async fn locate(&self) -> Result<Client, BackendError> {
        match &self.source {
            ConnectionSource::Client(client) => Ok(client.clone()),
            ConnectionSource::Sentinels(watch, template) => {
                let runtime = Runtime::try_current()?;
                let primary =
                    watch.primary(|reported, limit| runtime.timeout(limit, reported)).await?;
                with_address(template, &primary)
                    .map_err(|error| connect_error(&error, &primary.to_string()))
            }
            ConnectionSource::Connection(_) | ConnectionSource::Manager(_) => {
                let text = "the client has only the caller's own connection, and can open no other";
                Err(BackendError::new(BackendErrorKind::Unsupported, text))
            }
        }
    }

    /// Whether every role uses the caller's own connection.
    pub(super) const fn has_one_connection(&self) -> bool {
        matches!(self.source, ConnectionSource::Connection(_) | ConnectionSource::Manager(_))
    }

    /// Returns the server's address for messages, without a password.
    pub(super) fn address(&self) -> String {
        match &self.source {
            ConnectionSource::Client(client) => address(client.get_connection_info()),
            ConnectionSource::Connection(_) | ConnectionSource::Manager(_) => {
                "the given connection".to_owned()
            }
            ConnectionSource::Sentinels(watch, _) => format!("{watch:?}"),
        }
    }

    /// Runs an attempt to connect when the backoff admits it, for at most the connect timeout.
    pub(super) async fn attempt<T>(
        &self,
        purpose: ConnectPurpose,
        connecting: impl Future<Output = Result<T, BackendError>>,
    ) -> Result<T, BackendError> {
        let (runtime, timeout) = (Runtime::try_current()?, self.settings.connect_timeout);
        loop {
            let admitted = lock_ignoring_poison(&self.backoff).admit(time::now());
            match admitted {
                Ok(()) => break,
                Err(retry_at) => runtime.sleep_until(retry_at).await,
            }
        }
        let began = time::now();
        let connected = runtime.timeout(timeout, connecting).await.unwrap_or_else(|| {
            let text = format!("{}: no connection within {timeout:?}", self.address());
            Err(BackendError::new(BackendErrorKind::Unreachable, text))
        });
        let connected = connected.map_err(|error| self.login.explain(error));
        let error = connected.as_ref().err();
        lock_ignoring_poison(&self.backoff).on_attempt(purpose, error, began, time::now());
        connected
    }

    /// Records that a connection broke, which was opened at `opened_at`. `refusal` is the server's, if it gave one.
    pub(super) fn on_broken(&self, opened_at: Timestamp, refusal: Option<&BackendError>) {
        lock_ignoring_poison(&self.backoff).on_broken(refusal, opened_at, time::now());
    }

    /// Returns the error of a caller that got no connection within `timeout`: the reason, if it is known.
    pub(super) fn no_connection(&self, timeout: Duration) -> BackendError {
        let reason = lock_ignoring_poison(&self.backoff).reason(time::now());
        reason.unwrap_or_else(|| {
            let text = format!("{}: no connection within {timeout:?}", self.address());
            BackendError::new(BackendErrorKind::Unreachable, text)
        })
    }

    /// Opens a connection, and finds out what its server can do.
    pub(super) async fn open(
        self: &Arc<Self>,
        role: ConnectionRole,
        runtime: Runtime,
    ) -> Result<RedisConnection, BackendError> {
        let opening = async {
            let connection = self.open_detected(role, runtime).await?;
            let server_id = match self.settings.identify {
                true => {
                    let replies = connection.send_batch(dialect::server_info()).await?;
                    dialect::parse_run_id(replies.first())?
                }
                false => None,
            };
            Ok(RedisConnection { server_id, ..connection })
        };
        let opened = self.attempt(ConnectPurpose::Commands, opening).await;
        opened.map_err(|error: BackendError| error.with_address(&self.address()))
    }

    /// Opens a connection whose server's capabilities are known. A proxy may close the first ones at a command that it does
    /// not know.
    async fn open_detected(
        self: &Arc<Self>,
        role: ConnectionRole,
        runtime: Runtime,
    ) -> Result<RedisConnection, BackendError> {
        loop {
            let generation = self.failovers.generation();
            let raw = match self.open_raw(role, runtime).await {
                Err(error) if error.kind() == BackendErrorKind::Auth => {
                    return Err(self.explain(error).await);
                }
                opened => opened?,
            };
            let connection = RedisConnection::new(raw, role, self, generation);
            if let ConnectionSource::Sentinels(..) = self.source {
                connection.check_role().await?;
            }
            let mut detection = self.detector.start(unused_key(self.detector.prefix()));
            let error = match connection.detect(&mut detection).await {
                Ok(capabilities) => return Ok(RedisConnection { capabilities, ..connection }),
                Err(error) => error,
            };
            if error.kind() != BackendErrorKind::Unreachable {
                return Err(error);
            }
            if let ConnectionSource::Connection(_) = self.source {
                let text = format!(
                    "{error}; if the server closes the connection at a command that it does not know, set `command_set`"
                );
                return Err(BackendError::new(error.kind(), text));
            }
            if !detection.on_closed() {
                return Err(self.explain(error).await);
            }
        }
    }

    /// Returns the server's own reason to refuse a connection if it gives one, otherwise `error`.
    async fn explain(&self, error: BackendError) -> BackendError {
        let Ok(client) = self.client().await else { return error };
        let (outcome, lead) = Arc::<SharedAttempt<_>>::default().join();
        let timeout = self.settings.connect_timeout / 2;
        let refusal = if error.kind() == BackendErrorKind::Auth { login_refusal } else { refusal };
        // An async connection of redis-rs drops a reply that comes before its command.
        let ask = move || lead.map(|lead| lead.finish(Ok(refusal(&client, timeout))));
        let thread = std::thread::Builder::new().name("tairlock-connect".into()).spawn(ask);
        drop(thread);
        finished(&outcome).await.ok().flatten().unwrap_or(error)
    }

    async fn open_raw(
        &self,
        role: ConnectionRole,
        runtime: Runtime,
    ) -> Result<RawConnection, BackendError> {
        match &self.source {
            ConnectionSource::Connection(connection) => {
                Ok(RawConnection::Multiplexed(connection.clone()))
            }
            ConnectionSource::Manager(manager) => Ok(RawConnection::Manager(manager.clone())),
            ConnectionSource::Client(_) | ConnectionSource::Sentinels(..) => {
                RawConnection::connect(&self.client().await?, role, runtime).await
            }
        }
    }
}

impl fmt::Debug for Opener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Opener({})", self.address())
    }
}
