//! The connector to one server: opens a connection, uses it, and closes it after an error.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use redis::{Client, ConnectionAddr, RedisError, RedisResult};
use tairlock_core::{
    dialect::{self, Batch, Capabilities, DetectionOptions, Detector, Reply},
    doctor::Examination,
    op::{Op, Response},
    proto::{ConnectPurpose, Failovers, Generation},
    redis::{
        Access, Login, SentinelWatch, address, connect_error, tls::choose_cryptography, unused_key,
        with_address,
    },
    sync::lock_ignoring_poison,
    time::{self, Timestamp},
};

use super::{
    backoff::ServerBackoff, handshake::minimal_handshake, reconnect_epoch::ReconnectEpoch,
    session::Session,
};
use crate::{
    BackendError, BackendErrorKind, Confirm,
    io::{BlockingIo, block_on},
};

/// The minimum time to read a reply that has arrived.
const MIN_READ_TIMEOUT: Duration = Duration::from_millis(2);

/// Opens connections to one server.
pub(crate) struct Connector {
    client: Client,
    login: Login,
    /// The source of the server's address, if that is not `client`'s.
    pub(super) sentinels: Option<SentinelWatch>,
    /// The database to select on a new connection. `client` does not select it.
    pub(super) db: u64,
    pub(super) detector: Detector,
    timeout: Duration,
    /// The time that the last successful connect took.
    pub(super) connect_time: Mutex<Option<Duration>>,
    pub(super) reconnect_epoch: ReconnectEpoch,
    pub(super) failovers: Arc<Failovers>,
    pub(super) backoff: ServerBackoff,
    /// The run id of the server at the last connect; `None` if it is not to be found out.
    pub(super) server_id: Option<Mutex<Option<Box<str>>>>,
}

/// The options of one call.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallOptions {
    /// Whether `ASKING` is sent before each command.
    pub(crate) send_asking: bool,
    /// Whether the call waits, during an outage, until another attempt to connect is due.
    pub(crate) awaits_backoff: bool,
}

/// The slot of a connection, which is opened when it is first needed.
#[derive(Default)]
pub(super) struct ConnectionSlot(pub(super) Option<OpenConnection>);

/// A connection whose server's capabilities are known.
pub(super) struct OpenConnection {
    pub(super) connection: redis::Connection,
    pub(super) generation: Generation,
    pub(super) capabilities: Capabilities,
    pub(super) socket_timeout: Option<Duration>,
    pub(super) opened_at: Timestamp,
    /// The time when it last worked.
    pub(super) last_used: Instant,
}

impl OpenConnection {
    pub(super) fn session(&mut self) -> Session<'_> {
        Session::new(&mut self.connection, &mut self.socket_timeout)
    }
}

impl ConnectionSlot {
    /// Returns whether there is a connection, which may be stale.
    pub(super) const fn has_connection(&self) -> bool {
        self.0.is_some()
    }

    /// Closes the connection.
    pub(super) fn close(&mut self) {
        self.0 = None;
    }

    /// Closes the connection if a failover has outdated it.
    pub(super) fn close_if_outdated(&mut self) {
        self.0.take_if(|open| open.generation.is_outdated());
    }

    /// Executes `op` if there is a connection, and closes it if that fails.
    pub(super) fn execute_if_open(
        &mut self,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        self.close_if_outdated();
        let Some(OpenConnection { connection, capabilities, socket_timeout, generation, .. }) =
            &mut self.0
        else {
            let text = "the connection was closed after an error or a failover";
            return Err(BackendError::new(BackendErrorKind::Unreachable, text));
        };
        let mut session = Session::new(connection, socket_timeout);
        let response = session.exchange(op, capabilities, options.send_asking, timeout);
        match response {
            Ok(response) => {
                generation.on_response(&response);
                generation.check_response(response)
            }
            Err(error) => {
                self.close();
                Err(error)
            }
        }
    }
}

impl Connector {
    /// Creates a connector to the server that `client` connects to.
    ///
    /// # Errors
    /// The error of redis-rs if `client` is unusable.
    pub(crate) fn new(
        client: &Client,
        access: &Access,
        detection: DetectionOptions,
        timeout: Duration,
    ) -> RedisResult<Self> {
        if let ConnectionAddr::TcpTls { .. } = client.get_connection_info().addr() {
            choose_cryptography();
        }
        let (client, db) = minimal_handshake(client)?;
        Ok(Self {
            client,
            login: access.login(),
            sentinels: None,
            db,
            detector: Detector::new(detection),
            timeout,
            connect_time: Mutex::default(),
            reconnect_epoch: ReconnectEpoch::default(),
            failovers: Arc::default(),
            backoff: ServerBackoff::default(),
            server_id: None,
        })
    }

