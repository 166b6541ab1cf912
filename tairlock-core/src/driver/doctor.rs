//! The diagnosis of a deployment, and the trial of its features.

use super::client::ClientCore;
use crate::{
    BackendError, BackendErrorKind, Error, Operation,
    doctor::{Examination, Report, Trial},
};

/// Examines the servers of `client`.
///
/// # Errors
/// As `Client::doctor`.
pub async fn doctor(client: &ClientCore) -> Result<Report, Error> {
    if client.state.is_closed() {
        return Err(Error::Closed);
    }
    // A connection that broke while idle fails once. A proxy that closes it at `INFO` does so each time.
    let is_closed = |error: &BackendError| {
        error.kind() == BackendErrorKind::Unreachable && error.is_ambiguous()
    };
    let diagnose = || client.backend.diagnose(client.state.timeouts.response, client.state.confirm);
    let mut diagnosed = diagnose().await;
    if diagnosed.as_ref().is_err_and(is_closed) {
        diagnosed = diagnose().await;
    }
    let examination = match diagnosed {
        Ok(examination) => examination,
        Err(error) if is_closed(&error) => Examination::of_proxy(&error),
        Err(error) => {
            return Err(Error::Backend { key: None, operation: Operation::Diagnose, error });
        }
    };
    let mut trial = Trial::new(examination, &client.state, client.is_quorum())?;
    while let Some(op) = trial.next_op() {
        trial.on_reply(client.request(op, true).await?);
    }
    Ok(trial.finish())
}
