//! Programs whose work runs once, behind callers that hang up and call again.

use std::time::Duration;

use anyhow::Result;
use tairlock::{default_client, distributed_lock, optimistic_retry, run_once};

use crate::{
    recipes::{
        ordinary::{Caller, Errors, Event::*, assert_row, outside},
        pass,
    },
    secs,
};

/// Opens a file at the service, and then writes a page every 10 s.
async fn write_pages(count: u32) -> Result<()> {
    outside::connect().await?.request(async {}).await?;
    for _ in 0..count {
        pass(secs(10)).await;
    }
    Ok(())
}

/// Has the effect of work that may be repeated.
fn publish(job: u64) {
    outside::with_ledger(|ledger| ledger.effects.retain(|it| *it != job));
    outside::record(job);
}

#[test]
fn welcome_mail() {
    #[run_once(key = "welcome:{user}", keep = "30d", on_error = unknown)]
    async fn welcome(user: u64) -> Result<()> {
        outside::send(user).await
    }
    let errors: &Errors = &[
        (&[CrashBeforeEffect, CrashAfterEffect, HungConnect, HungRequest], "1 OutcomeUnknown"),
        (&[Refusals], "4 OutcomeUnknown"),
    ];
    assert_row(errors, async |fleet| Caller::GATEWAY.call_each(fleet, welcome).await);
}

#[test]
fn checkout() {
    #[optimistic_retry(key = "paid", default = Vec::new())]
    async fn mark_as_paid(#[value] paid: &mut Vec<u64>, order: u64) -> Result<()> {
        paid.push(order);
        Ok(())
    }
    #[distributed_lock(key = "lock:cart:{order}")]
    #[run_once(key = "checkout:{order}", keep = "7d", on_error = unknown)]
    async fn checkout(order: u64) -> Result<()> {
        outside::send(order).await?;
        mark_as_paid(order).await
    }
    let errors: &Errors = &[
        (&[Outage, Pause], "2 OutcomeUnknown"),
        (&[CrashBeforeEffect, CrashAfterEffect, HungConnect, HungRequest], "1 OutcomeUnknown"),
        (&[Refusals], "4 OutcomeUnknown"),
    ];
    assert_row(errors, async |fleet| Caller::GATEWAY.call_each(fleet, checkout).await);
}

#[test]
fn export_of_eight_minutes_behind_a_gateway() {
    #[run_once(key = "export:{day}", keep = "7d", on_error = retry)]
    async fn export(day: u64) -> Result<()> {
        write_pages(48).await?;
        outside::send(day).await
    }
    let errors: &Errors = &[(
        &[Deployment, Outage, Pause, CrashBeforeEffect, CrashAfterEffect, HungConnect, HungRequest],
        "1 OutcomeUnknown",
    )];
    assert_row(errors, async |fleet| {
        fleet.usual_jobs = 1;
        Caller::GATEWAY.call_each(fleet, export).await;
    });
}

#[test]
fn report_with_reruns_behind_a_gateway() {
    #[run_once(key = "report:{day}", keep = "7d", rerun_unknown = true)]
    async fn report(day: u64) -> Result<()> {
        write_pages(9).await?;
        publish(day);
        Ok(())
    }
    assert_row(&[], async |fleet| {
        fleet.usual_jobs = 1;
        Caller::GATEWAY.call_each(fleet, report).await;
    });
}

/// The timers by which a guard watches its lease must not pass for the progress of a hung run.
#[test]
fn index_that_watches_its_guard() {
    #[run_once(key = "index:{day}", keep = "7d", rerun_unknown = true)]
    async fn rebuild(day: u64) -> Result<()> {
        let guard = default_client()?.lock(format!("lock:index:{day}")).acquire().await?;
        tokio::select! {
            biased;
            _ = guard.lost() => anyhow::bail!("guard lost"),
            written = write_pages(9) => written?,
        }
        publish(day);
        Ok(())
    }
    let errors: &Errors = &[(&[Deployment, Outage, Pause], "1 guard lost")];
    assert_row(errors, async |fleet| {
        fleet.usual_jobs = 1;
        Caller::GATEWAY.call_each(fleet, rebuild).await;
    });
}

#[test]
fn cache_whose_callers_are_faster_than_its_source() {
    #[run_once(key = "rate:{currency}", keep = "1h", rerun_unknown = true)]
    async fn rate(currency: u64) -> Result<()> {
        write_pages(0).await?;
        publish(currency);
        Ok(())
    }
    assert_row(&[], async |fleet| {
        fleet.usual_jobs = 1;
        Caller::GATEWAY.hanging_up_after(Duration::from_millis(800)).call_each(fleet, rate).await;
    });
}
