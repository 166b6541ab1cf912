//! Tests of the kinds and texts of errors that servers send.

use super::{
    backend::*,
    kind::{Cause, Denied},
};

#[test]
fn only_a_listed_refusal_proves_that_nothing_ran() {
    use BackendErrorKind::{NotReady, OutOfMemory, Server, Unsupported};
    for (line, kind, is_ambiguous) in [
        ("ERR redis temporary failure", NotReady, true),
        ("ERR Connection timed out", NotReady, true),
        ("ERR Connection reset by peer", NotReady, true),
        ("ERR unknown", NotReady, true),
        ("upstream failure", NotReady, true),
        ("ERR Connection refused", NotReady, false),
        ("no upstream host", NotReady, false),
        ("ERR Command is not available: 'CAS'", Unsupported, false),
        ("ERR command is not available during the switchover", Server, true),
        ("ERR Could not find scripting engine 'lua'", Unsupported, false),
        ("unsupported command 'CAD'", Unsupported, false),
        ("ERR (ERR_IAM_OTHER) Memorystore IAM authentication backend error.", NotReady, false),
        ("ERR service is not available", NotReady, false),
        ("ERR Exceeded limit of IAM Authentication requests", NotReady, false),
        ("@user_script: 11: -OOM command not allowed", OutOfMemory, false),
        ("ERR Authentication backend is slow", Server, true),
        ("ERR Connection refused by one of two mirrors", Server, true),
        ("ERR Error running script (call to f_4e): user_script:3: attempt to", Server, true),
        ("ERR Error running script", Server, true),
        ("NEWCODE something", Server, true),
    ] {
        let (code, detail) = line.split_once(' ').unwrap();
        let error = BackendError::from_server(code, detail);
        assert_eq!((error.kind(), error.is_ambiguous()), (kind, is_ambiguous), "{line}");
    }
}

#[test]
fn script_on_an_old_replica_needs_another_connection() {
    let detail = "Error running script (call to f_4e): @user_script:3: -READONLY You can't write";
    assert!(BackendError::from_server("ERR", detail).is_connection_error());
}

#[test]
fn error_prefix_determines_the_kind() {
    for (code, detail, kind) in [
        ("NOAUTH", "Authentication required.", BackendErrorKind::Auth),
        ("WRONGPASS", "invalid username-password pair", BackendErrorKind::Auth),
        ("ERR", "invalid password", BackendErrorKind::Auth),
        ("NOPERM", "No permissions to access a key", BackendErrorKind::Permission),
        (
            "ERR",
            "The user executing the script can't run this command",
            BackendErrorKind::Permission,
        ),
        ("READONLY", "You can't write against a read only replica.", BackendErrorKind::ReadOnly),
        (
            "ERR",
            "READONLY you can't write against a read only instance",
            BackendErrorKind::ReadOnly,
        ),
        ("NOREPLICAS", "Not enough good replicas to write.", BackendErrorKind::ReadOnly),
        ("LOADING", "Redis is loading the dataset in memory", BackendErrorKind::NotReady),
        ("BUSY", "Redis is busy running a script.", BackendErrorKind::NotReady),
        ("MASTERDOWN", "Link with MASTER is down", BackendErrorKind::NotReady),
        ("ERR", "redis temporary failure", BackendErrorKind::NotReady),
        (
            "OOM",
            "command not allowed when used memory > 'maxmemory'.",
            BackendErrorKind::OutOfMemory,
        ),
        ("WRONGTYPE", "Operation against a key", BackendErrorKind::WrongType),
        ("ERR", "Key should be of string type if conditions are", BackendErrorKind::WrongType),
        ("CLUSTERDOWN", "Hash slot not served", BackendErrorKind::Cluster),
        ("TRYAGAIN", "Multiple keys request during rehashing", BackendErrorKind::Cluster),
        ("ERR", "unknown command 'CAD', with args", BackendErrorKind::Unsupported),
        ("ERR", "syntax error", BackendErrorKind::Unsupported),
        ("ERR", "command 'cad' not support for your account", BackendErrorKind::Unsupported),
        ("ERR", "max number of clients reached", BackendErrorKind::Unreachable),
        ("ERR", "ACL failure in script: User a has no permissions", BackendErrorKind::Permission),
        ("ERR", "bad lua script for redis cluster, all the keys", BackendErrorKind::Unsupported),
        ("ERR", "Client sent AUTH, but no password is set", BackendErrorKind::Auth),
        ("ERR", "AUTH <password> called without any password", BackendErrorKind::Auth),
        ("NOPROTO", "unsupported protocol version", BackendErrorKind::Unsupported),
        ("ERR", "The client ID you want redirect to does not exist", BackendErrorKind::Unreachable),
        ("ERR", "command not allowed inside a transaction", BackendErrorKind::Server),
        ("ERR", "something new", BackendErrorKind::Server),
        (
            "ERR",
            "Error running script (call to f_4e): @user_script:1: WRONGTYPE Operation against",
            BackendErrorKind::WrongType,
        ),
        (
            "ERR",
            "Error running script (call to f_4e): @user_script:3: @user_script: 3: \
             -READONLY You can't write against a read only replica.",
            BackendErrorKind::ReadOnly,
        ),
        (
            "ERR",
            "Unknown Redis command called from script script: 7b",
            BackendErrorKind::Unsupported,
        ),
        (
            "ERR",
            "Error running script (call to f_7b): @user_script:1: @user_script: 1: \
             Unknown Redis command called from Lua script",
            BackendErrorKind::Unsupported,
        ),
        ("@user_script:", "11: -OOM command not allowed when", BackendErrorKind::OutOfMemory),
        (
            "ERR",
            "Error running script (call to f_4e): @user_script:3: user_script:3: attempt to",
            BackendErrorKind::Server,
        ),
    ] {
        assert_eq!(BackendError::from_server(code, detail).kind(), kind, "{code} {detail}");
    }
}

