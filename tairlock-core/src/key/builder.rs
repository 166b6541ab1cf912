//! [`KeyBuilder`]: keys of fixed text and values.

use std::{
    fmt::{self, Display, Write as _},
    io::Write as _,
};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// The bytes of a value that are percent-encoded: control bytes, and those with a meaning in a template.
const RESERVED: &AsciiSet = &CONTROLS.add(b'%').add(b':').add(b'{').add(b'}');

/// The encoding of an empty value. No encoded byte equals it, because `%` is followed by a hexadecimal digit there.
const EMPTY: &str = "%_";

/// Returns whether a value in `key` was empty.
///
/// `format!`, a shell and a raw value leave no mark but a colon at the end. Two colons there may be
/// the end of an IPv6 address. A key that is not text, such as a digest, has both marks by chance.
pub(crate) fn has_empty_value(key: &[u8]) -> bool {
    str::from_utf8(key).is_ok_and(|key| {
        let lacks_last_value = key.ends_with(':') && !key.ends_with("::");
        !key.contains(char::is_control) && (lacks_last_value || key.contains(EMPTY))
    })
}

/// A value in a key: everything that is [`Display`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be a value in a key",
    label = "a value in a key is formatted with `Display`",
    note = "name a part of it, as in `{{order.id}}`, or write an expression, as in `key = KeyBuilder::new().literal(\"…\").value(&…)`"
)]
pub trait KeyValue: Display {}

#[diagnostic::do_not_recommend]
impl<T: ?Sized + Display> KeyValue for T {}

/// A key of fixed text and values, which the attributes build from `key = "order:{id}"`.
///
/// Where there is no attribute, `key!("order:{id}")` returns the builder of the same key. Call its
/// methods for a key that no template can describe.
///
/// In a value, `%`, `:`, `{`, `}` and control characters are percent-encoded.
/// An empty value becomes `%_`.
///
/// **Put a `:` between two values**, so that different values never give the same key. With a `-`, the values `a-b` and
/// `c` get the key of `a` and `b-c`.
///
/// ```
/// # use tairlock_core::key::builder::KeyBuilder;
/// let key = |tenant: &str, id: u64| {
///     KeyBuilder::new().literal("order:").value(tenant).literal(":").value(&id)
/// };
/// assert_eq!(key("acme", 7).as_ref(), b"order:acme:7"); // as `key = "order:{tenant}:{id}"`
/// assert_eq!(key("a:b", 7).as_ref(), b"order:a%3Ab:7");
/// ```
///
/// A builder is accepted wherever a key is: `client.lock(key)`, `client.versioned(key)`.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct KeyBuilder(Vec<u8>);

impl KeyBuilder {
    /// Creates an empty builder.
    #[must_use]
    pub fn new() -> Self {
        // Most keys fit in this capacity, and need one allocation.
        Self(Vec::with_capacity(64))
    }

    /// Appends fixed text.
    #[must_use]
    pub fn literal(mut self, text: &'static str) -> Self {
        self.0.extend_from_slice(text.as_bytes());
        self
    }

    /// Appends a value. Bytes that could be taken for fixed text are percent-encoded.
    #[must_use]
    pub fn value<T: ?Sized + KeyValue>(mut self, value: &T) -> Self {
        let before = self.0.len();
        let mut encoded = Encoded(&mut self.0);
        // Only the value's own `Display` can fail. The text that it wrote before the error remains.
        _ = write!(encoded, "{value}");
        if self.0.len() == before {
            self.0.extend_from_slice(EMPTY.as_bytes());
        }
        self
    }

    /// Appends a value without encoding it.
    #[must_use]
    pub fn raw<T: ?Sized + KeyValue>(mut self, value: &T) -> Self {
        _ = write!(&mut self.0 as &mut Vec<u8>, "{value}");
        self
    }

    /// Returns the key's bytes.
    #[must_use]
    pub fn finish(self) -> Vec<u8> {
        self.0
    }

