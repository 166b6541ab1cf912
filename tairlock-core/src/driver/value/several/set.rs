//! [`ValueSet`]: tuples and lists of versioned values, and their copies.

use std::{slice, sync::Arc};

use crate::{
    ConfigError, Error,
    proto::CacheEntry,
    value::{Change, StoredValue, ValueRequest},
};

/// The values of one update: a `Versioned`, a tuple of up to 12, or a slice, array or `Vec`. Each may be borrowed, and they may be
/// nested. `C` is their client.
///
/// Only tairlock implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a set of versioned values",
    note = "pass a tuple of up to 12 `Versioned`, as in `(&from, &to)`, or a slice of them"
)]
pub trait ValueSet<C> {
    /// What an update changes: `T` for a `Versioned<T>`, a tuple for a tuple, and a `Vec` for a list.
    type Copies;
    /// What a read returns: the same, with an `Option<Snapshot<T>>` for each value.
    type Snapshots;
    /// The originals of the copies.
    #[doc(hidden)]
    type Originals;

    /// Appends the values, in the order that the other methods use.
    #[doc(hidden)]
    fn members<'a>(&'a self, members: &mut Vec<SetEntry<'a, C>>) -> Result<(), Error>;

    /// Decodes the next values of `stored`.
    #[doc(hidden)]
    fn snapshots(&self, stored: &mut Stored<'_>) -> Result<Self::Snapshots, Error>;

    /// Decodes the next values of `stored`, or their defaults.
    #[doc(hidden)]
    fn copies(&self, stored: &mut Stored<'_>) -> Result<(Self::Copies, Self::Originals), Error>;

    /// Appends the change of each value.
    #[doc(hidden)]
    fn changes(
        copies: &Self::Copies,
        originals: &Self::Originals,
        changes: &mut Vec<Change>,
    ) -> Result<(), Error>;
}

/// The stored values of a set, in order.
pub type Stored<'a> = slice::Iter<'a, Option<StoredValue>>;

/// A value of a set.
#[derive(Debug)]
pub struct SetEntry<'a, C> {
    /// Its client.
    pub client: &'a C,
    /// A number that no other client has.
    pub client_id: usize,
    /// Its key and its options.
    pub request: &'a ValueRequest,
    /// What the updates of this value alone know of it.
    pub entry: &'a Arc<CacheEntry>,
}

impl<C, S: ValueSet<C> + ?Sized> ValueSet<C> for &S {
    type Copies = S::Copies;
    type Snapshots = S::Snapshots;
    type Originals = S::Originals;

    fn members<'a>(&'a self, members: &mut Vec<SetEntry<'a, C>>) -> Result<(), Error> {
        S::members(self, members)
    }

    fn snapshots(&self, stored: &mut Stored<'_>) -> Result<S::Snapshots, Error> {
        S::snapshots(self, stored)
    }

    fn copies(&self, stored: &mut Stored<'_>) -> Result<(S::Copies, S::Originals), Error> {
        S::copies(self, stored)
    }

    fn changes(
        copies: &S::Copies,
        originals: &S::Originals,
        changes: &mut Vec<Change>,
    ) -> Result<(), Error> {
        S::changes(copies, originals, changes)
    }
}

macro_rules! lists {
    ($($List:ty $(where const $N:ident)?),*) => {$(
        impl<C, S: ValueSet<C> $(, const $N: usize)?> ValueSet<C> for $List {
            type Copies = Vec<S::Copies>;
            type Snapshots = Vec<S::Snapshots>;
            type Originals = Vec<S::Originals>;

            fn members<'a>(&'a self, members: &mut Vec<SetEntry<'a, C>>) -> Result<(), Error> {
                self.iter().try_for_each(|set| set.members(members))
            }

            fn snapshots(&self, stored: &mut Stored<'_>) -> Result<Self::Snapshots, Error> {
                self.iter().map(|set| set.snapshots(stored)).collect()
            }

            fn copies(
                &self,
                stored: &mut Stored<'_>,
            ) -> Result<(Self::Copies, Self::Originals), Error> {
                self.iter().map(|set| set.copies(stored)).collect()
            }

            fn changes(
                copies: &Self::Copies,
                originals: &Self::Originals,
                changes: &mut Vec<Change>,
            ) -> Result<(), Error> {
                if copies.len() != originals.len() {
                    return Err(ConfigError::ListResized.into());
                }
                copies.iter().zip(originals).try_for_each(|it| S::changes(it.0, it.1, changes))
            }
        }
    )*};
}

lists!([S], Vec<S>, [S; N] where const N);

/// Implements the trait for each tuple from the elements in brackets up to all of them.
macro_rules! tuples {
    ([$($S:ident $n:tt)*]) => {};
    ([$($Before:ident $before:tt)*] $Next:ident $next:tt $($rest:tt)*) => {
        tuples!(impl $($Before $before)* $Next $next);
        tuples!([$($Before $before)* $Next $next] $($rest)*);
    };
    (impl $($S:ident $n:tt)+) => {
        impl<C, $($S: ValueSet<C>),+> ValueSet<C> for ($($S,)+) {
            type Copies = ($($S::Copies,)+);
            type Snapshots = ($($S::Snapshots,)+);
            type Originals = ($($S::Originals,)+);

            fn members<'a>(&'a self, members: &mut Vec<SetEntry<'a, C>>) -> Result<(), Error> {
                $(self.$n.members(members)?;)+
                Ok(())
            }

            fn snapshots(&self, stored: &mut Stored<'_>) -> Result<Self::Snapshots, Error> {
                Ok(($(self.$n.snapshots(stored)?,)+))
            }

            fn copies(
                &self,
                stored: &mut Stored<'_>,
            ) -> Result<(Self::Copies, Self::Originals), Error> {
                let pairs = ($(self.$n.copies(stored)?,)+);
                Ok((($(pairs.$n.0,)+), ($(pairs.$n.1,)+)))
            }

            fn changes(
                copies: &Self::Copies,
                originals: &Self::Originals,
                changes: &mut Vec<Change>,
            ) -> Result<(), Error> {
                $($S::changes(&copies.$n, &originals.$n, changes)?;)+
                Ok(())
            }
        }
    };
}

tuples!([] S0 0 S1 1 S2 2 S3 3 S4 4 S5 5 S6 6 S7 7 S8 8 S9 9 S10 10 S11 11);
