//! [`WatchedGuard`]: a lock of a web request, with the two reasons to end the work under it.

use std::{
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use event_listener::EventListener;
use tairlock_core::{
    lease::expiry::Alarm,
    scope::reentrancy::{HeldScope, enter},
    telemetry::misuse::log_stalled_request,
};

use super::held::HeldLocks;
use crate::{Error, LockGuard, LossReason};

/// A guard whose work ends when the lease is lost, or when the work has stalled.
///
/// The limit is not the lease's, so the lock lasts for as long as any part of the work has the guard.
#[derive(Debug)]
pub struct WatchedGuard {
    guard: Arc<LockGuard>,
    loss: Option<EventListener>,
    stall: Option<Alarm>,
}

impl WatchedGuard {
    /// Watches `guard`, whose work has stalled after `limit`.
    #[must_use]
    pub fn new(guard: Arc<LockGuard>, limit: Option<Duration>) -> Self {
        let stall = limit.map(|limit| Alarm::new(guard.lease(), limit));
        Self { guard, loss: None, stall }
    }

    /// Returns the guard.
    #[must_use]
    pub const fn guard(&self) -> &Arc<LockGuard> {
        &self.guard
    }

    /// Marks that work is polled under `guards` until the scope is dropped.
    pub fn enter(guards: &[Self]) -> HeldScope {
        enter(guards.iter().map(|watched| watched.guard.held()))
    }

    /// Returns the error of a lease that has ended.
    #[must_use]
    pub fn loss(&self) -> Option<Error> {
        let lease = self.guard.lease();
        lease.holder_state().loss_after(None).map(|reason| lease.loss_error(reason))
    }

    /// Is ready when the lease is lost.
    pub fn poll_lost(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        self.guard.poll_lost(&mut self.loss, cx)
    }

    /// Is ready when the work has stalled.
    pub fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        let Some(stall) = &mut self.stall else { return Poll::Pending };
        ready!(stall.poll(cx));
        self.stall = None;
        log_stalled_request(self.guard.key());
        Poll::Ready(self.guard.lease().loss_error(LossReason::MaxHold))
    }

    /// Records that the work has made progress.
    pub fn on_progress(&mut self) {
        self.stall.iter_mut().for_each(Alarm::restart);
    }

    /// Leaves an exclusive lock busy for a moment, because its work is cut off.
    pub fn linger(&self) {
        self.guard.0.linger_at_end();
    }
}

impl Drop for WatchedGuard {
    fn drop(&mut self) {
        // The watch of a shared lease is that of the enclosing call.
        if !self.guard.is_shared() {
            self.guard.lease().unwatch();
        }
    }
}
