//! The responses to an access of a fenced value.

use crate::{
    BackendError, Error, Key, Operation, error::backend::BackendErrorKind, op::Response,
    value::FencedValue,
};

/// Converts the response to a write with `fence`.
///
/// # Errors
/// [`Error::StaleFence`], [`Error::MaybeCommitted`], [`Error::Backend`].
pub fn fenced_write(
    key: Key,
    fence: u64,
    reply: Result<Response, BackendError>,
) -> Result<(), Error> {
    match reply {
        Ok(Response::FencedWritten) => Ok(()),
        Ok(Response::StaleFence(newest)) => Err(Error::StaleFence { key, fence, newest }),
        Err(error) if error.is_ambiguous() => Err(Error::MaybeCommitted { key, error }),
        other => Err(unexpected(key, Operation::Write, other)),
    }
}

/// Converts the response to a read.
///
/// # Errors
/// [`Error::Backend`].
pub fn fenced_read(
    key: Key,
    reply: Result<Response, BackendError>,
) -> Result<Option<FencedValue>, Error> {
    match reply {
        Ok(Response::Fenced(value)) => Ok(Some(value)),
        Ok(Response::KeyMissing) => Ok(None),
        other => Err(unexpected(key, Operation::Read, other)),
    }
}

fn unexpected(key: Key, operation: Operation, reply: Result<Response, BackendError>) -> Error {
    let error = reply.map_or_else(
        |error| error,
        |other| {
            let text = format!("an access to a fenced value got an unexpected reply: {other:?}");
            BackendError::ambiguous(BackendErrorKind::UnexpectedReply, text)
        },
    );
    Error::Backend { key: Some(key), operation, error }
}
