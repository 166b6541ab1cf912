//! The health check: a lock that is acquired and released on each server that grants locks.
//!
//! A read proves too little, because a replica, a full server and one that lacks replicas all answer reads. The check sends bare
//! operations, so it has no lease, and it appears in no span or metric of the program's locks.

use std::{pin::pin, time::Duration};

use super::{
    client::ClientCore, concurrent::join_all, io::BoxFuture, io::before, tracked::Tracked,
};
use crate::{
    BackendError, BackendErrorKind, ConfigError, Error, Key, Operation, Ttl,
    client::state::ClientState,
    error::shortfall::Shortfall,
    key::slot::{slot, tag_of_slot},
    op::{Op, Response},
    proto::Replication,
    telemetry::periodic::HealthCount,
    time::Timestamp,
};

/// Checks within `timeout` that `client` can acquire and release a lock.
///
/// # Errors
/// As `Client::check_health`.
pub async fn check_health(client: &ClientCore, timeout: Duration) -> Result<(), Error> {
    if timeout.is_zero() {
        return Err(ConfigError::setting(
            "the timeout of the health check is zero; pass a longer one",
        )
        .into());
    }
    check_open(client)?;
    let mut count = HealthCount::begin();
    let failed = |error| Error::Backend { key: None, operation: Operation::Acquire, error };
    client.io.check_executor().map_err(failed)?;
    let clock = &client.state.clock;
    let deadline = clock.now() + timeout;
    // Each request has a timeout too, but a wait for replicas or for a pooled connection can outlast it.
    let probing = pin!(probe_all(client, deadline));
    let bounded = before(probing, || client.io.sleep_until_on(clock, deadline));
    let checked = Tracked::new(clock, bounded).await.unwrap_or_else(|| Err(failed(late(client))));
    let checked = check_open(client).and(checked);
    count.on_result(&checked);
    checked
}

fn check_open(client: &ClientCore) -> Result<(), Error> {
    if client.state.is_shutting_down() { Err(Error::Closed) } else { Ok(()) }
}

async fn probe_all(client: &ClientCore, deadline: Timestamp) -> Result<(), Error> {
    // A client of a cluster that has not connected yet learns the primaries from this first request.
    if client.backend.primary_slots().is_empty() {
        probe(client, probe_key(&client.state, None)?, deadline).await?;
    }
    let mut keys = Vec::new();
    for served in client.backend.primary_slots() {
        keys.push(probe_key(&client.state, Some(served))?);
    }
    // A hash tag in the prefix puts all of the client's keys into one slot.
    keys.dedup_by_key(|key| slot(key.as_bytes()));
    let probes: Vec<_> = keys
        .into_iter()
        .map(|key| Box::pin(probe(client, key, deadline)) as BoxFuture<'_, _>)
        .collect();
    join_all(probes).await.into_iter().collect()
}

/// Returns a key that no other check uses. It is in `slot`, unless the client's prefix decides the slot.
pub(super) fn probe_key(state: &ClientState, slot: Option<u16>) -> Result<Key, Error> {
    let tag = slot.map(|slot| format!("{{{}}}", tag_of_slot(slot))).unwrap_or_default();
    state.key(format!("tairlock:probe:{tag}{:016x}", state.next_seed()).as_bytes())
}

async fn probe(client: &ClientCore, key: Key, deadline: Timestamp) -> Result<(), Error> {
    let (state, token) = (&client.state, client.state.next_token(None));
    let failed = |operation, error: BackendError| match error.kind() {
        BackendErrorKind::NoQuorum => Error::NoQuorum { key: key.clone(), error },
        _ => {
            let node = client.backend.node_of(&key);
            let server = node.map_or_else(|| client.backend.address(), |node| node.to_string());
            Error::Backend { key: Some(key.clone()), operation, error: error.at_address(&server) }
        }
    };
    let acquire = Op::Acquire { key: key.clone(), token: token.clone(), ttl: Ttl::DEFAULT };
    // A pause ends by itself, and would make every instance unready at once.
    let may_pause = client.backend.replication(Some(&key)) == Replication::Replicated;
    let confirm = state.confirm.filter(|it| !(it.is_automatic() && may_pause));
    let acquire = acquire.confirmed(confirm, state.timeouts.response);
    match send(client, acquire, deadline).await {
        Ok(
            Response::Granted
            | Response::AlreadyHeld
            | Response::NotReplicated { cause: Shortfall::Pause(_), .. },
        ) => {}
        Ok(Response::NotReplicated { acked, required, cause, .. }) => {
            return Err(cause.error(&key, acked, required));
        }
        Ok(_) => {
            let text = "the server did not grant a free lock";
            let error = BackendError::new(BackendErrorKind::UnexpectedReply, text)
                .with_hint("run `doctor`");
            return Err(failed(Operation::Acquire, error));
        }
        // A real acquire waits for the end of a new client's watch.
        Err(error) if error.watch().is_some() => {}
        Err(error) => return Err(failed(Operation::Acquire, error)),
    }
    // Any response will do: a release that is repeated after a lost reply finds no key.
    let released = send(client, Op::Release { key: key.clone(), token }, deadline).await;
    released.map(drop).map_err(|error| failed(Operation::Release, error))
}

/// Sends `op`. A blocking client reads its socket on the caller's thread, so only this timeout can end its wait.
async fn send(client: &ClientCore, op: Op, deadline: Timestamp) -> Result<Response, BackendError> {
    let remaining = deadline.since(client.state.clock.now());
    if remaining.is_zero() {
        return Err(late(client));
    }
    let timeout = op.total_timeout(client.state.timeouts.response).min(remaining);
    Response::split(client.sender().request(op, timeout, true).await).0
}

fn late(client: &ClientCore) -> BackendError {
    let text = "the health check did not end within its timeout";
    BackendError::new(BackendErrorKind::Timeout, text).at_address(&client.backend.address())
}
