//! [`UnknownRun`]: a run that a listing has found with an unknown outcome.

use std::{fmt, time::Duration};

use tairlock_core::driver::once::listing::Listed;

use super::Once;
use crate::{Client, Codec, Error, OnceRun, driver::report};

/// A run that [`Client::unknown_runs`] has found with an unknown outcome.
pub struct UnknownRun<T> {
    once: Once<T>,
    listed: Listed<OnceRun>,
}

impl<T> UnknownRun<T> {
    pub(super) fn new(client: &Client, codec: Codec<T>, listed: Listed<OnceRun>) -> Self {
        Self { once: client.once_with(&listed.key, codec), listed }
    }

    /// Returns the key of the work as [`Client::once`] takes it, without the client's prefix.
    ///
    /// The values that an attribute has inserted into it are encoded, so
    /// [decode them](crate::KeyBuilder::decode_value) before you use them as ids.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.listed.key
    }

    /// Returns the run, with its id, name, holder and start.
    #[must_use]
    pub const fn run(&self) -> &OnceRun {
        &self.listed.record
    }

    /// Returns the run's age when it was listed; `None` if its start is missing or in the future.
    #[must_use]
    pub const fn age(&self) -> Option<Duration> {
        self.listed.age
    }

    /// Returns the time that was left until the record expires, after which the work runs again
    /// without a report. It is `None` if the server has told none: only a run that allows reruns
    /// gives its record an expiry.
    #[must_use]
    pub const fn remaining(&self) -> Option<Duration> {
        self.listed.remaining
    }

    /// Stores `result` for this run, for as long as [`Once::resolve_run`] does.
    /// Returns `false`, and changes nothing, if somebody else has settled or repeated the run.
    ///
    /// # Errors
    /// As [`Once::resolve_run`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the result may be stored or not.
    pub async fn resolve(&self, result: &T) -> Result<bool, Error> {
        report(self.once.resolve_run(self.run(), result).await)
    }

    /// Removes the record of this run, so that the next caller runs the body. Returns `false` as
    /// [`resolve`](Self::resolve) does.
    ///
    /// Call it only for a run that is [too old](crate::UnknownRuns::older_than) to take effect.
    ///
    /// # Errors
    /// As [`Once::forget_run`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the record may be removed or not.
    pub async fn forget(&self) -> Result<bool, Error> {
        report(self.once.forget_run(self.run()).await)
    }
}

impl<T> Clone for UnknownRun<T> {
    fn clone(&self) -> Self {
        Self { once: self.once.clone(), listed: self.listed.clone() }
    }
}

impl<T> fmt::Debug for UnknownRun<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnknownRun")
            .field("key", &String::from_utf8_lossy(self.key()))
            .field("run", self.run())
            .field("remaining", &self.remaining())
            .finish_non_exhaustive()
    }
}