#[test]
fn words_of_the_user_and_of_the_client_are_no_cause() {
    let key = Cause::Denied { what: Denied::Key, is_in_script: false };
    for (line, cause) in [
        (
            "ERR unknown command 'cad', with args beginning with: 'WRONGTYPE'",
            Some(Cause::UnknownCommand("cad".into())),
        ),
        ("NOPERM User a has no permissions to access the 'ERR READONLY' key", Some(key)),
        ("ERR something new", None),
    ] {
        let (code, detail) = line.split_once(' ').unwrap();
        let error = BackendError::from_server(code, detail);
        let error = error.at_address("whitelist:1").with_hint("version is stale");
        assert_eq!(error.cause(), cause.as_ref(), "{line}");
    }
}

#[test]
fn error_text_of_any_length_is_accepted() {
    assert_eq!(BackendError::from_server("ERR", "é").kind(), BackendErrorKind::Server);
    assert_eq!(BackendError::from_server("ERR", "").to_string(), "ERR");
}

#[test]
fn error_text_repeats_no_argument() {
    let unique = "67e55044-10b1-426f-9247-bb680e5fe0c8";
    for (detail, shown) in [
        (
            format!("unknown command 'CAD', with args beginning with: 'k' 'me@1/{unique}' "),
            "ERR unknown command 'CAD'".to_owned(),
        ),
        (format!("no such thing: me@1/{unique}.1"), "ERR no such thing: me@1/….1".to_owned()),
        ("é".repeat(1_000), format!("ERR {}…", "é".repeat(MAX_DETAIL / 2))),
    ] {
        assert_eq!(BackendError::from_server("ERR", &detail).to_string(), shown);
    }
}

#[test]
fn missing_password_error_names_the_remedy() {
    let error = BackendError::from_server("NOAUTH", "Authentication required.").to_string();
    assert_eq!(error, format!("NOAUTH Authentication required; {PASSWORD_REMEDY}"));
}

