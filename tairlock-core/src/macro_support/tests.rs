//! Tests of the calls that the attributes expand to.

use std::time::Duration;

use super::{failure, key, key::AttributeKey, output::SkipOrError, retry, time};
use crate::{ConfigError, Error, Key, LockKind};

fn key() -> Key {
    Key::new("k").unwrap()
}

#[test]
fn only_a_busy_lock_skips_the_call() {
    let policy = failure::skip::<Result<(), Error>>;
    let busy = Error::Busy { key: key(), kind: LockKind::Exclusive };
    assert!(policy().not_acquired(busy).is_ok());
    assert!(matches!(policy().not_acquired(Error::Closed), Err(Error::Closed)));
}

#[test]
fn lost_lease_cancels_the_body_by_default() {
    let policy = failure::outcome::<Result<(), Error>>;
    assert!(policy().cancels_body());
    assert!(!policy().finish().cancels_body());
}

#[test]
fn loss_that_cannot_be_returned_is_reported() {
    assert_eq!(Some(1).with_lease_lost(Error::Closed), None);
    // The report of this error panics, so it shows without a subscriber.
    for call in [
        || ().with_lease_lost(Error::NoDefaultClient),
        || _ = Some(1).with_lease_lost(Error::NoDefaultClient),
    ] {
        assert!(std::panic::catch_unwind(call).is_err());
    }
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
