//! [`IdempotencyLayer`]: idempotent requests for axum's routers.

use axum::body::Body;
use http::request::Parts;
use tairlock_tower::{Idempotency, IdempotencyService};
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
pub struct IdempotencyLayer(tairlock_tower::IdempotencyLayer);

impl IdempotencyLayer {
    /// Creates a layer without a scope: all clients share their keys.
    ///
    /// A repetition with another `Authorization` than the first request is rejected with 422 `other-authorization`,
    /// also if its token was only refreshed. Cookies and other credentials are not compared. So choose a
    /// [`scope`](Self::scope), or the [`global_scope`](Self::global_scope).
    pub fn new(idempotency: Idempotency) -> Self {
        let layer = tairlock_tower::IdempotencyLayer::new(idempotency);
        Self(layer.with_uri(original_uri).request_body(Body::new))
    }

    /// Sets the scope of a request's key: an account or a tenant. Keys of different scopes are independent.
    ///
    /// **A service with several customers sets this**, from what it has authenticated. The scope must be the same when
    /// a client repeats its request, so a token that is refreshed is not a valid scope.
    /// `Authorization` is then not compared.
    ///
    /// A request with a key and no scope (`None`) is rejected with 403 `idempotency-scope-missing`. So put the layer
    /// that authenticates outside of this one.
    pub fn scope(self, scope: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static) -> Self {
        Self(self.0.scope(scope))
    }

    /// Chooses one scope for all clients, for a service whose callers may see each other's responses.
    ///
    /// The records have the same keys as without a scope, and `Authorization` is not compared.
    pub fn global_scope(self) -> Self {
        Self(self.0.global_scope())
    }
}

impl<S> Layer<S> for IdempotencyLayer {
    type Service = IdempotencyService<S>;

    fn layer(&self, inner: S) -> IdempotencyService<S> {
        self.0.layer(inner)
    }
}
