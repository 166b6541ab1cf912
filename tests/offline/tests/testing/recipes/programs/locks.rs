//! Programs that hold a lock, a permit or a term.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use tairlock::{default_client, distributed_lock, optimistic_retry};
use tokio::time::timeout;

use super::enter_list;
use crate::{
    recipes::{
        TIMEOUT,
        ordinary::{Caller, Errors, Event::*, Instance, assert_row, outside},
        pass,
    },
    secs,
};

#[optimistic_retry(key = "deposits", default = Vec::new())]
async fn count(#[value] deposits: &mut Vec<u64>, job: u64) -> Result<()> {
    deposits.push(job);
    Ok(())
}

/// The ledger's effects are the balance, so a write on a stale read erases the deposits since.
async fn deposit(job: u64) -> Result<()> {
    let read = async { outside::with_ledger(|ledger| ledger.effects.clone()) };
    let mut balance = outside::connect().await?.request(read).await?;
    count(job).await?;
    pass(secs(2)).await;
    balance.push(job);
    let write = async { outside::with_ledger(|ledger| ledger.effects = balance) };
    outside::connect().await?.request(write).await
}

#[test]
fn balance_under_a_guard() {
    let errors: &Errors = &[
        (&[Pause], "1 MaybeCommitted"),
        (&[HangUp], "2 no reply"),
        (&[CrashBeforeEffect, CrashAfterEffect, HungConnect, HungRequest], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        let guarded = async |job| {
            let _guard = default_client()?.lock("lock:account").acquire().await?;
            deposit(job).await
        };
        Caller::CAREFUL.call_each(fleet, guarded).await;
    });
}

#[test]
fn balance_under_the_attribute() {
    #[distributed_lock(key = "lock:account")]
    async fn locked(job: u64) -> Result<()> {
        deposit(job).await
    }
    let errors: &Errors = &[
        (&[Outage], "1 Lost"),
        (&[Pause], "1 MaybeCommitted"),
        (&[HangUp], "2 no reply"),
        (&[CrashBeforeEffect, CrashAfterEffect, HungConnect, HungRequest], "1 no reply"),
    ];
    assert_row(errors, async |fleet| Caller::CAREFUL.call_each(fleet, locked).await);
}

#[test]
fn loop_of_retries_around_a_request() {
    #[distributed_lock(key = "lock:order", ttl = 5)]
    async fn edit_order(job: u64) -> Result<()> {
        outside::send(job).await
    }
    let errors: &Errors = &[
        (&[Outage], "1 Lost"),
        (&[HangUp, CrashBeforeEffect, HungConnect, HungRequest], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        outside::expect_at_once(1);
        Caller::CAREFUL.call_each(fleet, edit_order).await;
    });
}

#[test]
fn loop_of_retries_around_an_update() {
    #[distributed_lock(key = "lock:account")]
    async fn book(job: u64) -> Result<()> {
        count(job).await?;
        pass(secs(2)).await;
        Ok(())
    }
    let errors: &Errors = &[
        (&[Outage, Pause, Failover], "1 MaybeCommitted"),
        (&[HangUp, CrashBeforeEffect], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        Caller::CAREFUL.writing("deposits").call_each(fleet, book).await;
        enter_list(fleet, "deposits").await;
    });
}

#[test]
fn transfer_between_two_accounts() {
    #[distributed_lock(keys = ["lock:account:{from}", "lock:account:{to}"])]
    async fn transfer(from: u64, to: u64, job: u64) -> Result<()> {
        outside::send(job).await
    }
    let errors: &Errors = &[
        (&[Outage], "1 Lost"),
        (&[HangUp, CrashBeforeEffect, HungConnect, HungRequest], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        outside::expect_at_once(1);
        Caller::CAREFUL.call_each(fleet, |job| transfer(job % 3, (job + 1) % 3, job)).await;
    });
}

#[test]
fn import_with_a_ttl_of_an_hour() {
    #[distributed_lock(key = "lock:import:{job}", ttl = "1h")]
    async fn import(job: u64) -> Result<()> {
        outside::send(job).await
    }
    let errors: &Errors = &[(&[CrashBeforeEffect, HungConnect, HungRequest], "1 no reply")];
    assert_row(errors, async |fleet| Caller::CAREFUL.call_each(fleet, import).await);
}

#[test]
fn partner_with_three_permits() {
    #[distributed_lock(key = "lock:partner", permits = 3)]
    async fn call_partner(job: u64) -> Result<()> {
        outside::send(job).await
    }
    let errors: &Errors =
        &[(&[Outage], "1 Lost"), (&[CrashBeforeEffect, HungConnect, HungRequest], "1 no reply")];
    assert_row(errors, async |fleet| Caller::CAREFUL.call_each(fleet, call_partner).await);
}

#[test]
fn leader_that_sweeps() {
    #[distributed_lock(key = "lock:sweep", on_cancel = finish)]
    async fn sweep(carts: Arc<Mutex<Vec<u64>>>) -> Result<()> {
        let delete = async move { carts.lock().unwrap().drain(..).for_each(outside::record) };
        timeout(TIMEOUT, async { outside::connect().await?.request(delete).await }).await?
    }
    assert_row(&[], async |fleet| {
        outside::expect_at_once(1);
        let carts = Arc::new(Mutex::new(Vec::new()));
        let lead = async |_| loop {
            _ = sweep(Arc::clone(&carts)).await;
            pass(secs(10)).await;
        };
        let main = async |instance: Instance| {
            let election = instance.client.election("sweeper");
            tokio::select! {
                _ = election.run_while_leader::<(), _>(lead) => {}
                () = instance.sigterm() => {}
            }
        };
        let load = fleet.arrivals(async |cart| carts.lock().unwrap().push(cart));
        fleet.run_with_loop(load, main).await;
    });
}
