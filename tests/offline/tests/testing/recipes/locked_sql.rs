//! A lock around SQL, from `docs/guide/databases.md`.

use anyhow::Result;
use tairlock::{
    Error, LossReason, distributed_lock,
    testing::{TestStore, set_default},
};
use tokio::time::timeout;

use super::{
    database::{COMMIT, Database, Transaction},
    ordinary::{meet_events, outside},
    pass,
};

#[distributed_lock(key = "lock:account:{id}", wait = "10s", on_cancel = finish)]
async fn deposit(db: Database, id: u64, payment: u64, cents: u64) -> Result<()> {
    let mut transaction = db.begin().await?;
    // SELECT balance FROM account WHERE id = $1 FOR UPDATE
    let balance = transaction.balance_for_update(id).await?;
    // INSERT INTO deposit (payment) VALUES ($1) ON CONFLICT (payment) DO NOTHING
    if transaction.insert_deposit(payment).await? == 1 {
        transaction.set_balance(id, balance + cents).await?;
    }
    transaction.commit().await
}

#[distributed_lock(key = "lock:account:{id}", reentrant = true)]
async fn deposit_in(transaction: &mut Transaction, id: u64, cents: u64) -> Result<()> {
    let balance = transaction.balance(id).await?;
    transaction.set_balance(id, balance + cents).await
}

async fn deposit_and_commit_later(db: &Database, id: u64, cents: u64) -> Result<()> {
    let mut transaction = db.begin().await?;
    deposit_in(&mut transaction, id, cents).await?;
    transaction.commit().await
}

/// This relies on the distributed lock alone.
#[distributed_lock(key = "lock:account:{id}", on_cancel = drop)]
async fn plain_deposit(db: &Database, id: u64, cents: u64) -> Result<()> {
    deposit_and_commit_later(db, id, cents).await
}

#[tokio::test(start_paused = true)]
async fn hang_up_during_the_commit_loses_no_deposit() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    timeout(COMMIT / 4, deposit(db.clone(), 1, 1, 5)).await.unwrap_err();
    plain_deposit(&db, 1, 5).await?;
    timeout(COMMIT / 4, plain_deposit(&db, 2, 5)).await.unwrap_err();
    plain_deposit(&db, 2, 5).await?;
    assert_eq!((db.balance(1), db.balance(2)), (10, 5));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn lease_that_ends_during_the_commit_loses_and_doubles_no_deposit() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    let late = [1, 2].map(|id| tokio::spawn(deposit(db.clone(), id, id, 5)));
    pass(COMMIT / 4).await;
    for (call, key) in late.into_iter().zip(["lock:account:1", "lock:account:2"]) {
        store.lose(key, LossReason::KeyMissing);
        assert!(call.await?.unwrap_err().downcast::<Error>()?.is_lost());
    }
    tokio::try_join!(deposit(db.clone(), 1, 3, 5), plain_deposit(&db, 2, 5))?;
    deposit(db.clone(), 1, 1, 5).await?;
    assert_eq!((db.balance(1), db.balance(2)), (10, 5));
    Ok(())
}

#[cfg_attr(feature = "large", test)]
fn deposit_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::time_out_as_told("docs/guide/databases.md", "A statement that hangs blocks");
        let db = Database::default();
        fleet.serve(async |_, payment| deposit(db.clone(), 7, payment, 1).await).await;
        fleet.record_sum(db.balance(7));
    });
}
