//! The choice of a scope, without which a layer does not compile.

/// The state of a layer whose scope is still to be chosen. It cannot be applied to a service.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Unscoped {}

/// The state of a layer whose scope is chosen.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Scoped {}

/// The bound that only [`Scoped`] meets. It gives the compiler's error its remedy.
#[diagnostic::on_unimplemented(
    message = "the idempotency layer has no scope, so one user could get another's response",
    label = "choose a scope for this layer",
    note = "add `.scope(|request| …)`, which returns the authenticated account, or \
            `.global_scope()` if callers may see each other's responses"
)]
pub trait HasScope: Clone {}

impl HasScope for Scoped {}
