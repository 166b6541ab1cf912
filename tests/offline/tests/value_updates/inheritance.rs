//! The limits of the confirmation that a write inherits. `events/settings/` has each kind of write.

use tairlock::{Client, Confirm, Error, Values, Versioned, testing::TestStore};

use crate::jobs::Jobs as _;

const BY_ONE: Confirm = Confirm::replicas(1);

/// Returns a store with a replica, and a client whose runs need it.
fn confirming(confirm_writes: bool) -> (TestStore, Client) {
    let store = TestStore::new();
    store.replicate();
    let client = store.machine_with("a", |it| it.confirm(BY_ONE).confirm_writes(confirm_writes));
    (store, client)
}

fn wallet(client: &Client) -> Versioned<i64> {
    client.versioned("wallet").default(0)
}

/// Returns whether a credit survives a failover that follows it at once.
async fn survives(store: &TestStore, wallet: Versioned<i64>) -> Result<bool, Error> {
    let credit = |balance: &mut i64| {
        *balance += 1;
        Ok::<_, Error>(*balance)
    };
    let balance = wallet.update(credit).await?;
    store.fail_over();
    Ok(wallet.read().await?.is_some_and(|it| it.value == balance))
}

#[tokio::test]
async fn only_writes_of_the_body_through_its_client_inherit() {
    let (store, client) = confirming(false);
    let other = store.machine_with("b", |it| it.confirm(BY_ONE).confirm_writes(false));
    let made_outside = wallet(&client);
    let body = async |_| {
        assert!(survives(&store, made_outside.clone()).await?);
        assert!(!survives(&store, wallet(&other)).await?);
        let spawned = wallet(&client);
        tokio::spawn(async move { spawned.overwrite(&7).await }).await.unwrap()?;
        store.fail_over();
        Ok::<_, Error>(made_outside.read().await?.unwrap().value)
    };
    assert_eq!(client.job("pay").run(body).await.unwrap(), 1);
    assert!(!survives(&store, made_outside).await.unwrap());
    assert!(!survives_under_a_lock(&store, &client).await.unwrap(), "a lock is no run");
}

#[tairlock::distributed_lock(key = "plain", using = client)]
async fn survives_under_a_lock(store: &TestStore, client: &Client) -> Result<bool, Error> {
    survives(store, wallet(client)).await
}

#[tokio::test]
async fn any_enclosing_run_confirms_a_write() {
    let none = Confirm::none();
    for (outer, inner, expected) in
        [(BY_ONE, none, true), (none, BY_ONE, true), (none, none, false)]
    {
        let (store, client) = confirming(false);
        let outer = client.job("a").confirm(outer);
        let inner = client.job("b").confirm(inner);
        let survived = outer.run(|_| inner.run(|_| survives(&store, wallet(&client)))).await;
        assert_eq!(survived.unwrap(), expected);
    }
}

#[tokio::test]
async fn own_option_wins_over_the_run_and_the_switch() {
    let ((store, client), none) = (confirming(true), Confirm::none());
    let _permit = client.semaphore("s", 2).acquire().await.unwrap();
    let writes = async || {
        store.set_replicas(0);
        wallet(&client).confirm(none).overwrite(&1).await?;
        client.fenced("f").confirm(none).set(&1, 1).await?;
        _ = client.semaphore("s", 2).confirm(none).resize(2).await?;
        store.set_replicas(1);
        survives(&store, wallet(&client).confirm(none)).await
    };
    assert!(!store.run(writes()).await.unwrap());
    assert!(!store.run(client.job("pay").run(|_| writes())).await.unwrap());
}

#[tokio::test]
async fn value_that_opts_out_takes_no_other_with_it() {
    let (store, client) = confirming(true);
    let visits = client.versioned::<i64>("visits").default(0).confirm(Confirm::none());
    Values::new((visits, wallet(&client))).update(|_| Ok::<_, Error>(())).await.unwrap();
    store.fail_over();
    assert_eq!(crate::stored(&store, "wallet").await, Some(0));
}

#[tokio::test]
async fn switch_without_confirm_needs_no_replica() {
    let client = Client::builder().in_memory().confirm_writes(true).build().await.unwrap();
    assert!(wallet(&client).create(&1).await.is_ok());
}

#[tokio::test]
async fn single_attempt_that_changes_nothing_passes_another_writer_unless_the_switch_is_on() {
    for (confirm_writes, is_multi_key) in
        [(false, false), (false, true), (true, false), (true, true)]
    {
        let (store, client) = confirming(confirm_writes);
        let (own, other) = (wallet(&client).max_attempts(1), wallet(&store.machine("b")));
        other.create(&0).await.unwrap();
        let interfere =
            || futures_util::FutureExt::now_or_never(other.overwrite(&1)).unwrap().map(|_| 7);
        let once = client.job::<i64>("order");
        let run = once.run(|_| async {
            if is_multi_key {
                Values::new(vec![own.clone()]).update(|_| interfere()).await
            } else {
                own.update(|_| interfere()).await
            }
        });
        match (store.run(run).await, confirm_writes) {
            (Ok(7), false) | (Err(Error::Exhausted { .. }), true) => {}
            other => panic!("{other:?}, multi-key: {is_multi_key}"),
        }
    }
}
