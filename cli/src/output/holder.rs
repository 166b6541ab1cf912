//! A lock and its holder, as a record.

use std::time::Duration;

use serde::Serialize;
use tairlock::Holder;

use super::text::{duration, key_field, millis, shown, timestamp};

/// A lock and its holder.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct HolderRecord {
    /// The server that was asked, if it is one of a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) server: Option<String>,
    /// The lock. Bytes that are no text are escaped.
    pub(crate) key: String,
    /// Whether a client holds the lock.
    pub(crate) held: bool,
    /// The holder's label, `host:pid` by default.
    pub(crate) holder: Option<String>,
    /// The beginning of the value that another program stored.
    pub(crate) foreign: Option<String>,
    /// When the holder requested the lock, by its own clock.
    pub(crate) since: Option<String>,
    /// The time until the key expires without a renewal, in milliseconds.
    pub(crate) remaining_ms: Option<u64>,
    /// The number of clients that wait in the server's queue; `null` if it is unknown.
    pub(crate) waiters: Option<u64>,
}

impl HolderRecord {
    /// Creates the record of `key`.
    pub(crate) fn new(key: &[u8], holder: Option<&Holder>, waiters: Option<u64>) -> Self {
        let text = |text: &str| text.to_owned();
        Self {
            server: None,
            key: key_field(key),
            held: holder.is_some(),
            holder: holder.and_then(Holder::label).map(text),
            foreign: holder.and_then(Holder::foreign).map(text),
            since: holder.and_then(Holder::since).and_then(timestamp),
            remaining_ms: holder.and_then(Holder::remaining).map(millis),
            waiters,
        }
    }

    /// Returns the holder in a few words.
    pub(crate) fn holder_text(&self) -> String {
        match (&self.holder, &self.foreign) {
            _ if !self.held => "free".to_owned(),
            (Some(label), _) => shown(label),
            (None, Some(value)) => format!("another program: {value}"),
            (None, None) => "a client without a label".to_owned(),
        }
    }

    /// Returns the cells of a table with the columns of [`HolderRecord::HEAD`].
    pub(crate) fn cells(&self) -> [String; 5] {
        let unknown = || "-".to_owned();
        let remaining = self.remaining_ms.map(|ms| duration(Duration::from_millis(ms)));
        let remaining =
            if self.held { remaining.unwrap_or_else(|| "for ever".to_owned()) } else { unknown() };
        let waiters = self.waiters.map_or_else(unknown, |count| count.to_string());
        let since = self.since.clone().unwrap_or_else(unknown);
        let server = self.server.iter().map(|server| format!(" on {server}"));
        let key = std::iter::once(shown(&self.key)).chain(server).collect();
        [key, self.holder_text(), since, remaining, waiters]
    }

    /// The heads of a table of records.
    pub(crate) const HEAD: [&str; 5] = ["KEY", "HOLDER", "SINCE", "REMAINING", "WAITERS"];
}
