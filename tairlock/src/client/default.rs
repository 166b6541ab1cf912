//! The default client: the one of an attribute without `using`.

use std::sync::OnceLock;

use super::scoped_default::scoped_default;
use crate::{Client, ConfigError, Error, driver::report};

static DEFAULT: OnceLock<Client> = OnceLock::new();

/// Makes `client` the default of all attributes without `using`. Call it once, at start-up.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// tairlock::set_default(tairlock::Client::in_memory())?;
/// assert!(tairlock::default_client().is_ok());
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
