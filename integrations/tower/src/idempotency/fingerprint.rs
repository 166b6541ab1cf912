//! [`Fingerprint`] and record key: how two requests are recognised as one.

use std::fmt::{self, Write as _};

use http::{header::CONTENT_TYPE, request::Parts};
use sfv::{BareItem, Item, Parser};
use sha2::{Digest, Sha256};
use tairlock::KeyBuilder;

use super::{
    config::Idempotency,
    multipart::without_boundary,
    record::{Content, Record},
};
use crate::{key::RequestHead, rejection::Rejection};

/// A hash of a request's method, path, query and body, and optionally of its `Authorization`.
#[derive(Clone, PartialEq, Eq)]
pub struct Fingerprint {
    pub(super) request: String,
    /// A hash of the `Authorization` and the request together. It stays in this process.
    authorization: Option<[u8; 32]>,
    /// The name of another form of the body, and the fingerprint of the request with that in the body's place.
    content: Option<(&'static str, Box<Self>)>,
}

impl Fingerprint {
    /// Hashes a request.
    #[must_use]
    pub fn new(method: &str, path: &str, query: Option<&str>, body: &[u8]) -> Self {
        let request = hash_request(Sha256::new(), method, path, query, body);
        Self { request: hex(&request), authorization: None, content: None }
    }

    /// Hashes a request with the values of its `Authorization` header.
    ///
    /// A repetition with other values, or without the header, is then rejected.
    #[must_use]
    pub fn with_authorization<'a>(
        method: &str,
        path: &str,
        query: Option<&str>,
        body: &[u8],
        authorization: impl IntoIterator<Item = &'a [u8]>,
    ) -> Self {
        let mut values = Sha256::new();
        for value in authorization {
            add_part(&mut values, value);
        }
        // The request is hashed again, behind the secret. Its stored hash cannot stand in for it, so a reader of the
        // server can test a guessed secret only if it also knows the path, the query and the body.
        let hash = Sha256::new_with_prefix(values.finalize());
        let authorization = Some(hash_request(hash, method, path, query, body));
        Self { authorization, ..Self::new(method, path, query, body) }
    }

    /// Returns the digest of the `Authorization` for the record of this execution.
    ///
    /// The execution's random identifier is the salt: no two records show that they have one caller, and a guess must
    /// be computed anew for each record.
    pub(super) fn authorization_digest(&self, execution_id: &str) -> Option<String> {
        let hash = Sha256::new_with_prefix(self.authorization?).chain_update(execution_id);
        Some(hex(&hash.finalize()[..16]))
    }

    /// Returns what the record of this execution stores about the other form of the body.
    pub(super) fn stored_content(&self, execution_id: &str) -> Option<Content> {
        let (form, content) = self.content.as_ref()?;
        Some(Content {
            form: (*form).to_owned(),
            fingerprint: content.request.clone(),
            authorization: content.authorization_digest(execution_id),
        })
    }

    /// Checks that this request repeats the one of `record`, which is stored under `key`.
    ///
    /// The bytes decide unless both have the same other form. So instances of different releases, or with and without
    /// a function of their own, agree on identical requests.
    pub(super) fn check_repeats(&self, record: &Record, key: &str) -> Result<(), Rejection> {
        let (own, request, authorization) = match (&self.content, &record.content) {
            (Some((form, own)), Some(first)) if *form == first.form => {
                (&**own, &first.fingerprint, &first.authorization)
            }
            _ => (self, &record.fingerprint, &record.authorization),
        };
        if *request != own.request {
            return Err(Rejection::IdempotencyKeyReused { key: key.to_owned() });
        }
        if let Some(first) = authorization
            && let Some(own) = own.authorization_digest(&record.execution_id)
            && *first != own
        {
            return Err(Rejection::OtherAuthorization { key: key.to_owned() });
        }
        Ok(())
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Fingerprint").field(&self.request).finish()
    }
}

fn hash_request(
    mut hash: Sha256,
    method: &str,
    path: &str,
    query: Option<&str>,
    body: &[u8],
) -> [u8; 32] {
    for part in [method, path, query.unwrap_or_default()] {
        add_part(&mut hash, part.as_bytes());
    }
    hash.chain_update(body).finalize().into()
}

