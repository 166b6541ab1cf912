//! [`CallerSpan`]: the span in which a call began, for work that outlives its caller.

use tracing::{Instrument as _, Span};

/// The span in which a call began. A lock's own span cannot stand in for it, because a filter may disable that one.
#[derive(Debug)]
pub struct CallerSpan(Span);

impl CallerSpan {
    /// Returns the span that this thread is in.
    #[must_use]
    pub fn current() -> Self {
        Self(Span::current())
    }

    /// Returns a future that polls `work` in this span.
    pub fn instrument<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        work.instrument(self.0.clone())
    }
}
