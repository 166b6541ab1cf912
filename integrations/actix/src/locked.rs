//! [`Locked`]: an extractor that holds a lock while the handler runs.

use std::{future::Future, marker::PhantomData, ops::Deref, pin::Pin};

use actix_web::{FromRequest, HttpRequest, dev::Payload, web};
use tairlock::Client;
use tairlock_tower::{
    LockKey, Rejection, RejectionHandler, RequestLock,
    mode::{Exclusive, LockMode, OnePermit},
};

use crate::{
    rejection::LockRejection,
    request::ActixRequest,
    request_locks::{KeptLock, RequestLocks},
};

/// An extractor that acquires the lock `K` of the request and holds it while the handler runs.
///
/// The lock lasts until both the extractor and the request are dropped, so a closure that ignores its argument holds it
/// too. [`into_lock`](Self::into_lock) separates it from the request: `drop(order.into_lock())` releases it early. In a
/// test, drop the response of `call_service`, which contains the request.
///
/// `K` provides the key and the
/// lock's options. The client is the `web::Data<Client>` or `Client` in `app_data`, or the
/// [default one](tairlock::set_default) if there is none. A rejection becomes a
/// [`Problem`](crate::Problem), or the response of the [`RejectionHandler`] in `app_data`. A handler that
/// takes a `Result<Locked<K>, LockRejection>` handles the rejection itself.
///
/// Work in `web::block` goes on when the handler is dropped. Move the extractor into its closure, so that the lock lasts
/// as long as the work.
///
/// The request's body is read while the lock is held, and a client may stop sending it. So the lease ends after 5 min,
/// and the handler then runs on without the lock. If the handler may take longer, set another
/// [`max_hold`](tairlock::Lock::max_hold) in [`LockKey::options`]. `#[distributed_lock]` on the handler acquires the
/// lock after the body is read, and has no such limit.
///
/// Several locks of a handler are acquired in the order of its arguments. Other extractors may run without them, because
/// actix polls extractors concurrently. The lock is
/// released in the background, possibly a moment after the response. Use [`RequestLock::run`] if the
/// client's next request has to find the lock free, or if the handler has to stop when the lease is lost.
///
/// **A handler that writes uses [`RequestLock::run_to_end`].** Otherwise a client that resets its
/// connection frees the lock while the write is under way:
///
/// ```
/// # use tairlock::KeyBuilder;
/// # use tairlock_actix::{InvalidLockKey, LockKey, LockRejection, Locked, RequestHead};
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
/// For work that is not `Send`, await `actix_web::rt::spawn(order.into_lock().run(work))`.
///
/// With a second type, the lock is a read/write lock: `Locked<Page, Read>` or `Locked<Page, Write>`, of the module
/// [`mode`](crate::mode). All handlers must then use the key with one of these.
#[derive(Debug)]
pub struct Locked<K, M = Exclusive>(KeptLock<K>, PhantomData<M>);

/// An extractor that holds one permit of the semaphore `K` while the handler runs. It limits how many requests run at the same
/// time, on all machines together.
///
/// A request that finds no free permit gets 429 `too-many-requests` with `Retry-After`. It does not wait, unless
/// [`LockKey::options`] sets a [`wait`](tairlock::Lock::wait). Everything else is as with [`Locked`].
///
/// The permit ends before a streamed body begins. To limit the streams, move it into the stream.
/// It still ends after 5 min, and the stream then goes on without it. For longer streams, raise
/// [`max_hold`](tairlock::Lock::max_hold) in [`LockKey::options`].
///
/// ```
/// # use tairlock::KeyBuilder;
/// use tairlock_actix::{InvalidLockKey, LockKey, Permit, PermitKey, RequestHead};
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
    /// Returns the lock without the extractor. The request does not keep it.
    pub fn into_lock(self) -> RequestLock<K> {
        self.0.into_inner()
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

impl<K: LockKey + 'static, M: LockMode<K>> FromRequest for Locked<K, M> {
    type Error = LockRejection;
    type Future = Pin<Box<dyn Future<Output = Result<Self, LockRejection>>>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let handler = request.app_data::<RejectionHandler>().cloned().unwrap_or_default();
        let key = K::from_request(&ActixRequest::new(request));
        let client = client_of(request);
        let locks = RequestLocks::of(request);
        Box::pin(async move {
            let refuse = |rejection| LockRejection::new(rejection, handler.clone()).not_executed();
            let key = key.map_err(|error| refuse(error.into()))?;
            let client = client.map_err(refuse)?;
            let lock = locks.acquire(RequestLock::extract(&client, key, M::default(), handler));
            lock.await.map(|lock| Self(lock, PhantomData)).map_err(LockRejection)
        })
    }
}

/// Returns the application's client, in `web::Data` or as it is, or else the default one.
fn client_of(request: &HttpRequest) -> Result<Client, Rejection> {
    let shared = request.app_data::<web::Data<Client>>().map(|client| client.get_ref());
    let own = shared.or_else(|| request.app_data::<Client>()).cloned();
    own.map_or_else(tairlock::default_client, Ok).map_err(|_| Rejection::ClientMissing)
}
