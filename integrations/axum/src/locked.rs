//! [`Locked`]: an extractor that holds a lock while the handler runs.

use std::{marker::PhantomData, ops::Deref};

use axum::extract::{FromRequestParts, RawPathParams};
use http::request::Parts;
use tairlock_tower::{
    __private::{ExtractedLock, Extractors},
    LockKey, Rejection, RejectionHandler, RequestLock,
    mode::{Exclusive, LockMode, OnePermit},
};

use crate::{rejection::LockRejection, request::AxumRequest};

/// An extractor that acquires the lock `K` for its request. It needs a
/// [`TairlockLayer`](crate::TairlockLayer) on the router, which has its client.
///
/// The request owns the lock. Its handler finishes even if the client hangs up, and a streamed body
/// keeps the lock until it has ended. A complete response is sent when the lock is free.
///
/// The work is dropped if the lease is lost, or if it has stalled: a handler that has not responded
/// within 5 min, or a stream that has sent nothing for that long. A
/// [`max_hold`](tairlock::Lock::max_hold) in [`LockKey::options`] replaces this limit by one for the
/// whole request.
///
/// To keep the lock for work that outlives the request, such as a spawned task, move the extractor
/// into that work. To release the lock early, call `drop(order.into_lock())`.
///
/// `K` provides the key and the lock's options. A rejection becomes a [`Problem`](crate::Problem), or
/// the response of the [`RejectionHandler`] in an `Extension` layer. A handler that takes a
/// `Result<Locked<K>, LockRejection>` handles a failed acquire itself. Extractors run in order, so
/// those before this one run without the lock.
///
/// With a second type, the lock is a read/write lock: `Locked<Page, Read>` or `Locked<Page, Write>`, of the module
/// [`mode`](crate::mode). All handlers must then use the key with one of these.
#[derive(Debug)]
pub struct Locked<K, M = Exclusive>(ExtractedLock<K>, PhantomData<M>);

/// An extractor that holds one permit of the semaphore `K` for its request. It limits how many requests run at the same
/// time, on all machines together.
///
/// A request that finds no free permit gets 429 `too-many-requests` with `Retry-After`. It does not wait, unless
/// [`LockKey::options`] sets a [`wait`](tairlock::Lock::wait). Everything else is as with [`Locked`].
///
/// ```
/// # use tairlock::KeyBuilder;
/// use tairlock_axum::{InvalidLockKey, LockKey, Permit, PermitKey, RequestHead};
///
/// struct Reports;
/// # impl LockKey for Reports {
/// #     fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> { Ok(Self) }
/// #     fn key(&self) -> KeyBuilder { KeyBuilder::new().literal("reports") }
/// # }
///
/// impl PermitKey for Reports {
///     fn permits(&self) -> u32 {
///         3
///     }
/// }
///
/// async fn report(_permit: Permit<Reports>) -> &'static str {
///     "one of three at a time"
/// }
/// ```
pub type Permit<K> = Locked<K, OnePermit>;

impl<K, M> Locked<K, M> {
    /// Takes the lock away from the request, so that it is released when you drop it.
    pub fn into_lock(self) -> RequestLock<K> {
        self.0.into_lock()
    }

    /// A view of the lease.
    #[must_use]
    pub const fn lease(&self) -> &tairlock::Lease {
        self.0.get().lease()
    }
}

impl<K, M> Deref for Locked<K, M> {
    type Target = K;

    fn deref(&self) -> &K {
        self.0.get()
    }
}

impl<K, M, S> FromRequestParts<S> for Locked<K, M>
where
    K: LockKey + Send + Sync,
    M: LockMode<K>,
    S: Send + Sync,
{
    type Rejection = LockRejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, LockRejection> {
        let handler = parts.extensions.get::<RejectionHandler>().cloned().unwrap_or_default();
        let Some(extractors) = parts.extensions.get::<Extractors>().cloned() else {
            return Err(LockRejection::new(Rejection::LayerMissing, handler).not_executed());
        };
        let params = RawPathParams::from_request_parts(parts, state).await.ok();
        let key = match K::from_request(&AxumRequest { parts, params }) {
            Ok(key) => key,
            Err(error) => return Err(LockRejection::new(error.into(), handler).not_executed()),
        };
        let lock = extractors.extract(key, M::default(), handler).await.map_err(LockRejection)?;
        lock.announce(&mut parts.extensions);
        Ok(Self(lock, PhantomData))
    }
}
