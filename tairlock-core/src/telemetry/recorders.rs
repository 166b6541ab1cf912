//! The program's recorders: one for each version of the crate `metrics` whose feature is enabled.
//!
//! Two dependencies of a program may enable one feature each. If the newer version won, an exporter
//! of the older one would lose all series without a warning. So every value goes to both.

use std::time::Duration;

use super::contained::contained;

/// The unit of a metric.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    /// For gauges. With `Count`, OpenTelemetry and Prometheus would append `_ratio` to the name.
    None,
    Count,
    Seconds,
}

/// A value that a histogram takes.
pub(super) trait Sample: Copy {
    fn as_f64(self) -> f64;
}

impl Sample for Duration {
    fn as_f64(self) -> f64 {
        self.as_secs_f64()
    }
}

impl Sample for u32 {
    fn as_f64(self) -> f64 {
        self.into()
    }
}

/// Defines one kind of metric: its handle, and the functions that look it up and describe it.
macro_rules! kind {
    ($handle:ident, $get:ident, $register:ident, $describe:ident; $($krate:ident if $feature:literal),*) => {
        #[derive(Debug)]
        pub(super) struct $handle {
            $(#[cfg(feature = $feature)] $krate: ::$krate::$handle,)*
        }

        pub(super) fn $get(key: &Key) -> $handle {
            $handle {
                $(#[cfg(feature = $feature)] $krate: {
                    use ::$krate::{Level, Metadata, with_recorder};
                    static ABOUT: Metadata<'_> = Metadata::new("tairlock", Level::INFO, Some("tairlock"));
                    contained(|| with_recorder(|recorder| recorder.$register(&key.$krate, &ABOUT)))
                        .unwrap_or_else(::$krate::$handle::noop)
                },)*
            }
        }

        pub(super) fn $describe(metric: &'static str, unit: Unit, text: &'static str) {
            $(#[cfg(feature = $feature)] {
                let unit = match unit {
                    Unit::None => None,
                    Unit::Count => Some(::$krate::Unit::Count),
                    Unit::Seconds => Some(::$krate::Unit::Seconds),
                };
                contained(|| ::$krate::with_recorder(|it| it.$describe(metric.into(), unit, text.into())));
            })*
        }
    };
}

macro_rules! recorders {
    ($($krate:ident if $feature:literal),*) => {
        /// The name of a metric, with its labels.
        #[derive(Debug)]
        pub(super) struct Key {
            $(#[cfg(feature = $feature)] $krate: ::$krate::Key,)*
        }

        impl Key {
            pub(super) fn new(
                metric: &'static str,
                labels: &(impl Iterator<Item = (&'static str, &'static str)> + Clone),
            ) -> Self {
                Self {
                    $(#[cfg(feature = $feature)] $krate: {
                        let label = |(label, word)| ::$krate::Label::from_static_parts(label, word);
                        ::$krate::Key::from_parts(metric, labels.clone().map(label).collect::<Vec<_>>())
                    },)*
                }
            }
        }

        kind!(Counter, counter, register_counter, describe_counter; $($krate if $feature),*);
        kind!(Gauge, gauge, register_gauge, describe_gauge; $($krate if $feature),*);
        kind!(Histogram, histogram, register_histogram, describe_histogram; $($krate if $feature),*);

        impl Counter {
            pub(super) fn increment(&self, by: u64) {
                $(#[cfg(feature = $feature)] contained(|| self.$krate.increment(by));)*
            }
        }

        impl Gauge {
            pub(super) fn increment(&self, by: f64) {
                $(#[cfg(feature = $feature)] contained(|| self.$krate.increment(by));)*
            }

            pub(super) fn decrement(&self, by: f64) {
                $(#[cfg(feature = $feature)] contained(|| self.$krate.decrement(by));)*
            }
        }

        impl Histogram {
            pub(super) fn record(&self, sample: impl Sample) {
                $(#[cfg(feature = $feature)] contained(|| self.$krate.record(sample.as_f64()));)*
            }
        }
    };
}

recorders!(metrics if "metrics", metrics_025 if "metrics-025");