    /// Takes the server's address from `sentinels` instead of its client.
    #[cfg(feature = "sentinel")]
    pub(crate) fn following(self, sentinels: SentinelWatch) -> Self {
        Self { failovers: Arc::clone(sentinels.failovers()), sentinels: Some(sentinels), ..self }
    }

    /// Finds out the run id of the server at each connect.
    pub(crate) fn identifying(self) -> Self {
        Self { server_id: Some(Mutex::default()), ..self }
    }

    /// Returns the run id of the server at the last connect, if it was to be found out.
    pub(crate) fn server_id(&self) -> Option<Box<str>> {
        lock_ignoring_poison(self.server_id.as_ref()?).clone()
    }

    /// Returns the connect timeout.
    pub(super) const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Reports what a crash or a failover of the server can take from its locks.
    pub(super) fn diagnose(
        &self,
        slot: &mut ConnectionSlot,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        let deadline = Instant::now() + timeout;
        let key = unused_key(self.detector.prefix()).ok_or_else(|| {
            let text = "the prefix leaves no room for a key to examine; shorten it";
            BackendError::new(BackendErrorKind::Config, text)
        })?;
        self.connect_within(slot, timeout)?;
        let (sent_at, began) = (time::unix_micros(), Instant::now());
        let replies = self.send_batch(slot, &dialect::diagnostic_batch(&key), deadline - began)?;
        let round_trip = began.elapsed();
        let capabilities = &self.open(slot, self.timeout, false)?.capabilities;
        let found = dialect::parse_diagnostics(&replies, capabilities, sent_at, round_trip);
        Ok(Examination::of_server(self.address(), found, confirm))
    }

    /// Sends the first commands of `op`, after connecting if there is no connection. Returns their number.
    pub(super) fn start(
        &self,
        slot: &mut ConnectionSlot,
        op: &Op,
        timeout: Duration,
    ) -> Result<usize, BackendError> {
        let deadline = Instant::now() + timeout;
        let open = self.open(slot, timeout, false)?;
        let remaining = deadline.saturating_duration_since(Instant::now());
        let OpenConnection { connection, capabilities, socket_timeout, .. } = open;
        let mut session = Session::new(connection, socket_timeout);
        let sent = session.send_op(op, capabilities, remaining);
        if let Err(error) = &sent {
            self.record(error, open.last_used, open.opened_at);
            slot.close();
        }
        sent
    }

