//! Code finds the unknown outcomes, and settles them.

use tairlock::{
    __private::{Wanted, record_scan},
    BackendErrorKind, Client, Error, Operation, UnknownRun, UnknownRuns,
    testing::{Fault, TestStore},
};

use crate::{Log, Outcome, assert_unknown, interrupt, jobs::Jobs as _, ms, next_caller, secs};

/// Returns the runs of all pages. It is `Send` for any type of result.
fn all<T>(mut runs: UnknownRuns<T>) -> impl Future<Output = Outcome<Vec<UnknownRun<T>>>> + Send {
    let mut all = Vec::new();
    async move {
        while let Some(page) = runs.next_page().await? {
            all.extend(page);
        }
        Ok(all)
    }
}

async fn keys(runs: UnknownRuns<u32>) -> Vec<String> {
    let runs = all(runs).await.unwrap();
    runs.iter().map(|run| String::from_utf8_lossy(run.key()).into_owned()).collect()
}

async fn put(client: &Client, key: &str, record: &str) {
    let value = client.versioned::<()>(format!("{key}:tairlock:once")).text();
    value.create(&record.to_owned()).await.unwrap();
}

#[tokio::test]
async fn only_unknown_runs_of_the_prefix_are_listed_with_their_origin() {
    let store = TestStore::new();
    let client = &store.machine_with("web-1", |client| client.prefix("[a]:"));
    interrupt(&client.job("pay:1").name("pay").keep(secs(100_000)).rerun_unknown(true)).await;
    interrupt(&client.job("refund:1")).await;
    interrupt(&store.client().job("a:pay:2")).await;
    put(client, "pay:3", "done 01\n7").await;
    store.advance(secs(60)).await;
    let listing = async |_| {
        let [found] = &all(client.unknown_runs::<u32>("pay:*")).await?[..] else {
            panic!("not one run");
        };
        assert_eq!(found.key(), b"pay:1");
        assert_eq!((found.run().name(), found.run().holder()), (Some("pay"), Some("web-1")));
        assert_eq!((found.age(), found.remaining()), (Some(secs(60)), Some(secs(99_940))));
        found.resolve(&7).await
    };
    assert!(client.job("pay:running").run(listing).await.unwrap());
    let retry = client.job("pay:1").run(async |_| Outcome::Ok(8)).await;
    assert_eq!(retry.unwrap(), 7_u32);
    assert_eq!(keys(client.unknown_runs("*")).await, ["refund:1"]);
}

#[tokio::test]
async fn run_without_a_past_start_is_never_old() {
    let store = TestStore::new();
    let client = store.client();
    interrupt(&client.job("k")).await;
    put(&client, "future", "begun 01 began=9000000000000\n").await;
    put(&client, "missing", "begun 02\n").await;
    store.advance(secs(600) - ms(1)).await;
    assert_eq!(keys(client.unknown_runs("*").older_than(secs(600))).await, [""; 0]);
    store.advance(ms(1)).await;
    assert_eq!(keys(client.unknown_runs("*").older_than(secs(600))).await, ["k"]);
    assert_eq!(keys(client.unknown_runs("*")).await, ["future", "k", "missing"]);
}

#[tokio::test]
async fn second_sweep_leaves_the_retry_alone() {
    let store = TestStore::new();
    let once = store.client().job("k");
    interrupt(&once).await;
    let listed = async |machine| all(store.machine(machine).unknown_runs::<u32>("k")).await;
    let (first, second) = (&listed("a").await.unwrap()[0], &listed("b").await.unwrap()[0]);
    assert!(first.forget().await.unwrap());
    interrupt(&once).await;
    assert!(!second.forget().await.unwrap() && !second.resolve(&1).await.unwrap());
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn unreadable_record_is_reported_and_hides_no_other() {
    let client = TestStore::new().client();
    put(&client, "a", "another layout").await;
    interrupt(&client.job("b")).await;
    let log = Log::start();
    let page = client.unknown_runs::<u32>("*").next_page().await.unwrap().unwrap();
    let [Error::Decode { key, .. }] = page.unreadable() else { panic!("{page:?}") };
    assert_eq!((key.as_bytes(), page.iter().len()), (&b"a:tairlock:once"[..], 1));
    log.assert(&["could not read"]);
}

#[tokio::test]
async fn lock_that_is_taken_for_a_request_is_not_reported_as_unreadable() {
    let store = TestStore::new();
    let client = &store.client();
    for key in ["a", "a:lock"] {
        let value = client.versioned::<()>(key).text();
        value.create(&r#"{"fingerprint":"#.to_owned()).await.unwrap();
    }
    store.inject(Fault::refused(BackendErrorKind::WrongType).during(Operation::Read).always());
    let read = |key| async move { client.versioned::<u32>(key).read().await.map(|_| None) };
    let mut scan = record_scan(client, Wanted::UnfinishedRequests, b"*");
    let page = scan.next_page::<(), _, _>(read, drop).await.unwrap().unwrap();
    let [Error::Backend { key: Some(key), .. }] = page.unreadable() else { panic!("{page:?}") };
    assert_eq!(key.as_bytes(), b"a");
}

#[tokio::test]
async fn failed_or_dropped_page_is_listed_by_the_next_call() {
    let store = TestStore::new();
    interrupt(&store.client().job("k")).await;
    let mut runs = store.client().unknown_runs("*");
    for fault in [Fault::outage(), Fault::outage().on("k")] {
        store.inject(fault);
        assert!(store.run(runs.next_page()).await.unwrap_err().is_transient());
        store.heal();
    }
    store.inject(Fault::slow(ms(500)).on("k"));
    tokio::select! {
        page = runs.next_page() => panic!("{page:?}"),
        () = store.advance(ms(100)) => {}
    }
    assert_eq!(keys(runs).await, ["k"]);
}

#[tokio::test]
async fn listing_that_cannot_find_anything_is_an_error() {
    let client = Client::in_memory();
    assert!(matches!(all(client.unknown_runs::<u32>("")).await, Err(Error::Config(_))));
    client.close().await;
    assert!(matches!(all(client.unknown_runs::<u32>("*")).await, Err(Error::Closed)));
}

#[test]
fn blocking_client_lists_and_forgets_a_crowd_of_runs() {
    let store = tairlock_sync::testing::TestStore::new();
    let client = store.client();
    for order in 0..100 {
        let record = client.versioned::<()>(format!("{order}:tairlock:once")).text();
        record.create(&"begun 01\n".to_owned()).unwrap();
    }
    store.inject(Fault::slow(ms(10)).always());
    let page = store.run(|| client.unknown_runs::<u32>("*").next_page()).unwrap().unwrap();
    store.heal();
    assert_eq!(page.iter().filter(|run| run.forget().unwrap()).count(), 100);
    assert!(client.unknown_runs::<u32>("*").next_page().unwrap().is_none());
}