#[test]
fn replica_replies_are_connection_errors() {
    for (code, detail) in [
        ("READONLY", "You can't write against a read only replica."),
        ("ERR", "READONLY you can't write against a read only instance"),
        ("MASTERDOWN", "Link with MASTER is down and replica-serve-stale-data is set to 'no'."),
    ] {
        assert!(BackendError::from_server(code, detail).is_readonly_replica(), "{code} {detail}");
    }
    for (code, detail) in [("NOREPLICAS", "Not enough good replicas to write."), ("OOM", "x")] {
        assert!(!BackendError::from_server(code, detail).is_readonly_replica(), "{code} {detail}");
    }
    for code in ["READONLY", "LOADING", "CLUSTERDOWN", "TRYAGAIN", "MASTERDOWN"] {
        assert!(BackendError::from_server(code, "x").is_transient(), "{code}");
    }
    assert!(!BackendError::from_server("WRONGTYPE", "x").is_transient());
}

#[test]
fn script_error_after_its_write_is_ambiguous() {
    assert!(BackendError::from_server("NOEXPIRY", "the value was written").is_ambiguous());
    assert!(!BackendError::from_server("NOPERM", "no permissions").is_ambiguous());
}

#[test]
fn busy_server_needs_no_other_connection() {
    assert!(!BackendError::from_server("BUSY", "running a script").is_connection_error());
}

#[test]
fn only_tryagain_shows_a_moving_slot() {
    assert!(BackendError::from_server("TRYAGAIN", "during rehashing").is_try_again());
    assert!(!BackendError::from_server("CLUSTERDOWN", "Hash slot not served").is_try_again());
}

#[test]
fn tryagain_behind_err_shows_a_moving_slot() {
    assert!(BackendError::from_server("ERR", "TRYAGAIN during rehashing").is_try_again());
}

#[test]
fn noauth_behind_err_asks_for_a_password() {
    let error = BackendError::from_server("ERR", "NOAUTH Authentication required.");
    assert_eq!(error.to_string(), format!("ERR NOAUTH Authentication required; {PASSWORD_REMEDY}"));
    assert!(error.login_failure == Some(LoginFailure::Missing));
}

#[test]
fn errors_are_equal_by_kind_and_ambiguity() {
    let error = BackendError::new(BackendErrorKind::Timeout, "a");
    assert_eq!(error, BackendError::new(BackendErrorKind::Timeout, "b"));
    assert_ne!(error, BackendError::new(BackendErrorKind::Server, "a"));
    assert_ne!(error, BackendError::ambiguous(BackendErrorKind::Timeout, "a"));
}

#[test]
fn failure_of_one_node_is_no_disconnect() {
    let timeout = BackendError::ambiguous(BackendErrorKind::Timeout, "a");
    assert_eq!(timeout.of_single_node(), BackendError::new(BackendErrorKind::NotReady, "a"));
    let other = BackendError::ambiguous(BackendErrorKind::UnexpectedReply, "a");
    assert_eq!(other.clone().of_single_node(), other);
}

#[test]
fn address_is_prepended_once() {
    let error = BackendError::new(BackendErrorKind::Unreachable, "refused").at_address("a:1");
    assert_eq!(error.at_address("a:1").to_string(), "a:1: refused");
}

#[test]
fn tairs_brief_errors_are_refusals_only_outside_scripts() {
    for code in ["DISABLE", "THROTTLED"] {
        for (line, is_refusal) in [
            (format!("{code} not now"), true),
            (format!("ERR {code} not now"), true),
            (format!("ERR {code}X not now"), false),
            (format!("{code} not now script: 7b, on @user_script:3."), false),
            (format!("ERR {code} not now script: 7b, on @user_script:3."), false),
            (
                format!(
                    "ERR Error running script (call to f_7b): @user_script:3: ERR {code} not now"
                ),
                false,
            ),
            (format!("@user_script: 3: -{code} not now"), false),
        ] {
            let (first, detail) = line.split_once(' ').unwrap();
            let error = BackendError::from_server(first, detail);
            assert_eq!(
                (error.is_transient(), error.is_ambiguous()),
                (is_refusal, !is_refusal),
                "{line}"
            );
            assert_eq!(error.is_connection_error(), is_refusal && code == "DISABLE", "{line}");
            assert!(error.may_pass(), "{line}");
        }
    }
}
