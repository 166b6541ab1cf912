//! The check that a function does not return a future.
//!
//! The future would run when the lock is released and the retry loop is over. An attribute sees
//! only how a type is written, and these functions see what it implements, also through an alias.

use std::{future::Future, marker::PhantomData, ops::Deref};

/// The type of a function's result, or of a part of it.
///
/// `Returned::<T>::new().check()` calls the first method that applies: that of `Returned` if `T` is
/// a future, that of [`Wrapped`] if `T` has one in it, and that of [`Value`] otherwise.
#[derive(Debug)]
pub struct Returned<T>(Wrapped<T>);

/// A type that is no future itself.
#[derive(Debug)]
pub struct Wrapped<T>(PhantomData<fn() -> T>);

/// A type without a future.
#[derive(Debug)]
pub struct Value;

/// A return type that is complete when the function returns. Implemented by no type.
#[diagnostic::on_unimplemented(
    message = "this function returns before its future runs, when the lock or the retry has ended",
    label = "the result has a future in it",
    note = "await the future in the body of an `async fn`; if it needs no protection, return it in \
            a struct of your own",
    note = "if the function ends in an async block, write its return type in full: \
            `Pin<Box<dyn Future<Output = …>>>`"
)]
pub trait IsComplete {}

impl<T> Returned<T> {
    /// Creates the check of the type `T`.
    #[must_use]
    #[allow(clippy::new_without_default)]
    pub const fn new() -> Self {
        Self(Wrapped(PhantomData))
    }
}

impl<T> Deref for Returned<T> {
    type Target = Wrapped<T>;

    fn deref(&self) -> &Wrapped<T> {
        &self.0
    }
}

impl<T> Deref for Wrapped<T> {
    type Target = Value;

    fn deref(&self) -> &Value {
        &Value
    }
}

impl Value {
    /// Accepts the type.
    pub const fn check(&self) {}
}

impl<F: Future> Returned<F> {
    /// Does not compile.
    pub const fn check(&self)
    where
        Self: IsComplete,
    {
    }
}

impl<F: Future, E> Wrapped<Result<F, E>> {
    /// Does not compile.
    pub const fn check(&self)
    where
        Self: IsComplete,
    {
    }
}

impl<F: Future> Wrapped<Option<F>> {
    /// Does not compile.
    pub const fn check(&self)
    where
        Self: IsComplete,
    {
    }
}
