//! Values as text: foreign bytes, times, and JSON.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Serialize, Serializer};
use tairlock_core::key::escape::{Escaped, is_invisible};

/// Returns a key, a label or another foreign text as a terminal may show it.
pub(crate) fn shown(text: impl AsRef<[u8]>) -> String {
    Escaped(text.as_ref()).to_string()
}

/// Returns a key as the value of a JSON field: the key itself, unless it has control characters or is no UTF-8.
pub(crate) fn key_field(key: &[u8]) -> String {
    let text = str::from_utf8(key).ok().filter(|key| !key.contains(char::is_control));
    text.map_or_else(|| shown(key), str::to_owned)
}

/// Returns a line with the escapes of [`shown`], of which parts may have been escaped already.
pub(super) fn visible(line: &str) -> String {
    escape_invisible(line, |letter| letter.escape_default().to_string())
}

/// Returns `record` as a line of JSON. Its own escapes hide what a terminal would obey, and change no value.
pub(super) fn json_line(record: &impl Serialize) -> serde_json::Result<String> {
    let escape = |letter: char| {
        letter.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect()
    };
    Ok(escape_invisible(&serde_json::to_string(record)?, escape) + "\n")
}

fn escape_invisible(text: &str, escape: impl Fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_invisible(letter) { escaped += &escape(letter) } else { escaped.push(letter) }
    }
    escaped
}

/// Returns whole milliseconds.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns a measured time, as exactly as a person wants it.
pub(crate) fn duration(time: Duration) -> String {
    if time < Duration::from_secs(120) {
        format!("{:.1} s", time.as_secs_f64())
    } else {
        humantime::format_duration(Duration::from_secs(time.as_secs())).to_string()
    }
}

/// Returns a time in the form of RFC 3339; `None` beyond the year 9999, where that form ends.
pub(super) fn timestamp(time: SystemTime) -> Option<String> {
    const YEAR_10000: Duration = Duration::from_secs(253_402_300_800);
    let is_valid = time.duration_since(UNIX_EPOCH).is_ok_and(|since| since < YEAR_10000);
    is_valid.then(|| humantime::format_rfc3339_seconds(time).to_string())
}

/// The number of characters of a value that a sentence shows.
const PREVIEW: usize = 200;

/// Stored bytes. In JSON they are a string if they are UTF-8, and otherwise an array of numbers.
#[derive(Debug)]
pub(crate) struct Content(pub(crate) Vec<u8>);

impl Content {
    /// Returns the bytes as a terminal may show them.
    pub(crate) fn text(&self) -> String {
        str::from_utf8(&self.0).map_or_else(|_| shown(&self.0), visible)
    }

    /// Returns the beginning of [`text`](Self::text).
    pub(super) fn preview(&self) -> String {
        let text = self.text();
        match text.char_indices().nth(PREVIEW) {
            Some((end, _)) => format!("{}… ({} bytes)", &text[..end], self.0.len()),
            None => text,
        }
    }
}

impl Serialize for Content {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match str::from_utf8(&self.0) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => serializer.serialize_bytes(&self.0),
        }
    }
}
