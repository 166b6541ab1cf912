//! Tests of the conversions from and to redis-rs.

use std::{cell::Cell, io};

use super::*;
use crate::{
    BackendErrorKind::{Auth, Config, NotReady, Timeout, UnexpectedReply, Unreachable},
    ConfigError, Token,
    op::{QueueMessage, WaiterId},
};

/// Returns the error of redis-rs for an error reply with this text.
fn rejected(text: &str) -> RedisError {
    let reply = redis::parse_redis_value(format!("-{text}\r\n").as_bytes()).unwrap();
    reply.extract_error().unwrap_err()
}

fn io_error(kind: io::ErrorKind) -> RedisError {
    io::Error::new(kind, "two\r\n  lines").into()
}

fn of_kind(kind: ErrorKind) -> RedisError {
    (kind, "a description").into()
}

#[test]
fn pipeline_has_every_argument_of_the_batch() {
    let batch = vec![Command::new("a").arg(""), Command::new("b")];
    let packed = pipeline(&batch).get_packed_pipeline();
    assert_eq!(packed, b"*2\r\n$1\r\na\r\n$0\r\n\r\n*1\r\n$1\r\nb\r\n");
    assert_eq!(Command::pack(&batch), packed);
}

#[test]
fn reply_of_resp3_takes_the_form_of_resp2() {
    let read = |text: &str| reply(redis::parse_redis_value(text.as_bytes()).unwrap());
    for (newer, older) in [
        ("#t\r\n", ":1\r\n"),
        (",1.5\r\n", "$3\r\n1.5\r\n"),
        ("|1\r\n+key\r\n+value\r\n:7\r\n", ":7\r\n"),
    ] {
        assert!(read(newer) == read(older), "{newer}");
    }
    let Reply::Error(error) = read("(7\r\n") else { panic!("no command returns a big number") };
    assert_eq!((error.kind(), error.is_ambiguous()), (UnexpectedReply, true));
}

#[test]
fn only_an_error_reply_shows_that_nothing_ran() {
    for (error, kind, is_ambiguous, text) in [
        (io_error(io::ErrorKind::TimedOut), Timeout, true, "two lines"),
        (io_error(io::ErrorKind::BrokenPipe), Unreachable, true, "two lines"),
        (of_kind(ErrorKind::Parse), UnexpectedReply, true, &not_redis(Unreachable).to_string()),
        (of_kind(ErrorKind::Client), UnexpectedReply, true, "a description - Client"),
        (rejected("LOADING the data"), NotReady, false, "LOADING the data"),
    ] {
        let error = command_error(&error);
        assert_eq!((error.kind(), error.is_ambiguous()), (kind, is_ambiguous), "{error}");
        assert_eq!(error.to_string(), text);
    }
}

#[test]
fn connect_error_names_the_address_and_the_cause() {
    const REJECTED: &str = "the server rejected the user name or the password; correct the \
                            password file if one is set, otherwise the URL";
    for (error, kind, cause) in [
        (io_error(io::ErrorKind::TimedOut), Unreachable, "two lines"),
        (of_kind(ErrorKind::AuthenticationFailed), Auth, REJECTED),
        (of_kind(ErrorKind::InvalidClientConfig), Config, "a description"),
        (of_kind(ErrorKind::Parse), Unreachable, &not_redis(Unreachable).to_string()),
        (rejected("LOADING the data"), NotReady, "LOADING the data"),
    ] {
        let error = connect_error(&error, "a:1");
        assert_eq!(error, BackendError::new(kind, ""));
        assert!(error.to_string().starts_with(&format!("a:1: {cause}")), "{error}");
    }
}

#[test]
fn failed_connection_is_no_refusal_of_hello() {
    assert!(refuses_hello(&rejected("ERR unknown command 'HELLO'")));
    for error in [
        io_error(io::ErrorKind::BrokenPipe),
        of_kind(ErrorKind::AuthenticationFailed),
        rejected("ERR max number of clients reached"),
        rejected("ERR service is not available"),
    ] {
        assert!(!refuses_hello(&error), "{error}");
    }
}

#[test]
fn protocol_of_a_client_changes_both_ways() {
    let client = resp3(&redis::Client::open("redis://a").unwrap()).unwrap();
    assert!(speaks_resp3(&client) && speaks_resp3(&without_lib_name(&client).unwrap()));
    assert!(!speaks_resp3(&resp2(&client).unwrap()));
}

#[test]
fn push_message_yields_its_invalidations() {
    let text = |text: &str| Value::BulkString(text.into());
    let (key, waiter) = (Key::new("k").unwrap(), WaiterId::new(&Token::from_bytes("t")));
    let enter = format!("enter {} k", waiter.to_hex().escape_ascii());
    let message = QueueMessage { key, waiter };
    let (a, b) = (Invalidation::Key(b"a"), Invalidation::Key(b"b"));
    for (kind, data, expected) in [
        (PushKind::Invalidate, vec![Value::Array(vec![text("a"), text("b")])], vec![a, b]),
        (PushKind::Invalidate, vec![text("a")], vec![a]),
        (PushKind::Invalidate, vec![Value::Nil], vec![Invalidation::All]),
        (PushKind::Message, vec![text("c"), text(&enter)], vec![Invalidation::Message(&message)]),
        (PushKind::Message, vec![text("c"), text("of another program")], vec![]),
        (PushKind::SSubscribe, vec![text("c")], vec![Invalidation::SlotSubscribed(slot(b"c"))]),
        (PushKind::SUnsubscribe, vec![text("c")], vec![Invalidation::SlotUnsubscribed(slot(b"c"))]),
        (PushKind::Disconnection, vec![], vec![Invalidation::Disconnected]),
    ] {
        let count = Cell::new(0);
        on_push(&kind, &data, &|found| assert_eq!(found, expected[count.replace(count.get() + 1)]));
        assert_eq!(count.get(), expected.len(), "{kind:?} {data:?}");
    }
}

#[test]
fn unused_key_is_new_and_has_the_prefix() {
    let key = unused_key(b"app:").unwrap();
    assert!(key.as_bytes().starts_with(b"app:"));
    assert_ne!(unused_key(b"app:").unwrap(), key);
}

#[test]
fn two_databases_of_one_server_are_not_distinct() {
    let clients = ["redis://u:secret@a/1", "redis://b", "redis://a/2"]
        .map(|url| redis::Client::open(url).unwrap());
    assert_eq!(check_distinct(&clients[..2]), Ok(()));
    let duplicate = ConfigError::DuplicateServer { place: "a:6379".to_owned() };
    assert_eq!(check_distinct(&clients), Err(duplicate));
}

#[test]
fn echo_of_a_password_with_a_uuid_is_withheld() {
    let password = "id-6f1c0b52-3c1e-4c0a-9a53-0d7e5b8f2a11:s3cret";
    let echo = BackendError::from_server("ERR", &format!("cannot run AUTH {password}"));
    let text = without_echo(echo, password).to_string();
    assert!(!text.contains("s3cret"), "{text}");
}
