//! The check that a call creates no value which the server can evict, or may have evicted.

use crate::{
    BackendError, Expiry, Key,
    driver::{client::ClientCore, io::BoxFuture},
    op::{Op, Response},
    proto::Missing,
    value::ValueRequest,
};

/// Returns whether the last replies allow a new value with `expiry` at `key`.
///
/// Otherwise the caller reads the value first. It may exist, or the server may have been repaired,
/// and a call that was refused without a request would never learn of either.
pub(super) fn may_create(client: &ClientCore, key: &Key, expiry: Expiry) -> bool {
    matches!(client.backend.check_missing(key, Missing::Value(expiry)), Ok(true))
}

/// Checks a new value with `expiry` at `key`, which the server has just reported missing.
pub(super) fn check_creation(
    client: &ClientCore,
    key: &Key,
    expiry: Expiry,
) -> Result<(), BackendError> {
    client.backend.check_missing(key, Missing::Value(expiry)).map(drop)
}

/// Reads the value of `request`, and checks that it exists or may be created.
///
/// It is on the heap, because it is rare, and every update's future would hold room for it.
pub(super) fn check_update<'a>(
    client: &'a ClientCore,
    request: &'a ValueRequest,
) -> BoxFuture<'a, Result<(), BackendError>> {
    Box::pin(check_after(Op::Value(request.read()), client, &request.key, request.expiry))
}

/// Sends `read`, and checks that the value at `key` exists or may be created.
pub(super) async fn check_after(
    read: Op,
    client: &ClientCore,
    key: &Key,
    expiry: Expiry,
) -> Result<(), BackendError> {
    match client.request(read, true).await {
        Ok(Ok(Response::Current(_) | Response::Fenced(_))) => Ok(()),
        Ok(Err(error)) => Err(error.into_unsent()),
        _ => check_creation(client, key, expiry),
    }
}
