//! The translations of `SET NX`, from `docs/guide/migration.md`.

use anyhow::Result;
use tairlock::{
    Error, LossReason, distributed_lock,
    testing::{TestStore, set_default},
};

use super::{database::Database, pass};
use crate::secs;

#[distributed_lock(key = "account:{id:raw}", ttl = 5, wait = 0, on_cancel = finish)]
async fn deposit(db: Database, id: String, payment: u64, cents: u64) -> Result<()> {
    let mut transaction = db.begin().await?;
    // SELECT balance FROM account WHERE id = $1 FOR UPDATE
    let balance = transaction.balance_for_update(&id).await?;
    // INSERT INTO deposit (payment) VALUES ($1) ON CONFLICT (payment) DO NOTHING
    if transaction.insert_deposit(payment).await? == 1 {
        transaction.set_balance(&id, balance + cents).await?;
    }
    transaction.commit().await
}

/// The last step of the migration.
#[distributed_lock(key = "account:{id:raw}", ttl = 5, max_hold = 5, wait = 0, on_cancel = finish)]
async fn bounded_deposit(db: Database, id: String, payment: u64, cents: u64) -> Result<()> {
    let mut transaction = db.begin().await?;
    let balance = transaction.balance_for_update(&id).await?;
    if transaction.insert_deposit(payment).await? == 1 {
        transaction.set_balance(&id, balance + cents).await?;
    }
    transaction.commit().await
}

/// An old instance, which locks no row.
#[distributed_lock(key = format!("account:{id}"), ttl = 5, renew = false, wait = 60)]
async fn old_deposit(db: &Database, id: &str, cents: u64) -> Result<()> {
    let mut transaction = db.begin().await?;
    let balance = transaction.balance(id).await?;
    transaction.set_balance(id, balance + cents).await?;
    transaction.commit().await
}

const ID: &str = "eu:1";

#[tokio::test(start_paused = true)]
async fn slow_commit_keeps_an_old_instance_out() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    db.state().next_commit_takes = Some(secs(8));
    let slow = tokio::spawn(deposit(db.clone(), ID.into(), 1, 5));
    pass(secs(6)).await;
    let second = deposit(db.clone(), ID.into(), 2, 5).await.unwrap_err();
    assert!(matches!(second.downcast()?, Error::Busy { .. }));
    old_deposit(&db, ID, 5).await?;
    slow.await??;
    assert_eq!(db.balance(ID), 10);
    Ok(())
}

async fn outlive_max_hold(db: &Database) -> Result<()> {
    db.state().next_commit_takes = Some(secs(8));
    let error = bounded_deposit(db.clone(), ID.into(), 1, 5).await.unwrap_err().downcast()?;
    assert!(matches!(error, Error::Lost { reason: LossReason::MaxHold, .. }), "{error}");
    pass(secs(1)).await;
    assert_eq!(db.balance(ID), 0, "the commit is still under way");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn commit_that_outlives_max_hold_is_neither_lost_nor_doubled() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    outlive_max_hold(&db).await?;
    for payment in [2, 1] {
        bounded_deposit(db.clone(), ID.into(), payment, 5).await?;
        assert_eq!(db.balance(ID), 10);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn max_hold_beside_an_old_instance_loses_a_deposit() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    outlive_max_hold(&db).await?;
    old_deposit(&db, ID, 5).await?;
    assert_eq!(db.balance(ID), 5);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn key_that_is_never_deleted_admits_one_call_a_period() -> Result<()> {
    #[distributed_lock(key = "warned", on_busy = skip, min_hold = "5m")]
    async fn warn() -> Result<Option<()>> {
        Ok(Some(()))
    }

    let store = TestStore::with_tokio_time();
    let _default = set_default(store.client());
    for (pause, expected) in [(0, Some(())), (299, None), (2, Some(()))] {
        pass(secs(pause)).await;
        assert_eq!(warn().await?, expected);
    }
    Ok(())
}
