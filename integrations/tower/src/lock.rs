//! [`LockLayer`]: a tower layer that handles one request per key at a time.

use std::{
    fmt, mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{Request, Response, request::Parts};
use http_body::Body;
use tairlock::{
    __private::{Begun, Permits, finish_on_cancel, name_of},
    Client, Lock,
};
use tower_layer::Layer;
use tower_service::Service;

use crate::{
    body::LockBody,
    held_body::{BoxError, HeldBody},
    held_locks::SharedGuard,
    key::{LockKey, default_name, lock_for, lock_in_mode, one_of},
    layer_error::LayerError,
    lock_mode::LockMode,
    lock_owner::LockOwner,
    outer_locks::OuterLocks,
    rejection::Rejection,
    rejection_handler::RejectionHandler,
};

/// The moment at which the lock of a request is released.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReleaseOn {
    /// When the service has responded, so a streamed body is produced without the lock.
    ResponseHead,
    /// When the response's body is complete: before it is sent, or at the end of a stream.
    ///
    /// The lock does not cover an upgraded connection, such as a WebSocket.
    #[default]
    ResponseBody,
}

/// The policy for the work of a request whose lease is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnLost {
    /// The work is dropped at its next await, because another client may hold the lock.
    #[default]
    Cancel,
    /// The work runs to its end, for work that is worse when half done than when done beside another.
    ///
    /// A handler that stalls is not ended either, and keeps its lock.
    Finish,
}

/// The policy for the work of a request that is cancelled, by a timeout or a client that disconnects.
///
/// A request that still waits for its lock is cancelled in either case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnCancel {
    /// The work is dropped, and the lock is released. A write that the work has sent to a database or
    /// another service may still take effect, while the next request holds the lock.
    Drop,
    /// Work that has begun moves to a new task, and keeps the lock until it has responded.
    ///
    /// The task has no task-local values. [`Client::shutdown`] waits for it, and [`OnLost`] still
    /// applies. If the runtime ends first, the key stays until its TTL is over.
    #[default]
    Finish,
}

/// Acquires a lock for every request before the request is passed on.
///
/// A timeout or a client that disconnects cancels a request that waits for its lock. Work that has
/// begun finishes under its lock, unless you set [`on_cancel`](Self::on_cancel).
///
/// The service is called with the readiness that it reported: what it reserved for the request stays
/// reserved during the wait.
///
/// A streamed body keeps the lock until it has ended. So that a client that stops sending or reading
/// does not hold the lock without end, work that has stalled is dropped together with its lock: a
/// handler that has not responded within 5 min, or a stream that has sent nothing for that long. A
/// [`max_hold`](Lock::max_hold) in the options replaces this limit by one for the whole request.
///
/// The layer sees no route parameters, and inside a nested router of axum it sees the path without
/// that router's prefix. To lock by a route parameter, use the extractor `Locked` of
/// `tairlock-axum` in a middleware, as that crate's page shows.
///
/// Needs a tokio runtime. The [crate's](crate) page has an example.
#[derive(Clone)]
#[must_use]
pub struct LockLayer(LockConfig);

#[derive(Clone)]
struct LockConfig {
    lock: Arc<LockFn>,
    /// The name in the log of a lock that has none, or has lost it to an invalid option.
    name: &'static str,
    permits: Option<Permits>,
    options: Arc<dyn Fn(Lock) -> Lock + Send + Sync>,
    handler: RejectionHandler,
    release_on: ReleaseOn,
    on_lost: OnLost,
    on_cancel: OnCancel,
}

type LockFn = dyn Fn(&Parts, Option<Permits>) -> Result<Option<Lock>, Rejection> + Send + Sync;

impl LockLayer {
    /// Locks the key that `key` returns for a request; `None` passes the request on without a lock.
    ///
    /// If the key must be parsed, use [`for_key`](Self::for_key), which rejects a request that
    /// names no lock.
    ///
    /// Build the key with a [`KeyBuilder`](tairlock::KeyBuilder), as the attributes do. A request's path is
    /// percent-encoded, and the route parameters of axum and actix are not.
    pub fn new<K: AsRef<[u8]>>(
        client: Client,
        key: impl Fn(&Parts) -> Option<K> + Send + Sync + 'static,
    ) -> Self {
        Self::with_lock_fn("unnamed", move |parts, permits| {
            Ok(key(parts).map(|key| lock_in_mode(client.lock(key), permits)))
        })
    }

    /// Locks the [`LockKey`] of a request.
    ///
    /// Route parameters are not available here: use the extractors of axum and actix for those.
    pub fn for_key<K: LockKey>(client: Client) -> Self {
        Self::with_lock_fn(default_name::<K>(), move |parts, permits| {
            Ok(Some(lock_for(&client, &K::from_request(parts)?, permits)))
        })
    }

    /// Sets the lock's options: `.options(|lock| lock.wait(…))`.
    pub fn options(mut self, options: impl Fn(Lock) -> Lock + Send + Sync + 'static) -> Self {
        self.0.options = Arc::new(options);
        self
    }

    /// Makes the lock a read/write lock that each request holds in `mode`: [`Read`](crate::mode::Read) or
    /// [`Write`](crate::mode::Write).
    ///
    /// Defaults to [`Exclusive`](crate::mode::Exclusive), a plain lock. Routes that read and routes that write have a layer
    /// each, with the same key.
    pub fn mode(mut self, mode: impl LockMode<()>) -> Self {
        self.0.permits = mode.permits(&());
        self
    }

