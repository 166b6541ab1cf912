//! The diagnosis of a deployment, and the trial of its features.

use super::{backend::Backend, client::ClientCore, health::probe_key};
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
    let failed = |error| Error::Backend { key: None, operation: Operation::Diagnose, error };
    let Some(primaries) = client.backend.primaries().await.map_err(failed)? else {
        return try_features(client, examine(client, &*client.backend).await.map_err(failed)?)
            .await;
    };
    let mut reports = Vec::new();
    for primary in primaries {
        // With a hash tag in its prefix, the client has keys on one primary only.
        let key = probe_key(&client.state, Some(primary.slot))?;
        let has_keys = client.backend.node_of(&key).as_ref() == Some(&primary.address);
        let report = match examine(client, &*primary.backend).await {
            Ok(examined) => {
                let examined = examined.within_cluster(has_keys.then_some(primary.slot));
                Ok(try_features(client, examined).await?)
            }
            Err(error) => Err(error),
        };
        reports.push((primary.address.to_string(), report));
    }
    Ok(Report::of_cluster(reports))
}

async fn examine(client: &ClientCore, server: &dyn Backend) -> Result<Examination, BackendError> {
    // A connection that broke while idle fails once. A proxy that closes it at `INFO` does so each time.
    let is_closed = |error: &BackendError| {
        error.kind() == BackendErrorKind::Unreachable && error.is_ambiguous()
    };
    let diagnose = || server.diagnose(client.state.timeouts.response, client.state.confirm);
    let mut diagnosed = diagnose().await;
    if diagnosed.as_ref().is_err_and(is_closed) {
        diagnosed = diagnose().await;
    }
    match diagnosed {
        Err(error) if is_closed(&error) => Ok(Examination::of_proxy(&error)),
        diagnosed => diagnosed,
    }
}

async fn try_features(client: &ClientCore, examination: Examination) -> Result<Report, Error> {
    let state = &client.state;
    let plan = |tag: &str| {
        let key =
            state.key(format!("tairlock:probe:{tag}{:016x}", state.next_seed()).as_bytes())?;
        Ok((key, [state.next_token(None), state.next_token(None)]))
    };
    let mut trial = Trial::new(
        examination,
        plan,
        (state.confirm, state.timeouts.response),
        client.is_quorum(),
    )?;
    while let Some(op) = trial.next_op() {
        trial.on_reply(client.request(op, true).await?);
    }
    Ok(trial.finish())
}
