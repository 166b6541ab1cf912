//! [`Deployment`]: the servers that an address, the environment or the command line names.

#[cfg(feature = "rustls")]
mod certificate_files;
mod environment;
mod secret_file;
mod settings;
#[cfg(test)]
mod tests;
mod url;

pub use environment::check_prefix_variable;
pub use environment::{
    Environment, check_ignored_variables, parse_confirm, parse_switch, parse_time,
    read_command_set, read_confirm, read_switch, read_ttl,
};
use redis::Client;
pub use settings::{Naming, TargetSettings};

pub use super::url::unquoted;
use super::url::{deployment_scheme, open};
use crate::{ConfigError, client::url_options::UrlOptions};

/// Parses the address that a builder was given, once all of its options are known.
pub type OpenDeployment =
    Box<dyn FnOnce(&mut UrlOptions) -> Result<Deployment, ConfigError> + Send + Sync>;

/// The servers of a client, by the way in which they work together.
#[derive(Clone, Debug)]
pub enum Deployment {
    /// A single server.
    Server(Client),
    /// Nodes of a cluster.
    Cluster(Vec<Client>),
    /// A primary, whose host is its name, and its sentinels.
    Sentinel(Client, Vec<Client>),
    /// Independent servers.
    Quorum(Vec<Client>),
}

impl Deployment {
    /// Parses the address of a server, of a cluster or of sentinels, and adds the parts that have no effect to `options`.
    ///
    /// # Errors
    /// [`ConfigError::Address`] if the address is invalid or ambiguous.
    pub fn open(address: &str, options: &mut UrlOptions) -> Result<Self, ConfigError> {
        match deployment_scheme(unquoted(address)) {
            Some((scheme, kind, rest)) => url::parse(scheme, kind, rest, options),
            None => open(address, options).map(Self::Server),
        }
    }

    /// Returns the servers that hold locks, and the sentinels.
    fn clients_mut(&mut self) -> (&mut [Client], &mut [Client]) {
        match self {
            Self::Server(server) => (std::slice::from_mut(server), &mut []),
            Self::Cluster(servers) | Self::Quorum(servers) => (servers, &mut []),
            Self::Sentinel(primary, sentinels) => (std::slice::from_mut(primary), sentinels),
        }
    }
}
