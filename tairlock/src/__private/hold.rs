//! The future of a body under a lock: acquires, runs the body, releases.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use pin_project_lite::pin_project;
use tairlock_core::{
    macro_support::failure::FailurePolicy,
    scope::cancellation::{DropCause, poll_held},
};

use super::{
    erased::{BoxedLocks, erase},
    held::Acquirable,
};
use crate::Error;

/// Runs `body` under `lock`. `policy` decides what to return if the lock is not acquired or is lost.
///
/// The function is no `async fn`, which would store the body's arguments three times; this future stores them once.
pub fn hold<L, T, O, F, Fut>(
    lock: L,
    policy: FailurePolicy<T, O>,
    body: F,
) -> HoldFuture<T, O, F, Fut, L::View>
where
    L: Acquirable + 'static,
    O: FnOnce(Error) -> T,
    F: FnOnce(L::View) -> Fut,
    Fut: Future<Output = T>,
{
    let Call { body, locks, policy } = call(lock, policy, body);
    HoldFuture::Acquiring { body, locks, policy }
}

/// As [`hold`], for a function that returns the future. Its first poll runs `begin`, which makes the lock.
pub fn hold_deferred<T, O, F, Fut, V, S>(begin: S) -> HoldFuture<T, O, F, Fut, V, S>
where
    O: FnOnce(Error) -> T,
    F: FnOnce(V) -> Fut,
    Fut: Future<Output = T>,
    S: FnOnce() -> Call<T, O, F, V>,
{
    HoldFuture::Deferred { begin }
}

/// A body, the locks to acquire for it, and what to return without them.
pub struct Call<T, O, F, V> {
    // In this order: the body is dropped before the locks.
    body: F,
    locks: BoxedLocks<V>,
    policy: FailurePolicy<T, O>,
}

/// Returns the call of `body` under `lock`.
pub fn call<L, T, O, F, Fut>(
    lock: L,
    policy: FailurePolicy<T, O>,
    body: F,
) -> Call<T, O, F, L::View>
where
    L: Acquirable + 'static,
    O: FnOnce(Error) -> T,
    F: FnOnce(L::View) -> Fut,
    Fut: Future<Output = T>,
{
    Call { body, locks: erase(lock), policy }
}

pin_project! {
    /// The future of a body under a lock.
    ///
    /// The future is one named type: each type around the body's future adds to the depth at which the compiler proves `Send`.
    #[project = HoldView]
    #[project_replace = HoldTaken]
    pub enum HoldFuture<T, O, F, Fut, V, S = fn() -> Call<T, O, F, V>> {
        Deferred { begin: S },
        // In this order: the body is dropped before the locks.
        Acquiring { body: F, locks: BoxedLocks<V>, policy: FailurePolicy<T, O> },
        Running { #[pin] body: Fut, locks: BoxedLocks<V>, policy: FailurePolicy<T, O> },
        Releasing { output: T, locks: BoxedLocks<V>, policy: FailurePolicy<T, O>, is_final: bool },
        Finished,
    }
}

// In a debug build, every temporary has a place of its own in the stack frame. The body is polled
// above the frame of `poll`, so temporaries that are as large as the body belong into these.
impl<T, O, F, Fut, V, S> HoldFuture<T, O, F, Fut, V, S> {
    fn take(self: Pin<&mut Self>) -> HoldTaken<T, O, F, Fut, V, S> {
        self.project_replace(Self::Finished)
    }

    fn put(mut self: Pin<&mut Self>, phase: impl FnOnce() -> Self) {
        self.set(phase());
    }

    /// Drops the body after a loss, and returns the result of the call. Its other locks linger.
    fn lose(self: Pin<&mut Self>, error: Error) -> T
    where
        O: FnOnce(Error) -> T,
    {
        let policy = DropCause::LostLease.during(|| match self.take() {
            HoldTaken::Running { policy, .. } => policy,
            _ => unreachable!("only a body can be dropped"),
        });
        policy.not_acquired(error)
    }
}

impl<T, O, F, Fut, V, S> Future for HoldFuture<T, O, F, Fut, V, S>
where
    S: FnOnce() -> Call<T, O, F, V>,
    O: FnOnce(Error) -> T,
    F: FnOnce(V) -> Fut,
    Fut: Future<Output = T>,
{
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        const UNCHANGED: &str = "the phase has not changed since it was matched";
        loop {
            match self.as_mut().project() {
                HoldView::Deferred { .. } => {
                    let HoldTaken::Deferred { begin } = self.as_mut().take() else {
                        unreachable!("{UNCHANGED}")
                    };
                    let Call { body, locks, policy } = begin();
                    self.as_mut().put(|| Self::Acquiring { body, locks, policy });
                }
                HoldView::Acquiring { locks, .. } => {
                    let acquired = ready!(locks.as_mut().poll_acquire(cx));
                    let HoldTaken::Acquiring { body, locks, policy } = self.as_mut().take() else {
                        unreachable!("{UNCHANGED}")
                    };
                    let acquired = acquired.and_then(|view| {
                        if !policy.cancels_body() {
                            locks.enter().keep_keys()?;
                        }
                        Ok(view)
                    });
                    match acquired {
                        Ok(view) => {
                            self.as_mut().put(|| Self::Running { body: body(view), locks, policy });
                        }
                        Err(error) => {
                            drop(body);
                            return Poll::Ready(policy.not_acquired(error));
                        }
                    }
                }
                HoldView::Running { body, locks, policy } => {
                    let scope = locks.enter();
                    policy.on_enter(&scope);
                    // A body that ends or panics in this poll is not cancelled.
                    locks.linger_on_drop(false);
                    let end = |cx: &mut Context<'_>| match policy.cancels_body() {
                        true => locks.as_mut().poll_lost(cx),
                        false => Poll::Pending,
                    };
                    let output = match poll_held(scope, end, body, cx) {
                        Poll::Ready(Ok(output)) => output,
                        Poll::Ready(Err(error)) => return Poll::Ready(self.lose(error)),
                        Poll::Pending => {
                            locks.linger_on_drop(policy.lingers());
                            return Poll::Pending;
                        }
                    };
                    let is_final = policy.on_body_end(|| locks.as_mut().poll_lost(cx).is_pending());
                    let HoldTaken::Running { locks, policy, .. } = self.as_mut().take() else {
                        unreachable!("{UNCHANGED}")
                    };
                    self.as_mut().put(|| Self::Releasing { output, locks, policy, is_final });
                }
                HoldView::Releasing { locks, policy, is_final, .. } => {
                    let lost = match locks.as_mut().poll_release(cx) {
                        Poll::Ready(lost) => lost,
                        Poll::Pending if *is_final && policy.is_cancelled() => None,
                        Poll::Pending => return Poll::Pending,
                    };
                    let HoldTaken::Releasing { output, policy, .. } = self.as_mut().take() else {
                        unreachable!("{UNCHANGED}")
                    };
                    return Poll::Ready(match lost {
                        Some(error) => policy.lease_lost(output, error),
                        None => output,
                    });
                }
                HoldView::Finished => unreachable!("a future is not polled after it is ready"),
            }
        }
    }
}

impl<T, O, F, V> fmt::Debug for Call<T, O, F, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").finish_non_exhaustive()
    }
}

impl<T, O, F, Fut, V, S> fmt::Debug for HoldFuture<T, O, F, Fut, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HoldFuture").finish_non_exhaustive()
    }
}
