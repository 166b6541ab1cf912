//! [`OnceRecord`]: the stored state of work under `once`.

use std::fmt;

use super::run::OnceRun;
use crate::{Codec, value::Length};

/// The end of a record's key, behind the key of its lock.
pub const RECORD_SUFFIX: &[u8] = b":tairlock:once";

/// The record of one run: the line `begun ID` or `done ID` with the words of its [`OnceRun`], and then the bytes of the result.
#[derive(Clone, Eq)]
pub struct OnceRecord {
    /// A random number that no other run has.
    id: u64,
    run: OnceRun,
    result: Option<Vec<u8>>,
}

type BoxError = Box<dyn std::error::Error + Send + Sync>;

impl OnceRecord {
    /// The stored form.
    pub const CODEC: Codec<Self> = Codec::new("a record of `once`", Self::encode, Self::decode);

    /// Stands for a result that could not be stored. It is neither text nor JSON, so that clients of
    /// 0.2.0 fail to decode it, and say that the work is done.
    pub(crate) const UNSTORED: &[u8] = b"\xfftairlock: the result could not be stored";

    /// Returns the record of a run that begins.
    #[must_use]
    pub const fn begun(id: u64, mut run: OnceRun) -> Self {
        run.id = Some(id);
        Self { id, run, result: None }
    }

    /// Returns the record of the same run after it has ended with `result`.
    #[must_use]
    pub fn done(mut self, result: Vec<u8>) -> Self {
        self.run.keep = None;
        Self { result: Some(result), ..self }
    }

    /// Returns the record of the same run after the client with `label` has supplied its `result`.
    pub(crate) fn resolved(mut self, result: Vec<u8>, label: &str) -> Self {
        self.run.resolved_by = Some(label.to_owned());
        self.done(result)
    }

    /// Returns the description of the run.
    #[must_use]
    pub const fn run(&self) -> &OnceRun {
        &self.run
    }

    /// Returns the bytes of the result; `None` if the run has not recorded one.
    #[must_use]
    pub fn result(&self) -> Option<&[u8]> {
        self.result.as_deref()
    }

    fn encode(&self) -> Result<Vec<u8>, BoxError> {
        let state = if self.result.is_some() { "done" } else { "begun" };
        let line = format!("{state} {:016x}{}\n", self.id, self.run.to_words());
        Ok([line.as_bytes(), self.result().unwrap_or_default()].concat())
    }

    fn decode(bytes: &[u8]) -> Result<Self, BoxError> {
        let end =
            bytes.iter().position(|&byte| byte == b'\n').ok_or("its first line is missing")?;
        let mut words = str::from_utf8(&bytes[..end])?.split(' ');
        let result = match words.next() {
            Some("begun") => None,
            Some("done") => Some(bytes[end + 1..].to_vec()),
            _ => return Err("its state is neither `begun` nor `done`".into()),
        };
        let id = u64::from_str_radix(words.next().unwrap_or_default(), 16)?;
        Ok(Self { result, ..Self::begun(id, OnceRun::from_words(words)) })
    }
}

/// The description is not compared. When a rerun of release 0.1.2 fails, it restores the earlier record without those words, and
/// the earlier run must still recognise it.
impl PartialEq for OnceRecord {
    fn eq(&self, other: &Self) -> bool {
        (self.id, &self.result) == (other.id, &other.result)
    }
}

impl fmt::Debug for OnceRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OnceRecord({:016x}, {:?})", self.id, self.result().map(Length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_of_an_unknown_layout_is_refused_and_further_words_are_ignored() {
        for bad in [&b""[..], b"done 01", b"done\n", b"failed 01\n", b"done xy\n", b"\xff\n"] {
            assert!(OnceRecord::decode(bad).is_err(), "{}", bad.escape_ascii());
        }
        let done = OnceRecord::begun(1, OnceRun::default()).done(b"\n\xff".to_vec());
        assert_eq!(OnceRecord::decode(b"done 01 later field=1\n\n\xff").unwrap(), done);
    }
}
