//! Waits for a state that servers do not announce, by polling them.

use super::Error;
use crate::{HANG_TIMEOUT, Server, real_time::poll};

/// Polls `query` until it returns `Ok`; an `Err` describes the state that was seen instead.
/// Gives up at once if one of `servers` has died.
pub(super) fn wait_until<'a, T>(
    servers: impl IntoIterator<Item = &'a Server> + Clone,
    what: &str,
    mut query: impl FnMut() -> Result<T, String>,
) -> Result<T, Error> {
    let ended = poll(|| match servers.clone().into_iter().find(|server| server.has_died()) {
        Some(dead) => Ok(Err(Error::Died { port: dead.port(), log: dead.log() })),
        None => query().map(Ok),
    });
    ended.map_err(|seen| Error::NotReady { what: what.into(), bound: HANG_TIMEOUT, seen })?
}

/// The value of `field` in a reply of `name:value` lines.
pub(super) fn field<'a>(text: &'a str, field: &str) -> &'a str {
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    line.unwrap_or_default().trim()
}
