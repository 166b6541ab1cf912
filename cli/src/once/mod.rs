//! The records of work that runs once: reading them, `forget` and `resolve`.

mod forget;
pub(crate) mod request;
mod resolve;

use std::process::ExitCode;

use tairlock::{Client, Codec, Error, Once, OnceStatus};

use crate::{
    exit_code,
    output::{OnceSummary, report, report_error, shown},
};
pub(crate) use forget::forget;
pub(crate) use resolve::resolve;

/// Reads the record of `key` without taking its lock.
pub(crate) async fn read(client: &Client, key: &[u8]) -> Result<Option<OnceSummary>, Error> {
    summary(client.once_with(key, Codec::BYTES).status().await)
}

fn summary(status: Result<OnceStatus<Vec<u8>>, Error>) -> Result<Option<OnceSummary>, Error> {
    match status {
        Err(Error::Decode { .. }) => Ok(Some(OnceSummary::unreadable())),
        status => Ok(OnceSummary::of_status(&status?)),
    }
}

/// The record that a command has found, and whether it has changed that.
struct Found {
    once: OnceSummary,
    is_changed: bool,
}

/// Gives an unknown outcome its `result`, or removes it if there is none. With an `id`, only the outcome of that run.
async fn settle(
    work: &Once<Vec<u8>>,
    id: Option<&str>,
    result: Option<&Vec<u8>>,
) -> Result<Option<Found>, Error> {
    let mut status = work.status().await;
    let mut is_changed = false;
    if let Ok(OnceStatus::Unknown { run, .. } | OnceStatus::Running { run, .. }) = &status {
        is_changed = match (id, result) {
            (Some(id), _) if run.id().as_deref() != Some(id) => false,
            (Some(_), Some(result)) => work.resolve_run(run, result).await?,
            (Some(_), None) => work.forget_run(run).await?,
            (None, Some(result)) => work.resolve(result).await?,
            (None, None) => work.forget_unknown().await?,
        };
        if !is_changed {
            // A run may have ended during the wait for its lock.
            status = work.status().await;
        }
    }
    Ok(summary(status)?.map(|once| Found { once, is_changed }))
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
