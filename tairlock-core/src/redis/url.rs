//! The URL of a server, and the errors of one that cannot be used.

use redis::{Client, RedisError};

use crate::ConfigError;

/// The schemes of redis-rs.
const SCHEMES: [&str; 7] =
    ["redis", "rediss", "valkey", "valkeys", "unix", "redis+unix", "valkey+unix"];

/// The form of a URL, as a remedy.
const FORM: &str = "write `redis://[user:password@]host[:port][/database]`";

/// Parses a URL. An error does not repeat the URL, because it may contain a password.
///
/// The client sets `TCP_NODELAY`. Otherwise a command between two hosts may wait for the acknowledgement of the
/// previous one, which costs a round trip.
///
/// # Errors
/// [`ConfigError::Address`] if the URL is not valid, or needs a feature that is disabled.
pub fn open(url: &str) -> Result<Client, ConfigError> {
    check_scheme(url).map_err(unusable)?;
    let opened = Client::open(url).and_then(|client| {
        let info = client.get_connection_info().clone();
        let settings = info.tcp_settings().clone().set_nodelay(true);
        Client::open(info.set_tcp_settings(settings))
    });
    opened.map_err(|error| unusable(explain(&error)))
}

/// Returns the error of an address that cannot be used, for this reason and with this remedy.
pub(super) fn unusable(reason: String) -> ConfigError {
    ConfigError::Address(format!("cannot use the server's address: {reason}"))
}

/// Returns the reason of redis-rs, and a remedy.
pub(super) fn explain(error: &RedisError) -> String {
    // The description is a constant of redis-rs. A detail after it could be a part of the URL.
    let text = error.to_string();
    let description = text.split(" - ").next().unwrap_or_default().trim_end_matches('.');
    if description.contains("TLS") {
        return "TLS is disabled; enable the feature `rustls` or `native-tls`".to_owned();
    }
    let remedy = match description {
        "Redis URL did not parse" => {
            "percent-encode `/`, `?`, `#`, `@` and `:` in user name and password (`/` is `%2F`)"
        }
        "Invalid protocol version" => "write `?protocol=resp2` or `?protocol=resp3`",
        _ => FORM,
    };
    let mut letters = description.chars();
    let first = letters.next().map(|letter| letter.to_ascii_lowercase());
    let description: String = first.into_iter().chain(letters).collect();
    format!("{description}; {remedy}")
}

fn check_scheme(url: &str) -> Result<(), String> {
    // A `/` tells a scheme from a host of that name, as in `redis:6379`.
    if SCHEMES
        .iter()
        .any(|scheme| url.strip_prefix(scheme).is_some_and(|url| url.starts_with(":/")))
    {
        return Ok(());
    }
    if let Some((scheme, _)) = url.split_once("://") {
        // The text before `://` may be a secret in the wrong place, so only text that looks like a scheme is shown.
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
        let is_scheme = scheme.len() <= 16 && scheme.chars().all(is_plain);
        let shown = if is_scheme { format!("the scheme `{scheme}`") } else { "its scheme".into() };
        return Err(format!("{shown} is not supported; use one of {}", SCHEMES.join(", ")));
    }
    let remedy = match is_host_and_port(url) {
        true => format!("write `redis://{url}`"),
        false => FORM.to_owned(),
    };
    Err(format!("it has no scheme; {remedy}"))
}

/// Returns whether `text` is a host with a domain or a port. A single word may be a password in the wrong place.
fn is_host_and_port(text: &str) -> bool {
    let (host, port) = text.rsplit_once(':').unwrap_or((text, "0"));
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-.".contains(letter);
    text.contains(['.', ':'])
        && !host.is_empty()
        && host.len() <= 128
        && host.chars().all(is_plain)
        && port.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(url: &str) -> String {
        open(url).unwrap_err().to_string()
    }

    #[test]
    fn unusable_url_error_names_cause_and_remedy() {
        for (url, cause, remedy) in [
            ("localhost:6379", "it has no scheme", "write `redis://localhost:6379`"),
            ("redis:6379", "it has no scheme", "write `redis://redis:6379`"),
            ("redis.example", "it has no scheme", "write `redis://redis.example`"),
            ("", "it has no scheme", FORM),
            (":6379", "it has no scheme", FORM),
            ("http://localhost", "the scheme `http` is not supported", "redis, rediss"),
            ("redis://h/abc", "invalid database number", FORM),
            ("redis://h/?protocol=resp9", "invalid protocol version", "?protocol=resp3"),
            ("redis://u:pa/ss@h/", "redis URL did not parse", "percent-encode"),
            ("redis://0.0.0.0/", "cannot connect to a wildcard address", FORM),
        ] {
            let text = refusal(url);
            assert!(text.starts_with("cannot use the server's address: "), "{url}: {text}");
            assert!(text.contains(cause) && text.contains(remedy), "{url}: {text}");
        }
    }

    #[test]
    fn unusable_url_error_hides_secrets() {
        for url in [
            "user:s3cret@host:6379",
            ":s3cret@host",
            "s3cret",
            "s3cret/x",
            "s3cret@host:6379",
            &"s3cret.".repeat(20),
            "u:s3cret://host",
            "s3cret-of-more-than-16-letters://host",
            "user:s3cret",
            "s3cret with spaces://host",
            "redis://user:s3cret/@host/",
            "redis://host/?protocol=s3cret",
            "redis://host/s3cret",
        ] {
            assert!(!refusal(url).contains("s3cret"), "{url}: {}", refusal(url));
        }
    }
}