/// The length before each part keeps different requests from hashing the same bytes.
fn add_part(hash: &mut Sha256, part: &[u8]) {
    hash.update((part.len() as u64).to_be_bytes());
    hash.update(part);
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    })
}

/// The scope of an `Idempotency-Key`. The same key in two scopes names two requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyScope {
    /// The scope of all clients.
    Global,
    /// The scope that the service has found for the request, for example an account. An empty one
    /// counts as missing.
    Account(String),
    /// The service sets scopes, and has found none for the request.
    Missing,
}

impl From<Option<String>> for KeyScope {
    fn from(scope: Option<String>) -> Self {
        scope.map_or(Self::Missing, Self::Account)
    }
}

/// The mark of a request that is being executed, in its extensions.
///
/// The layer may be applied twice on one path. The inner one passes a marked request on, as it would otherwise wait
/// for the outer one.
#[derive(Clone, Debug)]
pub struct ExecutionMark(pub(super) String, pub(super) bool);

impl ExecutionMark {
    /// Returns whether an earlier execution of this request has begun, and may have done the work.
    ///
    /// Only [`Idempotency::rerun_unknown_after`] and [`OnIncomplete::Rerun`](super::OnIncomplete::Rerun)
    /// allow that. A handler takes the mark as `Option<Extension<ExecutionMark>>` in axum, and as
    /// `Option<ReqData<ExecutionMark>>` in actix. A request without a key has none.
    #[must_use]
    pub const fn is_rerun(&self) -> bool {
        self.1
    }
}

impl Idempotency {
    /// Hashes a request. Its `Authorization` counts unless it `has_scope`.
    #[doc(hidden)]
    #[must_use]
    pub fn fingerprint_of(&self, request: &Parts, body: &[u8], has_scope: bool) -> Fingerprint {
        let (method, path, query) = (request.method(), request.path(), request.query());
        let hash = |body: &[u8]| {
            if has_scope {
                return Fingerprint::new(method, path, query, body);
            }
            let authorization = request.header_values("authorization");
            Fingerprint::with_authorization(method, path, query, body, authorization)
        };
        let own = self.config.fingerprint.as_ref().and_then(|content| content(request, body));
        let content = own.map(|content| ("own", content)).or_else(|| {
            let content_type = request.headers.get(CONTENT_TYPE)?;
            Some(("multipart", without_boundary(content_type.as_bytes(), body)?))
        });
        let content = content.map(|(form, content)| (form, Box::new(hash(&content))));
        Fingerprint { content, ..hash(body) }
    }

    /// Returns the key of a request's record; `None` if the request is to be passed on as it is.
    ///
    /// `scope` is called if the request has an `Idempotency-Key`.
    ///
    /// # Errors
    /// [`Rejection::IdempotencyKeyMissing`], [`Rejection::IdempotencyKeyInvalid`],
    /// [`Rejection::IdempotencyScopeMissing`].
    #[doc(hidden)]
    pub fn record_key(
        &self,
        request: &impl RequestHead,
        scope: impl FnOnce() -> KeyScope,
    ) -> Result<Option<String>, Rejection> {
        if !self.config.methods.iter().any(|method| method == request.method()) {
            return Ok(None);
        }
        let mut values = request.header_values(self.config.key_header.as_str());
        let Some(value) = values.next() else {
            let required = self.config.required;
            return if required { Err(Rejection::IdempotencyKeyMissing) } else { Ok(None) };
        };
        if values.next().is_some() {
            return Err(Rejection::IdempotencyKeyInvalid("the header is sent more than once"));
        }
        let key = parse_key(value)?;
        let name = match scope() {
            KeyScope::Global => key_of_record(None, &key),
            // All callers whose account has fallen back to the empty text would share that scope.
            KeyScope::Account(scope) if !scope.is_empty() => key_of_record(Some(&scope), &key),
            KeyScope::Account(_) | KeyScope::Missing => {
                return Err(Rejection::IdempotencyScopeMissing);
            }
        };
        // Under a former key, too, this request would wait for the outer layer that executes it.
        let is_executed = request.extension().is_some_and(|ExecutionMark(outer, _)| {
            outer == name || former_keys(&name).contains(&outer)
        });
        Ok((!is_executed).then_some(name))
    }
}

