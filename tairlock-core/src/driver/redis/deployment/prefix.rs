//! The refusal of quotes and white space around the value of `TAIRLOCK_PREFIX`.
//!
//! A shell removes the quotes in a file of settings, and `docker --env-file` keeps them. So one
//! file can give two machines different values.

use crate::{ConfigError, driver::redis::url::padding_of};

/// Checks the value of `TAIRLOCK_PREFIX`.
///
/// # Errors
/// [`ConfigError::Setting`] if it has padding. Kept, that would separate this program from those
/// whose shell has removed it. Trimmed, it would separate it from its own running copies.
pub fn check_prefix_variable(prefix: &str) -> Result<(), ConfigError> {
    let has_comment = [" #", "\t#"].iter().any(|comment| prefix.contains(comment));
    let flaw = match padding_of(prefix) {
        _ if has_comment => "a comment behind".to_owned(),
        Some(padding) => format!("{padding} around"),
        None => return Ok(()),
    };
    Err(ConfigError::setting(format!(
        "TAIRLOCK_PREFIX has {flaw} its value, so programs without that use other locks and \
         records; remove that; if your keys have it already, unset the variable and pass its exact \
         value to `prefix` (`--prefix`)"
    )))
}
