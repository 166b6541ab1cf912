//! The record of an idempotent request: its state and its response, as they are stored on the server.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tairlock::Codec;

/// A response as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredResponse {
    /// The status.
    pub status: u16,
    /// The stored headers; the bytes of their values are characters from U+0000 to U+00FF.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Bytes,
    /// The fields after the body, as `headers`.
    pub trailers: Vec<(String, String)>,
}

impl StoredResponse {
    /// Creates a response without headers.
    #[must_use]
    pub const fn new(status: u16, body: Bytes) -> Self {
        Self { status, headers: Vec::new(), body, trailers: Vec::new() }
    }

    /// Adds a header.
    pub fn push(&mut self, name: &str, value: &[u8]) {
        self.headers.push(field(name, value));
    }

    /// Adds a field after the body.
    pub fn push_trailer(&mut self, name: &str, value: &[u8]) {
        self.trailers.push(field(name, value));
    }

    /// The headers, with the bytes of their values.
    pub fn headers(&self) -> impl Iterator<Item = (&str, Vec<u8>)> {
        self.headers.iter().map(field_bytes)
    }

    /// The fields after the body, with the bytes of their values.
    pub fn trailers(&self) -> impl Iterator<Item = (&str, Vec<u8>)> {
        self.trailers.iter().map(field_bytes)
    }
}

fn field(name: &str, value: &[u8]) -> (String, String) {
    (name.to_owned(), value.iter().copied().map(char::from).collect())
}

fn field_bytes((name, value): &(String, String)) -> (&str, Vec<u8>) {
    (name, value.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect())
}

/// The stored state of a request.
#[derive(Clone, Debug, Eq)]
pub(super) struct Record {
    /// The hash of the request.
    pub(super) fingerprint: String,
    /// The identifier of the execution that wrote the record; each execution has its own.
    pub(super) execution_id: String,
    pub(super) state: RecordState,
    /// Whether the key has a backslash, and is known to be written without the escapes of its header. Such a record
    /// is not that of another header, which an earlier release stored under the same key.
    pub(super) is_unescaped: bool,
    /// The digest of the request's `Authorization`. `None` unless the layer compares it, and in the
    /// records of earlier releases.
    pub(super) authorization: Option<String>,
    pub(super) content: Option<Content>,
    /// The start of the execution, in milliseconds since 1970 by its client's clock. It is stored
    /// only with *begun*, and not by releases before 0.1.5.
    pub(super) began: Option<u64>,
    /// The label of that client, which is stored like `began`.
    pub(super) holder: Option<String>,
}

/// Optional fields are not compared. When a rerun of an earlier release is refused, it restores this record without the
/// fields that it does not know, and the first execution must still recognise it.
impl PartialEq for Record {
    fn eq(&self, other: &Self) -> bool {
        (&self.fingerprint, &self.execution_id, &self.state)
            == (&other.fingerprint, &other.execution_id, &other.state)
    }
}

/// The hashes of a request with another form in place of its body. The field names are stored on servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    /// `multipart` or `own`.
    pub(super) form: String,
    pub(super) fingerprint: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) authorization: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Begun,
    Done(StoredResponse),
    /// Done, with a response that was too large or too slow to store.
    TooLarge,
}

/// The encoding of a record: one line of JSON, followed by the bytes of the body.
pub(super) const RECORD_CODEC: Codec<Record> = Codec::new("an idempotency record", encode, decode);

