//! [`IdempotencyLayer`]: idempotent requests for axum's routers.

use axum::body::Body;
use http::request::Parts;
use tairlock_tower::{
    Idempotency, IdempotencyService,
    idempotency::{HasScope, Scoped, Unscoped},
};
use tower_layer::Layer;

use crate::request::original_uri;

/// Executes a request with an `Idempotency-Key` once, and sends the same response to its repetitions.
///
/// The layer is that [of tower](tairlock_tower::IdempotencyLayer) with the request's whole path, also in a
/// nested router. A request that has begun runs in a task of its own, so that it completes even if its
/// client disconnects.
///
/// ```
/// use axum::{Router, routing::post};
/// use tairlock_axum::{Idempotency, IdempotencyLayer};
///
/// #[derive(Clone)]
/// struct Account(String); // inserted by a layer above, which authenticates
///
/// let idempotency = IdempotencyLayer::new(Idempotency::new(tairlock::Client::in_memory()))
///     .scope(|request| request.extensions.get::<Account>().map(|account| account.0.clone()));
/// let app: Router = Router::new().route("/pay", post(async || "paid").layer(idempotency));
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct IdempotencyLayer<C = Scoped>(tairlock_tower::IdempotencyLayer<C>);

impl IdempotencyLayer<Unscoped> {
    /// Creates a layer, which needs a [`scope`](Self::scope), the
    /// [`global_scope`](Self::global_scope) or
    /// [`compare_authorization`](Self::compare_authorization). It does not compile without one:
    ///
    /// ```compile_fail,E0277
    /// # use tairlock_axum::{Idempotency, IdempotencyLayer};
    /// # let idempotency = Idempotency::new(tairlock::Client::in_memory());
    /// axum::Router::<()>::new().layer(IdempotencyLayer::new(idempotency));
    /// ```
    pub fn new(idempotency: Idempotency) -> Self {
        let layer = tairlock_tower::IdempotencyLayer::new(idempotency);
        Self(layer.with_uri(original_uri).request_body(Body::new))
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
        IdempotencyLayer(self.0.scope(scope))
    }

    /// Chooses one scope for all clients, for a service whose callers may see each other's responses.
    pub fn global_scope(self) -> IdempotencyLayer {
        IdempotencyLayer(self.0.global_scope())
    }

    /// As [`global_scope`](Self::global_scope), with the same keys of records, but a repetition
    /// with another `Authorization` header is rejected with 422 `other-authorization`.
    ///
    /// That includes a token that was only refreshed. **Callers that differ only in a cookie, an
    /// API key or the host still get each other's responses.**
    pub fn compare_authorization(self) -> IdempotencyLayer {
        IdempotencyLayer(self.0.compare_authorization())
    }
}

impl<S, C: HasScope> Layer<S> for IdempotencyLayer<C> {
    type Service = IdempotencyService<S>;

    fn layer(&self, inner: S) -> IdempotencyService<S> {
        self.0.layer(inner)
    }
}
