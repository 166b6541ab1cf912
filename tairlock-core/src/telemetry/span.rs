//! [`ContainedSpan`]: a span whose subscriber may panic in any method.

use std::marker::PhantomData;

use tracing::{Dispatch, Id, Span, dispatcher, span::EnteredSpan};

use super::contained::contained;

/// A span; by default a disabled one.
#[derive(Debug, Default)]
pub(super) struct ContainedSpan {
    span: Option<Span>,
    /// Whether its subscriber is another than the global one.
    is_scoped: bool,
}

impl ContainedSpan {
    pub(super) fn new(create: impl FnOnce() -> Span) -> Self {
        let span = contained(create).filter(|span| !span.is_disabled());
        let is_scoped = span.as_ref().and_then(|it| it.with_subscriber(|(_, it)| !is_global(it)));
        Self { span, is_scoped: is_scoped == Some(true) }
    }

    pub(super) fn id(&self) -> Option<Id> {
        self.span.as_ref()?.id()
    }

    pub(super) fn record(&self, field: &str, value: &str) {
        if let Some(span) = &self.span {
            contained(|| span.record(field, value));
        }
    }

    /// Enters the span on this thread. After a panic, `Span::entered` would close the span while
    /// it unwinds, where a second panic aborts the process.
    pub(super) fn enter(self) -> SpanGuard {
        self.call(Dispatch::enter);
        SpanGuard(self, PhantomData)
    }

    /// Emits `event` to the span's subscriber. On the lease manager's thread, the default
    /// subscriber may be another one. It sets no default needlessly: see [`is_global`].
    pub(super) fn tell(&self, event: impl Fn()) {
        if self.span.is_some() && (self.is_scoped || !dispatcher::get_default(is_global)) {
            self.call(|dispatch, _| dispatcher::with_default(dispatch, event));
        } else {
            event();
        }
    }

    fn call(&self, method: impl FnOnce(&Dispatch, &Id)) {
        if let Some(span) = &self.span {
            span.with_subscriber(|(id, dispatch)| self.in_scope(dispatch, || method(dispatch, id)));
        }
    }

    /// Runs `call` while `dispatch`, the span's subscriber, is the default of this thread.
    ///
    /// The registry of `tracing-subscriber` closes a span that is left, and the parent of a span
    /// that ends, through the default subscriber. On the lease manager's thread or in a spawned
    /// task, that is the global one, which would close a span of its own with the same ID.
    fn in_scope(&self, dispatch: &Dispatch, call: impl FnOnce()) {
        contained(
            || if self.is_scoped { dispatcher::with_default(dispatch, call) } else { call() },
        );
    }
}

/// Returns whether `dispatch` is the global subscriber, which only its `Debug` text tells. If that
/// text changes, the subscriber counts as scoped, which is correct but slower.
///
/// While any thread sets a default, all threads look up their subscriber in a slower way, and one
/// that sets a default inside a subscriber's method panics.
fn is_global(dispatch: &Dispatch) -> bool {
    format!("{dispatch:?}").starts_with("Dispatch::Global")
}

impl Clone for ContainedSpan {
    fn clone(&self) -> Self {
        let span = self.span.as_ref().and_then(|span| contained(|| span.clone()));
        Self { span, is_scoped: self.is_scoped }
    }
}

impl Drop for ContainedSpan {
    fn drop(&mut self) {
        if let Some(span) = self.span.take()
            && let Some(dispatch) = span.with_subscriber(|(_, dispatch)| dispatch.clone())
        {
            self.in_scope(&dispatch, || drop(span));
            // This may be the last reference to a scoped subscriber, whose drop may panic too.
            contained(|| drop(dispatch));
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