    /// Reads the replies to the `sent` commands of [`Connector::start`].
    pub(super) fn finish(
        &self,
        slot: &mut ConnectionSlot,
        op: &Op,
        sent: usize,
        deadline: Instant,
    ) -> Result<Response, BackendError> {
        let Some(open) = &mut slot.0 else {
            let text = "the connection was closed after an error";
            return Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text));
        };
        let OpenConnection { connection, capabilities, socket_timeout, .. } = &mut *open;
        let mut session = Session::new(connection, socket_timeout);
        // A reply that has arrived counts, however long the replies of others took.
        let deadline = deadline.max(Instant::now() + MIN_READ_TIMEOUT);
        match session.read_reply(op, capabilities, sent, deadline) {
            Ok(response) => {
                open.last_used = Instant::now();
                response
            }
            Err(error) => {
                self.record(&error, open.last_used, open.opened_at);
                slot.close();
                Err(error)
            }
        }
    }

    /// Executes `op`, after connecting if there is no connection. Both together take at most `timeout`.
    pub(super) fn execute(
        &self,
        slot: &mut ConnectionSlot,
        op: &Op,
        options: CallOptions,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let began = Instant::now();
        let open = self.open(slot, op.connect_timeout(timeout), options.awaits_backoff)?;
        // A new connection last worked when it was opened.
        let remaining = timeout.saturating_sub(open.last_used.saturating_duration_since(began));
        let idle = began.saturating_duration_since(open.last_used);
        let OpenConnection { connection, capabilities, socket_timeout, .. } = &mut *open;
        let mut session = Session::new(connection, socket_timeout);
        if let Err(error) = session.check_idle(op, idle, remaining) {
            self.record(&error, open.last_used, open.opened_at);
            slot.close();
            return Err(error);
        }
        let (response, broken) = session.execute(op, capabilities, options.send_asking, remaining);
        open.generation.on_response(&response);
        let response = open.generation.check_response(response);
        match broken {
            None if Response::is_readonly_replica(&response) => {
                self.backoff.on_broken(open.opened_at, response.as_ref().err());
                slot.close();
            }
            None => open.last_used = Instant::now(),
            Some(error) => {
                self.record(&error, open.last_used, open.opened_at);
                slot.close();
            }
        }
        response
    }

    /// Sends raw commands that are not an [`Op`], after connecting if there is no connection. Each of the two takes at
    /// most `timeout`.
    pub(super) fn send_batch(
        &self,
        slot: &mut ConnectionSlot,
        batch: &Batch,
        timeout: Duration,
    ) -> Result<Vec<Reply>, BackendError> {
        let open = self.open(slot, timeout, false)?;
        let replies = open.session().send_batch(batch, timeout);
        match &replies {
            Ok(_) => open.last_used = Instant::now(),
            Err(error) => {
                self.record(error, open.last_used, open.opened_at);
                slot.close();
            }
        }
        replies
    }

    /// Records the error of a connection.
    fn record(&self, error: &BackendError, last_used: Instant, opened_at: Timestamp) {
        self.reconnect_epoch.record(error, last_used);
        if error.kind() == BackendErrorKind::Unreachable {
            self.backoff.on_broken(opened_at, None);
        }
    }

    /// Returns whether an operation can be sent on the connection in `slot` as it is.
    pub(super) fn is_open(&self, slot: &ConnectionSlot) -> bool {
        slot.0.as_ref().is_some_and(|open| {
            !open.generation.is_outdated() && !self.reconnect_epoch.is_stale(open.last_used)
        })
    }

    /// Connects within the connect timeout, unless there is a connection.
    pub(super) fn ensure_connected(&self, slot: &mut ConnectionSlot) -> Result<(), BackendError> {
        self.open(slot, self.timeout, true).map(drop)
    }

    /// As [`Connector::ensure_connected`], within `timeout` if that is less, and without waiting for the backoff.
    pub(super) fn connect_within(
        &self,
        slot: &mut ConnectionSlot,
        timeout: Duration,
    ) -> Result<(), BackendError> {
        self.open(slot, timeout, false).map(drop)
    }

    /// Returns the client with the server's current address, after looking it up for at most `timeout`, and the
    /// generation of a connection to it.
    pub(super) fn resolve(&self, timeout: Duration) -> Result<(Client, Generation), BackendError> {
        let generation = self.failovers.generation();
        let client = match &self.sentinels {
            Some(sentinels) => {
                let primary = sentinels.wait_primary(timeout.min(self.timeout * 2))?;
                let client = with_address(&self.client, &primary);
                client.map_err(|error| connect_error(&error, &primary.to_string()))?
            }
            None => self.client.clone(),
        };
        let io = BlockingIo::default();
        let client = self.login.client(&io, &client, timeout.min(self.timeout));
        Ok((block_on(&time::Clock::system(), client)?, generation))
    }

    /// Returns the connection in `slot`, after opening one if there is none that works.
    fn open<'a>(
        &self,
        slot: &'a mut ConnectionSlot,
        timeout: Duration,
        awaits_backoff: bool,
    ) -> Result<&'a mut OpenConnection, BackendError> {
        let timeout = self.check_stale(slot, timeout);
        let open = match &mut slot.0 {
            Some(open) => open,
            closed => {
                let deadline = time::now() + timeout;
                closed.insert(self.backoff.attempt(
                    ConnectPurpose::Commands,
                    awaits_backoff.then_some(deadline),
                    || {
                        let (client, generation) = self.resolve(deadline.since(time::now()))?;
                        self.connect(
                            &client,
                            &generation,
                            deadline.since(time::now()).min(self.timeout),
                        )
                    },
                )?)
            }
        };
        Ok(open)
    }

    /// Returns the server's address for messages, or the name that the sentinels know it by.
    pub(super) fn address(&self) -> String {
        match &self.sentinels {
            Some(sentinels) => format!("{sentinels:?}"),
            None => address(self.client.get_connection_info()),
        }
    }

    pub(super) fn connect_error(&self, error: &RedisError, client: &Client) -> BackendError {
        let address = address(client.get_connection_info());
        if error.is_timeout() {
            let text = format!("{address}: no connection within {:?}", self.timeout);
            return BackendError::new(BackendErrorKind::Unreachable, text);
        }
        self.login.explain(connect_error(error, &address))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connector").field(&self.address()).finish()
    }
}
