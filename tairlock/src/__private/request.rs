//! The lock of a request, for the web integrations: work runs under a guard as a body runs under the attribute.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::{Context, Poll},
    time::Duration,
};

use tairlock_core::options::UNATTENDED_LIMIT;
pub use tairlock_core::{
    scope::{
        cancellation::{DropCause, poll_or_drop},
        reentrancy::HeldScope,
    },
    telemetry::misuse::{log_blocked_request, log_failed_request},
};

use super::held::HeldLocks;
use crate::{Error, Lock, LockGuard};

/// Runs `work` in the scope of the lock, so that a nested acquire of it does not wait for itself.
///
/// With `cancels_work`, `work` is dropped at its current await when the lease is lost.
///
/// # Errors
/// [`Error::Lost`] if `work` was dropped. [`Error::Closed`] if it did not start.
pub async fn run_held<F: Future>(
    guard: &LockGuard,
    cancels_work: bool,
    work: F,
) -> Result<F::Output, Error> {
    if !cancels_work {
        guard.lease().keep_key()?;
    }
    let mut watch = None;
    let mut work = pin!(Some(work));
    poll_fn(|cx| {
        let end = |cx: &mut Context<'_>| match cancels_work {
            true => guard.poll_lost(&mut watch, cx),
            false => Poll::Pending,
        };
        poll_or_drop(HeldLocks::enter(guard), end, work.as_mut(), cx)
    })
    .await
}

/// Releases the lock, and waits until it is free.
///
/// # Errors
/// [`Error::Lost`] if the lease had ended before.
pub async fn release_checked(guard: LockGuard) -> Result<(), Error> {
    HeldLocks::release_checked(guard).await.map_or(Ok(()), Err)
}

/// Returns how long work under `lock` may stall; `None` if its `max_hold` limits it instead.
///
/// A client that stops sending or reading would otherwise hold the lock for as long as its
/// connection lives.
#[must_use]
pub fn stall_limit(lock: &Lock) -> Option<Duration> {
    lock.request.as_ref().ok()?.stall_limit(UNATTENDED_LIMIT)
}

/// Keeps the usual wait of `lock` inside an idempotent request, because its failure counts as not executed.
pub fn with_usual_wait(lock: Lock) -> Lock {
    lock.map_options(|options| tairlock_core::options::LockOptions {
        has_default_wait: false,
        ..options
    })
}

/// Lets renewals raise the TTL of `lock` as they raise the default, although it has been set.
pub fn with_growing_ttl(lock: Lock) -> Lock {
    lock.map_options(|options| tairlock_core::options::LockOptions {
        has_default_ttl: true,
        ..options
    })
}

/// Returns the name of `lock`. A lock whose key or setter has failed has lost its name.
#[must_use]
pub fn name_of(lock: &Lock) -> Option<&'static str> {
    lock.request.as_ref().ok()?.name
}
