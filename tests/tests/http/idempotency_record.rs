//! Tests of an idempotent request's record on a real server, where processes die and leases end.

use std::time::Duration;

use bytes::Bytes;
use tairlock::Client;
use tairlock_tests::{Proxy, Server, proxy::Fault};
use tairlock_tower::{
    __private::{Admission, Completion, Execution, Fingerprint},
    Idempotency, OnIncomplete, Problem, Rejection,
    idempotency::StoredResponse,
};

use crate::{start_server, with_timeout};

const KEY: &str = "idempotency:a";

/// Creates a configuration with a client of its own, as another process would.
async fn process(server: &Server, on_incomplete: OnIncomplete) -> Idempotency {
    let client = Client::connect(server.url()).await.expect("a client");
    Idempotency::new(client).on_incomplete(on_incomplete).wait(Duration::from_secs(20))
}

async fn admit(idempotency: &Idempotency) -> Result<Admission, Rejection> {
    let fingerprint = Fingerprint::new("POST", "/", None, b"");
    with_timeout(idempotency.admit(KEY.to_owned(), fingerprint)).await
}

async fn begin(idempotency: &Idempotency) -> Box<Execution> {
    let Ok(Admission::Execute(mut execution)) = admit(idempotency).await else {
        panic!("no execution")
    };
    with_timeout(execution.begin()).await.expect("it is begun");
    execution
}

async fn replay(idempotency: &Idempotency) -> StoredResponse {
    let Ok(Admission::Replay(stored)) = admit(idempotency).await else { panic!("no replay") };
    stored
}

fn response(body: &'static [u8]) -> StoredResponse {
    StoredResponse::new(200, Bytes::from_static(body))
}

async fn complete(execution: Box<Execution>, body: &'static [u8]) -> Result<(), Rejection> {
    with_timeout(execution.complete(Completion::Recorded(response(body)))).await
}

fn command(server: &Server, words: &[&str]) -> redis::Value {
    let mut command = redis::cmd(words[0]);
    command.arg(&words[1..]).query(&mut server.cli()).expect("the server answers")
}

