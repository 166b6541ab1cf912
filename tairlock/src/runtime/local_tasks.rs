//! A `LocalSet` for a body that has lost its caller, so that `spawn_local` goes on working in it.
//!
//! A handler of actix debits an account, its client resets the connection, and the body moves to a
//! plain task of the worker. There `rt::spawn` would panic before the credit. The body cannot join
//! the worker's own set, because tokio tells only by a panic whether a thread has one.

use std::{
    cell::RefCell,
    collections::HashMap,
    future::poll_fn,
    panic::AssertUnwindSafe,
    task::{Context, Poll},
};

use futures_util::{FutureExt as _, future::FusedFuture};
use tairlock_core::{driver::BoxFuture, scope::cancellation::DropCause};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::{self, LocalSet},
};

thread_local! {
    /// The sets that have tasks, by the task that polls them. That one must be `Send`, and a set is not.
    static SETS: RefCell<HashMap<task::Id, Unfinished>> = RefCell::default();
}

/// Runs `body` in `runtime`. If that has a single thread, the body can spawn local tasks.
pub(super) fn spawn(runtime: &Handle, body: BoxFuture<'static, ()>) {
    if runtime.runtime_flavor() != RuntimeFlavor::CurrentThread {
        return drop(runtime.spawn(body));
    }
    runtime.spawn(async move {
        let tasks = LocalTasks(task::id());
        // Local tasks outlive a body that panics. The panic hook has reported it.
        let mut body = AssertUnwindSafe(body).catch_unwind().fuse();
        poll_fn(|cx| tasks.poll_with(&mut body, cx)).await;
    });
}

/// The local tasks of one body. They are dropped with this, at the end of the runtime.
struct LocalTasks(task::Id);

impl LocalTasks {
    /// Polls `body` and the tasks, and is ready when all have ended.
    fn poll_with(&self, body: &mut (impl FusedFuture + Unpin), cx: &mut Context<'_>) -> Poll<()> {
        let mut set = self.take().and_then(|mut it| it.0.take()).unwrap_or_default();
        if !body.is_terminated() {
            let _entered = set.enter();
            _ = body.poll_unpin(cx);
        }
        if set.poll_unpin(cx).is_pending() {
            SETS.with_borrow_mut(|sets| sets.insert(self.0, Unfinished(Some(set))));
            return Poll::Pending;
        }
        if body.is_terminated() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn take(&self) -> Option<Unfinished> {
        SETS.try_with(|sets| sets.borrow_mut().remove(&self.0)).ok()?
    }
}

impl Drop for LocalTasks {
    fn drop(&mut self) {
        drop(self.take());
    }
}

/// A set whose tasks have not ended. Only the end of its runtime or of its thread drops it.
struct Unfinished(Option<LocalSet>);

impl Drop for Unfinished {
    fn drop(&mut self) {
        // A task has sent a write under a guard of its own. After a release, the next holder would
        // read before that write commits.
        DropCause::RuntimeEnd.during(|| self.0 = None);
    }
}
