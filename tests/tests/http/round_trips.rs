//! The round trips of an idempotent request, and the orders of events that saving them allows.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tairlock::{
    Client, Confirm, LossReason, Operation, WaitMode,
    testing::{Fault, TestStore},
};
use tairlock_tests::{HANG_TIMEOUT, Proxy, Server, deployment::Replicated, proxy};
use tairlock_tower::{
    __private::{Admission, Completion, Execution, Fingerprint},
    Idempotency, OnIncomplete, Rejection, RejectionHandler,
};

use crate::{
    fixtures::Probe,
    http_client::{Response, post},
    services::{FRAMEWORKS, Framework, Service},
    start_server, with_timeout,
};

/// Longer than a test waits, so that a request which awaits a missing reply fails it.
const NEVER: Duration = Duration::from_secs(3_600);
const RECORD: &str = "idempotency:a";

async fn serve(framework: Framework, url: String, confirm: Confirm) -> (Arc<Probe>, Service) {
    let builder = Client::builder().url(url).wait_mode(WaitMode::Poll).confirm(confirm);
    let client = builder.connect_timeout(HANG_TIMEOUT).response_timeout(NEVER).build().await;
    let client = client.expect("a client");
    let idempotency = Idempotency::new(client.clone()).ttl(NEVER).wait(NEVER);
    let probe = Probe::with(client, idempotency, RejectionHandler::default());
    let service = framework.serve(&probe).await;
    // A first request loads the scripts. Each worker of actix opens a connection, and they take turns.
    for _ in 0..8 {
        with_timeout(post(service.addr, "/once", &[("idempotency-key", "first")], "")).await;
    }
    (probe, service)
}

