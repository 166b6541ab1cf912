//! The way into a client for this project's own simulation.

use std::sync::Arc;

use tairlock_core::driver::{Io, backend::Backend};

use super::Client;
use crate::{ClientBuilder, ConfigError, driver::ClientCore};

/// Returns a client with the options of `builder`, whose tasks, time and network are the caller's, and its state. Exempt from
/// semantic versioning.
///
/// # Errors
/// That of an option.
pub fn __simulated_client(
    mut builder: ClientBuilder,
    io: Arc<dyn Io>,
    backend: Arc<dyn Backend>,
) -> Result<(Client, Arc<ClientCore>), ConfigError> {
    builder.config.clock = io.clock();
    let core = Arc::new(ClientCore::new(io, backend, builder.config.validate()?));
    Ok((Client(Arc::clone(&core)), core))
}
