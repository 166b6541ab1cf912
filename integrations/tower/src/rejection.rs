//! [`Rejection`]: why a request was rejected.

use tairlock::Error;

use crate::key::InvalidLockKey;

/// The reason why a request was rejected.
///
/// The text is for logs: it names keys and servers. The response does not;
/// [`Problem::from_rejection`](crate::Problem::from_rejection) returns what the client sees.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// The lock was not acquired, the lease was lost, or a value could not be changed.
    #[error(transparent)]
    Lock(#[from] Error),
    /// An extractor is used outside of the layer that owns the locks of a request.
    #[error(
        "`Locked` and `Permit` need a layer: add `.layer(TairlockLayer::new(client))` after the \
         routes of axum, or `.wrap(TairlockMiddleware::new(client))` to the `App` of actix"
    )]
    LayerMissing,
    /// The request names no lock.
    #[error(transparent)]
    Key(#[from] InvalidLockKey),
    /// The request has no `Idempotency-Key`, and needs one.
    #[error("the request has no Idempotency-Key, and one is required")]
    IdempotencyKeyMissing,
    /// The `Idempotency-Key` is not valid.
    #[error("the Idempotency-Key is not valid: {0}")]
    IdempotencyKeyInvalid(&'static str),
    /// The request has an `Idempotency-Key`, and no scope that it belongs to.
    #[error(
        "the Idempotency-Key has no scope, or an empty one: the request is not authenticated, or \
         not yet; put the layer that authenticates outside of the idempotency layer"
    )]
    IdempotencyScopeMissing,
    /// The `Idempotency-Key` was used for a different request.
    #[error("Idempotency-Key of {key} was used for a request with other method, path or body")]
    IdempotencyKeyReused {
        /// The record's key.
        key: String,
    },
    /// The first request with this `Idempotency-Key` had another `Authorization`, which the layer compares.
    #[error(
        "the first request of {key} had another Authorization: if its token was only refreshed, set a `scope` on the \
         idempotency layer"
    )]
    #[non_exhaustive]
    OtherAuthorization {
        /// The record's key.
        key: String,
    },
    /// The first request with this `Idempotency-Key` is still in progress.
    #[error("the first request of {key} is still in progress")]
    InFlight {
        /// The record's key.
        key: String,
    },
    /// A request with this `Idempotency-Key` began and did not complete; its effects are unknown.
    ///
    /// The process died, the handler panicked, or the response does not say whether its work was done.
    #[error("a request of {key} began and did not complete; its effects are unknown")]
    Incomplete {
        /// The record's key.
        key: String,
    },
    /// The request with this `Idempotency-Key` completed, and its response was too large to store, or was a stream.
    #[error("the request of {key} completed, and its response was too large or too slow to store")]
    ResponseNotStored {
        /// The record's key.
        key: String,
    },
    /// The request completed, but another one with its `Idempotency-Key` began in the meantime.
    ///
    /// The lease of the first one had ended.
    #[error("the request of {key} began again elsewhere before this execution completed")]
    Overtaken {
        /// The record's key.
        key: String,
    },
    /// The body of an idempotent request exceeds the limit.
    #[error("the body of an idempotent request exceeds {limit} bytes")]
    RequestBodyTooLarge {
        /// The largest body that is accepted, in bytes.
        limit: usize,
    },
    /// The body of an idempotent request could not be read to its end.
    #[error("the body of an idempotent request ended early")]
    RequestBodyError,
    /// The request completed, and the body of its response could not be read to its end.
    #[error("the response body of an idempotent request ended early")]
    ResponseBodyError,
}
