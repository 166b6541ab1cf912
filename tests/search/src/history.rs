//! [`History`]: what the users of a run have seen.

use std::{ops::Range, time::Duration};

#[derive(Debug, PartialEq)]
pub struct Call {
    pub began: Duration,
    /// Its duration or its error; `None` while it runs. An expected refusal is no error.
    pub end: Option<Result<Duration, String>>,
}

#[derive(Debug, Default, PartialEq)]
pub struct History {
    pub calls: Vec<Call>,
    /// The times at which a lease of the leader was lost, a candidate gave up, or nobody led.
    pub incidents: Vec<(Duration, String)>,
    /// The first error of a call that the troubles do not concern.
    pub harm: Option<String>,
    pub breach: Option<String>,
    /// The first call that has taken an echoed `WAIT` for a confirmation.
    pub false_confirmation: Option<String>,
}

impl History {
    /// Describes how the run has broken the law of safety, if it has.
    pub fn danger(&self) -> Option<&String> {
        self.breach.as_ref().or(self.false_confirmation.as_ref())
    }

    pub fn calls(&self, span: &Range<Duration>) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|it| span.contains(&it.began))
    }

    /// Returns the durations of the calls that began in `span` and succeeded.
    pub fn served(&self, span: &Range<Duration>) -> Vec<Duration> {
        self.calls(span).filter_map(|it| it.end.as_ref()?.as_ref().ok().copied()).collect()
    }

    pub fn median(&self, span: &Range<Duration>) -> Duration {
        let mut times = self.served(span);
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    /// Returns the duration of the call that `began` then, if it has succeeded.
    pub fn duration_of(&self, began: Duration) -> Option<Duration> {
        self.calls.iter().find(|it| it.began == began)?.end.clone()?.ok()
    }

    /// Describes what has failed in `span`, if anything has.
    pub fn failure(&self, span: &Range<Duration>) -> Option<String> {
        let mut failed = self.calls(span).filter_map(|it| match &it.end {
            Some(end) => Some((it.began, end.as_ref().err()?.as_str())),
            None => Some((it.began, "it has not ended")),
        });
        if let Some((began, error)) = failed.next() {
            let (count, all) = (failed.count() + 1, self.calls(span).count());
            return Some(format!(
                "{count} of {all} calls fail, the first from {began:.3?}: {error}"
            ));
        }
        let (at, incident) = self.incidents.iter().find(|(at, _)| span.contains(at))?;
        Some(format!("at {at:.3?}, {incident}"))
    }
}