/// The line of JSON. The field names and tags are stored on servers, so they must not change.
#[derive(Serialize, Deserialize)]
struct RecordHeader {
    fingerprint: String,
    #[serde(rename = "run")]
    execution_id: String,
    state: StateTag,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    headers: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    trailers: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    unescaped: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    authorization: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    content: Option<Content>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    began: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    holder: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum StateTag {
    Begun,
    Done,
    #[serde(rename = "not-kept")]
    TooLarge,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

fn encode(record: &Record) -> Result<Vec<u8>, BoxError> {
    let (state, response) = match &record.state {
        RecordState::Begun => (StateTag::Begun, None),
        RecordState::Done(response) => (StateTag::Done, Some(response)),
        RecordState::TooLarge => (StateTag::TooLarge, None),
    };
    // A server keeps millions of finished records, and nothing reads the origin of those.
    let is_begun = record.state == RecordState::Begun;
    let header = RecordHeader {
        fingerprint: record.fingerprint.clone(),
        execution_id: record.execution_id.clone(),
        state,
        status: response.map(|response| response.status),
        headers: response.map(|response| response.headers.clone()).unwrap_or_default(),
        trailers: response.map(|response| response.trailers.clone()).unwrap_or_default(),
        unescaped: record.is_unescaped,
        authorization: record.authorization.clone(),
        content: record.content.clone(),
        began: record.began.filter(|_| is_begun),
        holder: record.holder.clone().filter(|_| is_begun),
    };
    let mut bytes = serde_json::to_vec(&header)?;
    bytes.push(b'\n');
    bytes.extend_from_slice(response.map_or(&[], |response| &response.body));
    Ok(bytes)
}

fn decode(bytes: &[u8]) -> Result<Record, BoxError> {
    let end = bytes.iter().position(|&byte| byte == b'\n').ok_or("the line of JSON is missing")?;
    let header: RecordHeader = serde_json::from_slice(&bytes[..end])?;
    let state = match header.state {
        StateTag::Begun => RecordState::Begun,
        StateTag::TooLarge => RecordState::TooLarge,
        StateTag::Done => RecordState::Done(StoredResponse {
            status: header.status.ok_or("the status is missing")?,
            headers: header.headers,
            trailers: header.trailers,
            body: Bytes::copy_from_slice(&bytes[end + 1..]),
        }),
    };
    Ok(Record {
        fingerprint: header.fingerprint,
        execution_id: header.execution_id,
        state,
        is_unescaped: header.unescaped,
        authorization: header.authorization,
        content: header.content,
        began: header.began,
        holder: header.holder,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_round_trips_through_its_codec() {
        let mut response = StoredResponse::new(201, Bytes::from_static(b"\n\0{}\xff"));
        response.push("etag", b"\"\xe9\"");
        response.push_trailer("grpc-status", b"0");
        for state in
            [RecordState::Begun, RecordState::TooLarge, RecordState::Done(response.clone())]
        {
            let record = Record {
                fingerprint: "f".into(),
                execution_id: "r".into(),
                began: (state == RecordState::Begun).then_some(7),
                holder: (state == RecordState::Begun).then(|| "web \"1\"\n".into()),
                state,
                is_unescaped: true,
                authorization: Some("a".into()),
                content: Some(Content {
                    form: "own".into(),
                    fingerprint: "c".into(),
                    authorization: Some("d".into()),
                }),
            };
            let decoded = decode(&encode(&record).unwrap()).unwrap();
            assert_eq!(format!("{decoded:?}"), format!("{record:?}"));
            assert_eq!(Record { content: None, began: None, holder: None, ..decoded }, record);
        }
        let headers: Vec<_> = response.headers().collect();
        assert_eq!(headers, [("etag", b"\"\xe9\"".to_vec())]);
        for bad in [&b""[..], b"{}", b"{}\n", b"x\n"] {
            assert!(decode(bad).is_err());
        }
    }

    #[test]
    fn record_bytes_are_stable() {
        let record = Record {
            fingerprint: "f".into(),
            execution_id: "r".into(),
            state: RecordState::TooLarge,
            is_unescaped: false,
            authorization: None,
            content: None,
            began: Some(7),
            holder: Some("web-1".into()),
        };
        let stored = b"{\"fingerprint\":\"f\",\"run\":\"r\",\"state\":\"not-kept\"}\n";
        assert_eq!(encode(&record).unwrap(), stored);
        let begun = encode(&Record { state: RecordState::Begun, ..record }).unwrap();
        let line = br#"{"fingerprint":"f","run":"r","state":"begun","began":7,"holder":"web-1"}"#;
        assert_eq!(begun, [&line[..], b"\n"].concat());
    }
}
