//! The requests about a lock that need no lease: its holders and waiters, their removal, and the number of its permits.

use std::sync::Arc;

use super::client::ClientCore;
use crate::{
    Confirm, Error, Holder, Holders, Key, LockSnapshot, Operation, Token,
    lease::holders::on_resized,
    op::{Op, Patience, Response},
    options::LockOptions,
    proto::confirm::too_few_copies,
    value::DEFAULT_TIMEOUT,
};

/// Returns the holder of the lock `key`.
///
/// # Errors
/// As `Client::inspect`.
pub async fn holder(client: &ClientCore, key: Key) -> Result<Option<Holder>, Error> {
    let reply = client.request(Op::Inspect(key.clone()), true).await?;
    Holder::from_reply(key, Operation::Inspect, reply, |token| client.owns(token))
}

/// Returns the holders of a lock with permits.
///
/// # Errors
/// As `Semaphore::holders`.
pub async fn holders(client: &ClientCore, options: &LockOptions) -> Result<Holders, Error> {
    let reply = client.request(Op::Inspect(options.key.clone()), true).await?;
    Holders::from_reply(options, reply, |token| client.owns(token))
}

/// Returns the holders and the waiters of the lock `key`.
///
/// # Errors
/// As `Client::status`.
pub async fn status(client: &ClientCore, key: Key) -> Result<LockSnapshot, Error> {
    let queue = client.request(Op::ListWaiters(key.clone()), true).await?;
    let lock = client.request(Op::Inspect(key.clone()), true).await?;
    LockSnapshot::from_replies(key, queue, lock, |token| client.owns(token))
}

/// Returns the length of the server's queue for the lock `key`.
///
/// # Errors
/// As `Client::waiters`.
pub async fn waiters(client: &ClientCore, key: Key) -> Result<u64, Error> {
    let reply = client.request(Op::CountWaiters(key.clone()), true).await?;
    let (key, operation) = (Some(key), Operation::Inspect);
    reply.and_then(Response::into_waiters).map_err(|error| Error::Backend { key, operation, error })
}

/// Sets the number of permits of a semaphore.
///
/// # Errors
/// As `Semaphore::resize`.
pub async fn resize(
    client: &Arc<ClientCore>,
    options: &LockOptions,
    permits: u32,
) -> Result<(), Error> {
    let state = &client.state;
    // A semaphore's own `confirm` is about its grants, so it counts here only if it opts out.
    let own = (state.confirm.is_some() && options.confirm.is_none()).then(Confirm::none);
    let confirm = client.confirmation([(&options.key, own)]);
    let op = Op::Resize { key: options.key.clone(), permits };
    let op = op.confirmed(confirm.map(|it| it.confirm), state.timeouts.response);
    let (caller, now) = (Arc::default(), state.clock.now());
    let op = op.patient(|confirm| Patience::new(confirm, &caller, now + DEFAULT_TIMEOUT, now));
    // After a second attempt had succeeded, the first could still undo the next resize.
    let reply = match client.request(op, false).await? {
        Ok(Response::NotReplicated { acked, required, cause, .. }) => {
            Err(too_few_copies(acked, required, cause).into_ambiguous())
        }
        reply => reply,
    };
    on_resized(options, reply)
}

/// Releases the lock `key` of `holder` alone, and returns whether it still held it.
///
/// # Errors
/// As `Client::force_release_holder`.
pub async fn force_release_holder(
    client: &ClientCore,
    key: Key,
    holder: &Holder,
) -> Result<bool, Error> {
    // Not repeated after a lost reply: the second one would deny a release that the first one has made.
    let reply = client.request(holder.release_op(key.clone()), false).await?;
    let was_held = holder.on_released(key.clone(), reply, |token| forget(client, token));
    client.state.keys.on_changed(&key);
    was_held
}

/// Releases the lock `key` of any holder, and returns that holder.
///
/// # Errors
/// As `Client::force_release`.
pub async fn force_release(client: &ClientCore, key: Key) -> Result<Option<Holder>, Error> {
    // The child of a fork counts as closed, and may have inherited the manager's mutex in its locked state.
    if client.state.is_closed() {
        return Err(Error::Closed);
    }
    // The holder may notice its loss before the reply arrives, and the client then no longer knows its token.
    let held = client.lease_worker.with_manager(|manager| manager.tokens_of(&key));
    // Not idempotent: a second one could release the lock of the next holder.
    let mut reply = client.request(Op::ForceRelease(key.clone()), false).await?;
    if let Err(error) = &mut reply {
        error.is_final = error.is_ambiguous();
    }
    let holder = Holder::from_reply(key.clone(), Operation::ForceRelease, reply, |token| {
        forget(client, token) || held.contains(token)
    });
    client.state.keys.on_changed(&key);
    holder
}

/// Ends the lease of a `token` that was released by force, and returns whether it was this client's.
fn forget(client: &ClientCore, token: &Token) -> bool {
    client.lease_worker.with_manager(|manager| manager.on_force_released(token))
}
