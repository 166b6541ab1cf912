//! The addresses of a deployment's servers, as the caller passes them and as the servers announce them.

use redis::{Client, ConnectionAddr, IntoConnectionInfo as _, RedisResult};

use super::url::{client, open, unquoted, unusable};
use crate::{ConfigError, client::url_options::UrlOptions, proto::Address};

/// Parses the URLs of the cluster nodes that a client contacts first.
///
/// # Errors
/// [`ConfigError::Address`] if there is no URL, or if one cannot be used for a cluster.
pub fn cluster(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
    options: &mut UrlOptions,
) -> Result<Vec<Client>, ConfigError> {
    validate_seeds(open_all(urls, options)?, "a cluster")
}

/// Parses the URLs of the sentinels that a client contacts.
///
/// # Errors
/// [`ConfigError::Address`] if there is no URL, or if one cannot be used for sentinels.
pub fn sentinels(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
    options: &mut UrlOptions,
) -> Result<Vec<Client>, ConfigError> {
    validate_seeds(open_all(urls, options)?, "sentinels")
}

/// Parses several URLs.
///
/// # Errors
/// [`ConfigError::Address`] if one cannot be used.
pub fn open_all(
    urls: impl IntoIterator<Item = impl AsRef<str>>,
    options: &mut UrlOptions,
) -> Result<Vec<Client>, ConfigError> {
    urls.into_iter().map(|url| open(url.as_ref(), options)).collect()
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
            return refuse(format!(
                "the address of {deployment} takes database 0 and no other; remove the number, or under sentinels \
                 write it behind the primary's name: `redis://name/3`"
            ));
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
pub fn sentinel_master(primary: &str, options: &mut UrlOptions) -> Result<Client, ConfigError> {
    let name = unquoted(primary);
    if name.contains("://") {
        return open(primary, options);
    }
    // Messages show the name.
    if name.rsplit_once('@').is_some_and(|(login, _)| login.contains(':')) {
        let reason =
            "the primary has a password and no scheme; write `redis://[user]:password@name`";
        return Err(unusable(reason.to_owned()));
    }
    let bare = ConnectionAddr::Tcp(name.to_owned(), 0).into_connection_info();
    client(bare.map_err(|error| unusable(error.to_string()))?)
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
            #[cfg(unix)]
            (vec!["redis://a", "unix:///x"], "unix socket"),
            (vec!["redis://a/3"], "database 0"),
            (vec!["http://a"], "scheme"),
            (vec!["redis://a", "redis://b?db=3"], "does not select the database"),
            (vec!["redis://a:1,b:2"], "several servers"),
        ] {
            let refused = cluster(&urls, &mut UrlOptions::default()).unwrap_err().to_string();
            assert!(refused.contains(why), "{urls:?}: {refused}");
            assert!(sentinels(&urls, &mut UrlOptions::default()).is_err(), "{urls:?}");
        }
    }

    #[test]
    fn master_name_comes_bare_or_as_the_host_of_a_url() {
        let named = |primary: &str| {
            sentinel_master(primary, &mut UrlOptions::default())
                .and_then(|client| master_name(&client))
        };
        assert_eq!(named("main_Db.1").unwrap(), "main_Db.1");
        assert_eq!(named("redis://user:secret@main_Db.1/3").unwrap(), "main_Db.1");
        assert_eq!(named(" \"main\"\n").unwrap(), "main");
        assert!(!named("user:secret@main").unwrap_err().to_string().contains("secret"));
        assert!(named("redis://main?db=3").is_err());
        assert!(named("").is_err() && named("unix:///x").is_err());
    }

    #[test]
    fn with_address_keeps_all_other_settings() {
        let seeds =
            cluster(["redis://user:secret@a:7000?protocol=resp3"], &mut UrlOptions::default())
                .unwrap();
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
