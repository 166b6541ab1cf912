//! The addresses of a deployment's servers, as the caller passes them and as the servers announce them.

use redis::{Client, ConnectionAddr, IntoConnectionInfo as _, RedisResult};

use super::url::{explain, open, unusable};
use crate::{ConfigError, proto::Address};

/// Parses the URLs of the cluster nodes that a client contacts first.
///
/// # Errors
/// [`ConfigError::Address`] if there is no URL, or if one cannot be used for a cluster.
pub fn cluster(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<Vec<Client>, ConfigError> {
    open_all(urls, "a cluster")
}

/// Parses the URLs of the sentinels that a client contacts.
///
/// # Errors
/// [`ConfigError::Address`] if there is no URL, or if one cannot be used for sentinels.
pub fn sentinels(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<Vec<Client>, ConfigError> {
    open_all(urls, "sentinels")
}

fn open_all(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
    deployment: &str,
) -> Result<Vec<Client>, ConfigError> {
    let clients = urls.into_iter().map(|url| open(url.as_ref())).collect::<Result<Vec<_>, _>>()?;
    validate_seeds(clients, deployment)
}

/// Checks that `clients` can be the first servers of a deployment, which errors call `deployment`.
///
/// # Errors
/// [`ConfigError::Address`] if there is no client, or if one has a unix socket or a database other than 0.
pub fn validate_seeds(clients: Vec<Client>, deployment: &str) -> Result<Vec<Client>, ConfigError> {
    let refuse = |reason: String| Err(ConfigError::Address(reason));
    if clients.is_empty() {
        return refuse(format!("{deployment} without any address"));
    }
    for client in &clients {
        let info = client.get_connection_info();
        if let ConnectionAddr::Unix(_) = info.addr() {
            return refuse(format!("{deployment} cannot be reached by a unix socket"));
        }
        if info.redis_settings().db() != 0 {
            return refuse(format!("{deployment} has database 0 and no other"));
        }
    }
    Ok(clients)
}

/// Returns `template` with the address `to` and all of its other settings.
///
/// # Errors
/// The error of redis-rs, if it does not accept these settings.
pub fn with_address(template: &Client, to: &Address) -> RedisResult<Client> {
    let info = template.get_connection_info().clone();
    let (host, port) = (to.host.to_string(), to.port);
    let addr = match info.addr() {
        ConnectionAddr::TcpTls { insecure, tls_params, .. } => ConnectionAddr::TcpTls {
            host,
            port,
            insecure: *insecure,
            tls_params: tls_params.clone(),
        },
        _ => ConnectionAddr::Tcp(host, port),
    };
    Client::open(info.set_addr(addr))
}

/// Parses the primary that the sentinels watch: its bare name, or a URL whose host is the name.
///
/// # Errors
/// [`ConfigError::Address`] if the URL is invalid.
pub fn sentinel_master(primary: &str) -> Result<Client, ConfigError> {
    if primary.contains("://") {
        return open(primary);
    }
    let bare = ConnectionAddr::Tcp(primary.to_owned(), 0).into_connection_info();
    let opened = bare.and_then(|info| {
        let settings = info.tcp_settings().clone().set_nodelay(true);
        Client::open(info.set_tcp_settings(settings))
    });
    opened.map_err(|error| unusable(explain(&error)))
}

/// Returns the name by which the sentinels know the primary of `client`.
///
/// # Errors
/// [`ConfigError::Address`] if there is no name.
pub fn master_name(client: &Client) -> Result<String, ConfigError> {
    let name =
        address_of(client).map(|address| address.host.to_string()).filter(|name| !name.is_empty());
    let help = "which primary? say the name that the sentinels know it by";
    name.ok_or_else(|| ConfigError::Address(help.to_owned()))
}

/// Returns the address of `client`; `None` for a unix socket.
#[must_use]
pub fn address_of(client: &Client) -> Option<Address> {
    match client.get_connection_info().addr() {
        ConnectionAddr::Tcp(host, port) | ConnectionAddr::TcpTls { host, port, .. } => {
            Some(Address::new(host.as_str(), *port))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_seed_combination_is_rejected() {
        for (urls, why) in [
            (vec![], "without any address"),
            (vec!["redis://a", "unix:///x"], "unix socket"),
            (vec!["redis://a/3"], "database 0"),
            (vec!["http://a"], "scheme"),
        ] {
            let refused = cluster(&urls).unwrap_err().to_string();
            assert!(refused.contains(why), "{urls:?}: {refused}");
            assert!(sentinels(&urls).is_err(), "{urls:?}");
        }
    }

    #[test]
    fn master_name_comes_bare_or_as_the_host_of_a_url() {
        let named =
            |primary: &str| sentinel_master(primary).and_then(|client| master_name(&client));
        assert_eq!(named("main_Db.1").unwrap(), "main_Db.1");
        assert_eq!(named("redis://user:secret@main_Db.1/3").unwrap(), "main_Db.1");
        assert!(named("").is_err() && named("unix:///x").is_err());
    }

    #[test]
    fn with_address_keeps_all_other_settings() {
        let seeds = cluster(["redis://user:secret@a:7000?protocol=resp3"]).unwrap();
        let other = with_address(&seeds[0], &Address::new("::1", 7001)).unwrap();
        assert_eq!(address_of(&other), Some(Address::new("::1", 7001)));
        let settings = other.get_connection_info().redis_settings();
        assert_eq!((settings.username(), settings.password()), (Some("user"), Some("secret")));
        assert_eq!(settings.protocol(), redis::ProtocolVersion::RESP3);
        assert!(other.get_connection_info().tcp_settings().nodelay());
    }

    #[test]
    fn with_address_keeps_tls() {
        let (host, port, insecure, tls_params) = ("a".to_owned(), 7000, false, None);
        let seed =
            Client::open(ConnectionAddr::TcpTls { host, port, insecure, tls_params }).unwrap();
        let other = with_address(&seed, &Address::new("b", 7001)).unwrap();
        let addr = other.get_connection_info().addr();
        assert!(
            matches!(addr, ConnectionAddr::TcpTls { port: 7001, insecure: false, .. }),
            "{addr:?}"
        );
    }
}
