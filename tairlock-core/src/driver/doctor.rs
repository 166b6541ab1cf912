//! The diagnosis of a deployment, and the trial of its features.

use super::{
    backend::{Backend, Primary},
    client::ClientCore,
    health::probe_key,
};
use crate::{
    BackendError, BackendErrorKind, Error, Operation,
    doctor::{Examination, Report, Trial},
};

/// Examines the servers of `client`.
///
/// # Errors
/// As `Client::doctor`.
pub async fn doctor(client: &ClientCore) -> Result<Report, Error> {
    let Some(primaries) = primaries(client).await? else {
        let examined = examine(client, &*client.backend).await.map_err(failed)?;
        return try_features(client, examined).await;
    };
    let mut reports = Vec::new();
    for primary in primaries {
        reports.push((primary.address.to_string(), report_on(client, &primary).await?));
    }
    Ok(Report::of_cluster(reports))
}

/// As [`doctor`], with a report for each primary of a cluster, sorted by address.
///
/// # Errors
/// As `Client::doctor`, also if only one primary cannot be reached.
pub async fn doctor_reports(client: &ClientCore) -> Result<Vec<Report>, Error> {
    let Some(mut primaries) = primaries(client).await? else {
        return Ok(vec![doctor(client).await?]);
    };
    primaries.sort_by(|one, other| one.address.cmp(&other.address));
    let mut reports = Vec::new();
    for primary in primaries {
        // Only the error of this operation has the remedy for a server that is down.
        let unreached = |error| Error::Backend { key: None, operation: Operation::Connect, error };
        primary.backend.ensure_connected().await.map_err(unreached)?;
        reports.push(report_on(client, &primary).await?.map_err(failed)?);
    }
    Ok(reports)
}

const fn failed(error: BackendError) -> Error {
    Error::Backend { key: None, operation: Operation::Diagnose, error }
}

async fn primaries(client: &ClientCore) -> Result<Option<Vec<Primary>>, Error> {
    if client.state.is_closed() {
        return Err(Error::Closed);
    }
    client.backend.primaries().await.map_err(failed)
}

/// Examines one primary of a cluster. The inner error concerns only that primary.
async fn report_on(
    client: &ClientCore,
    primary: &Primary,
) -> Result<Result<Report, BackendError>, Error> {
    // With a hash tag in its prefix, the client has keys on one primary only.
    let key = probe_key(&client.state, Some(primary.slot))?;
    let has_keys = client.backend.node_of(&key).as_ref() == Some(&primary.address);
    Ok(match examine(client, &*primary.backend).await {
        Ok(examined) => {
            let examined = examined.within_cluster(has_keys.then_some(primary.slot));
            Ok(try_features(client, examined).await?)
        }
        Err(error) => Err(error),
    })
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
        client.backend.is_quorum(),
    )?;
    while let Some(op) = trial.next_op() {
        trial.on_reply(client.request(op, true).await?);
    }
    Ok(trial.finish())
}