/// Starts a request, and returns when its first `reads` are sent. The proxy holds their replies.
fn send_held(
    proxy: &Proxy,
    service: &Service,
    (path, reads): (&'static str, usize),
    key: &str,
) -> impl Future<Output = Response> + use<> {
    proxy.clear();
    proxy.hold();
    let (addr, key) = (service.addr, key.to_owned());
    let sent =
        tokio::spawn(async move { post(addr, path, &[("idempotency-key", &key)], "").await });
    assert!(proxy.wait_for("EVALSHA", reads, HANG_TIMEOUT), "{:?}", proxy.texts());
    async { with_timeout(sent).await.expect("a response") }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_takes_four_round_trips_and_its_replay_one() {
    // Its release is a command of its own.
    let servers = Replicated::start(Server::valkey9, 1).expect("servers");
    for framework in FRAMEWORKS {
        for confirm in [Confirm::none(), Confirm::replicas(1).timeout(HANG_TIMEOUT)] {
            for route in [("/once", 1), ("/global", 2)] {
                servers.primary().flush();
                let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
                let (probe, service) = serve(framework, proxy.url(), confirm).await;
                let count = async |key| {
                    let response = send_held(&proxy, &service, route, key);
                    proxy.release();
                    assert!(response.await.status < 300);
                    // An idle connection is checked, and the release follows the response.
                    let commands = proxy.commands().into_iter();
                    let own =
                        commands.filter(|it| !["PING", "DELIFEQ", "EXISTS"].contains(&&*it.name()));
                    own.map(|it| it.round_trip).collect::<BTreeSet<_>>().len()
                };
                assert!(proxy.wait_for("DELIFEQ", 1, HANG_TIMEOUT));
                let first = count("a").await;
                assert!(proxy.wait_for("DELIFEQ", 1, HANG_TIMEOUT));
                proxy.once("DELIFEQ", proxy::Fault::Swallow);
                let counts = [first, count("a").await, count("b").await];
                let (case, sent) = ((framework, confirm, route), proxy.texts());
                assert!(proxy.wait_for("DELIFEQ", 1, HANG_TIMEOUT));
                proxy.cut();
                assert_eq!((counts, probe.starts()), ([4, 1, 4], 3), "{case:?}: {sent:?}");
                _ = with_timeout(probe.locks.close()).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_ends_between_the_read_and_the_lock_is_replayed() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let (fast_probe, fast) = serve(framework, server.url(), Confirm::none()).await;
        let (slow_probe, slow) = serve(framework, proxy.url(), Confirm::none()).await;
        let second = send_held(&proxy, &slow, ("/once", 1), "a");
        let first = post(fast.addr, "/once", &[("idempotency-key", "a")], "").await;
        _ = with_timeout(fast_probe.locks.close()).await;
        proxy.release();
        let second = second.await;
        assert_eq!(
            (second.status, second.body, slow_probe.starts()),
            (first.status, first.body, 0)
        );
    }
}

/// Begins a request as the layers do. A response that is too large stands for any stored one.
async fn begin(layer: Idempotency) -> Result<Box<Execution>, Rejection> {
    let execution = |admission| match admission {
        Admission::Execute(execution) => execution,
        other => panic!("no response is stored: {other:?}"),
    };
    let fingerprint = Fingerprint::new("POST", "/", None, b"");
    let admitted = layer.admit_optimistically(RECORD.to_owned(), fingerprint).await?;
    execution(admitted).begin_or_replay(&layer).await.map(execution)
}

/// The second request was told that the first one was still in flight.
#[tokio::test]
async fn rerun_that_a_late_response_overtakes_gets_it() {
    let store = TestStore::new();
    let layer =
        |machine| Idempotency::new(store.machine(machine)).on_incomplete(OnIncomplete::Rerun);
    let first = store.run(begin(layer("first"))).await.expect("it begins");
    store.lose(format!("{RECORD}:lock"), LossReason::KeyMissing);
    let read_under_lock = Fault::slow(Duration::from_millis(100)).during(Operation::Read).after(1);
    store.inject(read_under_lock.on(RECORD));
    let second = tokio::spawn(begin(layer("second")));
    store.advance(Duration::from_millis(1)).await;
    store.run(first.complete(Completion::TooLarge)).await.expect("it ends");
    let second = store.run(second).await.expect("no panic");
    assert!(matches!(second, Err(Rejection::ResponseNotStored { .. })), "{second:?}");
    store.assert_all_released();
}

#[tokio::test]
async fn request_that_is_cut_off_between_the_read_and_the_lock_is_unknown() {
    for policy in [OnIncomplete::Reject, OnIncomplete::Rerun] {
        let store = TestStore::new();
        let layer = |machine| Idempotency::new(store.machine(machine)).on_incomplete(policy);
        store.inject(Fault::slow(Duration::from_millis(100)).during(Operation::Read).on(RECORD));
        let second = tokio::spawn(begin(layer("slow")));
        store.advance(Duration::from_millis(1)).await;
        let first = store.run(begin(layer("fast"))).await.expect("it begins");
        store.run(first.complete(Completion::Unknown)).await.expect("it ends");
        match (policy, store.run(second).await.expect("no panic")) {
            (OnIncomplete::Reject, Err(Rejection::Incomplete { .. })) => {}
            (OnIncomplete::Rerun, Ok(execution)) => assert!(execution.mark().is_rerun()),
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn waiting_duplicate_gets_the_record_if_the_release_never_comes() {
    let (store, wait) = (TestStore::new(), Duration::from_secs(2));
    let layer = |machine| Idempotency::new(store.machine(machine)).wait(wait);
    let first = store.run(begin(layer("ending"))).await.expect("it begins");
    let duplicate = tokio::spawn(begin(layer("other")));
    store.advance(wait / 2).await;
    store.inject(Fault::command_lost().during(Operation::Release).from_machine("ending").always());
    store.run(first.complete(Completion::TooLarge)).await.expect("it is stored");
    assert_eq!(store.elapsed(), wait / 2);
    let found = store.run(duplicate).await.expect("no panic");
    assert!(matches!(found, Err(Rejection::ResponseNotStored { .. })), "{found:?}");
    assert_eq!(store.elapsed(), wait);
}

#[tokio::test]
async fn unreadable_former_key_stops_a_request_but_not_its_replay() {
    let (store, delay) = (TestStore::new(), Duration::from_millis(10));
    let layer = Idempotency::new(store.client());
    let fail_former = || {
        store.inject(Fault::command_lost().on("idempotency:%_:a").always());
        store.inject(Fault::slow(delay).on(RECORD));
    };
    fail_former();
    let refused = store.run(begin(layer.clone())).await;
    assert!(matches!(refused, Err(Rejection::Lock(_))), "{refused:?}");
    store.heal();
    let first = store.run(begin(layer.clone())).await.expect("it begins");
    store.run(first.complete(Completion::TooLarge)).await.expect("it is stored");

    fail_former();
    let before = store.elapsed();
    let found = store.run(begin(layer)).await;
    assert!(matches!(found, Err(Rejection::ResponseNotStored { .. })), "{found:?}");
    assert_eq!(store.elapsed(), before + delay);
}
