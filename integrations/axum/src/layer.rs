//! [`TairlockLayer`]: the layer that the extractors need.

use tairlock::Client;
use tairlock_tower::TairlockService;
use tower_layer::Layer;

/// Gives [`Locked`](crate::Locked) and [`Permit`](crate::Permit) their client, and keeps their locks
/// until the request's work has ended.
///
/// Add it after the routes. A request that takes no lock passes through, and is cancelled by a
/// hang-up as usual. Put a timeout outside of this layer, where it cannot cut off a write.
///
/// If an [`IdempotencyLayer`](crate::IdempotencyLayer) lies between this layer and the handler, the
/// handler runs in that layer's task. Neither a lost lease nor a stall can end it there.
///
/// The [crate's](crate) page has an example.
#[derive(Clone, Debug)]
#[must_use]
pub struct TairlockLayer(Client);

impl TairlockLayer {
    /// Creates the layer whose extractors lock with `client`.
    pub const fn new(client: Client) -> Self {
        Self(client)
    }
}

impl<S> Layer<S> for TairlockLayer {
    type Service = TairlockService<S>;

    fn layer(&self, inner: S) -> TairlockService<S> {
        TairlockService::new(inner, self.0.clone())
    }
}
