//! [`Callback`]: a function of the program that provides secrets, and may be slow or fail.

use std::{
    error::Error,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{
    BackendError, BackendErrorKind,
    driver::{
        Io,
        attempt::{AttemptOutcome, SharedAttempt},
        finished, timeout,
    },
    process::start_thread,
    telemetry::log_callback_failed,
};

/// The error of a callback.
pub type CallbackError = Box<dyn Error + Send + Sync>;

/// The function of the program. Its argument is the address of a server.
pub(super) type Function<T> = Arc<dyn Fn(&str) -> Result<T, CallbackError> + Send + Sync>;

/// The calls of a function for one server: one at a time, each on a thread of its own.
pub(super) struct Callback<T> {
    /// The builder's method that took the function.
    name: &'static str,
    function: Function<T>,
    attempt: Arc<SharedAttempt<T>>,
    last: Mutex<Last<T>>,
}

struct Last<T> {
    value: Option<T>,
    /// The error of the last call, if it failed.
    error: Option<BackendError>,
}

impl<T: Clone + Send + Sync + 'static> Callback<T> {
    pub(super) fn new(name: &'static str, function: &Function<T>) -> Arc<Self> {
        let last = Mutex::new(Last { value: None, error: None });
        Arc::new(Self { name, function: Arc::clone(function), attempt: Arc::default(), last })
    }

    fn last(&self) -> MutexGuard<'_, Last<T>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the value of the last call that succeeded.
    pub(super) fn last_value(&self) -> Option<T> {
        self.last().value.clone()
    }

    /// Returns the error of the last call, if it failed.
    pub(super) fn last_error(&self) -> Option<BackendError> {
        self.last().error.clone()
    }

    /// Calls the function on this thread. If it fails, returns the last value, which the server may still accept.
    pub(super) fn call(&self, address: &str) -> Result<T, BackendError> {
        let called = catch_unwind(AssertUnwindSafe(|| (self.function)(address)));
        match called.unwrap_or_else(|_| Err("it panicked".into())) {
            Ok(value) => {
                *self.last() = Last { value: Some(value.clone()), error: None };
                Ok(value)
            }
            Err(cause) => {
                self.fail(address, self.error(BackendErrorKind::Auth, &format!("failed: {cause}")))
            }
        }
    }

    /// Starts a call, unless one is under way. It gets a thread, because the function may block.
    pub(super) fn start(self: &Arc<Self>, address: &str) -> AttemptOutcome<T> {
        let (outcome, lead) = self.attempt.join();
        if let Some(lead) = lead {
            let (callback, address) = (Arc::clone(self), address.to_owned());
            // Without a thread, the lead is dropped, which ends the attempt with an error.
            drop(start_thread("tairlock-login", move || lead.finish(callback.call(&address))));
        }
        outcome
    }

    /// As [`Callback::call`], without blocking, and within `limit`. With a last value to fall back on, half of that time is
    /// left for the connection, and the wait ends after `patience` at the latest.
    pub(super) async fn get(
        self: &Arc<Self>,
        io: &dyn Io,
        address: &str,
        limit: Duration,
        patience: Duration,
    ) -> Result<T, BackendError> {
        let more_time = Some("raise `connect_timeout`");
        let (limit, hint) = match self.last_value() {
            Some(_) if patience < limit / 2 => (patience, None),
            Some(_) => (limit / 2, more_time),
            None => (limit - limit / 8, more_time),
        };
        match timeout(io, limit, finished(&self.start(address))).await {
            Some(called) => called.or_else(|error| self.last_value().ok_or(error)),
            None => {
                let late = self.error(BackendErrorKind::Unreachable, "did not return in time");
                self.fail(address, hint.into_iter().fold(late, BackendError::with_hint))
            }
        }
    }

    fn error(&self, kind: BackendErrorKind, what: &str) -> BackendError {
        BackendError::new(kind, format!("the callback `{}` {what}", self.name))
    }

    fn fail(&self, address: &str, error: BackendError) -> Result<T, BackendError> {
        let is_first = self.last().error.replace(error.clone()).is_none();
        let last = self.last_value();
        if is_first && last.is_some() {
            log_callback_failed(address, &error);
        }
        last.ok_or_else(|| error.at_address(address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_call_returns_the_last_value_and_keeps_its_error_until_a_success() {
        let function: Function<u8> = Arc::new(|address| Ok(address.parse()?));
        let callback = Callback::new("credentials", &function);
        for (address, value, has_failed) in [("1", 1, false), ("none", 1, true), ("2", 2, false)] {
            assert_eq!(callback.call(address), Ok(value));
            assert_eq!(callback.last_error().is_some(), has_failed);
        }
    }
}
