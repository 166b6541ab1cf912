//! [`Effects`]: what the library knows about the work that was done under a lease.

/// What the library knows about the work under a lease. `once` and the idempotency layer decide by
/// it whether a body that failed has done nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Effects {
    /// Whether the lease is that of a run under `once`, or of an idempotent request.
    pub(crate) is_run: bool,
    /// Whether no failover can lose the end of the run any more.
    pub(crate) has_confirmed_end: bool,
    pub(crate) phase: Phase,
    /// Whether a write of a value has committed since the body last called `clear_unknown`.
    pub(crate) has_uncleared_commit: bool,
    /// The number of writes that may take effect, and whose answer the body has not got.
    pub(crate) open_writes: usize,
    /// Whether the body says that it may have done the work. The body can withdraw this.
    pub(crate) is_marked_by_body: bool,
    /// Whether `on_error` says so of every body that has begun. The body can withdraw this too.
    pub(crate) is_marked_by_option: bool,
    /// Whether the library has seen that the work may be done. Nothing withdraws this.
    pub(crate) is_marked_by_library: bool,
    /// Whether an attribute below `#[run_once]` has made up the result, by `on_busy = skip` or by `or_else`.
    pub(crate) has_fallback_result: bool,
}

/// The progress of the attributes below `#[run_once]`, which decides what a cancellation records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No such attribute has reported, so the program's body may be at work.
    #[default]
    Direct,
    /// They wait for a lock or a value, and the program's body has never run.
    Waiting,
    /// The program's body has begun.
    Working,
    /// The result is there, and only locks are left to release.
    Releasing,
    /// The caller has gone during the releases, which continue in the background.
    Cancelled,
}

impl Effects {
    /// Returns why a failure of the body leaves the outcome unknown; `None` if it does not.
    pub(crate) const fn doubt(self) -> Option<&'static str> {
        if self.is_marked_by_library {
            Some("a nested call may have done its work without returning its result")
        } else if self.open_writes > 0 {
            Some("a write of a value has no answer")
        } else if self.is_marked_by_body {
            Some("the body has called `mark_unknown`")
        } else if self.is_marked_by_option && !matches!(self.phase, Phase::Waiting) {
            Some("`on_error` is `unknown`")
        } else if self.has_uncleared_commit {
            Some(
                "a write of a value has committed; if the body may repeat it, call `clear_unknown`, \
                 or give its response a `RequestOutcome`",
            )
        } else {
            None
        }
    }
}
