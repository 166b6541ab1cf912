//! [`Resp`]: a reply as the server has it.

use tairlock::BackendError;
use tairlock_core::dialect::Reply;

pub type Bytes = Vec<u8>;

pub fn number(bytes: &[u8]) -> i64 {
    String::from_utf8_lossy(bytes).parse().expect("a whole number")
}

#[derive(Clone, Debug, PartialEq)]
pub enum Resp {
    Nil,
    Int(i64),
    Bulk(Bytes),
    Status(String),
    Error(String),
    List(Vec<Self>),
}

impl Resp {
    pub fn ok() -> Self {
        Self::Status("OK".into())
    }

    pub fn text(text: impl ToString) -> Self {
        Self::Bulk(text.to_string().into())
    }

    pub fn list<'a>(items: impl IntoIterator<Item = &'a Bytes>) -> Self {
        Self::List(items.into_iter().cloned().map(Self::Bulk).collect())
    }

    pub fn error(line: &str) -> Self {
        Self::Error(line.into())
    }

    pub fn unknown_command(name: &str) -> Self {
        Self::Error(format!("ERR unknown command '{name}'"))
    }

    /// Returns it as a driver decodes it.
    pub fn decode(self) -> Reply {
        match self {
            Self::Nil => Reply::Nil,
            Self::Int(number) => Reply::Int(number),
            Self::Bulk(bytes) => Reply::Bytes(bytes),
            Self::Status(text) if text == "OK" => Reply::Ok,
            Self::Status(text) => Reply::Status(text),
            Self::List(items) => Reply::Array(items.into_iter().map(Self::decode).collect()),
            Self::Error(line) => {
                let (code, detail) = line.split_once(' ').unwrap_or((&line, ""));
                Reply::Error(BackendError::from_server(code, detail))
            }
        }
    }
}
