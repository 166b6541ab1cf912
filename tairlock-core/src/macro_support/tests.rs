//! Tests of the calls that the attributes expand to.

use std::time::Duration;

use super::{
    failure, key,
    key::AttributeKey,
    retry,
    run_once::{run_or_else, run_outcome},
    time,
};
use crate::{
    BackendError, BackendErrorKind, ConfigError, Error, Key, LockKind, LossReason, Operation,
};

fn key() -> Key {
    Key::new("k").unwrap()
}

/// Returns one error of each kind.
fn every_error() -> [Error; 21] {
    let kind = LockKind::Exclusive;
    let error = || BackendError::new(BackendErrorKind::Timeout, "no reply");
    [
        Error::Busy { key: key(), kind },
        Error::TimedOut { key: key(), kind, waited: Duration::ZERO, never_expires: false },
        Error::OtherKind { key: key(), wanted: kind, found: LockKind::ReadWrite },
        Error::NotReplicated {
            key: key(),
            acked: 0,
            required: 1,
            cause: crate::Shortfall::Replicas,
        },
        Error::Lost { key: key(), reason: LossReason::HeldByOther, cause: None },
        Error::WouldDeadlock { key: key() },
        Error::NoQuorum { key: key(), error: error() },
        Error::Conflict { key: key(), expected: Some(1), found: Some(2) },
        Error::Exhausted { key: None, attempts: 1, elapsed: Duration::ZERO },
        Error::MaybeCommitted { key: key(), error: error() },
        Error::OutcomeUnknown { key: key() },
        Error::FingerprintMismatch { key: key() },
        Error::OtherWork { key: key(), wanted: "bill", found: "ship".to_owned() },
        Error::StaleFence { key: key(), fence: 1, newest: 2 },
        Error::NotFound { key: key() },
        Error::Decode { key: key(), codec: "text", reason: String::new() },
        Error::Encode { key: key(), codec: "text", reason: String::new() },
        Error::Backend { key: None, operation: Operation::Acquire, error: error() },
        Error::Config(ConfigError::EmptyKey),
        Error::NoDefaultClient,
        Error::Closed,
    ]
}

/// A payment whose outcome is unknown must not look like one that another caller is making.
#[test]
fn only_a_busy_lock_skips_the_call() {
    type Output = Result<(), Error>;
    type Policy = fn(Error) -> Output;
    let policies: [(_, Policy); 4] = [
        ("a lock", |error| failure::skip::<Output>().not_acquired(error)),
        ("a lock with or_else", |error| failure::skip_or_else(Output::Err).not_acquired(error)),
        ("a run", |error| run_outcome::<Output, ()>().skip().on_error(error)),
        ("a run with or_else", |error| run_or_else(Output::Err).skip().on_error(error)),
    ];
    for (name, policy) in policies {
        for error in every_error() {
            let is_skipped = matches!(error, Error::Busy { .. } | Error::TimedOut { .. });
            let expected = (!is_skipped).then(|| error.to_string());
            assert_eq!(policy(error).err().map(|it| it.to_string()), expected, "{name}");
        }
    }
}

#[test]
fn lost_lease_cancels_the_body_by_default() {
    let policy = failure::outcome::<Result<(), Error>>;
    assert!(policy().cancels_body());
    assert!(!policy().finish().cancels_body());
}

#[test]
fn each_constant_key_is_checked_by_itself() {
    let keys: Vec<_> = key::constant_keys(["nightly", "order:{id}"], &["id"]).collect();
    assert_eq!(keys[0].bytes().unwrap(), b"nightly");
    let unfilled = ConfigError::UnfilledPlaceholder { argument: "id" };
    assert!(matches!(keys[1].bytes(), Err(Error::Config(error)) if error == unfilled));
}

#[test]
fn only_err_and_none_keep_an_update_unwritten() {
    fn is_failure<T: retry::IsFailure>(output: T) -> bool {
        retry::update_or_else(|error| -> T { panic!("{error}") }).is_failure(&output)
    }
    assert!(is_failure(Err::<u8, u8>(1)) && is_failure(None::<u8>));
    assert!(!is_failure(Ok::<u8, u8>(1)) && !is_failure(Some(1)) && !is_failure(()));
}

#[test]
fn only_a_conflict_repeats_the_body() {
    let policy = retry::repeat::<Result<(), Error>>(super::conflict::Conflicts::NEW.finder());
    let conflict = Error::Conflict { key: key(), expected: Some(1), found: Some(2) };
    let met = &crate::scope::retried::RetriedConflicts::begin();
    assert_eq!(policy.without_conflict(Err(conflict), met).unwrap_err(), Some(key()));
    assert!(matches!(policy.without_conflict(Err(Error::Closed), met), Ok(Err(Error::Closed))));
    assert!(matches!(policy.without_conflict(Ok(()), met), Ok(Ok(()))));
}

#[test]
fn duration_in_an_option_is_used_unchanged() {
    assert_eq!(time::time(Duration::from_millis(1_500)), Duration::from_millis(1_500));
}
