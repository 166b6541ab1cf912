//! A recorder of metrics that panics now and then, as code of a program may do.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};

use crate::history::{Event, Journal};

/// The number of records from one panic to the next.
const PANIC_EVERY: u64 = 3_000;

/// Panics now and then.
pub(super) struct PanickingRecorder(Arc<Instrument>);

struct Instrument {
    journal: &'static Journal,
    records: AtomicU64,
}

impl PanickingRecorder {
    /// Makes this the recorder of the process.
    pub(super) fn install(journal: &'static Journal) {
        let recorder = Self(Arc::new(Instrument { journal, records: AtomicU64::new(0) }));
        metrics::set_global_recorder(recorder).expect("the first recorder");
    }
}

impl Instrument {
    fn record(&self) {
        let nth = self.records.fetch_add(1, Ordering::Relaxed) + 1;
        // A second panic would end the process, whoever catches the first.
        if nth.is_multiple_of(PANIC_EVERY) && !thread::panicking() {
            self.journal.record(0, Event::fault("recorder panics", ""));
            panic!("on purpose");
        }
    }
}

impl Recorder for PanickingRecorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(Arc::<Instrument>::clone(&self.0))
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::<Instrument>::clone(&self.0))
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(Arc::<Instrument>::clone(&self.0))
    }
}

impl CounterFn for Instrument {
    fn increment(&self, _: u64) {
        self.record();
    }

    fn absolute(&self, _: u64) {
        self.record();
    }
}

impl GaugeFn for Instrument {
    fn increment(&self, _: f64) {
        self.record();
    }

    fn decrement(&self, _: f64) {
        self.record();
    }

    fn set(&self, _: f64) {
        self.record();
    }
}

impl HistogramFn for Instrument {
    fn record(&self, _: f64) {
        Self::record(self);
    }
}
