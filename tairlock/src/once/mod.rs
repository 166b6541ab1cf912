//! [`Once`]: work that runs once for a key, and whose result later callers get.

pub(crate) mod record;
mod run;

use std::{fmt, time::Duration};

use tairlock_core::{
    once::{DEFAULT_KEEP, OnceRecord, RECORD_SUFFIX},
    telemetry::log_unrecorded_run,
    value::WriteId,
};

use self::record::{Admitted, LockedRecord, admit};
use crate::{
    Client, Codec, DefaultCodec, Error, Expiry, Key, Lock, LockGuard, LossReason, OnceAttempt,
    Versioned,
};

/// Work that runs once for a key. Its result is stored, and later callers get that.
///
/// [`Client::once`] returns it, and [`run`](Self::run) has an example. A stored result costs one round trip, and no lock.
/// Otherwise the caller takes the lock of the key, records that the work has *begun*, and runs the body:
///
/// | the body | the next caller |
/// |---|---|
/// | returns `Ok` | gets that result, for as long as [`keep`](Self::keep) says |
/// | returns `Err`, which must mean that nothing was done | runs the body |
/// | returns `Err` after [`OnceAttempt::mark_unknown`] | gets [`Error::OutcomeUnknown`] |
/// | panics or is dropped, or its process dies | gets [`Error::OutcomeUnknown`] |
/// | is still running | waits for the result |
/// | is still running, and has lost its lease | gets [`Error::OutcomeUnknown`] until the body ends |
///
/// **The work runs again** if the server loses the record, as in a failover or by eviction, and after the record has expired.
/// `confirm` covers the lock only. A quorum stores no record.
#[must_use = "nothing is sent before `run`"]
pub struct Once<T> {
    /// The client, and the key of the lock.
    target: Result<(Client, Key), Error>,
    lock: Lock,
    record: Versioned<OnceRecord>,
    codec: Codec<T>,
    keep: Duration,
    reruns: bool,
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
    once: &'a Once<T>,
    locked: Box<LockedRecord<OnceRecord>>,
    begun: OnceRecord,
}

impl<T> Once<T> {
    /// Sets how long a result is stored: 1 ms to 100 years.
    ///
    /// Defaults to 24 h. An unknown outcome is remembered for as long from the beginning of its run, and for 24 h at least.
    /// A call rejects any other value before a command is sent.
    pub fn keep(mut self, keep: Duration) -> Self {
        if let Err(error) = Expiry::After(keep).checked() {
            self.target = Err(error.into());
        }
        let record = self.record.expire(OnceRecord::begun_lifetime(keep).into());
        Self { keep, record, ..self }
    }

    /// Sets how long a caller waits while another one runs the body.
    ///
    /// Defaults to 3 s. Waiters take the lock in turn, and read the result. One whose wait ends reads it too.
    pub fn wait(self, wait: Duration) -> Self {
        Self { lock: self.lock.wait(wait), ..self }
    }

    /// Sets the TTL of the lock, which is renewed while the body runs. Others notice a crash after this time.
    ///
    /// Defaults to 10 s. See [`Lock::ttl`].
    pub fn ttl(self, ttl: Duration) -> Self {
        Self { lock: self.lock.ttl(ttl), ..self }
    }

    /// Sets whether the body runs again if the outcome of an earlier run is unknown.
    ///
    /// Defaults to `false`: the call fails with [`Error::OutcomeUnknown`]. Choose `true` for work that can be repeated. The
    /// earlier run may still be in progress, if it has lost its lease.
    pub fn rerun_unknown(self, reruns: bool) -> Self {
        Self { reruns, ..self }
    }

    /// Sets the name of the lock and of the record in spans and metrics.
    ///
    /// Defaults to none; under the attribute, to the function's name.
    pub fn name(self, name: &'static str) -> Self {
        Self { lock: self.lock.name(name), record: self.record.name(name), ..self }
    }

    /// Removes the stored result, or the record of an unknown outcome, so that the next caller runs the body. Returns whether
    /// there was one.
    ///
    /// It waits for a run in progress, as [`run`](Self::run) does.
    ///
    /// # Errors
    /// The errors of [`Lock::acquire`] and of [`Versioned::remove`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the record may be removed or not.
    pub async fn forget(&self) -> Result<bool, Error> {
        self.target()?;
        let guard = self.lock.acquire().await?;
        // As bytes, so that a record that cannot be decoded can be forgotten.
        let record = self.record.clone().bytes();
        let found = record.read().await?;
        if let Some(found) = &found {
            match record.remove(found.version).await {
                // It has expired meanwhile.
                Ok(()) | Err(Error::Conflict { found: None, .. }) => {}
                Err(error) => return Err(error),
            }
        }
        _ = guard.release().await;
        Ok(found.is_some())
    }

    /// Creates work whose every call fails with `error`.
    pub(crate) fn invalid(error: Error, codec: Codec<T>) -> Self {
        let record = Versioned::invalid(error.clone(), OnceRecord::CODEC);
        let lock = Lock::invalid(error.clone());
        Self { target: Err(error), lock, record, codec, keep: DEFAULT_KEEP, reruns: false }
    }

