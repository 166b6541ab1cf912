//! Faults during the undo's wait for a late *begun*.

use tairlock::{
    Client, Operation,
    testing::{Fault, TestStore},
};

use crate::{DECLINED, jobs::Jobs as _, ms, next_caller, run, secs};

/// Runs a body that fails after `in_body`.
async fn decline(store: &TestStore, client: &Client, in_body: impl Fn()) {
    let once = client.job::<u32>("k");
    let ran = store.run(once.run(|_| async {
        in_body();
        Err(DECLINED)
    }));
    assert!(matches!(ran.await, Err(tairlock::Error::NoDefaultClient)));
}

#[tokio::test]
async fn caller_retries_its_undo_through_a_short_outage() {
    let store = TestStore::new();
    store.inject(Fault::disconnected().during(Operation::Write));
    let inner = store.clone();
    let program = tokio::spawn(async move {
        let once = inner.client().job::<u32>("k");
        let body = |_| async {
            inner.inject(Fault::outage());
            Err(DECLINED)
        };
        _ = once.run(body).await;
        inner.client().close().await
    });
    store.advance(secs(3)).await;
    store.heal();
    store.advance(secs(3)).await;
    assert!(program.await.unwrap(), "the close leaves nothing unwritten");
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

#[tokio::test]
async fn undo_ends_although_some_reads_fail() {
    let store = TestStore::new();
    store.inject(Fault::command_lost().during(Operation::Write));
    let call = tokio::spawn(run(store.client(), 7));
    store.advance(ms(1)).await;
    call.abort();
    for _ in 0..8 {
        store.inject(Fault::outage().times(1).during(Operation::Read));
        store.advance(ms(500)).await;
    }
    store.assert_released("k");
}

#[tokio::test]
async fn undo_follows_an_outage_within_a_pause_and_a_response_timeout() {
    let store = TestStore::new();
    store.inject(Fault::command_lost().during(Operation::Write));
    decline(&store, &store.client(), || store.inject(Fault::outage())).await;
    store.advance(secs(30)).await;
    store.heal();
    store.advance(ms(1_250)).await;
    assert_eq!(next_caller(&store).await.unwrap(), 99);
}

#[tokio::test]
async fn refused_begun_is_not_awaited() {
    let store = TestStore::new();
    store.inject(Fault::outage().during(Operation::Write).times(1));
    store.inject(Fault::disconnected().during(Operation::Write));
    decline(&store, &store.client(), || ()).await;
    assert!(store.elapsed() < ms(100), "{:?}", store.elapsed());
}
