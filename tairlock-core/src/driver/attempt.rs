//! [`SharedAttempt`]: an attempt that many callers need at the same time, and whose outcome all of them get.

use std::sync::{Arc, OnceLock};

use event_listener::{Event, EventListener};

use crate::{
    BackendError, BackendErrorKind,
    sync::{Mutex, lock_ignoring_poison},
};

/// An attempt to connect, or to fetch a slot map: at most one at a time.
///
/// The first caller gets an [`AttemptLead`], which something must run that depends on no caller. All callers get an
/// [`AttemptOutcome`], and each waits for it as long as it wants to.
#[derive(Debug)]
pub struct SharedAttempt<T>(Mutex<Option<Arc<Attempt<T>>>>);

#[derive(Debug)]
struct Attempt<T> {
    outcome: OnceLock<Result<T, BackendError>>,
    finished: Event,
}

/// The duty to finish an attempt. Dropped before that, it ends the attempt with an error.
#[derive(Debug)]
pub struct AttemptLead<T> {
    shared: Arc<SharedAttempt<T>>,
    attempt: Arc<Attempt<T>>,
}

/// The outcome of an attempt, once it is there.
#[derive(Debug)]
pub struct AttemptOutcome<T>(Arc<Attempt<T>>);

impl<T> Default for SharedAttempt<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> SharedAttempt<T> {
    /// Joins the attempt under way. If there is none, begins one, which the caller must have run.
    pub fn join(self: &Arc<Self>) -> (AttemptOutcome<T>, Option<AttemptLead<T>>) {
        let mut current = lock_ignoring_poison(&self.0);
        if let Some(attempt) = &*current {
            return (AttemptOutcome(Arc::clone(attempt)), None);
        }
        let attempt = Arc::new(Attempt { outcome: OnceLock::new(), finished: Event::new() });
        *current = Some(Arc::clone(&attempt));
        let lead = AttemptLead { shared: Arc::clone(self), attempt: Arc::clone(&attempt) };
        (AttemptOutcome(attempt), Some(lead))
    }
}

impl<T> AttemptLead<T> {
    /// Ends the attempt with `outcome`.
    pub fn finish(self, outcome: Result<T, BackendError>) {
        self.end(outcome);
    }

    fn end(&self, outcome: Result<T, BackendError>) {
        if self.attempt.outcome.set(outcome).is_ok() {
            // A later caller begins a new attempt.
            *lock_ignoring_poison(&self.shared.0) = None;
            self.attempt.finished.notify(usize::MAX);
        }
    }
}

impl<T> Drop for AttemptLead<T> {
    fn drop(&mut self) {
        if self.attempt.outcome.get().is_none() {
            let text = "the attempt to connect was given up, because its runtime ended";
            self.end(Err(BackendError::new(BackendErrorKind::Unreachable, text)));
        }
    }
}

impl<T: Clone> AttemptOutcome<T> {
    fn get(&self) -> Option<Result<T, BackendError>> {
        self.0.outcome.get().cloned()
    }

    /// Returns the outcome.
    ///
    /// # Errors
    /// A listener that is notified when the outcome is there.
    pub(crate) fn get_or_listen(&self) -> Result<Result<T, BackendError>, EventListener> {
        if let Some(outcome) = self.get() {
            return Ok(outcome);
        }
        // The listener comes first, so that an end after the check is not missed.
        let finished = self.0.finished.listen();
        self.get().ok_or(finished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused() -> BackendError {
        BackendError::new(BackendErrorKind::Auth, "refused")
    }

    #[test]
    fn all_callers_get_the_outcome_of_one_attempt() {
        let shared = Arc::<SharedAttempt<u8>>::default();
        let (first, lead) = shared.join();
        let (second, none) = shared.join();
        assert!(none.is_none(), "one attempt at a time");
        assert_eq!(second.get(), None);
        lead.expect("the first caller begins it").finish(Ok(7));
        assert_eq!(first.get(), Some(Ok(7)));
        assert_eq!(second.get(), Some(Ok(7)));
        let (_, next) = shared.join();
        assert!(next.is_some(), "a later caller begins another one");
    }

    #[test]
    fn abandoned_attempt_ends_with_an_error() {
        let shared = Arc::<SharedAttempt<u8>>::default();
        let (outcome, lead) = shared.join();
        drop(lead);
        let error = outcome.get().expect("an end").expect_err("no connection");
        assert_eq!(error.kind(), BackendErrorKind::Unreachable);
        shared.join().1.expect("a new attempt").finish(Err(refused()));
    }
}
