//! [`Run`] and [`RecordGuard`]: the core's records, under the guards of this crate.
// Made of `tairlock/src/once/record.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::time::Duration;

use tairlock_core::driver::{
    BoxFuture, Guard,
    once::{BegunRun, DriverGuard, OnceCall, RecordCall, RecordValue, Started, Success},
};

use crate::{Codec, Error, Lock, LockGuard, OnceAttempt, driver::complete};

/// The guard of a record's lock.
#[derive(Debug)]
pub struct RecordGuard(pub LockGuard);

impl DriverGuard for RecordGuard {
    fn new(guard: Guard) -> Self {
        Self(LockGuard(guard))
    }

    fn core(&self) -> &Guard {
        &self.0.0
    }

    fn core_mut(&mut self) -> &mut Guard {
        &mut self.0.0
    }
}

/// Begins a call on the record at `key`, whose lock is `lock`. The record is stored for `lifetime`.
///
/// # Errors
/// [`Error::Config`], [`Error::Closed`].
pub fn record_call<R: RecordValue>(
    lock: &Lock,
    key: &str,
    codec: Codec<R>,
    lifetime: Duration,
) -> Result<RecordCall<R>, Error> {
    let (client, lock) = lock.parts()?;
    let key = client.state.key(key.as_bytes())?;
    RecordCall::new(client, lock.clone(), key, codec, lifetime.into())
}

/// The beginning of a call.
#[derive(Debug)]
pub enum Start<'a, T> {
    /// The work has ended with this result.
    Stored(T),
    /// The caller must do the work now.
    Begun(Run<'a, T>),
}

/// A run that is recorded as begun, and holds the lock. Dropping it leaves its outcome unknown.
#[derive(Debug)]
pub struct Run<'a, T> {
    pub(super) begun: BegunRun<RecordGuard>,
    pub(super) codec: &'a Codec<T>,
}

impl<T> Run<'_, T> {
    /// Returns the guard of the lock.
    #[must_use]
    pub const fn guard(&self) -> &LockGuard {
        &self.begun.guard().0
    }

    /// Returns the body's view of the run.
    #[must_use]
    pub fn attempt(&self) -> OnceAttempt {
        self.begun.attempt()
    }

    /// Records the `result` of the body, and releases the lock.
    ///
    /// # Errors
    /// The body's; [`Error::Lost`] if another run has begun.
    pub fn finish<E: From<Error>>(self, result: Result<T, E>) -> Result<T, E> {
        let success = self.encode(result.as_ref().ok());
        self.record(success)?;
        result
    }

    pub(super) fn encode(&self, success: Option<&T>) -> Success {
        success.map(|result| self.codec.encode(self.guard().key(), result))
    }

    pub(super) fn record(self, success: Success) -> Result<(), Error> {
        let clock = self.guard().0.clock().clone();
        complete(&clock, finish_run(self.begun, success))
    }
}

// These two are not generic, so the protocol is compiled here, and not in each crate that has a run.
#[inline(never)]
pub(super) fn start_run<'a>(
    call: &'a OnceCall<'_>,
    skips: bool,
) -> BoxFuture<'a, Result<Started<RecordGuard>, Error>> {
    call.start(skips)
}

#[inline(never)]
fn finish_run(
    begun: BegunRun<RecordGuard>,
    success: Success,
) -> BoxFuture<'static, Result<(), Error>> {
    begun.finish(success)
}
