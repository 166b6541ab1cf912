//! [`RunLimit`]: how long a run may go on without its caller, as its start reports it.

use std::{cell::RefCell, time::Duration};

use crate::{Lease, once::Rerun, options::UNATTENDED_LIMIT, time::Timestamp};

thread_local! {
    /// It is `Some(None)` while a call is polled whose own run has yet to begin.
    static BEGUN: RefCell<Option<Option<RunLimit>>> = const { RefCell::new(None) };
}

/// The options of a run that limit its time without a caller.
#[derive(Debug)]
pub struct RunLimit {
    /// The lease of the run.
    pub lease: Lease,
    rerun: Rerun,
    began: Timestamp,
}

impl RunLimit {
    /// Reports that a run has begun under `lease`.
    pub(crate) fn report(lease: &Lease, rerun: Rerun) {
        _ = BEGUN.try_with(|begun| {
            if let Some(own @ None) = &mut *begun.borrow_mut() {
                *own = Some(Self { lease: lease.clone(), rerun, began: lease.clock().now() });
            }
        });
    }

    /// Runs one `poll` of a function with `#[run_once]`. Also returns its run, if that has begun.
    ///
    /// Locks may stand above that attribute, so the call that outlives its caller need not be the run.
    pub fn watch<T>(poll: impl FnOnce() -> T) -> (T, Option<Self>) {
        struct Restore(Option<Option<RunLimit>>);
        impl Drop for Restore {
            fn drop(&mut self) {
                drop(BEGUN.replace(self.0.take()));
            }
        }
        let _restore = Restore(BEGUN.replace(Some(None)));
        (poll(), BEGUN.take().flatten())
    }

    /// Returns the time that the run has from now on. If it `yields`, that ends when another caller
    /// may run it again.
    #[must_use]
    pub fn time(&self, yields: bool) -> Duration {
        let limit = self.lease.rest_of_max_hold().unwrap_or(UNATTENDED_LIMIT);
        match self.rerun {
            Rerun::AtOnce if yields => Duration::ZERO,
            Rerun::After(age) if yields => {
                limit.min((self.began + age).since(self.lease.clock().now()))
            }
            _ => limit,
        }
    }
}
