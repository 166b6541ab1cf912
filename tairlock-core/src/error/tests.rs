//! Tests of the classes and texts of errors.

use super::*;
use crate::BackendErrorKind::{self, Auth, Timeout, Unreachable};

fn key() -> Key {
    Key::new("k").unwrap()
}

fn timed_out(never_expires: bool) -> Error {
    let waited = Duration::from_secs(3);
    Error::TimedOut { key: key(), kind: LockKind::Exclusive, waited, never_expires }
}

fn lost(reason: LossReason) -> Error {
    Error::Lost { key: key(), reason, cause: None }
}

fn failed(operation: Operation, kind: BackendErrorKind, text: &str) -> Error {
    let key = (operation != Operation::Connect).then(key);
    Error::Backend { key, operation, error: BackendError::new(kind, text).with_transport_in(text) }
}

#[test]
fn error_is_classified_by_what_the_caller_can_do() {
    let cause = || BackendError::ambiguous(Timeout, "no reply");
    for (error, expected) in [
        (Error::Busy { key: key(), kind: LockKind::Exclusive }, &["busy", "transient"][..]),
        (timed_out(false), &["busy", "transient"]),
        (timed_out(true), &["busy"]),
        (lost(LossReason::Expired), &["lost"]),
        (failed(Operation::Acquire, Timeout, "no reply"), &["transient", "backend"]),
        (failed(Operation::Acquire, Auth, "rejected"), &["backend"]),
        (Error::NoQuorum { key: key(), error: cause() }, &["transient", "backend"]),
        (Error::MaybeCommitted { key: key(), error: cause() }, &["backend"]),
        (Error::Closed, &[]),
    ] {
        let classes = [
            error.is_busy().then_some("busy"),
            error.is_lost().then_some("lost"),
            error.is_transient().then_some("transient"),
            error.backend_error().map(|_| "backend"),
        ];
        assert_eq!(classes.into_iter().flatten().collect::<Vec<_>>(), expected, "{error}");
    }
}

#[test]
fn error_text_names_the_values_and_the_remedy() {
    let conflict = |expected, found| Error::Conflict { key: key(), expected, found };
    let exhausted = |key| Error::Exhausted { key, attempts: 3, elapsed: Duration::ZERO };
    let error = || BackendError::ambiguous(Timeout, "late");
    let other_kind =
        Error::OtherKind { key: key(), wanted: LockKind::Exclusive, found: LockKind::ReadWrite };
    let [wanted, found] = [5, 3].map(|permits| LockKind::Semaphore { permits });
    let other_number = Error::OtherKind { key: key(), wanted, found };
    let undecodable = Error::Decode { key: key(), codec: "JSON", reason: "cut".to_owned() };
    let unexamined = Error::Backend { key: None, operation: Operation::Diagnose, error: error() };
    for (error, part) in [
        (other_number, "or set `adopt_permits` while it changes"),
        (timed_out(false), "within 3s; pass a longer `wait`"),
        (timed_out(true), "data, which `force_release` would delete"),
        (lost(LossReason::MaxHold), "; finish sooner, or raise `max_hold`"),
        (lost(LossReason::Closed), "shutting down; call `shutdown` with a grace period"),
        (lost(LossReason::Unreachable), "in time; set a `ttl` that outlasts an outage"),
        (lost(LossReason::LoginRejected), "; provide the current password by `credentials`"),
        (conflict(Some(7), None), "value `k` is gone instead of having version 7;"),
        (conflict(None, None), "value `k` changed meanwhile;"),
        (conflict(Some(7), Some(9)), "value `k` has version 9 instead of 7;"),
        (conflict(None, Some(9)), "value `k` exists already, with version 9;"),
        (exhausted(Some(key())), "value `k` was not updated in 3 attempts"),
        (exhausted(None), "a value was not updated"),
        (other_kind, "in use as a read/write lock, not as a plain lock; use one kind"),
        (Error::WouldDeadlock { key: key() }, "pass `reentrant = true`"),
        (Error::NoQuorum { key: key(), error: error() }, "has no quorum: late; check"),
        (Error::MaybeCommitted { key: key(), error: error() }, "not acknowledged (late)"),
        (Error::OutcomeUnknown { key: key() }, "the outcome of `k` is unknown"),
        (Error::FingerprintMismatch { key: key() }, "with the first arguments, or use a new key"),
        (Error::StaleFence { key: key(), fence: 1, newest: 2 }, "fence 1: it was written with 2"),
        (Error::NotFound { key: key() }, "does not exist; create it"),
        (undecodable, "cannot be read as JSON: cut;"),
        (unexamined, "cannot examine: late"),
        (ConfigError::setting("no address").into(), "no address"),
    ] {
        let text = error.to_string();
        assert!(text.contains(part), "{text}");
        assert_eq!(error.key().cloned(), text.contains("`k`").then(key), "{text}");
        // A report of the chain would otherwise print a cause twice.
        assert_eq!(std::error::Error::source(&error).is_some(), error.is_conflict(), "{text}");
    }
}

#[test]
fn only_an_absent_server_gets_the_connect_remedy() {
    use Operation::{Connect, Read};
    let hinted = BackendError::new(Unreachable, "full").with_hint("wait");
    for (error, text) in [
        (
            failed(Connect, Unreachable, "refused"),
            "cannot connect: refused; check that the server is up and that its address is right",
        ),
        (
            Error::Backend { key: None, operation: Connect, error: hinted },
            "cannot connect: full; wait",
        ),
        (failed(Connect, Auth, "rejected"), "cannot connect: rejected"),
        (failed(Read, Unreachable, "refused"), "cannot read value `k`: refused"),
    ] {
        assert_eq!(error.to_string(), text);
    }
}

#[test]
fn measured_duration_is_shown_in_whole_milliseconds() {
    for (nanos, shown) in [(799_917_677, "800ms"), (3_001_200_000, "3.001s"), (250_000, "250µs")] {
        let elapsed = Duration::from_nanos(nanos);
        let text = Error::Exhausted { key: None, attempts: 2, elapsed }.to_string();
        assert!(text.contains(&format!("within {shown}:")), "{text}");
    }
}

#[test]
fn unknown_outcome_recommends_nothing_that_removes_a_success() {
    let text = Error::OutcomeUnknown { key: key() }.to_string();
    let named = ["`resolve_run`", "`forget_run`", "`forget`"].map(|name| text.contains(name));
    assert_eq!(named, [true, true, false], "{text}");
}

#[test]
fn missing_or_unreadable_certificates_get_their_remedies() {
    for (cause, remedy) in [
        ("a:1: invalid peer certificate: UnknownIssuer", "`ca-certificates`"),
        ("a:1: invalid peer certificate: UnknownIssuer", "by `certificates`"),
        ("a:1: received fatal alert: CertificateRequired", "by `certificates`"),
        ("a:1: received fatal alert: CertificateRequired", "`TAIRLOCK_CERT` and"),
        ("a:1: failed to read PEM from file: denied at 'ca-certificates.crt'", "`SSL_CERT_FILE`"),
    ] {
        let text = failed(Operation::Connect, Unreachable, cause).to_string();
        assert!(text.contains(remedy), "{text}");
    }
}

#[test]
fn semicolon_in_a_cause_is_no_remedy() {
    let cause = "a:1: certificate not valid for name \"a\"; certificate is only valid for b";
    let text = failed(Operation::Connect, Unreachable, cause).to_string();
    assert!(text.ends_with("; connect by a name that the server's certificate has"), "{text}");
}
