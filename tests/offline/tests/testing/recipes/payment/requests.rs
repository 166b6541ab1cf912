//! The wallet's requests, which age on the virtual clock.

/// Hides the real `std` from the included file.
mod std {
    pub(super) mod time {
        pub(crate) use std::time::Duration;

        pub(crate) use crate::recipes::payment::clock::SystemTime;
    }
}

include!("../../../../../../examples/wallet/src/requests.rs");
