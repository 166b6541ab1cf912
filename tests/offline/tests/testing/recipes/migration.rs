//! The translations of `SET NX`, from `docs/guide/migration.md` and `docs/guide/databases.md`.

use anyhow::Result;
use tairlock::{
    Error, LossReason, distributed_lock,
    testing::{TestStore, set_default},
};

use super::{
    database::Database,
    ordinary::{meet_events, outside},
    pass,
};
use crate::secs;

#[distributed_lock(key = "account:{id:raw}", wait = 0, on_cancel = finish, on_lost = finish)]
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
#[distributed_lock(key = "account:{id:raw}", max_hold = 30, wait = 0, on_cancel = finish, on_lost = finish)]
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
    db.state().next_commit_takes = Some(secs(38));
    let slow = tokio::spawn(deposit(db.clone(), ID.into(), 1, 5));
    pass(secs(36)).await;
    let second = deposit(db.clone(), ID.into(), 2, 5).await.unwrap_err();
    assert!(matches!(second.downcast()?, Error::Busy { .. }));
    old_deposit(&db, ID, 5).await?;
    slow.await??;
    assert_eq!(db.balance(ID), 10);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retry_of_an_earlier_payment_needs_its_id_in_the_table() -> Result<()> {
    for (inserts_id, balance) in [(true, 5), (false, 10)] {
        let (store, db) = (TestStore::with_tokio_time(), Database::default());
        let _default = set_default(store.client());
        old_deposit(&db, ID, 5).await?;
        if inserts_id {
            let mut transaction = db.begin().await?;
            transaction.insert_deposit(1).await?;
            transaction.commit().await?;
        }
        deposit(db.clone(), ID.into(), 1, 5).await?;
        assert_eq!(db.balance(ID), balance);
    }
    Ok(())
}

/// Runs `meanwhile` when `max_hold` has freed the key of a deposit that is still committing.
async fn outlive_max_hold(
    db: &Database,
    meanwhile: impl Future<Output = Result<()>>,
) -> Result<()> {
    db.state().next_commit_takes = Some(secs(34));
    let late = tokio::spawn(bounded_deposit(db.clone(), ID.into(), 1, 5));
    pass(secs(31)).await;
    assert_eq!(db.balance(ID), 0, "the commit is still under way");
    meanwhile.await?;
    let error = late.await?.unwrap_err().downcast()?;
    assert!(matches!(error, Error::Lost { reason: LossReason::MaxHold, .. }), "{error}");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn commit_that_outlives_max_hold_is_neither_lost_nor_doubled() -> Result<()> {
    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    outlive_max_hold(&db, bounded_deposit(db.clone(), ID.into(), 2, 5)).await?;
    assert_eq!(db.balance(ID), 10);
    bounded_deposit(db.clone(), ID.into(), 1, 5).await?;
    assert_eq!(db.balance(ID), 10);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn statement_that_outlives_max_hold_commits_unless_it_is_cancelled() -> Result<()> {
    #[distributed_lock(key = "account:{id:raw}", max_hold = 30)]
    async fn cancelled_deposit(db: &Database, id: &str) -> Result<()> {
        let mut transaction = db.begin().await?;
        transaction.set_balance(id, 5).await?;
        transaction.commit().await
    }

    let (store, db) = (TestStore::with_tokio_time(), Database::default());
    let _default = set_default(store.client());
    let mut report = db.begin().await?;
    for id in [ID, "eu:2"] {
        report.balance_for_update(id).await?;
    }
    let (finished, cancelled, ()) = tokio::join!(
        bounded_deposit(db.clone(), ID.into(), 1, 5),
        cancelled_deposit(&db, "eu:2"),
        async {
            pass(secs(40)).await;
            drop(report);
        }
    );
    for result in [finished, cancelled] {
        assert!(result.unwrap_err().downcast::<Error>()?.is_lost());
    }
    assert_eq!((db.balance(ID), db.balance("eu:2")), (5, 0));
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

#[cfg_attr(feature = "large", test)]
fn migrated_deposit_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        outside::time_out_as_told("docs/guide/databases.md", "A statement that hangs blocks");
        // Without a wait, only one deposit of each burst gets the lock.
        fleet.usual_jobs = 4;
        let db = Database::default();
        fleet
            .serve(async |_, payment| bounded_deposit(db.clone(), ID.into(), payment, 1).await)
            .await;
        fleet.record_sum(db.balance(ID));
    });
}
