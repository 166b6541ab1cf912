//! [`UpdateSession`]: an update whose computation runs in the caller's loop.
// Made of `tairlock/src/value/session.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::sync::Arc;

use tairlock_core::{
    driver::value::{UpdateCall, working_copy::WorkingCopy},
    proto::CacheEntry,
    scope::nested_update::Body,
    time::Clock,
    value::{Change, ValueRequest},
};

use crate::{
    Codec, Error,
    driver::{ClientCore, complete},
};

/// An update in progress: the caller takes a copy, changes it, and commits the change, until a commit succeeds.
#[derive(Debug)]
pub(crate) struct UpdateSession<'a, T> {
    pub(crate) request: &'a ValueRequest,
    pub(crate) body: Body,
    working: WorkingCopy<T>,
    call: UpdateCall<'a>,
    clock: &'a Clock,
    /// The value to compute on next, if the last one was no longer current.
    next: Option<Option<Arc<[u8]>>>,
    /// The reason why the last changed copy cannot be written.
    refusal: Option<Box<Error>>,
    /// Whether the next commit is that of a body which has succeeded.
    has_succeeded: bool,
}

impl<'a, T> UpdateSession<'a, T> {
    pub(super) fn begin(
        inner: &'a Arc<ClientCore>,
        request: &'a ValueRequest,
        cached: &Arc<CacheEntry>,
        codec: Codec<T>,
    ) -> Result<Self, Error> {
        let body = Body::of_update(inner.id(), &request.key, request.attempts)?;
        let (call, clock) = (UpdateCall::begin(inner, request, cached)?, &inner.state.clock);
        let working = WorkingCopy::new(request, codec);
        Ok(Self {
            request,
            body,
            working,
            call,
            clock,
            next: None,
            refusal: None,
            has_succeeded: false,
        })
    }

    /// Returns a copy to compute on: of the last known value, with the changes of the updates ahead. After a conflict, it is one
    /// of the stored value. `None` if there is no value.
    ///
    /// # Errors
    /// As [`Versioned::update`](super::Versioned::update).
    pub(crate) fn next_copy(&mut self) -> Result<Option<T>, Error> {
        loop {
            if self.next.is_none() {
                self.next =
                    complete(self.clock, self.call.next_step()).progress(&self.request.key)?;
            }
            let copy = self.next.take().flatten();
            match self.working.decode(copy.as_ref()) {
                Ok(copy) => return Ok(copy),
                Err(error) => {
                    if self.commit(Change::Nothing)? {
                        return Err(error);
                    }
                }
            }
        }
    }

    /// Returns the difference between the last copy and `changed`.
    ///
    /// A copy that cannot be encoded is no change. Its error may be due to an outdated copy, so the commit returns it only
    /// after it has verified the value.
    pub(crate) fn change(&mut self, changed: Option<&T>) -> Change {
        self.has_succeeded = true;
        self.working.diff(changed).unwrap_or_else(|error| {
            self.refusal = Some(Box::new(error));
            Change::Nothing
        })
    }

    /// Commits `change`. For [`Change::Nothing`] it verifies that the value is still the one that was computed on.
    /// Returns `false` after a conflict: the caller must compute again.
    ///
    /// # Errors
    /// As [`Versioned::update`](super::Versioned::update).
    pub(crate) fn commit(&mut self, change: Change) -> Result<bool, Error> {
        self.call.computed(change);
        let (step, key) = (complete(self.clock, self.call.next_step()), &self.request.key);
        let has_failed = !std::mem::take(&mut self.has_succeeded);
        self.next =
            step.progress(key).map_err(|error| self.body.commit_failed(error, has_failed))?;
        match (self.next.is_none(), self.refusal.take()) {
            (true, Some(error)) => Err(self.body.commit_failed(*error, has_failed)),
            (has_ended, _) => Ok(has_ended),
        }
    }
}
