//! [`IdempotencyLayer`]: idempotent requests for tower services.

use std::{
    any::Any,
    fmt,
    marker::PhantomData,
    mem,
    panic::resume_unwind,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, request::Parts,
};
use http_body::Body;
use tairlock::{
    __private::{CallerSpan, finishing_task, run_held, watch_handler},
    Error,
};
use tower_layer::Layer;
use tower_service::Service;

use super::{
    config::{Idempotency, NAME, REPLAYED},
    execution::{Admission, Completion, Execution},
    fingerprint::KeyScope,
    outcome::RequestOutcome,
    read_body::{ResponseBody, read_request_body, read_response_body},
    record::StoredResponse,
    scope::{HasScope, Scoped, Unscoped},
};
use crate::{
    body::LockBody, extracted::Extractors, layer_error::LayerError, lock_owner::LockOwner,
    outer_locks::OuterLocks, rejection::Rejection,
};

/// Executes a request with an `Idempotency-Key` once, and sends the same response to its repetitions.
///
/// Needs a tokio runtime. A request that has begun runs in a task of its own, so that it completes even
/// if its client disconnects. The task is in the request's tracing span, and sees no task-local value.
///
/// If the layer is applied twice with one scope, the inner one passes the request on.
///
/// The layer departs from the IETF draft of the header in three ways: a retry waits for a
/// request that is still running, a key needs no quotes, and the retry of a failed request is
/// answered by its [outcome](crate::idempotency::RequestOutcome::from_response).
///
/// The request's body must implement `From<Bytes>`. The bodies of hyper and tonic do not, nor does
/// that of `RequestBodyLimitLayer` in the same `ServiceBuilder`. For hyper and tonic, put
/// `.map_request(|request| request.map(axum::body::Body::new))` before the layer.
///
/// ```
/// use std::{convert::Infallible, sync::atomic::{AtomicU32, Ordering}};
///
/// use bytes::Bytes;
/// use http::{Request, Response};
/// use http_body_util::Full;
/// use tairlock_tower::{Idempotency, IdempotencyLayer};
/// use tower::{ServiceBuilder, ServiceExt, service_fn};
///
/// #[derive(Clone)]
/// struct Account(String); // inserted by a layer above, which authenticates
///
/// static PAID: AtomicU32 = AtomicU32::new(0);
///
/// # #[tokio::main] async fn main() {
/// let idempotency = Idempotency::new(tairlock::Client::in_memory());
/// let once = IdempotencyLayer::new(idempotency)
///     .scope(|request| Some(request.extensions.get::<Account>()?.0.clone()));
/// let service = ServiceBuilder::new()
///     .layer(once)
///     .service(service_fn(async |_: Request<Full<Bytes>>| {
///         let nth = PAID.fetch_add(1, Ordering::Relaxed);
///         Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(format!("receipt {nth}")))))
///     }));
///
/// let post = || Request::post("/pay").extension(Account("ada".to_owned()));
/// let pay = || post().header("idempotency-key", "\"7f3a\"").body(Full::default());
/// let first = service.clone().oneshot(pay().unwrap()).await.unwrap();
/// let again = service.oneshot(pay().unwrap()).await.unwrap();
/// assert!(!first.headers().contains_key("idempotency-replayed"));
/// assert_eq!(again.headers()["idempotency-replayed"], "true");
/// assert_eq!(PAID.load(Ordering::Relaxed), 1);
/// # }
/// ```
#[derive(Clone)]
#[must_use]
pub struct IdempotencyLayer<C = Scoped> {
    idempotency: Idempotency,
    /// `None` stands for the global scope in which `Authorization` is compared.
    scope: Option<Arc<ScopeFn>>,
    choice: PhantomData<C>,
    uri: fn(&Parts) -> &Uri,
    /// A `fn(LockBody<A>) -> A`, where `A` is the body of the service's requests.
    request_body: Option<Arc<dyn Any + Send + Sync>>,
}

type ScopeFn = dyn Fn(&Parts) -> KeyScope + Send + Sync;

impl IdempotencyLayer<Unscoped> {
    /// Creates a layer, which needs a [`scope`](Self::scope), the
    /// [`global_scope`](Self::global_scope) or
    /// [`compare_authorization`](Self::compare_authorization). It does not compile without one:
    ///
    /// ```compile_fail,E0277
    /// # use tairlock_tower::{Idempotency, IdempotencyLayer};
    /// # let idempotency = Idempotency::new(tairlock::Client::in_memory());
    /// tower::Layer::layer(&IdempotencyLayer::new(idempotency), ());
    /// ```
    pub fn new(idempotency: Idempotency) -> Self {
        let uri: fn(&Parts) -> &Uri = |parts| &parts.uri;
        Self { idempotency, scope: None, choice: PhantomData, uri, request_body: None }
    }
}