    /// Returns the text that [`value`](Self::value), or `{x}` in an attribute's key, has written
    /// as `encoded`.
    ///
    /// Split the key at its fixed text first, and then decode each value, because a decoded value
    /// may contain a colon. Do not decode what [`raw`](Self::raw), `{x:raw}` or `format!` has
    /// written. A `%` that begins no escape stays, and bytes that are not UTF-8 become U+FFFD.
    ///
    /// ```
    /// # use tairlock_core::key::builder::KeyBuilder;
    /// let key = "order:acme:urn%3A7"; // from `key = "order:{tenant}:{id}"`
    /// let values: Vec<_> = key.split(':').skip(1).map(KeyBuilder::decode_value).collect();
    /// assert_eq!(values, ["acme", "urn:7"]);
    /// ```
    #[must_use]
    pub fn decode_value(encoded: &str) -> String {
        let encoded = if encoded == EMPTY { "" } else { encoded };
        percent_decode_str(encoded).decode_utf8_lossy().into_owned()
    }
}

impl AsRef<[u8]> for KeyBuilder {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for KeyBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyBuilder(`{}`)", self.0[..self.0.len().min(128)].escape_ascii())
    }
}

struct Encoded<'a>(&'a mut Vec<u8>);

impl fmt::Write for Encoded<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for chunk in utf8_percent_encode_ascii(text) {
            self.0.extend_from_slice(chunk.as_bytes());
        }
        Ok(())
    }
}

/// Percent-encodes ASCII characters only. [`utf8_percent_encode`] would encode all others too.
fn utf8_percent_encode_ascii(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let ascii = first.is_ascii();
        let end = rest.find(|c: char| c.is_ascii() != ascii).unwrap_or(rest.len());
        let (chunk, after) = rest.split_at(end);
        rest = after;
        Some((chunk, ascii))
    })
    .flat_map(|(chunk, ascii)| {
        let (encoded, plain) = if ascii { (chunk, "") } else { ("", chunk) };
        utf8_percent_encode(encoded, RESERVED).chain((!plain.is_empty()).then_some(plain))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn pair(a: &str, b: &str) -> String {
        let key = KeyBuilder::new().literal("t:").value(a).literal(":").value(b).finish();
        String::from_utf8(key).unwrap()
    }

    #[test]
    fn builder_percent_encodes_separators() {
        assert_eq!(pair("a", "b"), "t:a:b");
        assert_eq!(pair("a:b", "c"), "t:a%3Ab:c");
        assert_eq!(pair("", "%_"), "t:%_:%25_");
        assert_eq!(pair("{x}", "\n"), "t:%7Bx%7D:%0A");
        assert_eq!(pair("größe", "日本"), "t:größe:日本");
        let raw = KeyBuilder::new().literal("t:").raw("a:b").finish();
        assert_eq!(raw, b"t:a:b");
    }

    #[test]
    fn decoded_values_are_the_original_ones() {
        for value in ["", "a", "urn:uuid:42", "%_", "%3A", "%", "{x}", "a+b c", "\0\n", "日:本"] {
            let key = pair(value, value);
            let parts: Vec<_> = key.split(':').map(KeyBuilder::decode_value).collect();
            assert_eq!(parts, ["t", value, value]);
        }
        assert_eq!(KeyBuilder::decode_value("5%, %FF"), "5%, \u{FFFD}");
    }

    #[test]
    fn builder_is_injective() {
        let pieces = ["", "a", ":", "%", "{", "}", "%_", "%3A", "_", "3A", "\0", "é", "a:", ":a"];
        let mut seen = HashMap::new();
        for a in pieces {
            for b in pieces {
                for c in pieces {
                    let (x, y) = (format!("{a}{b}"), c.to_owned());
                    let inputs = seen.entry(pair(&x, &y)).or_insert((x.clone(), y.clone()));
                    assert_eq!(*inputs, (x, y));
                }
            }
        }
    }
}
