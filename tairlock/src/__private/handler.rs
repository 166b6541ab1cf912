//! Tells an idempotency layer that the attribute on a web handler did not get its lock, so that nothing was done.
//!
//! The error alone does not say so: a handler that charges a card and then calls an annotated function fails with the
//! same one, and must not run again. So the failure counts only if all of this holds:
//!
//! - The function has the signature of a handler. The attribute then wraps its lock in [`handler_lock`].
//! - It is the first such function, and is reached in the first poll of the request: nothing was awaited before it.
//! - The request ends in the poll in which the acquire failed: nothing was awaited after it.
//!
//! Any other lock that stays busy blocks its request until a person acts, so it waits longer.

use std::{
    future::{Future, poll_fn},
    pin::pin,
};

use tairlock_core::scope::request::Stage;

use super::held::Acquirable;
use crate::Error;

/// Runs the work of a request. Also returns whether it ended because its handler's attribute did not get the lock.
pub async fn watch_handler<F: Future>(work: F) -> (F::Output, bool) {
    let (mut work, mut stage) = (pin!(work), Stage::BeforeHandler);
    poll_fn(|cx| {
        let stage = std::mem::replace(&mut stage, Stage::Begun);
        let (output, stage) = stage.during(|| work.as_mut().poll(cx));
        output.map(|output| (output, stage == Stage::NotAcquired))
    })
    .await
}

/// The outermost lock of a function with the signature of a web handler.
#[derive(Debug)]
pub struct HandlerLock<L>(L);

/// Marks `lock` as that of a web handler.
pub const fn handler_lock<L>(lock: L) -> HandlerLock<L> {
    HandlerLock(lock)
}

impl<L: Acquirable + Send> Acquirable for HandlerLock<L> {
    type Held = L::Held;
    type View = L::View;

    async fn acquire_locks(self) -> Result<L::Held, Error> {
        let is_first = Stage::current() == Stage::BeforeHandler;
        if is_first { Stage::OwnLock } else { Stage::Begun }.enter();
        let acquired = self.0.acquire_locks().await;
        if is_first && acquired.is_err() { Stage::NotAcquired } else { Stage::Begun }.enter();
        acquired
    }
}