impl<C> IdempotencyLayer<C> {
    /// Sets the scope of a request's key: the account or the tenant that the service has
    /// authenticated. Keys of different scopes are independent.
    ///
    /// The scope must be the same when a client repeats its request, so a token that is refreshed
    /// is not a valid scope.
    ///
    /// A request with a key whose scope is `None` or empty is rejected with 403
    /// `idempotency-scope-missing`. So put the layer that authenticates outside of this one.
    pub fn scope(
        self,
        scope: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static,
    ) -> IdempotencyLayer {
        self.choose(Some(Arc::new(move |request| scope(request).into())))
    }

    /// Chooses one scope for all clients, for a service whose callers may see each other's responses.
    pub fn global_scope(self) -> IdempotencyLayer {
        self.choose(Some(Arc::new(|_| KeyScope::Global)))
    }

    /// As [`global_scope`](Self::global_scope), with the same keys of records, but a repetition
    /// with another `Authorization` header is rejected with 422 `other-authorization`.
    ///
    /// That includes a token that was only refreshed. **Callers that differ only in a cookie, an
    /// API key or the host still get each other's responses.**
    pub fn compare_authorization(self) -> IdempotencyLayer {
        self.choose(None)
    }

    fn choose(self, scope: Option<Arc<ScopeFn>>) -> IdempotencyLayer {
        let Self { idempotency, uri, request_body, .. } = self;
        IdempotencyLayer { idempotency, scope, choice: PhantomData, uri, request_body }
    }

    /// Sets how the body of a request with trailers is made, as in `.request_body(axum::body::Body::new)`.
    ///
    /// The layer reads the body of a request with a key before the service does. The service then gets a new one, which
    /// is made of the bytes alone by default: the trailers are dropped, as HTTP permits. axum's layer keeps them.
    pub fn request_body<A: 'static>(mut self, new: fn(LockBody<A>) -> A) -> Self {
        self.request_body = Some(Arc::new(new));
        self
    }

    /// Returns the body that the service reads.
    fn new_request_body<A: From<Bytes> + 'static>(
        &self,
        bytes: Bytes,
        trailers: Option<HeaderMap>,
    ) -> A {
        let new = self.request_body.as_ref();
        let new = new.and_then(|new| new.downcast_ref::<fn(LockBody<A>) -> A>());
        match new.filter(|_| trailers.is_some()) {
            Some(new) => new(LockBody::full(bytes).with_trailers(trailers)),
            None => A::from(bytes),
        }
    }

    /// Sets how the original address is found, for routers that change it on the way.
    #[doc(hidden)]
    pub fn with_uri(mut self, uri: fn(&Parts) -> &Uri) -> Self {
        self.uri = uri;
        self
    }
}

impl<S, C: HasScope> Layer<S> for IdempotencyLayer<C> {
    type Service = IdempotencyService<S>;

    fn layer(&self, inner: S) -> IdempotencyService<S> {
        IdempotencyService { inner, layer: self.clone().choose(self.scope.clone()) }
    }
}

/// A service under an [`IdempotencyLayer`].
#[derive(Clone, Debug)]
pub struct IdempotencyService<S> {
    inner: S,
    layer: IdempotencyLayer,
}

impl<S, A, B> Service<Request<A>> for IdempotencyService<S>
where
    S: Service<Request<A>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    A: Body + From<Bytes> + Send + 'static,
    A::Data: Send,
    A::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Send,
{
    type Response = Response<LockBody<B>>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        // Only this instance has reported that it is ready; its clone has not.
        let clone = self.inner.clone();
        let ready = mem::replace(&mut self.inner, clone);
        let layer = self.layer.clone();
        Box::pin(async move {
            let idempotency = layer.idempotency.clone();
            match layer.serve(ready, request).await {
                Ok(response) => Ok(response),
                Err(error) => {
                    let has_begun = !matches!(error, LayerError::NotExecuted(_));
                    error.into_response(idempotency.own_rejections(has_begun), NAME)
                }
            }
        })
    }
}

type ServeResult<B, E> = Result<Response<LockBody<B>>, LayerError<E>>;

