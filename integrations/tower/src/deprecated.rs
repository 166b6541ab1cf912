//! The names that release af42542 had, so that its programs still compile.
//!
//! `tests/compat/tests/compat/old_names.rs` uses each.
#![allow(deprecated, missing_docs, non_upper_case_globals)]

use bytes::Bytes;
use http::{Response, request::Parts};
use tairlock::{Client, Error};

use crate::{
    InvalidLockKey, LockKey, LockLayer, LockRejection, Problem, Rejection, RejectionHandler,
    ReleaseOn, RequestLock,
};

#[doc(hidden)]
#[deprecated = "renamed to `LockRejection`"]
pub type Refused = LockRejection;

#[doc(hidden)]
#[deprecated = "renamed to `Rejection`"]
pub type Refusal = Rejection;

#[doc(hidden)]
#[deprecated = "renamed to `RejectionHandler`"]
pub type Answers = RejectionHandler;

#[doc(hidden)]
#[deprecated = "renamed to `RequestLock`"]
pub type Held<K> = RequestLock<K>;

#[doc(hidden)]
#[deprecated = "renamed to `ReleaseOn`"]
pub type Until = ReleaseOn;

#[doc(hidden)]
#[deprecated = "renamed to `LockBody`"]
pub type AnswerBody<B> = crate::LockBody<B>;

#[doc(hidden)]
#[deprecated = "renamed to `InvalidLockKey`"]
pub type BadKey = InvalidLockKey;

#[doc(hidden)]
#[deprecated = "use `InvalidLockKey::new`"]
#[expect(non_snake_case, reason = "it stands for the constructor of a tuple struct")]
#[must_use]
pub fn BadKey(reason: &'static str) -> InvalidLockKey {
    InvalidLockKey::new(reason)
}

#[doc(hidden)]
#[deprecated = "use `RequestHead`"]
pub trait Asked {
    fn method(&self) -> &str;
    fn path(&self) -> &str;
    fn query(&self) -> Option<&str>;
    fn header(&self, name: &str) -> Option<&str>;
    fn param(&self, name: &str) -> Option<&str>;
}

impl Asked for Parts {
    fn method(&self) -> &str {
        self.method.as_str()
    }

    fn path(&self) -> &str {
        self.uri.path()
    }

    fn query(&self) -> Option<&str> {
        self.uri.query()
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn param(&self, _: &str) -> Option<&str> {
        None
    }
}

#[doc(hidden)]
impl ReleaseOn {
    #[deprecated = "renamed to `ResponseHead`"]
    pub const Head: Self = Self::ResponseHead;
    #[deprecated = "renamed to `ResponseBody`"]
    pub const Body: Self = Self::ResponseBody;
}

#[doc(hidden)]
impl Rejection {
    #[deprecated = "renamed to `RequestBodyError`"]
    pub const BodyBroken: Self = Self::RequestBodyError;
    #[deprecated = "renamed to `ResponseBodyError`"]
    pub const AnswerBroken: Self = Self::ResponseBodyError;
}

#[doc(hidden)]
impl<K: LockKey> RequestLock<K> {
    #[deprecated = "renamed to `acquire`"]
    pub async fn of(client: &Client, key: K) -> Result<Self, Rejection> {
        Self::acquire(client, key).await
    }
}

#[doc(hidden)]
impl LockRejection {
    #[deprecated = "renamed to `rejection`"]
    #[must_use]
    pub const fn refusal(&self) -> &Rejection {
        self.rejection()
    }
}

#[doc(hidden)]
impl RejectionHandler {
    #[deprecated = "renamed to `respond`"]
    #[must_use]
    pub fn answer(&self, rejection: &Rejection) -> Response<Bytes> {
        self.respond(rejection)
    }
}

#[doc(hidden)]
impl LockLayer {
    #[deprecated = "renamed to `for_key`"]
    pub fn of<K: LockKey>(client: Client) -> Self {
        Self::for_key::<K>(client)
    }

    #[deprecated = "renamed to `rejection_handler`"]
    pub fn answers(self, handler: RejectionHandler) -> Self {
        self.rejection_handler(handler)
    }

    #[deprecated = "renamed to `release_on`"]
    pub const fn until(self, release_on: ReleaseOn) -> Self {
        self.release_on(release_on)
    }
}

#[doc(hidden)]
impl Problem {
    #[deprecated = "renamed to `from_rejection`"]
    #[must_use]
    pub const fn of(rejection: &Rejection) -> Self {
        Self::from_rejection(rejection)
    }

