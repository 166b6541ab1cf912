//! A recorder of the one metric that the recipe exports.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering},
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

#[derive(Default)]
pub(super) struct Overdue(OnceLock<Arc<AtomicU64>>);

impl Overdue {
    /// Returns `None` if the counter is not exported.
    pub(super) fn count(&self) -> Option<u64> {
        self.0.get().map(|count| count.load(Ordering::Relaxed))
    }
}

impl Recorder for Overdue {
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        match key.name() {
            "payments_overdue_total" => {
                Counter::from_arc(Arc::<AtomicU64>::clone(self.0.get_or_init(Arc::default)))
            }
            _ => Counter::noop(),
        }
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }

    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}