pub(super) fn key_of_record(scope: Option<&str>, key: &str) -> String {
    let mut name = KeyBuilder::new().literal("idempotency:");
    if let Some(scope) = scope {
        name = name.value(scope).literal(":");
    }
    String::from_utf8_lossy(name.value(key).as_ref()).into_owned()
}

/// Returns the other keys under which release af42542 may have stored the record with this key.
///
/// That release wrote no scope as the empty one, and kept the escapes of a quoted `Idempotency-Key`.
pub(super) fn former_keys(key: &str) -> Vec<String> {
    let Some(rest) = key.strip_prefix("idempotency:") else { return Vec::new() };
    // A colon within a scope or a name is encoded, so this one is the separator.
    let (scope, name) = rest.split_once(':').unwrap_or(("%_", rest));
    let names = [name.to_owned(), name.replace('\\', r"\\")];
    let mut keys = Vec::from(names.map(|name| format!("idempotency:{scope}:{name}")));
    keys.dedup();
    keys.retain(|former| former != key);
    keys
}

/// Returns the key of a header's value: a string of RFC 9651, whose parameters are ignored, or text.
///
/// The draft prescribes the string. Many clients omit its quotes, or send more than its ASCII.
pub(super) fn parse_key(value: &[u8]) -> Result<String, Rejection> {
    let invalid = |reason| Err(Rejection::IdempotencyKeyInvalid(reason));
    let value = value.trim_ascii();
    let text = match value {
        [b'"', inner @ .., b'"'] if !inner.is_ascii() && !inner.contains(&b'\\') => inner,
        [b'"', ..] => {
            return match Parser::new(value).parse::<Item>() {
                Ok(Item { bare_item: BareItem::String(key), .. }) => {
                    with_valid_length(key.as_str().to_owned())
                }
                _ => invalid("it is not a valid RFC 9651 string"),
            };
        }
        // A proxy joins repeated headers in this way.
        _ if value.windows(2).any(|pair| pair == b", ") => {
            return invalid("it is a list; put a key that has a comma and a space in quotes");
        }
        _ => value,
    };
    // Browsers and Python send the value of a header in Latin-1.
    let key = String::from_utf8(text.to_vec())
        .unwrap_or_else(|_| text.iter().copied().map(char::from).collect());
    if key.contains(|letter: char| letter.is_control() || letter == '"') {
        return invalid("it has a control character or a stray quote");
    }
    with_valid_length(key)
}

fn with_valid_length(key: String) -> Result<String, Rejection> {
    match key.len() {
        0 => Err(Rejection::IdempotencyKeyInvalid("it is empty")),
        1..=255 => Ok(key),
        _ => Err(Rejection::IdempotencyKeyInvalid("it exceeds 255 bytes")),
    }
}

#[cfg(test)]
mod tests {
    use http::{Request, request::Parts};
    use tairlock::Client;

    use super::{super::HEADER, *};

    fn parts(method: &str, keys: &[&[u8]]) -> Parts {
        let mut request = Request::builder().method(method).uri("/");
        for key in keys {
            request = request.header(HEADER, *key);
        }
        request.body(()).unwrap().into_parts().0
    }

    fn record_key(keys: &[&[u8]], scope: KeyScope) -> Result<Option<String>, Rejection> {
        Idempotency::new(Client::in_memory()).record_key(&parts("POST", keys), || scope)
    }

