//! The watch of a lease by its holder's task, which is cancelled when the lease is lost, or released by another task.

use std::task::{Context, Poll};

use event_listener::EventListener;

use super::{Lease, LeaseInner, state::LossReason};

impl Lease {
    /// Polls for the loss, for the holder's task: without a listener, which would be an allocation.
    #[doc(hidden)]
    pub fn watch(&self, cx: &mut Context<'_>) -> Poll<LossReason> {
        self.0.holder.poll(cx, |cx| self.poll_holder(cx))
    }

    /// Polls as [`Lease::watch`] does, for any number of tasks. The caller keeps `registration` between polls.
    #[doc(hidden)]
    pub fn watch_shared(
        &self,
        registration: &mut Option<EventListener>,
        cx: &mut Context<'_>,
    ) -> Poll<LossReason> {
        self.lock().usage.announces_release = true;
        _ = self.poll_lost(registration, cx);
        self.holder_state().loss_after(None).map_or(Poll::Pending, Poll::Ready)
    }

    /// Ends the watch of the holder's task, which has released the lock.
    #[doc(hidden)]
    pub fn end_watch(&self) {
        self.0.holder.rest();
    }

    /// Ends the watch of the holder's task, whose body has ended before the lease. A later loss
    /// would wake a watch that nobody polls, and a test's clock would wait for it.
    #[doc(hidden)]
    pub fn unwatch(&self) {
        let waker = self.lock().waker.take();
        drop(waker);
        self.end_watch();
    }

    fn poll_holder(&self, cx: &Context<'_>) -> Poll<LossReason> {
        if let Some(reason) = self.holder_state().loss_after(None) {
            return Poll::Ready(reason);
        }
        let is_watched = |this: &LeaseInner| {
            this.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker()))
        };
        if is_watched(&self.lock()) {
            return Poll::Pending;
        }
        // Wakers are the executor's code: they are cloned and dropped without the lock.
        let waker = cx.waker().clone();
        let mut this = self.lock();
        if let Some(reason) = this.holder_state().loss_after(None) {
            return Poll::Ready(reason);
        }
        let previous = this.waker.replace(waker);
        drop(this);
        drop(previous);
        Poll::Pending
    }
}
