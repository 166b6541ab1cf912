//! [`Disruptions`]: the events after which a client may be talking to another primary.

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering::Relaxed},
};

/// A shared counter of a client's new confirming connections and failed operations.
///
/// Behind an endpoint or a proxy, these are the only signs of a failover.
#[derive(Clone, Debug, Default)]
pub struct Disruptions(Arc<AtomicU16>);

/// The time between two disruptions. Its number wraps around, so epochs have no order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Epoch(u16);

impl Disruptions {
    /// Records a new confirming connection or a failed operation.
    pub fn record(&self) {
        self.0.fetch_add(1, Relaxed);
    }

    pub(super) fn epoch(&self) -> Epoch {
        Epoch(self.0.load(Relaxed))
    }
}
