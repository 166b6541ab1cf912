//! The check that a value's default takes the place of no evicted value.

use crate::{
    BackendError, Expiry,
    driver::client::ClientCore,
    op::{Op, Response},
    proto::Missing,
    value::ValueRequest,
};

/// Checks the default of `request`, whose value the server has just reported missing.
pub(super) fn check_default(
    client: &ClientCore,
    request: &ValueRequest,
) -> Result<(), BackendError> {
    let may_expire = matches!(request.expiry, Expiry::After(_) | Expiry::Keep);
    match request.default {
        Some(_) => client.backend.check_missing(&request.key, Missing::Value { may_expire }),
        None => Ok(()),
    }
}

/// Repeats a failed [`check_default`] after a read, because the client's copy may be old.
///
/// An update that is refused on that copy sends nothing. So it would never learn that the value
/// has been restored, or that the server has been repaired.
pub(super) async fn check_default_again(
    client: &ClientCore,
    request: &ValueRequest,
) -> Result<(), BackendError> {
    match client.request(Op::Value(request.read()), true).await {
        Ok(Ok(Response::Current(_))) => Ok(()),
        Ok(Err(error)) => Err(error),
        _ => check_default(client, request),
    }
}
