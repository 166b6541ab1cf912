//! [`Locked`]: an extractor that holds a lock while the handler runs.

use std::{marker::PhantomData, ops::Deref};

use axum::extract::{FromRef, FromRequestParts, RawPathParams};
use http::request::Parts;
use tairlock::Client;
use tairlock_tower::{
    LockKey, RejectionHandler, RequestLock,
    mode::{Exclusive, LockMode, OnePermit},
};

use crate::{rejection::LockRejection, request::AxumRequest};

/// An extractor that acquires the lock `K` of the request and holds it until it is dropped.
///
/// **`|_lock: Locked<K>| async move { … }` excludes nobody.** The closure drops the argument when it returns its future,
/// before the work begins, and axum gives the lock no other place to live. Write an `async fn`, or one of these:
///
/// ```
/// # use axum::{Router, routing::post};
/// # use tairlock::{Client, KeyBuilder};
/// # use tairlock_axum::{InvalidLockKey, LockKey, Locked, RequestHead};
/// # struct Order;
/// # impl LockKey for Order {
/// #     fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> { Ok(Self) }
/// #     fn key(&self) -> KeyBuilder { KeyBuilder::new().literal("order:7") }
/// # }
/// # async fn work() {}
/// let app: Router<Client> = Router::new()
///     .route("/a", post(async |_lock: Locked<Order>| work().await))
///     .route("/b", post(|lock: Locked<Order>| async move {
///         let _lock = lock;
///         work().await
///     }));
/// ```
///
/// As an argument of an `async fn`, it is dropped when the handler returns. `K` provides the key and the
/// lock's options. The [`Client`] comes from the router's state by [`FromRef`]. A rejection becomes a
/// [`Problem`](crate::Problem), or the response of the [`RejectionHandler`] in an `Extension` layer. A
/// handler that takes a `Result<Locked<K>, LockRejection>` handles the rejection itself.
///
/// Work in `spawn_blocking` goes on when the handler is dropped. Move the extractor into its closure, so that the lock lasts
/// as long as the work.
///
/// The request's body is read while the lock is held, and a client may stop sending it. So the lease ends after 5 min,
/// and the handler then runs on without the lock. If the handler may take longer, set another
/// [`max_hold`](tairlock::Lock::max_hold) in [`LockKey::options`]. `#[distributed_lock]` on the handler acquires the
/// lock after the body is read, and has no such limit.
///
/// Extractors run in order, so those before this one run without the lock. Dropping it releases the lock
/// in the background, possibly a moment after the response. Use [`RequestLock::run`] if the client's next
/// request has to find the lock free, or if the handler has to stop when the lease is lost.
///
/// **A handler that writes uses [`RequestLock::run_to_end`].** Otherwise a client that disconnects
/// frees the lock while the write is under way:
///
/// ```
/// # use tairlock::KeyBuilder;
/// # use tairlock_axum::{InvalidLockKey, LockKey, LockRejection, Locked, RequestHead};
/// # struct Order(u64);
/// # impl LockKey for Order {
/// #     fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> { Ok(Self(7)) }
/// #     fn key(&self) -> KeyBuilder { KeyBuilder::new().literal("order:7") }
/// # }
/// async fn settle(order: Locked<Order>) -> Result<String, LockRejection> {
///     let id = order.0;
///     order.into_lock().run_to_end(async move { Ok(format!("order {id} is settled")) }).await
/// }
/// ```
///
/// With a second type, the lock is a read/write lock: `Locked<Page, Read>` or `Locked<Page, Write>`, of the module
/// [`mode`](crate::mode). All handlers must then use the key with one of these.
#[derive(Debug)]
pub struct Locked<K, M = Exclusive>(RequestLock<K>, PhantomData<M>);

/// An extractor that holds one permit of the semaphore `K` until it is dropped. It limits how many requests run at the same
/// time, on all machines together.
///
/// A request that finds no free permit gets 429 `too-many-requests` with `Retry-After`. It does not wait, unless
/// [`LockKey::options`] sets a [`wait`](tairlock::Lock::wait). Everything else is as with [`Locked`].
///
/// **`|_permit: Permit<K>| async move { … }` limits nothing**; [`Locked`] shows the forms that do.
///
/// The permit ends before a streamed body begins. To limit the streams, move it into the stream.
/// It still ends after 5 min, and the stream then goes on without it. For longer streams, raise
/// [`max_hold`](tairlock::Lock::max_hold) in [`LockKey::options`].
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
    /// Returns the lock without the extractor.
    pub fn into_lock(self) -> RequestLock<K> {
        self.0
    }

    /// A view of the lease.
    #[must_use]
    pub const fn lease(&self) -> &tairlock::Lease {
        self.0.lease()
    }
}

impl<K, M> Deref for Locked<K, M> {
    type Target = K;

    fn deref(&self) -> &K {
        &self.0
    }
}

impl<K, M, S> FromRequestParts<S> for Locked<K, M>
where
    K: LockKey + Send + Sync,
    M: LockMode<K>,
    Client: FromRef<S>,
    S: Send + Sync,
{
    type Rejection = LockRejection;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, LockRejection> {
        let handler = parts.extensions.get::<RejectionHandler>().cloned().unwrap_or_default();
        let params = RawPathParams::from_request_parts(parts, state).await.ok();
        let key = match K::from_request(&AxumRequest { parts, params }) {
            Ok(key) => key,
            Err(error) => return Err(LockRejection::new(error.into(), handler).not_executed()),
        };
        let lock = RequestLock::extract(&Client::from_ref(state), key, M::default(), handler).await;
        lock.map(|lock| Self(lock, PhantomData)).map_err(LockRejection)
    }
}
