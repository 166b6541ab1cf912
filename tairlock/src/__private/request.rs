//! The lock of a request, for the web integrations: work runs under a guard as a body runs under the attribute.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

pub use tairlock_core::{scope::cancellation::DropCause, telemetry::misuse::log_failed_request};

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
        let _scope = HeldLocks::enter(guard);
        // The loss is polled first: no work goes on under a lock that another client may hold.
        if cancels_work && let Poll::Ready(error) = guard.poll_lost(&mut watch, cx) {
            DropCause::LostLease.during(|| work.set(None));
            return Poll::Ready(Err(error));
        }
        work.as_mut().as_pin_mut().map_or(Poll::Pending, |work| work.poll(cx).map(Ok))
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
#[must_use]
pub fn stall_limit(lock: &Lock, default: Duration) -> Option<Duration> {
    lock.request.as_ref().ok()?.stall_limit(default)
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