impl IdempotencyLayer {
    async fn serve<S, A, B>(self, mut ready: S, request: Request<A>) -> ServeResult<B, S::Error>
    where
        S: Service<Request<A>, Response = Response<B>> + Send + 'static,
        S::Future: Send,
        S::Error: Send,
        A: Body + From<Bytes> + Send + 'static,
        A::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Send,
    {
        let idempotency = self.idempotency.clone();
        let (mut parts, body) = request.into_parts();
        let scope = || self.scope.as_ref().map_or(KeyScope::Global, |scope| scope(&parts));
        let key = idempotency.record_key(&parts, scope).map_err(LayerError::NotExecuted)?;
        let Some(key) = key else {
            let response = ready.call(Request::from_parts(parts, body)).await;
            return Ok(response.map_err(LayerError::Inner)?.map(LockBody::passthrough));
        };
        let limit = idempotency.max_request_body();
        let (body, trailers) =
            read_request_body(body, limit).await.map_err(LayerError::NotExecuted)?;
        let original = (self.uri)(&parts).clone();
        let routed = mem::replace(&mut parts.uri, original);
        let fingerprint = idempotency.fingerprint_of(&parts, &body, self.scope.is_some());
        parts.uri = routed;
        let admitted = Box::pin(idempotency.admit_optimistically(key, fingerprint)).await;
        let execution = match admitted.map_err(LayerError::NotExecuted)? {
            Admission::Replay(response) => return Ok(replay(response)),
            Admission::Execute(execution) => execution,
        };
        let request = Request::from_parts(parts, self.new_request_body(body, trailers));
        // The task outlives a disconnect, and so must the locks of the layers around it. It runs in their scope, so
        // that a `reentrant` handler finds them.
        let OuterLocks(outer) = request.extensions().get().cloned().unwrap_or_default();
        let owner = request.extensions().get().map(Extractors::owner);
        let mut task: Pin<Box<dyn Future<Output = ServeResult<B, S::Error>> + Send>> =
            Box::pin(LockOwner::spawned(owner, execute(idempotency, execution, ready, request)));
        for guard in outer.iter().rev().filter_map(Weak::upgrade) {
            task = Box::pin(async move { run_held(&guard, false, task).await? });
        }
        match tokio::spawn(CallerSpan::current().instrument(finishing_task(task))).await {
            Ok(result) => result,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                // The runtime is shutting down.
                Err(_) => Err(Error::Closed.into()),
            },
        }
    }
}

impl<C> fmt::Debug for IdempotencyLayer<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("IdempotencyLayer").field(&self.idempotency).finish()
    }
}

async fn execute<S, A, B>(
    idempotency: Idempotency,
    execution: Box<Execution>,
    mut ready: S,
    mut request: Request<A>,
) -> ServeResult<B, S::Error>
where
    S: Service<Request<A>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    let begun = execution.begin_or_replay(&idempotency).await;
    let execution = match begun.map_err(LayerError::NotExecuted)? {
        Admission::Replay(response) => return Ok(replay(response)),
        Admission::Execute(execution) => execution,
    };
    request.extensions_mut().insert(execution.mark());
    let work = async {
        let (response, is_not_acquired) = watch_handler(ready.call(request)).await;
        let (mut parts, body) = response?.into_parts();
        let outcome = idempotency.judge(&mut parts, is_not_acquired, execution.is_in_doubt());
        let body = if outcome == RequestOutcome::Completed {
            read_response_body(body, &idempotency).await
        } else {
            ResponseBody::Unread(body)
        };
        Ok((parts, outcome, body))
    };
    let (mut parts, outcome, body) = match execution.run(work).await? {
        Ok(response) => response,
        Err(error) => {
            // A time limit below this layer ends like this, in the middle of the work.
            execution.complete(Completion::Unknown).await?;
            return Err(LayerError::Inner(error));
        }
    };
    let (completion, body) = match body {
        ResponseBody::Unread(body) => {
            let restated =
                idempotency.restate_rejection(&mut parts, outcome, body.size_hint().exact());
            (
                outcome.into(),
                Some(restated.map_or_else(|| LockBody::passthrough(body), LockBody::full)),
            )
        }
        ResponseBody::NotStored(body) => (Completion::TooLarge, Some(body)),
        ResponseBody::Failed => (Completion::TooLarge, None),
        ResponseBody::Complete(body, Some(trailers))
            if RequestOutcome::is_broken_off(&parts, &trailers) =>
        {
            (Completion::Unknown, Some(LockBody::full(body).with_trailers(Some(trailers))))
        }
        ResponseBody::Complete(body, trailers) => {
            let stored = idempotency.stored_response(&parts, body.clone(), trailers.as_ref());
            (Completion::Recorded(stored), Some(LockBody::full(body).with_trailers(trailers)))
        }
    };
    execution.complete(completion).await?;
    match body {
        Some(body) => Ok(Response::from_parts(parts, body)),
        None => Err(Rejection::ResponseBodyError.into()),
    }
}

fn replay<B>(stored: StoredResponse) -> Response<LockBody<B>> {
    let trailers = fields(stored.trailers());
    let mut response =
        Response::new(LockBody::full(stored.body.clone()).with_trailers(Some(trailers)));
    *response.status_mut() = StatusCode::from_u16(stored.status).unwrap_or_default();
    *response.headers_mut() = fields(stored.headers());
    response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    response
}

fn fields<'a>(stored: impl Iterator<Item = (&'a str, Vec<u8>)>) -> HeaderMap {
    let mut fields = HeaderMap::new();
    for (name, value) in stored {
        if let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), HeaderValue::from_bytes(&value))
        {
            fields.append(name, value);
        }
    }
    fields
}
