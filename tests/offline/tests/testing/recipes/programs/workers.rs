//! Programs in which one task begins many jobs, and gives each a timeout. So does a connection of
//! a web server that is kept alive.

use std::{ops::Range, panic::AssertUnwindSafe};

use anyhow::Result;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tairlock::{Error, default_client, distributed_lock, run_once};
use tokio::time::timeout;

use crate::{
    recipes::{
        ordinary::{Caller, Errors, Event::*, FIRST_JOB, Fleet, answer, assert_row, outside},
        pass,
    },
    secs,
};

/// Gives `work` 2 s. Only the end of its process stops the worker.
async fn attend(job: u64, work: impl Future<Output = Result<()>>) -> Result<()> {
    match timeout(secs(2), AssertUnwindSafe(work).catch_unwind()).await.ok().and_then(Result::ok) {
        Some(Err(error)) if matches!(error.downcast_ref(), Some(Error::Closed)) => Err(error),
        reply => {
            answer(job, reply);
            Ok(())
        }
    }
}

async fn supervise<F>(fleet: &mut Fleet, jobs: u64, worker: impl Fn(Range<u64>) -> F)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    fleet.usual_jobs = jobs;
    let worker = Caller::SUPERVISOR.call(fleet, || worker(fleet.jobs()));
    fleet.run(worker.map(|ended| ended.unwrap().unwrap())).await;
}

#[test]
fn worker_with_permits() {
    /// The provider takes two mails at a time, and is slow for the first three.
    #[run_once(key = "mail:{id}", keep = "1h", on_error = retry)]
    async fn mail(id: u64) -> Result<()> {
        let _permit = default_client()?.semaphore("provider", 2).wait(secs(20)).acquire().await?;
        pass(secs(if id < FIRST_JOB + 3 { 6 } else { 0 })).await;
        outside::send(id).await
    }
    async fn worker(jobs: Range<u64>) -> Result<()> {
        for id in jobs {
            attend(id, mail(id)).await?;
        }
        Ok(())
    }
    let errors: &Errors = &[
        (&[Outage], "11 no reply"),
        (&[Pause], "31 no reply"),
        (&[Failover, HungConnect, HungRequest], "1 no reply"),
        (&[CrashBeforeEffect, CrashAfterEffect], "4 OutcomeUnknown"),
        (&[Refusals], "37 connection refused, 3 no reply"),
    ];
    assert_row(errors, async |fleet| supervise(fleet, 40, worker).await);
}

#[test]
fn settlement_of_unrelated_accounts() {
    /// The first order is slow, so the second has the first request.
    #[distributed_lock(key = "lock:order:{id}", on_cancel = finish)]
    async fn settle(id: u64) -> Result<()> {
        let _account = default_client()?.lock(format!("lock:account:{}", id % 3)).acquire().await?;
        pass(secs(if id == FIRST_JOB { 4 } else { 0 })).await;
        // An order that is settled already stays as it is.
        if !outside::with_ledger(|ledger| ledger.effects.contains(&id)) {
            outside::send(id).await?;
        }
        Ok(())
    }
    async fn worker(orders: Range<u64>) -> Result<()> {
        for id in orders {
            attend(id, settle(id)).await?;
        }
        Ok(())
    }
    let errors: &Errors = &[
        (&[Outage, Pause], "4 no reply"),
        (&[Failover, CrashBeforeEffect, HungConnect, HungRequest], "2 no reply"),
        (&[Restart, CrashAfterEffect], "1 no reply"),
        (&[Refusals], "5 connection refused, 1 no reply"),
    ];
    assert_row(errors, async |fleet| supervise(fleet, 6, worker).await);
}

#[test]
fn batch_with_a_permit_around_each_run() {
    /// The ninth export takes a minute.
    #[run_once(key = "export:{id}", keep = "1h", on_error = retry)]
    async fn export(id: u64) -> Result<()> {
        pass(secs(if id == FIRST_JOB + 8 { 60 } else { 0 })).await;
        outside::send(id).await
    }
    async fn item(id: u64) -> Result<()> {
        match default_client()?.semaphore("exports", 4).wait(secs(20)).acquire().await {
            Ok(_permit) => attend(id, export(id)).await,
            Err(error) => attend(id, async { Err(error.into()) }).await,
        }
    }
    async fn batch(jobs: Range<u64>) -> Result<()> {
        stream::iter(jobs).map(item).buffer_unordered(16).try_collect().await
    }
    let errors: &Errors = &[
        (&[Deployment], "1 OutcomeUnknown"),
        (&[Outage], "12 Backend, 2 TimedOut"),
        (&[Pause], "44 NotReplicated"),
        (&[CrashBeforeEffect, CrashAfterEffect], "4 OutcomeUnknown"),
        (&[HungConnect, HungRequest], "1 no reply"),
        (&[Refusals], "47 connection refused"),
    ];
    assert_row(errors, async |fleet| supervise(fleet, 48, batch).await);
}
