//! [`Jobs`]: work that runs once, for the tests whose subject is not one of its required choices.
//!
//! The tests without a server include this file by its path.
#![allow(unreachable_pub, reason = "it is a private module there")]

use std::time::Duration;

use tairlock::{DefaultCodec, OnError};

/// The time for which a job's result is stored.
const KEEP: Duration = Duration::from_secs(24 * 60 * 60);

/// The clients of both drivers.
pub trait Jobs {
    /// The driver's `Once`.
    type Once<T>;

    /// Returns the work of `key`, whose result is stored for a day, and whose errors are retried.
    fn job<T: DefaultCodec>(&self, key: impl AsRef<[u8]>) -> Self::Once<T>;
}

macro_rules! jobs {
    ($($krate:ident),*) => {$(
        impl Jobs for $krate::Client {
            type Once<T> = $krate::Once<T>;

            fn job<T: DefaultCodec>(&self, key: impl AsRef<[u8]>) -> Self::Once<T> {
                self.once(key).keep(KEEP).on_error(OnError::Retry)
            }
        }
    )*};
}
jobs!(tairlock, tairlock_sync);
