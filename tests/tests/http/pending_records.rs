//! The writer of records that `once` and the idempotency layer share: its background task on real connections, and `confirm`.

use std::time::Duration;

use tairlock::{BackendErrorKind, Client, Confirm, Error, testing::TestStore};
use tairlock_tests::{Server, jobs::Jobs as _};
use tairlock_tower::{
    __private::{Admission, Completion, Fingerprint},
    Idempotency, Problem, Rejection,
    idempotency::OnIncomplete,
};

use crate::start_server;

const LONG: Duration = Duration::from_secs(60);

fn command(server: &Server, words: &[&str]) {
    redis::cmd(words[0]).arg(&words[1..]).exec(&mut server.cli()).expect("the server answers");
}

fn blocking_client(server: &Server) -> tairlock_sync::Client {
    let builder = tairlock_sync::Client::builder().url(server.url());
    builder.connect_timeout(LONG).response_timeout(LONG).build().expect("a client")
}

#[test]
fn result_is_stored_after_its_call_and_its_runtime_have_ended() {
    let server = start_server();
    let blocking = blocking_client(&server);
    let fill_server = || {
        command(&server, &["CONFIG", "SET", "maxmemory", "1"]);
        Ok::<_, Error>(7)
    };
    let assert_stored_later = |key| {
        let once = blocking.job(key).wait(LONG);
        assert!(matches!(once.status(), Ok(tairlock::OnceStatus::Running { .. })));
        command(&server, &["CONFIG", "SET", "maxmemory", "0"]);
        assert_eq!(once.run(|_| Ok::<_, Error>(8)).expect(key), 7);
    };
    assert_eq!(blocking.job("blocking").ttl(LONG).run(|_| fill_server()).expect("it runs"), 7);
    assert_stored_later("blocking");

    let ran = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let client = Client::builder().url(server.url()).connect_timeout(LONG).build().await?;
        client.job("async").ttl(LONG).run(|_| async { fill_server() }).await
    });
    assert_eq!(ran.expect("it runs"), 7);
    assert_stored_later("async");
}

#[test]
fn lasting_string_at_the_key_is_an_error_and_no_skip() {
    let server = start_server();
    let once = blocking_client(&server).job("order");
    command(&server, &["SET", "order", "cached"]);
    let error = once.try_run(|_| Ok::<_, Error>(7)).expect_err("it would never run");
    assert_eq!(error.backend_error().map(|it| it.kind()), Some(BackendErrorKind::WrongType));
    command(&server, &["EXPIRE", "order", "600"]);
    assert_eq!(once.try_run(|_| Ok::<_, Error>(7)).expect("it may be a lock"), None);
}

#[tokio::test]
async fn confirmed_request_begins_only_with_a_record_that_survives_a_failover() {
    let store = TestStore::new();
    store.replicate();
    let layer = Idempotency::new(store.machine_with("a", |it| it.confirm(Confirm::replicas(1))));
    let admit = || store.run(layer.admit("k".to_owned(), Fingerprint::new("POST", "/", None, b"")));

    let Ok(Admission::Execute(execution)) = admit().await else { panic!("no execution") };
    store.set_replicas(0);
    let rejection = store.run(execution.begin_or_abandon()).await.expect_err("no replica");
    assert_eq!(Problem::from_rejection(&rejection).kind, "not-replicated");

    store.set_replicas(1);
    let Ok(Admission::Execute(execution)) = admit().await else { panic!("it was not undone") };
    let execution = store.run(execution.begin_or_abandon()).await.expect("it is begun");
    store.fail_over();
    drop(execution);
    let repeated = admit().await;
    assert!(matches!(repeated, Err(Rejection::Incomplete { .. })), "{repeated:?}");
}

#[tokio::test]
async fn other_fingerprint_under_once_is_the_clients_mistake() {
    let once = Client::in_memory().job("k");
    let pay =
        async |cents| once.clone().fingerprint(cents).run(|_| async { Ok::<_, Error>(()) }).await;
    pay("30").await.expect("it runs");
    assert_eq!(Problem::from_error(&pay("31").await.expect_err("another amount")).status, 422);
}

/// The loss of the lease woke the finished handler's watch, and the test's clock waited for it.
#[tokio::test]
async fn lease_of_an_unconfirmed_response_can_expire_in_a_test() {
    let store = TestStore::new();
    store.replicate();
    let client = store.machine_with("shop", |it| it.confirm(Confirm::replicas(1)));
    let requests = Idempotency::new(client.clone()).on_incomplete(OnIncomplete::Rerun);
    let server = store.clone();
    let request = async move {
        let admitted = requests.admit("k".into(), Fingerprint::new("POST", "/", None, b"")).await;
        let Ok(Admission::Execute(mut execution)) = admitted else { panic!("a new request") };
        execution.begin().await.expect("a record");
        execution.run(async { server.set_replicas(0) }).await.expect("a held lock");
        execution.complete(Completion::TooLarge).await.expect("a record");
    };
    // The clock does not wait for the task that moves it.
    store.run(tokio::spawn(request)).await.expect("no panic");
    store.advance(LONG / 3).await;
    store.set_replicas(1);
    assert!(store.run(client.shutdown(LONG)).await);
}

#[tokio::test]
async fn server_that_can_evict_replays_requests_and_executes_no_new_one() {
    let server = start_server();
    let settings = ("SET", "maxmemory", "1gb", "maxmemory-policy", "volatile-lru");
    redis::cmd("CONFIG").arg(settings).exec(&mut server.cli()).expect("CONFIG");
    let requests = async |accepts| {
        let builder = Client::builder().url(server.url()).accept_eviction(accepts);
        let client = builder.connect_timeout(LONG).response_timeout(LONG).build().await;
        Idempotency::new(client.expect("a client"))
    };
    let fingerprint = || Fingerprint::new("POST", "/", None, b"");
    let accepting = requests(true).await;
    let admitted = accepting.admit("old".into(), fingerprint()).await;
    let Ok(Admission::Execute(mut execution)) = admitted else { panic!("a new request") };
    execution.begin().await.expect("a record");
    execution.complete(Completion::TooLarge).await.expect("a record");

    let requests = requests(false).await;
    let repeated = requests.admit("old".into(), fingerprint()).await;
    assert!(matches!(repeated, Err(Rejection::ResponseNotStored { .. })), "{repeated:?}");
    let refusal = requests.admit_optimistically("new".into(), fingerprint()).await;
    let refusal = refusal.expect_err("a retry could be executed again");
    let problem = Problem::from_rejection(&refusal);
    assert_eq!((problem.status.as_u16(), problem.retry_after), (500, None), "{refusal}");
    assert!(refusal.to_string().contains("can evict the record"), "{refusal}");
}