    /// Makes the lock a semaphore with so many permits, at least 1: so many requests with the same key run at the same time,
    /// on all machines together.
    ///
    /// A request that finds no free permit gets 429 `too-many-requests` at once, or after the `wait` in the
    /// [options](Self::options). The last call of `permits` and [`mode`](Self::mode) counts.
    ///
    /// Before you change the number, deploy [`adopt_permits(true)`](Lock::adopt_permits) in the
    /// options. Otherwise a request with the new number gets 500 `other-kind` while one with the
    /// old number holds a permit.
    pub const fn permits(mut self, permits: u32) -> Self {
        self.0.permits = Some(one_of(permits));
        self
    }

    /// Sets how rejections become responses.
    pub fn rejection_handler(mut self, handler: RejectionHandler) -> Self {
        self.0.handler = handler;
        self
    }

    /// Sets when the lock is released. Defaults to [`ReleaseOn::ResponseBody`].
    pub const fn release_on(mut self, release_on: ReleaseOn) -> Self {
        self.0.release_on = release_on;
        self
    }

    /// Sets what happens to the work of a request whose lease is lost. Defaults to [`OnLost::Cancel`].
    ///
    /// The response is a rejection in both cases.
    pub const fn on_lost(mut self, on_lost: OnLost) -> Self {
        self.0.on_lost = on_lost;
        self
    }

    /// Sets what happens to the work of a request that is cancelled. Defaults to [`OnCancel::Finish`].
    pub const fn on_cancel(mut self, on_cancel: OnCancel) -> Self {
        self.0.on_cancel = on_cancel;
        self
    }

    fn with_lock_fn(
        name: &'static str,
        lock: impl Fn(&Parts, Option<Permits>) -> Result<Option<Lock>, Rejection>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        Self(LockConfig {
            lock: Arc::new(lock),
            name,
            permits: None,
            options: Arc::new(|lock| lock),
            handler: RejectionHandler::default(),
            release_on: ReleaseOn::default(),
            on_lost: OnLost::default(),
            on_cancel: OnCancel::default(),
        })
    }
}

impl<S> Layer<S> for LockLayer {
    type Service = LockService<S>;

    fn layer(&self, inner: S) -> LockService<S> {
        LockService { inner, config: self.0.clone() }
    }
}

/// A service under a [`LockLayer`].
#[derive(Clone)]
pub struct LockService<S> {
    inner: S,
    config: LockConfig,
}

impl<S, A, B> Service<Request<A>> for LockService<S>
where
    S: Service<Request<A>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    A: Send + 'static,
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<LockBody<HeldBody<B>>>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        // Only this instance has reported that it is ready; its clone has not.
        let clone = self.inner.clone();
        let ready = mem::replace(&mut self.inner, clone);
        let config = self.config.clone();
        Box::pin(async move {
            let handler = config.handler.clone();
            let name = config.name;
            let served = match config.on_cancel {
                OnCancel::Drop => config.serve(ready, request, None).await,
                OnCancel::Finish => {
                    finish_on_cancel(|begun| config.serve(ready, request, Some(begun)))
                        .unless_lost()
                        .await
                }
            };
            served.or_else(|error| error.into_response(handler, name))
        })
    }
}

impl LockConfig {
    async fn serve<S, A, B>(
        self,
        mut ready: S,
        request: Request<A>,
        begun: Option<Begun>,
    ) -> Result<Response<LockBody<HeldBody<B>>>, LayerError<S::Error>>
    where
        S: Service<Request<A>, Response = Response<B>>,
        B: Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let (parts, body) = request.into_parts();
        let lock = (self.lock)(&parts, self.permits).map_err(LayerError::NotExecuted)?;
        let lock = lock.map(|lock| (self.options)(lock));
        let mut request = Request::from_parts(parts, body);
        let Some(lock) = lock else {
            let response = ready.call(request).await.map_err(LayerError::Inner)?;
            return Ok(response.map(HeldBody::free));
        };
        let acquired = SharedGuard::acquire(&lock).await;
        let name = name_of(&lock).unwrap_or(self.name);
        let lock = acquired.map_err(|error| LayerError::NotAcquired(error, name))?;
        OuterLocks::insert(request.extensions_mut(), &lock.guard);
        let ends_on_loss = self.on_lost == OnLost::Cancel;
        let owner = LockOwner::of(lock, ends_on_loss)?;
        if let Some(begun) = begun {
            begun.mark();
        }
        // The call itself is in the lock's scope too.
        let work = async move { ready.call(request).await };
        let (response, locks) = owner.run(|| (), work).await?;
        locks.on_response(&response);
        let response = response.map_err(LayerError::Inner)?;
        match self.release_on {
            ReleaseOn::ResponseBody => Ok(HeldBody::hold(response, locks, ends_on_loss).await?),
            ReleaseOn::ResponseHead => {
                locks.release().await?;
                Ok(response.map(HeldBody::free))
            }
        }
    }
}

impl fmt::Debug for LockLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockLayer").field("release_on", &self.0.release_on).finish_non_exhaustive()
    }
}

impl<S: fmt::Debug> fmt::Debug for LockService<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LockService").field("inner", &self.inner).finish_non_exhaustive()
    }
}
