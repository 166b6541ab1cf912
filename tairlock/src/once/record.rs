//! [`admit`] and [`LockedRecord`]: the reads and writes by which `once` and the idempotency layer follow the rules of the core.

use std::fmt;

use tairlock_core::once::{LockStatus, Progress, Verdict, may_replace, verdict};

use crate::{Error, Expiry, Lock, LockGuard, Operation, Versioned};

/// What the record and the lock allow a caller to do.
#[derive(Debug)]
pub enum Admitted<R, T> {
    /// The work has ended with this result.
    Replay(T),
    /// The caller may run the work.
    Run(Box<LockedRecord<R>>),
    /// Others had the lock for all of the wait, or an enclosing call has it. This is the error of the acquire.
    InProgress(Error),
    /// An earlier run has begun, and has lost its lock.
    Unknown,
}

/// Decides by `found`, the record as the caller has just read it. If that has no result, waits for `lock`, and decides by the
/// record then. `result_of` returns the result in a record, if its run has ended.
///
/// # Errors
/// The error of `result_of`, of a read, or of an acquire that did not find the lock busy.
///
/// # Cancel safety
/// Dropping the future leaves nothing behind.
pub async fn admit<R, T, E: From<Error>>(
    record: &Versioned<R>,
    mut found: Option<R>,
    lock: &Lock,
    reruns: bool,
    result_of: impl Fn(&R) -> Result<Option<T>, E>,
) -> Result<Admitted<R, T>, E> {
    let mut acquired: Option<Result<LockGuard, Error>> = None;
    loop {
        let status = match &acquired {
            None => LockStatus::NotRequested,
            Some(Ok(_)) => LockStatus::Held,
            Some(Err(_)) => LockStatus::Busy,
        };
        // In a block of its own, so that the future does not hold a `T`.
        let needless = {
            let progress = match &found {
                None => Progress::Missing,
                Some(found) => result_of(found)?.map_or(Progress::Begun, Progress::Done),
            };
            match (verdict(progress, status, reruns), acquired.take()) {
                (Verdict::Replay(_), Some(Ok(guard))) => Some((guard, true)),
                (Verdict::Replay(result), _) => return Ok(Admitted::Replay(result)),
                (Verdict::Run, Some(Ok(guard))) => {
                    let locked = LockedRecord { guard, record: record.clone(), earlier: found };
                    return Ok(Admitted::Run(Box::new(locked)));
                }
                (Verdict::InProgress, Some(Err(error))) => return Ok(Admitted::InProgress(error)),
                (Verdict::Unknown, Some(Ok(guard))) => Some((guard, false)),
                _ => None,
            }
        };
        if let Some((guard, has_result)) = needless {
            // Not dropped: a next caller that does not wait would take the lock for a run in progress, and a program that ends
            // now would leave it to its TTL.
            _ = guard.release().await;
            if has_result {
                continue;
            }
            return Ok(Admitted::Unknown);
        }
        acquired = match lock.acquire().await {
            Err(error) if !error.is_busy() && !matches!(error, Error::WouldDeadlock { .. }) => {
                return Err(error.into());
            }
            acquired => Some(acquired),
        };
        found = record.read().await?.map(|snapshot| snapshot.value);
    }
}

/// A record whose lock is held: the right to run the work.
///
/// Each write returns `false` if the record is that of another run, and leaves that as it is. Each can be repeated.
pub struct LockedRecord<R> {
    guard: LockGuard,
    record: Versioned<R>,
    /// The record of an earlier run whose outcome is unknown.
    earlier: Option<R>,
}

impl<R: Clone + PartialEq> LockedRecord<R> {
    /// Returns the guard of the lock.
    pub const fn guard(&self) -> &LockGuard {
        &self.guard
    }

    /// Returns whether an earlier run may have done the work.
    #[must_use]
    pub const fn is_rerun(&self) -> bool {
        self.earlier.is_some()
    }

    /// Records that the run has `begun`.
    ///
    /// # Errors
    /// The error of the write, which may have been executed: the caller must [`undo`](Self::undo) it. The doubt is about the
    /// record and not about the work, so the error is never [`Error::MaybeCommitted`].
    pub async fn begin(&self, begun: &R) -> Result<bool, Error> {
        let written = replace(&self.record, self.earlier.as_ref(), Some(begun)).await;
        written.map_err(|error| match error {
            Error::MaybeCommitted { key, error } => {
                Error::Backend { key: Some(key), operation: Operation::Write, error }
            }
            error => error,
        })
    }

    /// Records that the run which has `begun` is `done`, until `expiry`.
    ///
    /// # Errors
    /// The error of the write.
    pub async fn complete(&self, begun: &R, done: &R, expiry: Expiry) -> Result<bool, Error> {
        replace(&self.record.clone().expire(expiry), Some(begun), Some(done)).await
    }

    /// Records that the run which has `begun` did nothing. The outcome of an earlier run stays unknown.
    ///
    /// # Errors
    /// The error of the write.
    pub async fn undo(&self, begun: &R) -> Result<bool, Error> {
        replace(&self.record, Some(begun), self.earlier.as_ref()).await
    }

    /// Releases the lock. The record decides, so an error of the release does not matter.
    pub async fn release(self) {
        _ = self.guard.release().await;
    }
}

/// Stores `new` in the place of `old`. Returns `false` if another run has written the record.
async fn replace<R: Clone + PartialEq>(
    record: &Versioned<R>,
    old: Option<&R>,
    new: Option<&R>,
) -> Result<bool, Error> {
    let change = |stored: &mut Option<R>| {
        let is_ours = may_replace(stored.as_ref(), old, new);
        if is_ours {
            *stored = new.cloned();
        }
        Ok(is_ours)
    };
    match record.update_option(change).await {
        // No other run writes the same record, so a second write does no harm.
        Err(Error::MaybeCommitted { .. }) => record.update_option(change).await,
        replaced => replaced,
    }
}

impl<R> fmt::Debug for LockedRecord<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockedRecord").field("guard", &self.guard).finish_non_exhaustive()
    }
}
