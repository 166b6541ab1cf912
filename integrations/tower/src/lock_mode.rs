//! The modes in which a request holds its lock: alone, or together with others.

use tairlock::__private::Permits;

use crate::key::{PermitKey, one_of};

/// The mode of a `Locked` extractor, a [`RequestLock`](crate::RequestLock) or a [`LockLayer`](crate::LockLayer).
///
/// All uses of a key must be of the same kind: a plain lock ([`Exclusive`]), a read/write lock ([`Read`] and [`Write`]), or a
/// semaphore ([`OnePermit`]). Other requests are rejected with 500 `other-kind`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a lock mode for `{K}`",
    note = "the modes are `Exclusive`, `Read` and `Write`; a `Permit<K>` needs `impl PermitKey for K`"
)]
pub trait LockMode<K: ?Sized>: sealed::Sealed {
    #[doc(hidden)]
    fn permits(&self, key: &K) -> Option<Permits>;
}

/// The request holds a plain lock. The default.
#[derive(Clone, Copy, Debug, Default)]
pub struct Exclusive;

/// The request holds a read/write lock together with other readers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Read;

/// The request holds a read/write lock alone.
#[derive(Clone, Copy, Debug, Default)]
pub struct Write;

/// The request holds one permit of a semaphore, whose number of permits its [`PermitKey`] returns.
#[derive(Clone, Copy, Debug, Default)]
pub struct OnePermit;

impl<K: ?Sized> LockMode<K> for Exclusive {
    fn permits(&self, _: &K) -> Option<Permits> {
        None
    }
}

impl<K: ?Sized> LockMode<K> for Read {
    fn permits(&self, _: &K) -> Option<Permits> {
        Some(Permits::READ)
    }
}

impl<K: ?Sized> LockMode<K> for Write {
    fn permits(&self, _: &K) -> Option<Permits> {
        Some(Permits::WRITE)
    }
}

impl<K: PermitKey> LockMode<K> for OnePermit {
    fn permits(&self, key: &K) -> Option<Permits> {
        Some(one_of(key.permits()))
    }
}

mod sealed {
    pub trait Sealed: Default + Send + Sync + 'static {}

    impl Sealed for super::Exclusive {}
    impl Sealed for super::Read {}
    impl Sealed for super::Write {}
    impl Sealed for super::OnePermit {}
}
