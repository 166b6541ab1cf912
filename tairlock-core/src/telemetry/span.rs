//! [`ContainedSpan`]: a span whose subscriber may panic in any method.

use std::marker::PhantomData;

use tracing::{Dispatch, Id, Span, dispatcher, span::EnteredSpan};

use super::contained::contained;

/// A span; by default a disabled one.
#[derive(Debug, Default)]
pub(super) struct ContainedSpan(Option<Span>);

impl ContainedSpan {
    pub(super) fn new(create: impl FnOnce() -> Span) -> Self {
        Self(contained(create).filter(|span| !span.is_disabled()))
    }

    pub(super) fn id(&self) -> Option<Id> {
        self.0.as_ref()?.id()
    }

    pub(super) fn record(&self, field: &str, value: &str) {
        if let Some(span) = &self.0 {
            contained(|| span.record(field, value));
        }
    }

    /// Enters the span on this thread. After a panic, `Span::entered` would close the span while
    /// it unwinds, where a second panic aborts the process.
    pub(super) fn enter(self) -> SpanGuard {
        self.call(Dispatch::enter);
        SpanGuard(self, PhantomData)
    }

    /// Emits `event` to the span's subscriber.
    pub(super) fn tell(&self, event: impl Fn()) {
        match self.0 {
            Some(_) => self.call(|_, _| event()),
            None => event(),
        }
    }

    fn call(&self, method: impl FnOnce(&Dispatch, &Id)) {
        if let Some(span) = &self.0 {
            span.with_subscriber(|(id, dispatch)| as_default(dispatch, || method(dispatch, id)));
        }
    }
}

/// Runs `call` while the span's own subscriber is the default of this thread.
///
/// The registry of `tracing-subscriber` closes a span that is left, and the parent of a span that
/// ends, through the default subscriber. On the lease manager's thread or in a spawned task, that
/// may be another subscriber, which would close a span of its own with the same ID.
fn as_default(dispatch: &Dispatch, call: impl FnOnce()) {
    contained(|| dispatcher::with_default(dispatch, call));
}

impl Clone for ContainedSpan {
    fn clone(&self) -> Self {
        Self(self.0.as_ref().and_then(|span| contained(|| span.clone())))
    }
}

impl Drop for ContainedSpan {
    fn drop(&mut self) {
        if let Some(span) = self.0.take()
            && let Some(dispatch) = span.with_subscriber(|(_, dispatch)| dispatch.clone())
        {
            as_default(&dispatch, || drop(span));
        }
    }
}

/// The guard of an entered span, which is left on the same thread when this is dropped.
#[derive(Debug, Default)]
pub(crate) struct SpanGuard(ContainedSpan, PhantomData<EnteredSpan>);

impl Drop for SpanGuard {
    fn drop(&mut self) {
        self.0.call(Dispatch::exit);
    }
}
