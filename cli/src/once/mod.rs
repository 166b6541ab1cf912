//! The records of work that runs once: reading and listing them, `forget` and `resolve`.

mod forget;
pub(crate) mod list;
pub(crate) mod request;
mod resolve;

use std::{ffi::OsStr, process::ExitCode};

use tairlock::{__private::record_remaining, Client, Codec, Error, Once, OnceRun, OnceStatus};
use tairlock_core::error::NO_RESULT;

use crate::{
    exit_code,
    keys::look_up,
    output::{OnceState, OnceSummary, report, report_error, shown},
};
pub(crate) use forget::forget;
pub(crate) use resolve::resolve;

/// Reads the record of `key` without taking its lock.
pub(crate) async fn read(client: &Client, key: &[u8]) -> Result<Option<OnceSummary>, Error> {
    summary(client.once_with(key, Codec::BYTES).status().await)
}

/// Adds to an unknown outcome the time until its record, which is at `key`, expires.
pub(crate) async fn with_remaining(
    client: &Client,
    key: &[u8],
    once: Option<OnceSummary>,
) -> Result<Option<OnceSummary>, Error> {
    Ok(match once {
        Some(once) if once.state == OnceState::Unknown => {
            Some(once.with_remaining(record_remaining(client, key).await?))
        }
        other => other,
    })
}

type Status = Result<OnceStatus<Vec<u8>>, Error>;

fn summary(status: Status) -> Result<Option<OnceSummary>, Error> {
    match readable_summary(status) {
        Err(Error::Decode { .. }) => Ok(Some(OnceSummary::unreadable())),
        summary => summary,
    }
}

fn readable_summary(status: Status) -> Result<Option<OnceSummary>, Error> {
    match status {
        Err(Error::Decode { codec: NO_RESULT, .. }) => Ok(Some(OnceSummary::done())),
        status => Ok(OnceSummary::of_status(&status?)),
    }
}

/// The record that a command has found, and whether it has changed that.
struct Found {
    once: OnceSummary,
    is_changed: bool,
}

/// Returns the key that `typed` names, and the state of its work.
async fn look(client: &Client, typed: &OsStr) -> (Vec<u8>, Status) {
    let status = async |key: &[u8]| {
        let status = client.once_with(key, Codec::BYTES).status().await?;
        Ok((status != OnceStatus::Missing).then_some(status))
    };
    let (key, status) = look_up(typed, status).await;
    (key, status.map(|status| status.unwrap_or(OnceStatus::Missing)))
}

/// Gives the outcome that was `seen` unknown its `result`, or removes it if there is none. With an `id`, only that of this run.
async fn settle(
    work: &Once<Vec<u8>>,
    mut seen: Status,
    id: Option<&str>,
    result: Option<&Vec<u8>>,
) -> Result<Option<Found>, Error> {
    let mut is_changed = false;
    if let Ok(OnceStatus::Unknown { run, .. } | OnceStatus::Running { run, .. }) = &seen
        && id.is_none_or(|id| run.id().as_deref() == Some(id))
    {
        // The library waits for a run that was in progress, and refuses it if its outcome is then unknown.
        is_changed = match result {
            Some(result) => work.resolve_run(run, result).await?,
            None => work.forget_run(run).await?,
        };
        if !is_changed {
            seen = work.status().await;
            // A later run has taken its place. No run is named, so the library refuses whichever is unknown.
            if id.is_none()
                && matches!(seen, Ok(OnceStatus::Unknown { .. } | OnceStatus::Running { .. }))
            {
                work.forget_run(&OnceRun::default()).await?;
                seen = work.status().await;
            }
        }
    }
    Ok(summary(seen)?.map(|once| Found { once, is_changed }))
}

/// Reports that a record was left as it is because of a run in progress, and returns the exit code.
///
/// # Errors
/// `error` if it has another cause.
fn report_in_progress(key: &[u8], error: Error, json: bool) -> Result<ExitCode, Error> {
    let (state, code) = match error {
        Error::OutcomeUnknown { .. } => (
            "was still in progress, and has ended with an unknown outcome since; find out what it had done by then, and \
             repeat the command with its id from `tairlock ls --unknown` as --run",
            exit_code::UNKNOWN,
        ),
        _ if error.is_busy() => {
            ("is in progress; look at its outcome when it has ended", exit_code::BUSY)
        }
        _ => return Err(error),
    };
    report_error(&format!("a run of \"{}\" {state}", shown(key)), json);
    Ok(ExitCode::from(code))
}

/// Reports that the record belongs to another run than the one that `--run` names.
fn explain_other_run(found: Option<&Found>, id: Option<&str>) {
    if let Some((other, id)) = found.and_then(|it| it.once.run.as_deref()).zip(id)
        && other != id
    {
        report(&format!(
            "the record belongs to the run {other}, not to {id}; find out what that run did"
        ));
    }
}
