//! The warning about a part of an argument that its pattern does not bind.
//!
//! The attribute sees the pattern. Only the compiler knows whether the type is `Copy`, and so has
//! nothing to drop.

use std::{marker::PhantomData, ops::Deref};

/// A type of which a pattern leaves something behind.
///
/// `Unbound::<T>::NEW.dropped_early()` calls the method of `Unbound` if `T` is `Copy`, and that of
/// [`Owned`] otherwise.
#[derive(Debug)]
pub struct Unbound<T>(PhantomData<fn() -> T>);

/// A type that may have a destructor.
#[derive(Debug)]
pub struct Owned;

impl<T> Unbound<T> {
    /// The check of the type `T`.
    pub const NEW: Self = Self(PhantomData);
}

impl<T: Copy> Unbound<T> {
    /// Accepts the pattern.
    pub const fn dropped_early(&self) {}
}

impl<T> Deref for Unbound<T> {
    type Target = Owned;

    fn deref(&self) -> &Owned {
        &Owned
    }
}

impl Owned {
    /// Makes the compiler warn.
    #[deprecated = "this part of the argument has no name, so it can be dropped before the body \
                    has run: bind it, as in `_guard`, or take the argument apart in the body"]
    pub const fn dropped_early(&self) {}
}