#[tokio::test(flavor = "multi_thread")]
async fn overtaken_execution_is_rejected() {
    let server = start_server();
    let [slow, quick] =
        [process(&server, OnIncomplete::Rerun).await, process(&server, OnIncomplete::Rerun).await];
    let first = begin(&slow).await;
    // As if the process had been paused beyond its lease, and had not looked at the clock since.
    command(&server, &["DEL", &format!("{KEY}:lock")]);
    let paused = process(&server, OnIncomplete::Rerun).await;
    let Ok(Admission::Execute(mut admitted)) = admit(&paused).await else { panic!("no execution") };
    command(&server, &["DEL", &format!("{KEY}:lock")]);
    let second = begin(&quick).await;
    let unbegun = with_timeout(admitted.begin()).await;
    assert!(matches!(unbegun, Err(Rejection::InFlight { .. })), "{unbegun:?}");
    complete(second, b"receipt").await.expect("recorded");
    let late = complete(first, b"other").await;
    assert!(matches!(late, Err(Rejection::Overtaken { .. })), "{late:?}");
    for process in [slow, quick] {
        assert_eq!(replay(&process).await, response(b"receipt"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn record_expires_after_the_configured_time() {
    let server = start_server();
    let idempotency = process(&server, OnIncomplete::Reject).await;
    let idempotency = idempotency.expire_after(Duration::from_secs(100));
    let ttl = || match command(&server, &["PTTL", KEY]) {
        redis::Value::Int(ttl) => ttl,
        other => panic!("{other:?}"),
    };
    let execution = begin(&idempotency).await;
    assert!((90_000..=100_000).contains(&ttl()), "begun: {}", ttl());
    command(&server, &["PEXPIRE", KEY, "5000"]);
    complete(execution, b"receipt").await.expect("recorded");
    assert!((90_000..=100_000).contains(&ttl()), "done: {}", ttl());
    // The lock is released.
    assert_eq!(command(&server, &["EXISTS", &format!("{KEY}:lock")]), redis::Value::Int(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_is_noticed_when_the_lease_has_ended() {
    let server = start_server();
    for on_incomplete in [OnIncomplete::Reject, OnIncomplete::Rerun] {
        server.flush();
        let crashed = process(&server, on_incomplete).await.ttl(Duration::from_secs(1));
        let execution = begin(&crashed).await;
        // From here on, its lease is neither renewed nor released.
        let token = command(&server, &["GET", &format!("{KEY}:lock")]);
        std::mem::forget(execution);
        let client = Client::connect(server.url()).await.expect("a client");
        drop(crashed);
        let redis::Value::BulkString(token) = token else { panic!("{token:?}") };
        let token = String::from_utf8(token).expect("text");
        command(&server, &["SET", &format!("{KEY}:lock"), &format!("{token}?"), "PX", "700"]);
        let next = Idempotency::new(client).on_incomplete(on_incomplete);
        match (on_incomplete, admit(&next).await) {
            (OnIncomplete::Reject, Err(Rejection::Incomplete { .. })) => {}
            (OnIncomplete::Rerun, Ok(Admission::Execute(_))) => {}
            (_, other) => panic!("{on_incomplete:?}: {other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unrecorded_response_is_returned_unless_rerun() {
    for on_incomplete in [OnIncomplete::Reject, OnIncomplete::Rerun] {
        let mut server = start_server();
        let idempotency = process(&server, on_incomplete).await;
        let execution = begin(&idempotency).await;
        server.kill();
        match (on_incomplete, complete(execution, b"receipt").await) {
            (OnIncomplete::Reject, Ok(())) => {}
            (OnIncomplete::Rerun, Err(Rejection::Lock(_))) => {}
            (_, other) => panic!("{on_incomplete:?}: {other:?}"),
        }
        // A shutdown does not wait for the server to come back.
        with_timeout(idempotency.close()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn close_waits_until_the_response_is_recorded() {
    let server = start_server();
    let idempotency = process(&server, OnIncomplete::Reject).await;
    let execution = begin(&idempotency).await;
    let mut closing = Box::pin(idempotency.close());
    assert!(futures_util::FutureExt::now_or_never(&mut closing).is_none());
    complete(execution, b"receipt").await.expect("a record");
    with_timeout(closing).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_reply_to_begun_blocks_no_key() {
    let server = start_server();
    // The server learns the scripts, so that the write below is applied.
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let connect = async || Idempotency::new(Client::connect(proxy.url()).await.expect("a client"));
    let earlier = begin(&connect().await.wait(Duration::from_secs(20))).await;
    // The fault has to meet the script that writes the record, and not the read before it.
    let is_write =
        |text: &String| text.starts_with("EVALSHA") && text.split(' ').nth(3) == Some(KEY);
    let write = proxy.texts().into_iter().rfind(is_write).expect("the write");
    let script = write.split(' ').take(2).collect::<Vec<_>>().join(" ");
    with_timeout(earlier.complete(Completion::Discarded)).await.expect("removed");
    let idempotency = connect().await.wait(Duration::from_secs(20));
    let Ok(Admission::Execute(execution)) = admit(&idempotency).await else {
        panic!("no execution")
    };
    proxy.refuse(true);
    proxy.always(&script, Fault::SwallowAndCut);
    let rejection = with_timeout(execution.begin_or_abandon()).await.expect_err("no reply");
    assert_eq!(Problem::from_rejection(&rejection).kind, "unavailable");
    assert_eq!(command(&server, &["EXISTS", KEY]), redis::Value::Int(1));
    proxy.heal();
    drop(begin(&idempotency.wait(Duration::from_secs(50))).await);
}

/// The server issues the record's version again. If the lost execution replaced or removed the stored response,
/// the request would be repeated.
#[tokio::test(flavor = "multi_thread")]
async fn execution_that_a_failover_lost_changes_no_other_record() {
    for completion in [Completion::Recorded(response(b"other")), Completion::Discarded] {
        let server = start_server();
        let kept = process(&server, OnIncomplete::Rerun).await;
        let lost = process(&server, OnIncomplete::Rerun).await;
        let first = begin(&kept).await;
        command(&server, &["DEL", &format!("{KEY}:lock")]);
        command(&server, &["COPY", KEY, "replica"]);
        let second = begin(&lost).await;
        command(&server, &["RENAME", "replica", KEY]);
        // This write gets the version that the second execution remembers.
        complete(first, b"receipt").await.expect("recorded");
        let late = with_timeout(second.complete(completion)).await;
        assert!(matches!(late, Err(Rejection::Overtaken { .. })), "{late:?}");
        assert_eq!(replay(&lost).await, response(b"receipt"));
    }
}

/// No other execution has begun, so the request must not be reported as overtaken.
#[tokio::test(flavor = "multi_thread")]
async fn response_is_recorded_although_the_server_lost_its_record() {
    let server = start_server();
    let idempotency = process(&server, OnIncomplete::Reject).await;
    let execution = begin(&idempotency).await;
    command(&server, &["DEL", KEY]);
    complete(execution, b"receipt").await.expect("no other execution began");
    assert_eq!(replay(&idempotency).await, response(b"receipt"));
}

#[tokio::test(flavor = "multi_thread")]
async fn response_is_recorded_although_a_failover_broke_its_write() {
    let server = start_server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let idempotency = Idempotency::new(Client::connect(proxy.url()).await.expect("a client"));
    let mut execution = begin(&idempotency).await;
    execution.begin().await.expect("the record is its own");
    command(&server, &["DEL", KEY]);
    proxy.once("EVALSHA", Fault::LoseRequest);
    complete(execution, b"receipt").await.expect("no other execution began");
    assert_eq!(replay(&idempotency).await, response(b"receipt"));
}