    #[deprecated = "renamed to `from_error`"]
    #[must_use]
    pub const fn of_error(error: &Error) -> Self {
        Self::from_error(error)
    }
}

/// The old names in the module `idempotency`.
#[cfg(feature = "idempotency")]
pub(crate) mod idempotency {
    use super::Asked;
    use crate::{
        Rejection, RejectionHandler, RequestHead,
        idempotency::{
            Admission, Completion, Execution, Fingerprint, Idempotency, KeyScope, OnIncomplete,
            RequestOutcome, StoredResponse,
        },
    };

    #[doc(hidden)]
    #[deprecated = "renamed to `OnIncomplete`"]
    pub type Unfinished = OnIncomplete;

    #[doc(hidden)]
    #[deprecated = "renamed to `StoredResponse`"]
    pub type Stored = StoredResponse;

    #[doc(hidden)]
    #[deprecated = "renamed to `Admission`"]
    pub type Entry = Admission;

    #[doc(hidden)]
    #[deprecated = "renamed to `Execution`"]
    pub type Run = Execution;

    #[doc(hidden)]
    #[deprecated = "renamed to `Completion`"]
    pub type Ended = Completion;

    #[doc(hidden)]
    impl OnIncomplete {
        #[deprecated = "renamed to `Reject`"]
        pub const Refuse: Self = Self::Reject;
        #[deprecated = "renamed to `Rerun`"]
        pub const RunAgain: Self = Self::Rerun;
    }

    #[doc(hidden)]
    impl Completion {
        #[deprecated = "renamed to `TooLarge`"]
        pub const NotKept: Self = Self::TooLarge;
        #[deprecated = "renamed to `Discarded`"]
        pub const Undone: Self = Self::Discarded;
    }

    #[doc(hidden)]
    impl Idempotency {
        #[deprecated = "renamed to `on_incomplete`"]
        pub fn unfinished(self, on_incomplete: OnIncomplete) -> Self {
            self.on_incomplete(on_incomplete)
        }

        #[deprecated = "renamed to `rejection_handler`"]
        pub fn answers(self, handler: RejectionHandler) -> Self {
            self.rejection_handler(handler)
        }

        #[deprecated = "use `outcome`; `false` is `RequestOutcome::NotExecuted`"]
        pub fn keep(self, keep: impl Fn(u16) -> bool + Send + Sync + 'static) -> Self {
            self.outcome(move |response| {
                if keep(response.status.as_u16()) {
                    RequestOutcome::Completed
                } else {
                    RequestOutcome::NotExecuted
                }
            })
        }

        #[deprecated = "renamed to `admit`"]
        pub async fn enter(
            &self,
            key: String,
            fingerprint: Fingerprint,
        ) -> Result<Admission, Rejection> {
            self.admit(key, fingerprint).await
        }

        #[deprecated = "use `record_key`"]
        pub fn key_of(
            &self,
            request: &dyn Asked,
            scope: Option<String>,
        ) -> Result<Option<String>, Rejection> {
            self.record_key(&AskedHead(request), || {
                scope.map_or(KeyScope::Global, KeyScope::Account)
            })
        }
    }

    #[doc(hidden)]
    impl Execution {
        #[deprecated = "renamed to `run`"]
        pub async fn cover<F: Future>(&self, work: F) -> Result<F::Output, Rejection> {
            self.run(work).await
        }

        #[deprecated = "renamed to `complete`"]
        pub async fn end(self, completion: Completion) -> Result<(), Rejection> {
            self.complete(completion).await
        }
    }

    #[doc(hidden)]
    impl Fingerprint {
        #[deprecated = "renamed to `new`"]
        #[must_use]
        pub fn of(method: &str, path: &str, query: Option<&str>, body: &[u8]) -> Self {
            Self::new(method, path, query, body)
        }
    }

    struct AskedHead<'a>(&'a dyn Asked);

    impl RequestHead for AskedHead<'_> {
        fn method(&self) -> &str {
            self.0.method()
        }

        fn path(&self) -> &str {
            self.0.path()
        }

        fn query(&self) -> Option<&str> {
            self.0.query()
        }

        fn header_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a [u8]> {
            self.0.header(name).map(str::as_bytes).into_iter()
        }

        fn param(&self, name: &str) -> Option<&str> {
            self.0.param(name)
        }

        fn extension<T: Clone + Send + Sync + 'static>(&self) -> Option<T> {
            None
        }
    }
}
