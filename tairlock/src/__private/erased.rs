//! The locks of one call behind a pointer, from their acquisition to their release.
//!
//! A caller's future would otherwise contain the types of all requests. The compiler proves `Send` along each path of
//! nested types, up to a depth of 128, and would meet those requests again below every function.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use pin_project_lite::pin_project;
use tairlock_core::scope::reentrancy::HeldScope;

use super::held::{Acquirable, HeldLocks};
use crate::Error;

const OUT_OF_ORDER: &str = "locks are acquired, held, and released, in this order";

/// The locks of one call. Each method belongs to one phase: acquire, then hold, then release.
pub(super) trait ErasedLocks<V>: Send {
    /// Acquires the locks. Is ready with the body's view of the leases.
    fn poll_acquire(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<V, Error>>;

    /// Is ready when a lock is lost, with the error for the caller.
    fn poll_lost(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Error>;

    /// Marks that the body is polled under these locks until the scope is dropped.
    fn enter(&self) -> HeldScope;

    /// Sets whether a drop leaves the exclusive locks busy for a moment.
    fn linger_on_drop(&self, lingers: bool);

    /// Releases the locks. Is ready with the error of a loss, if a lock was lost before.
    fn poll_release(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Error>>;
}

/// The locks of one call, in the one allocation that an annotated function adds.
pub(super) type BoxedLocks<V> = Pin<Box<dyn ErasedLocks<V>>>;

/// Returns the locks of a call, which its first poll begins to acquire.
pub(super) fn erase<L: Acquirable + 'static>(lock: L) -> BoxedLocks<L::View> {
    let acquiring = lock.acquire_locks();
    let release = <L::Held as HeldLocks>::release_checked;
    Box::pin(CallLocks { phase: Phase::Acquiring { acquiring }, release })
}

pin_project! {
    struct CallLocks<H: HeldLocks, A, R, S> {
        #[pin]
        phase: Phase<H, A, R>,
        release: S,
    }
}

pin_project! {
    #[project = PhaseView]
    #[project_ref = PhaseRef]
    #[project_replace = PhaseTaken]
    enum Phase<H: HeldLocks, A, R> {
        Acquiring { #[pin] acquiring: A },
        Held { watch: H::LossWatch, held: H },
        Releasing { #[pin] releasing: R },
        Finished,
    }
}

impl<H, A, R, S> ErasedLocks<H::View> for CallLocks<H, A, R, S>
where
    H: HeldLocks,
    A: Future<Output = Result<H, Error>> + Send,
    R: Future<Output = Option<Error>> + Send,
    S: Fn(H) -> R + Send,
{
    fn poll_acquire(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<H::View, Error>> {
        let mut phase = self.project().phase;
        let PhaseView::Acquiring { acquiring } = phase.as_mut().project() else {
            unreachable!("{OUT_OF_ORDER}")
        };
        let acquired = ready!(acquiring.poll(cx));
        phase.set(Phase::Finished);
        Poll::Ready(acquired.map(|held| {
            let view = held.lease_view();
            phase.set(Phase::Held { watch: H::LossWatch::default(), held });
            view
        }))
    }

    fn poll_lost(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Error> {
        match self.project().phase.project() {
            PhaseView::Held { watch, held } => held.poll_lost(watch, cx),
            _ => unreachable!("{OUT_OF_ORDER}"),
        }
    }

    fn enter(&self) -> HeldScope {
        match &self.phase {
            Phase::Held { held, .. } => held.enter(),
            _ => unreachable!("{OUT_OF_ORDER}"),
        }
    }

    fn linger_on_drop(&self, lingers: bool) {
        match &self.phase {
            Phase::Held { held, .. } => held.linger_on_drop(lingers),
            _ => unreachable!("{OUT_OF_ORDER}"),
        }
    }

    fn poll_release(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Error>> {
        let mut this = self.project();
        if let PhaseView::Held { .. } = this.phase.as_mut().project()
            && let PhaseTaken::Held { held, .. } =
                this.phase.as_mut().project_replace(Phase::Finished)
        {
            this.phase.set(Phase::Releasing { releasing: (this.release)(held) });
        }
        let PhaseView::Releasing { releasing } = this.phase.as_mut().project() else {
            unreachable!("{OUT_OF_ORDER}")
        };
        let lost = ready!(releasing.poll(cx));
        this.phase.set(Phase::Finished);
        Poll::Ready(lost)
    }
}
