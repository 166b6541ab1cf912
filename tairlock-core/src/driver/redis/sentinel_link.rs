//! [`SentinelLink`]: a blocking connection to one sentinel.

use std::time::Duration;

use redis::{Client, Connection, ConnectionLike as _, RedisResult};

use super::{
    convert::{pipeline, reply},
    login::Login,
    sentinel_host::{Opened, SentinelHost},
};
use crate::{
    BackendError, BackendErrorKind,
    dialect::{Batch, Reply},
};

/// The way to one sentinel, whose connection is opened on demand. Its methods block the thread.
pub(super) struct SentinelLink {
    sentinel: SentinelHost,
    login: Login,
    timeout: Duration,
    connection: Option<Connection>,
}

impl SentinelLink {
    pub(super) const fn new(sentinel: SentinelHost, login: Login, timeout: Duration) -> Self {
        Self { sentinel, login, timeout, connection: None }
    }

    /// Sends `batch`, and returns its replies. A connection that broke while it was idle, or whose login has ended, costs no answer.
    pub(super) fn ask(&mut self, batch: &Batch) -> Result<Vec<Reply>, BackendError> {
        let is_logged_out = |reply: &Reply| matches!(reply, Reply::Error(it) if it.kind() == BackendErrorKind::Auth);
        if let Some(mut connection) = self.connection.take()
            && let Ok(replies) = send(&mut connection, batch)
            && !replies.iter().any(is_logged_out)
        {
            self.connection = Some(connection);
            return Ok(replies);
        }
        let (Opened { connection, replies, .. }, _) = self.open(batch)?;
        self.connection = Some(connection);
        Ok(replies)
    }

    pub(super) fn close(&mut self) {
        self.connection = None;
    }

    /// Opens a connection for the caller, and sends `batch`. It also returns the client whose login
    /// was accepted.
    pub(super) fn open(&self, batch: &Batch) -> Result<(Opened, Client), BackendError> {
        loop {
            let (sentinel, issued) = self.login.client_blocking(&self.sentinel.client)?;
            match self.sentinel.open(&sentinel, batch, self.timeout) {
                Ok(opened) => {
                    self.login.on_accepted();
                    return Ok((opened, sentinel));
                }
                Err(error) => self.login.on_failed(self.login.explain(error), issued.as_ref())?,
            }
        }
    }
}

pub(super) fn send(connection: &mut Connection, batch: &Batch) -> RedisResult<Vec<Reply>> {
    let commands = pipeline(batch).get_packed_pipeline();
    Ok(connection.req_packed_commands(&commands, 0, batch.len())?.into_iter().map(reply).collect())
}