    #[test]
    fn key_is_a_string_or_bare_characters() {
        let longest = "x".repeat(255);
        let quoted = format!("\"{longest}\"");
        for (value, key) in [
            (&b"a-1"[..], "a-1"),
            (longest.as_bytes(), &longest),
            (quoted.as_bytes(), &longest),
            (b"\"a-1\"", "a-1"),
            (b" \"a-1\";x=1; y ", "a-1"),
            (b"\"pay 1\"", "pay 1"),
            (br#""a\"b\\""#, "a\"b\\"),
            (b"a:lock", "a%3Alock"),
            (b"invoice 17", "invoice 17"),
            (b"\"a, b\"", "a, b"),
            ("größe.pdf".as_bytes(), "größe.pdf"),
            ("\"größe.pdf\"".as_bytes(), "größe.pdf"),
            (b"gr\xf6\xdfe.pdf", "größe.pdf"),
        ] {
            let expected = Some(format!("idempotency:{key}"));
            let found = record_key(&[value], KeyScope::Global).unwrap();
            assert_eq!(found, expected, "{}", value.escape_ascii());
        }
    }

    #[test]
    fn header_without_a_key_is_rejected() {
        let long = "x".repeat(256);
        for values in [
            &[&b""[..]][..],
            &[b"\"\""],
            &[b"\"a"],
            &[b"a, b"],
            &[b"a\tb"],
            &[b"a\"b"],
            &[b"\"a\", \"b\""],
            &[b"\"a\" b"],
            &["\"é\", \"b\"".as_bytes()],
            &[b"a\x85b"],
            &[b"a", b"b"],
            &[b"a", b"a"],
            &[b"\xff", b"good"],
            &[long.as_bytes()],
        ] {
            let rejected = record_key(values, KeyScope::Global);
            assert!(matches!(rejected, Err(Rejection::IdempotencyKeyInvalid(_))), "{values:?}");
        }
    }

    #[test]
    fn record_key_depends_on_method_and_header() {
        let idempotency = Idempotency::new(Client::in_memory());
        let global = || KeyScope::Global;
        assert_eq!(idempotency.record_key(&parts("GET", &[b"a"]), global).unwrap(), None);
        let none = parts("POST", &[]);
        assert_eq!(idempotency.record_key(&none, || panic!("needs no scope")).unwrap(), None);
        let required = idempotency.required(true).record_key(&none, global);
        assert!(matches!(required, Err(Rejection::IdempotencyKeyMissing)));
    }

    #[test]
    fn scopes_have_different_records() {
        let account = |scope: &str| KeyScope::from(Some(scope.to_owned()));
        let scopes = [KeyScope::Global, account("a"), account("a:"), account("a:b")];
        let keys = scopes.map(|scope| record_key(&[b"b"], scope).unwrap().unwrap());
        assert_eq!(keys[2], "idempotency:a%3A:b");
        for (index, key) in keys.iter().enumerate() {
            assert!(!keys[..index].contains(key), "{key}");
        }
        for scope in [KeyScope::from(None), account("")] {
            assert!(matches!(record_key(&[b"b"], scope), Err(Rejection::IdempotencyScopeMissing)));
        }
    }

    #[test]
    fn request_that_is_executed_is_passed_on() {
        let idempotency = Idempotency::new(Client::in_memory());
        let mut request = parts("POST", &[b"a"]);
        let record_key = |request: &Parts| idempotency.record_key(request, || KeyScope::Global);
        let key = record_key(&request).unwrap().unwrap();
        request.extensions.insert(ExecutionMark("idempotency:other".to_owned(), false));
        assert_eq!(record_key(&request).unwrap().as_ref(), Some(&key));
        for outer in [key, "idempotency:%_:a".to_owned()] {
            request.extensions.insert(ExecutionMark(outer, false));
            assert_eq!(record_key(&request).unwrap(), None);
        }
    }

    #[test]
    fn fingerprint_differs_by_method_path_query_and_body() {
        let fingerprint = |method, uri: &str, body: &str| {
            let (path, query) =
                uri.split_once('?').map_or((uri, None), |(path, q)| (path, Some(q)));
            Fingerprint::new(method, path, query, body.as_bytes())
        };
        let requests = [
            fingerprint("POST", "/a", "b"),
            fingerprint("PATCH", "/a", "b"),
            fingerprint("POST", "/ab", ""),
            fingerprint("POST", "/a?b", ""),
            fingerprint("POST", "/a", "c"),
        ];
        for (index, request) in requests.iter().enumerate() {
            assert!(!requests[..index].contains(request), "{index}");
        }
        assert_eq!(fingerprint("POST", "/a", "b"), requests[0]);
    }
}
