//! The log of rejections with status 500 or from a full server, which no code of the application may ever see.

use std::{hash::Hash, mem::discriminant};

use http::StatusCode;
use tairlock::{__private::log_failed_request, BackendError, BackendErrorKind, ConfigError, Error};

use crate::{problem::Problem, rejection::Rejection};

/// Logs the cause of `rejection` if it needs a person, once for each `name` and kind of error.
pub(crate) fn log_server_error(name: Option<&'static str>, rejection: &Rejection) {
    let is_full = matches!(rejection, Rejection::Lock(error)
        if error.backend_error().is_some_and(|it| it.kind() == BackendErrorKind::OutOfMemory));
    if is_full || Problem::from_rejection(rejection).status == StatusCode::INTERNAL_SERVER_ERROR {
        log_failed_request(name, kind(rejection), || cause(rejection));
    }
}

/// Returns the variants of a rejection without their data, so that the number of kinds is finite.
fn kind(rejection: &Rejection) -> impl Hash {
    let error = if let Rejection::Lock(error) = rejection { Some(error) } else { None };
    let config = if let Some(Error::Config(config)) = error { Some(config) } else { None };
    let backend = error.and_then(Error::backend_error).map(BackendError::kind);
    (discriminant(rejection), error.map(discriminant), config.map(discriminant), backend)
}

/// Returns the text of a rejection without its key, which an HTTP client may have chosen.
fn cause(rejection: &Rejection) -> String {
    let Rejection::Lock(error) = rejection else { return rejection.to_string() };
    let key = match error {
        // The codec's message may quote the value.
        Error::Decode { codec, .. } => return format!("a stored value cannot be read as {codec}"),
        Error::Encode { codec, .. } => return format!("a value cannot be written as {codec}"),
        Error::Config(
            ConfigError::WeakerLease { key, .. }
            | ConfigError::DuplicateKey { key }
            | ConfigError::OtherClient { key }
            | ConfigError::ValueOfOtherClient { key, .. }
            | ConfigError::UnfitGuard { key, .. },
        ) => Some(key.clone()),
        _ => error.key().map(ToString::to_string),
    };
    let text = error.to_string();
    let Some(key) = key else { return text };
    // tairlock puts a key between backticks, and a server that denies it between apostrophes.
    text.replace(&format!("`{key}`"), "`…`").replace(&format!("'{key}'"), "'…'")
}

#[cfg(test)]
mod tests {
    use tairlock::{Key, Operation};

    use super::*;

    #[test]
    fn cause_shows_no_key_and_no_value() {
        let key = || Key::new("secret").unwrap();
        let reason = || "invalid type: string \"secret\"".to_owned();
        let denial = "NOPERM User app has no permissions to access the 'secret' key";
        let error = BackendError::new(BackendErrorKind::Permission, denial);
        for (error, expected) in [
            (Error::Backend { key: Some(key()), operation: Operation::Acquire, error }, "NOPERM"),
            (Error::Decode { key: key(), codec: "JSON", reason: reason() }, "read as JSON"),
            (Error::Encode { key: key(), codec: "JSON", reason: reason() }, "written as JSON"),
            (Error::WouldDeadlock { key: key() }, "deadlock"),
            (ConfigError::OtherClient { key: "secret".into() }.into(), "of another client"),
        ] {
            let text = cause(&error.into());
            assert!(text.contains(expected) && !text.contains("secret"), "{text}");
        }
    }
}
