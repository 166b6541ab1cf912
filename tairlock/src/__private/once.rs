//! The expansion of `#[run_once]`: the work that its options describe.

pub use tairlock_core::{
    driver::once::{
        Admitted, LockedRecord, RecordCall,
        listing::{Listed, Read, RecordScan, Wanted},
    },
    macro_support::run_once::{run_or_else, run_outcome},
    once::{Declaration, OnError, Rerun},
    scope::effects::begin_work,
    telemetry::{RunCount, RunEnd},
};

use tairlock_core::macro_support::{key::AttributeKey, run_once::StorableResult};

pub use crate::once::{
    listing::{record_remaining, record_scan},
    record::{RecordGuard, Run, Start, record_call},
};
use crate::{Client, Codec, Lock, Once, client::default::default_client};

/// Returns the work of `client`, or of the default client. Without either, every call of it fails.
pub fn once<T: StorableResult>(
    client: Option<&Client>,
    key: &(impl ?Sized + AttributeKey),
) -> Once<T> {
    once_with(client, key, T::DEFAULT_CODEC)
}

/// As [`once`], with a result that is encoded by `codec`.
pub fn once_with<T>(
    client: Option<&Client>,
    key: &(impl ?Sized + AttributeKey),
    codec: Codec<T>,
) -> Once<T> {
    let on = |client: &Client| Ok(client.once_with(key.bytes()?, codec));
    let once = client.map_or_else(|| on(&default_client()?), on);
    once.unwrap_or_else(|error| Once::new(Lock::invalid(error), codec))
}
