//! What `shutdown` and the log say after a runtime has ended under a call.

use std::{future::pending, time::Duration};

use tairlock::{
    Client, Error, LossReason, Operation, distributed_lock, run_once,
    testing::{Fault, TestStore},
};
use tokio::runtime::Builder;

use crate::recorder;

/// Ends a runtime while it runs `call` on `key`. Returns the result of a later shutdown, and the
/// number of warnings.
fn end_runtime<F>(
    store: &TestStore,
    key: &'static str,
    call: fn(Client, &'static str) -> F,
    before_end: impl FnOnce(),
) -> (bool, usize)
where
    F: Future<Output = Result<(), Error>> + Send + 'static,
{
    recorder::listen();
    let runtime = || Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime().block_on(async {
        tokio::spawn(call(store.client(), key));
        store.advance(Duration::from_millis(100)).await;
        before_end();
    });
    let is_clean = runtime().block_on(store.run(store.client().shutdown(Duration::from_secs(5))));
    (is_clean, recorder::store().recorded("the end of a runtime", key).len())
}

#[distributed_lock(key = key, using = client, on_cancel = finish, on_lost = finish)]
async fn locked(client: Client, key: &'static str) -> Result<(), Error> {
    pending().await
}

#[test]
fn body_that_is_cut_off_is_reported_under_each_kind_of_lock() {
    #[distributed_lock(key = key, permits = 2, using = client, on_cancel = finish)]
    async fn permitted(client: Client, key: &'static str) -> Result<(), Error> {
        pending().await
    }
    #[distributed_lock(keys = [key, "cut:other"], using = client, on_cancel = finish)]
    async fn several(client: Client, key: &'static str) -> Result<(), Error> {
        pending().await
    }
    #[run_once(key = key, keep = "24h", on_error = retry, using = client)]
    async fn run(client: Client, key: &'static str) -> Result<(), Error> {
        pending().await
    }
    let store = TestStore::new();
    assert_eq!(end_runtime(&store, "cut:lock", locked, || ()), (false, 1));
    store.assert_held("cut:lock");
    assert_eq!(end_runtime(&TestStore::new(), "cut:permit", permitted, || ()), (false, 1));
    assert_eq!(end_runtime(&TestStore::new(), "cut:several", several, || ()), (false, 1));
    assert_eq!(end_runtime(&TestStore::new(), "cut:run", run, || ()), (false, 1));
}

#[test]
fn body_that_is_cut_off_after_its_lease_is_reported() {
    let store = TestStore::new();
    let lose = || store.lose("cut:lost", LossReason::KeyMissing);
    assert_eq!(end_runtime(&store, "cut:lost", locked, lose), (false, 1));
}

#[test]
fn call_that_waits_releases_or_may_be_dropped_is_not_reported() {
    #[distributed_lock(key = key, using = client, on_cancel = finish)]
    async fn brief(client: Client, key: &'static str) -> Result<(), Error> {
        Ok(())
    }
    #[distributed_lock(key = key, using = client, on_cancel = drop)]
    async fn droppable(client: Client, key: &'static str) -> Result<(), Error> {
        pending().await
    }
    assert_eq!(end_runtime(&TestStore::new(), "uncut:drop", droppable, || ()), (true, 0));

    let store = TestStore::new();
    let _elsewhere = store.hold("uncut:waits");
    assert_eq!(end_runtime(&store, "uncut:waits", locked, || ()), (true, 0));

    let store = TestStore::new();
    store.inject(Fault::slow(Duration::from_millis(500)).during(Operation::Release));
    assert_eq!(end_runtime(&store, "uncut:releases", brief, || ()), (true, 0));
}
