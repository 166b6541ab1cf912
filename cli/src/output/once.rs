//! The record of work that runs once: as JSON, as a row of a table, and in words.

use std::time::Duration;

use serde::Serialize;
use tairlock::{Key, OnceRun, OnceStatus};
use tairlock_core::once::OnceRecord;
use tairlock_tower::idempotency::RequestStatus;

use super::{
    table::Table,
    text::{Content, millis, shown, timestamp},
};

/// The state of work that has a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&str")]
pub(crate) enum OnceState {
    Running,
    Unknown,
    Done,
    /// The record has a layout that this release does not know.
    Unreadable,
}

impl From<OnceState> for &str {
    fn from(state: OnceState) -> Self {
        match state {
            OnceState::Running => "running",
            OnceState::Unknown => "unknown",
            OnceState::Done => "done",
            OnceState::Unreadable => "unreadable",
        }
    }
}

/// What a record says about its run. A record of release 0.1.2 has only a state, an id and a result.
#[derive(Debug, Serialize)]
pub(crate) struct OnceSummary {
    pub(crate) state: OnceState,
    /// The id of the run, for `--run`.
    pub(crate) run: Option<String>,
    /// The name of the function. `run --once` stores none, so that a program can share its key.
    pub(crate) name: Option<String>,
    holder: Option<String>,
    since: Option<String>,
    /// The time until the record expires, if the command has asked for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining_ms: Option<u64>,
    fingerprint: Option<String>,
    resolved_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<Content>,
    /// The status of the response to an idempotent request.
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
}

impl OnceSummary {
    fn new(state: OnceState, run: Option<&OnceRun>, result: Option<&[u8]>) -> Self {
        Self {
            state,
            run: run.and_then(OnceRun::id),
            name: run.and_then(OnceRun::name).map(str::to_owned),
            holder: run.and_then(OnceRun::holder).map(str::to_owned),
            since: run.and_then(OnceRun::began).and_then(timestamp),
            remaining_ms: None,
            fingerprint: run.and_then(OnceRun::fingerprint).map(str::to_owned),
            resolved_by: run.and_then(OnceRun::resolved_by).map(str::to_owned),
            result: result.map(|bytes| Content(bytes.to_vec())),
            status: None,
        }
    }

    pub(crate) fn unreadable() -> Self {
        Self::new(OnceState::Unreadable, None, None)
    }

    /// Returns the summary of work that is done, and whose result could not be stored.
    pub(crate) fn done() -> Self {
        Self::new(OnceState::Done, None, None)
    }

    /// Returns the summary of `status`, or `None` if there is no record.
    pub(crate) fn of_status(status: &OnceStatus<Vec<u8>>) -> Option<Self> {
        Some(match status {
            OnceStatus::Missing => return None,
            OnceStatus::Running { run, .. } => Self::new(OnceState::Running, Some(run), None),
            OnceStatus::Unknown { run, .. } => Self::new(OnceState::Unknown, Some(run), None),
            OnceStatus::Done { run, result, .. } => {
                Self::new(OnceState::Done, Some(run), Some(result))
            }
            _ => Self::unreadable(),
        })
    }

    /// Returns the summary of an idempotent request, or `None` if there is no record.
    pub(crate) fn of_request(status: &RequestStatus) -> Option<Self> {
        let (state, run, response) = match status {
            RequestStatus::Missing => return None,
            RequestStatus::Running => (OnceState::Running, None, None),
            RequestStatus::Unknown { run, .. } => (OnceState::Unknown, Some(run), None),
            RequestStatus::Done { response, .. } => (OnceState::Done, None, response.as_ref()),
            _ => (OnceState::Unreadable, None, None),
        };
        let summary = Self::new(state, None, response.map(|it| &it.body[..]));
        Some(Self {
            run: run.map(|it| it.id().to_owned()),
            holder: run.and_then(|it| it.holder()).map(str::to_owned),
            since: run.and_then(|it| it.began()).and_then(timestamp),
            status: response.map(|it| it.status),
            ..summary
        })
    }

    /// Returns the summary of a record that the caller has read under its lock, which therefore no run holds.
    pub(crate) fn of_locked(key: &[u8], bytes: &[u8]) -> Self {
        let record = Key::new(key).ok().and_then(|key| OnceRecord::CODEC.decode(&key, bytes).ok());
        record.map_or_else(Self::unreadable, |record| {
            let state =
                if record.result().is_some() { OnceState::Done } else { OnceState::Unknown };
            Self::new(state, Some(record.run()), record.result())
        })
    }

    /// Drops the result, of which a list would have to keep too many in memory.
    pub(crate) fn without_result(self) -> Self {
        Self { result: None, ..self }
    }

    pub(crate) fn with_remaining(self, remaining: Option<Duration>) -> Self {
        Self { remaining_ms: remaining.map(millis), ..self }
    }

    /// Returns the time until the record expires, as one word in its two largest units.
    pub(crate) fn left(&self) -> Option<String> {
        let seconds = self.remaining_ms? / 1_000;
        Some(match (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60) {
            (0, 0, minutes) => format!("{minutes}m{}s", seconds % 60),
            (0, hours, minutes) => format!("{hours}h{minutes}m"),
            (days, hours, _) => format!("{days}d{hours}h"),
        })
    }

    /// Returns the state, the origin and the beginning of the result.
    pub(crate) fn sentence(&self) -> String {
        let result = self.result.as_ref().map(|result| format!(", result: {}", result.preview()));
        let status = self.status.map(|status| format!(", status: {status}")).unwrap_or_default();
        format!(
            "{}{}{status}{}",
            <&str>::from(self.state),
            self.origin(),
            result.unwrap_or_default()
        )
    }

    /// Returns whose run it is, in parentheses after a space. The text is empty if the record does not say.
    pub(crate) fn origin(&self) -> String {
        let parts = [
            ("function", &self.name),
            ("begun by", &self.holder),
            ("at", &self.since),
            ("resolved by", &self.resolved_by),
        ];
        let known = parts
            .iter()
            .filter_map(|(what, text)| Some(format!("{what} {}", shown(text.as_ref()?))));
        let text = known.collect::<Vec<_>>().join(", ");
        if text.is_empty() { text } else { format!(" ({text})") }
    }

    /// Returns a table with a row for each key.
    pub(crate) fn table(records: &[(Vec<u8>, Self)]) -> Table {
        let mut table = Table::new(["KEY", "STATE", "FUNCTION", "HOLDER", "SINCE", "LEFT", "RUN"]);
        for (key, once) in records {
            let [name, holder, since, left, run] =
                [&once.name, &once.holder, &once.since, &once.left(), &once.run]
                    .map(|text| text.as_ref().map_or_else(|| "-".to_owned(), shown));
            table.add([
                shown(key),
                <&str>::from(once.state).to_owned(),
                name,
                holder,
                since,
                left,
                run,
            ]);
        }
        table
    }
}
