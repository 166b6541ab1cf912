//! [`Token`]: the value of a held lock's key, which identifies one acquisition.

pub mod permits;
pub(crate) mod random;

use core::fmt::NumBuffer;
use std::{
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use permits::Permits;
pub use random::{random_seed, seed_by};

use crate::{error::config::ConfigError, time::Clock};

/// The value of a held lock's key: `label@unix_ms/uuid-v4`, or the UUID alone.
///
/// The UUID makes the token unique, by 122 random bits from the operating system. The label and the time help people
/// who inspect the key. On a quorum, a waiter may use a second token, which ends in `.1`.
///
/// A client that knows a token can release its lock. `Debug` therefore shows the label and the time only, and
/// tairlock never logs the rest.
#[derive(Clone)]
pub struct Token {
    bytes: Arc<[u8]>,
    /// The permits that it stands for; `None` for a plain lock. They are no part of the value that identifies it.
    permits: Option<Permits>,
}

impl Token {
    /// The largest length of a generated token, in bytes.
    #[doc(hidden)]
    pub const MAX_LEN: usize = 200;

    /// Generates a unique token with `label` and the wall clock's time in milliseconds.
    #[must_use]
    #[doc(hidden)]
    pub fn generate(label: &Label) -> Self {
        Self::generate_at(label, &Clock::system())
    }

    /// Generates a token with `label` and the time of `clock`. A test's clock also provides the random bits.
    #[must_use]
    #[doc(hidden)]
    pub fn generate_at(label: &Label, clock: &Clock) -> Self {
        let mut unique = [0; UUID_LEN];
        let random =
            clock.random().map(|bits| uuid::Builder::from_random_bytes(bits.to_be_bytes()));
        let uuid = random.map_or_else(random::uuid, uuid::Builder::into_uuid);
        uuid.hyphenated().encode_lower(&mut unique);
        let Some(label) = &label.0 else { return Self::from_bytes(unique) };
        let mut digits = NumBuffer::new();
        let ms = (clock.unix_micros() / 1_000).format_into(&mut digits);
        let (mut bytes, mut len) = ([0; Self::MAX_LEN], 0);
        for part in [label.as_bytes(), b"@", ms.as_bytes(), b"/", &unique] {
            bytes[len..][..part.len()].copy_from_slice(part);
            len += part.len();
        }
        Self::from_bytes(&bytes[..len])
    }

    /// Returns the `n`-th further token of the same acquisition.
    pub(crate) fn derive(&self, n: usize) -> Self {
        let mut bytes = self.bytes.to_vec();
        bytes.extend(format!(".{n}").into_bytes());
        Self { bytes: bytes.into(), permits: self.permits }
    }

    /// Creates a token from `bytes`, for tests, simulations and drivers.
    #[must_use]
    #[doc(hidden)]
    pub fn from_bytes(bytes: impl AsRef<[u8]>) -> Self {
        Self { bytes: bytes.as_ref().into(), permits: None }
    }

    /// Returns the token as one that stands for `permits`.
    #[must_use]
    #[doc(hidden)]
    pub fn for_permits(self, permits: Option<Permits>) -> Self {
        Self { permits, ..self }
    }

    /// Returns the permits that the token stands for; `None` for a plain lock.
    #[must_use]
    #[doc(hidden)]
    pub const fn held_permits(&self) -> Option<Permits> {
        self.permits
    }

    /// Returns the token's bytes, as the server stores them. Treat them as a capability.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the token's label; `None` if the token was generated without one.
    pub(crate) fn label(&self) -> Option<&str> {
        self.origin()?.map(|(label, _)| label)
    }

    /// Returns the label and the Unix time in milliseconds, `Some(None)` if the token was generated without a label, or
    /// `None` if another program wrote the value. No other code knows the form of a token.
    pub(crate) fn origin(&self) -> Option<Option<(&str, u64)>> {
        let text = str::from_utf8(&self.bytes).ok()?;
        let (head, unique) = text.rsplit_once('/').map_or((None, text), |(a, b)| (Some(a), b));
        let unique = match unique.split_once('.') {
            Some((unique, n)) if n.parse::<usize>().is_ok() => unique,
            _ => unique,
        };
        let is_unique = unique.len() == UUID_LEN && uuid::Uuid::try_parse(unique).is_ok();
        let Some(head) = head.filter(|_| is_unique) else { return is_unique.then_some(None) };
        let (label, ms) = head.rsplit_once('@')?;
        let ms = ms.parse().ok()?;
        Label::new(label).ok()?;
        Some(Some((label, ms)))
    }
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Token {}

impl Hash for Token {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}

/// The beginning of the label of a leader that has a payload.
pub(crate) const PAYLOAD: &str = "payload=";

/// The length of a UUID with hyphens.
const UUID_LEN: usize = 36;

/// Returns `text` with every UUID replaced by `…`, because a UUID may be the secret part of a token.
pub(crate) fn redact(text: &str) -> String {
    let (mut redacted, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(first) = rest.chars().next() {
        match rest.get(..UUID_LEN).filter(|unique| uuid::Uuid::try_parse(unique).is_ok()) {
            Some(_) => {
                redacted.push('…');
                rest = &rest[UUID_LEN..];
            }
            None => {
                redacted.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    redacted
}

/// Formats the label and the time only, and nothing of another program's value.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin().flatten() {
            Some((label, ms)) => write!(f, "Token({}@{ms}/…)", label.escape_debug()),
            None => f.write_str("Token(…)"),
        }
    }
}

/// The readable part of a token, which shows people who holds the lock. Defaults to `host:pid`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label(Option<Arc<str>>);

impl Label {
    /// The longest accepted label, in bytes.
    pub const MAX_LEN: usize = 128;

    /// Creates a custom label.
    ///
    /// # Errors
    /// [`ConfigError::BadLabel`] if it is empty, longer than [`Label::MAX_LEN`], or contains a control character.
    pub fn new(label: &str) -> Result<Self, ConfigError> {
        if label.is_empty() || label.len() > Self::MAX_LEN || label.chars().any(char::is_control) {
            return Err(ConfigError::BadLabel { len: label.len(), max: Self::MAX_LEN });
        }
        Ok(Self(Some(label.into())))
    }

    /// Returns the label's text; `None` if labels are off.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        self.0.as_deref()
    }

    /// Creates the empty label: a token is then a UUID alone, and the key does not disclose its holder.
    #[must_use]
    pub const fn none() -> Self {
        Self(None)
    }

    /// Returns the default label: `host:pid` of this process.
    #[must_use]
    pub fn from_process() -> Self {
        Self::of_process(crate::time::host_name(), std::process::id())
    }

    fn of_process(mut host: String, id: u32) -> Self {
        host.retain(|c| !c.is_control());
        while host.len() > Self::MAX_LEN - 16 {
            host.pop();
        }
        Self(Some(format!("{host}:{id}").into()))
    }
}

impl Default for Label {
    fn default() -> Self {
        Self::from_process()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_host_name_leaves_room_for_the_process_id() {
        let label = Label::of_process(format!("a\n{}", "b".repeat(300)), u32::MAX);
        let kept = format!("a{}:4294967295", "b".repeat(Label::MAX_LEN - 17));
        assert_eq!(label, Label::new(&kept).unwrap());
    }

    #[test]
    fn token_has_its_label_and_is_unique() {
        let label = Label::new("billing-7").unwrap();
        let (a, b) = (Token::generate(&label), Token::generate(&label));
        assert_ne!(a, b);
        assert!(a.as_bytes().starts_with(b"billing-7@"));
        assert_eq!(a.label(), Some("billing-7"));
        assert_eq!(Token::generate(&Label::new("a@b/c").unwrap()).label(), Some("a@b/c"));
        assert_eq!(Token::generate(&Label::none()).label(), None);
        let longest = Label::new(&"l".repeat(Label::MAX_LEN)).unwrap();
        assert!(Token::generate(&longest).as_bytes().len() <= Token::MAX_LEN);
        assert_eq!(Token::generate(&Label::none()).as_bytes().len(), 36);
        assert_eq!(Label::new("l").unwrap().text(), Some("l"));
        assert!(Label::new("").is_err() && Label::new("a\nb").is_err());
        assert!(Label::new(&"l".repeat(Label::MAX_LEN + 1)).is_err());
    }

    #[test]
    fn debug_hides_what_makes_it_unique() {
        let token = Token::generate(&Label::new("me").unwrap());
        let whole = String::from_utf8(token.as_bytes().to_vec()).unwrap();
        let secret = whole.rsplit_once('/').unwrap().1;
        assert!(!format!("{token:?}").contains(secret));
        assert!(!format!("{:?}", Token::generate(&Label::none())).contains('-'));
        let second = token.derive(1);
        assert_eq!(second.label(), Some("me"), "a quorum's second token has the same form");
        assert!(!format!("{second:?}").contains(secret));
        assert_eq!(redact(&format!("'k' '{whole}' é")), format!("'k' '{}/…' é", &whole[..16]));
        let foreign = Token::from_bytes("postgres://me:secret@host/db");
        assert_eq!(format!("{foreign:?}"), "Token(…)");
    }

    #[test]
    fn default_label_shows_host_process_and_time() {
        let token = Token::generate(&Label::default());
        let (label, ms) = token.origin().flatten().unwrap();
        assert_eq!(label, format!("{}:{}", crate::time::host_name(), std::process::id()));
        assert!(ms.abs_diff(crate::time::unix_micros() / 1_000) < 86_400_000, "{ms}");
    }

    #[test]
    fn value_that_resembles_a_token_is_foreign() {
        let unique = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        assert_eq!(Token::from_bytes(unique).origin(), Some(None));
        for value in [format!("{unique}.x"), unique.replace('-', ""), unique.replace('e', "x")] {
            assert_eq!(Token::from_bytes(&value).origin(), None, "{value}");
        }
    }

    #[test]
    fn token_is_hashed_by_its_bytes_alone() {
        let hash = |bytes, permits| {
            let mut hasher = std::hash::DefaultHasher::new();
            Token::from_bytes(bytes).for_permits(permits).hash(&mut hasher);
            hasher.finish()
        };
        assert_eq!(hash("a", None), hash("a", Some(Permits::READ)));
        assert_ne!(hash("a", None), hash("b", None));
    }
}
