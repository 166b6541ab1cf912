//! The outcomes, attempts and conflicts of updates in metrics.

use tairlock::{Client, Error, optimistic_retry, testing::TestStore};

use crate::{recorder, scrape::count};

fn updated(name: &str, outcome: &str) -> f64 {
    count("tairlock_updates_total", name, &[("outcome", outcome)])
}

/// Attempts and conflicts of all updates so far.
fn cost(name: &str) -> (f64, f64) {
    let sum = |metric| count(metric, name, &[]);
    (sum("tairlock_update_attempts_sum"), sum("tairlock_update_conflicts_sum"))
}

#[tokio::test]
async fn updates_are_counted() {
    recorder::listen();
    let store = TestStore::new();
    let (own, other) = (store.machine("a"), store.machine("b"));
    let value = own.versioned::<u32>("stock").default(5).name("stock");
    value
        .update(|stock| {
            *stock -= 1;
            Ok::<_, Error>(())
        })
        .await
        .unwrap();
    let first = cost("stock");
    assert_eq!((updated("stock", "committed"), first), (1.0, (1.0, 0.0)));

    // Another client is faster, once.
    other
        .versioned::<u32>("stock")
        .update(|stock| {
            *stock -= 1;
            Ok::<_, Error>(())
        })
        .await
        .unwrap();
    value
        .update(|stock| {
            *stock -= 1;
            Ok::<_, Error>(())
        })
        .await
        .unwrap();
    assert_eq!((updated("stock", "committed"), cost("stock")), (2.0, (3.0, 1.0)));

    let refused = value.update(|_| Err::<(), _>(Error::Closed)).await;
    assert!(refused.is_err());
    value.update(|_| Ok::<_, Error>(())).await.unwrap();
    let ends = ["committed", "unchanged", "given_up"].map(|end| updated("stock", end));
    assert_eq!(ends, [2.0, 2.0, 0.0]);

    let absent = own.versioned::<u32>("nothing").name("nothing");
    assert!(matches!(absent.update(|_| Ok::<_, Error>(())).await, Err(Error::NotFound { .. })));
    #[optimistic_retry(key = "stock", name = "stock", max_attempts = 1, using = own)]
    async fn hopeless(#[value] stock: &mut u32, own: &Client, other: &Client) -> Result<(), Error> {
        *stock -= 1;
        other.versioned::<u32>("stock").overwrite(&9).await.map(drop)
    }
    let exhausted = hopeless(&own, &other).await;
    assert!(matches!(exhausted, Err(Error::Exhausted { .. })), "{exhausted:?}");
    assert_eq!(updated("stock", "exhausted"), 1.0);
}

#[tokio::test]
async fn annotated_update_is_named_after_the_function() {
    #[optimistic_retry(key = "annotated", default = 0, using = client)]
    async fn annotated_reserve(client: &Client, #[value] n: &mut u32) -> Result<(), Error> {
        *n += 1;
        Ok(())
    }
    #[tairlock_sync::optimistic_retry(
        key = "annotated", default = 0, name = "annotated-sale", using = client,
    )]
    fn annotated_sell(client: &tairlock_sync::Client, #[value] n: &mut u32) -> Result<(), Error> {
        *n += 1;
        Ok(())
    }
    recorder::listen();
    annotated_reserve(&Client::in_memory()).await.unwrap();
    annotated_sell(&tairlock_sync::Client::in_memory()).unwrap();
    for name in ["annotated_reserve", "annotated-sale"] {
        assert_eq!(updated(name, "committed"), 1.0, "{name}");
    }
}

#[test]
fn blocking_updates_are_counted() {
    recorder::listen();
    let client = tairlock_sync::Client::in_memory();
    let value = client.versioned::<u32>("stock").default(5).name("blocking-stock");
    value
        .update(|stock| {
            *stock -= 1;
            Ok::<_, Error>(())
        })
        .unwrap();
    assert_eq!((updated("blocking-stock", "committed"), cost("blocking-stock")), (1.0, (1.0, 0.0)));
}

#[test]
fn update_is_recorded_once_at_its_end_or_its_drop() {
    use tairlock_core::{
        proto::{UpdateResult, UpdateSummary},
        telemetry::UpdateTelemetry,
    };

    recorder::listen();
    let summary = |result| UpdateSummary { result, writes: 1, conflicts: 0 };
    let counts = || ["committed", "given_up"].map(|outcome| updated("once", outcome));
    let mut ended = UpdateTelemetry::begin(Some("once"));
    ended.record_end(summary(Some(UpdateResult::Committed)));
    assert_eq!(counts(), [1.0, 0.0]);
    ended.record_drop(summary(Some(UpdateResult::Committed)));
    UpdateTelemetry::begin(Some("once")).record_drop(summary(None));
    assert_eq!(counts(), [1.0, 1.0]);
}
