//! The expansion of `#[run_once]`: the work that its options describe.
// Made of `tairlock/src/__private/once.rs` by `TWINS=overwrite cargo tidy`: edit it there.

pub use tairlock_core::macro_support::output::SkipValue;

use tairlock_core::macro_support::key::AttributeKey;

use crate::{Client, Codec, DefaultCodec, Once, client::default::default_client};

/// Returns the work of `client`, or of the default client. Without either, every call of it fails.
pub fn once<T: DefaultCodec>(
    client: Option<&Client>,
    key: &(impl ?Sized + AttributeKey),
) -> Once<T> {
    once_with(client, key, T::CODEC)
}

/// As [`once`], with a result that is encoded by `codec`.
pub fn once_with<T>(
    client: Option<&Client>,
    key: &(impl ?Sized + AttributeKey),
    codec: Codec<T>,
) -> Once<T> {
    let on = |client: &Client| Ok(client.once_with(key.bytes()?, codec));
    let once = client.map_or_else(|| on(&default_client()?), on);
    once.unwrap_or_else(|error| Once::invalid(error, codec))
}