    /// Returns the stored result, or records that a run has begun. `lock` is the lock of the key.
    ///
    /// # Errors
    /// As [`run`](Self::run). The work was not done by this call.
    ///
    /// # Cancel safety
    /// As [`run`](Self::run).
    #[doc(hidden)]
    pub async fn start(&self, lock: &Lock) -> Result<Start<'_, T>, Error> {
        let (client, key) = self.target()?;
        let found = self.record.read().await?.map(|snapshot| snapshot.value);
        let result_of = |record: &OnceRecord| {
            record.result().map(|bytes| self.codec.decode(key, bytes)).transpose()
        };
        let locked = match admit(&self.record, found, lock, self.reruns, result_of).await? {
            Admitted::Replay(result) => return Ok(Start::Stored(result)),
            Admitted::Run(locked) => locked,
            Admitted::InProgress(error) => return Err(error),
            Admitted::Unknown => return Err(Error::outcome_unknown(key.clone())),
        };
        let begun = OnceRecord::begun(WriteId::from_seed(client.inner().state.next_seed()).0);
        let run = Run { once: self, locked, begun };
        let refusal = match run.locked.begin(&run.begun).await {
            // Without the lock, others would be told of an unknown outcome, or run the work beside this call.
            Ok(true) => run.guard().loss(),
            Ok(false) => Some(run.overtaken()),
            Err(error) => Some(error),
        };
        let Some(error) = refusal else { return Ok(Start::Begun(run)) };
        run.undo().await;
        Err(error)
    }

    fn target(&self) -> Result<&(Client, Key), Error> {
        self.target.as_ref().map_err(Clone::clone)
    }
}

impl<T> Run<'_, T> {
    /// Returns the guard of the lock.
    pub const fn guard(&self) -> &LockGuard {
        self.locked.guard()
    }

    /// Returns the body's view of the run.
    #[must_use]
    pub fn attempt(&self) -> OnceAttempt {
        OnceAttempt::new(self.guard().lease().clone(), self.locked.is_rerun())
    }

    /// Records the `result` of the body, and releases the lock.
    ///
    /// # Errors
    /// The body's; [`Error::Encode`]; [`Error::Lost`] if another run has begun.
    ///
    /// # Cancel safety
    /// If the future is dropped, the outcome may stay unknown.
    pub async fn finish<E: From<Error>>(self, result: Result<T, E>) -> Result<T, E> {
        let encoded = result.as_ref().ok().map(|it| self.once.codec.encode(self.guard().key(), it));
        match encoded {
            Some(Ok(bytes)) => self.complete(bytes).await?,
            Some(Err(error)) => {
                self.locked.release().await;
                return Err(error.into());
            }
            None if self.attempt().is_unknown() => self.locked.release().await,
            None => self.undo().await,
        }
        result
    }

    async fn complete(self, result: Vec<u8>) -> Result<(), Error> {
        let done = self.begun.done(result);
        let completed = match self.locked.complete(&self.begun, &done, self.once.keep.into()).await
        {
            Ok(true) => Ok(()),
            Ok(false) => Err(self.overtaken()),
            // The work is done, and only this caller knows its result. An error would invite it to try again.
            Err(error) => {
                log_unrecorded_run(self.guard().key(), &error);
                Ok(())
            }
        };
        self.locked.release().await;
        completed
    }

    async fn undo(self) {
        if let Err(error) = self.locked.undo(&self.begun).await {
            log_unrecorded_run(self.guard().key(), &error);
        }
        self.locked.release().await;
    }

    /// Returns the error of a run that has found the record of another one, which must have had the lock.
    fn overtaken(&self) -> Error {
        Error::Lost { key: self.guard().key().clone(), reason: LossReason::HeldByOther }
    }
}

impl Client {
    /// Returns the work called `key`, which runs once. Its result is stored as JSON.
    ///
    /// `key` is the key of its lock. The record is a versioned value, at `key` followed by `:tairlock:once`. The client sends
    /// nothing before a method of [`Once`] runs or forgets the work, which also rejects an unusable key.
    pub fn once<T: DefaultCodec>(&self, key: impl AsRef<[u8]>) -> Once<T> {
        self.once_with(key, T::CODEC)
    }

    /// As [`Client::once`], with a result that is encoded by `codec`.
    pub fn once_with<T>(&self, key: impl AsRef<[u8]>, codec: Codec<T>) -> Once<T> {
        let key = key.as_ref();
        let target = self.key(key).map(|key| (self.clone(), key));
        let record = self.versioned_with([key, RECORD_SUFFIX].concat(), OnceRecord::CODEC);
        let (lock, keep) = (self.lock(key), DEFAULT_KEEP);
        Once { target, lock, record, codec, keep, reruns: false }.keep(keep)
    }
}

impl<T> Clone for Once<T> {
    fn clone(&self) -> Self {
        let (target, lock, record) = (self.target.clone(), self.lock.clone(), self.record.clone());
        Self { target, lock, record, ..*self }
    }
}

impl<T> fmt::Debug for Once<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Once")
            .field("lock", &self.lock)
            .field("keep", &self.keep)
            .field("reruns", &self.reruns)
            .finish_non_exhaustive()
    }
}
