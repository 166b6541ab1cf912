//! The default client: the one of an attribute without `using`.
// Made of `tairlock/src/client/default.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::sync::OnceLock;

use super::scoped_default::scoped_default;
use crate::{Client, ConfigError, Error, driver::report};

static DEFAULT: OnceLock<Client> = OnceLock::new();

/// Makes `client` the default of all attributes without `using`. Call it once, at start-up.
///
/// ```
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// tairlock_sync::set_default(tairlock_sync::Client::in_memory())?;
/// assert!(tairlock_sync::default_client().is_ok());
/// # Ok(()) }
/// ```
///
/// # Errors
/// [`ConfigError::DefaultAlreadySet`] the second time; the first client stays.
pub fn set_default(client: Client) -> Result<(), Error> {
    report(DEFAULT.set(client).map_err(|_| ConfigError::DefaultAlreadySet.into()))
}

/// Returns the default client.
///
/// # Errors
/// [`Error::NoDefaultClient`] before [`set_default`].
pub fn default_client() -> Result<Client, Error> {
    report(scoped_default().or_else(|| DEFAULT.get().cloned()).ok_or(Error::NoDefaultClient))
}
