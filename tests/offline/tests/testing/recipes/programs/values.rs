//! Programs whose effect is an update.

use anyhow::{Result, ensure};
use tairlock::{distributed_lock, optimistic_retry};

use super::enter_list;
use crate::{
    recipes::{
        ordinary::{Caller, Errors, Event::*, FIRST_JOB, assert_row, outside},
        pass,
    },
    secs,
};

#[test]
fn counter() {
    #[optimistic_retry(key = "votes", default = Vec::new())]
    async fn vote(#[value] votes: &mut Vec<u64>, voter: u64) -> Result<()> {
        votes.push(voter);
        Ok(())
    }
    let errors: &Errors = &[
        (&[Outage, Pause, Failover, Restart], "1 MaybeCommitted"),
        (&[CrashBeforeEffect], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        Caller::CAREFUL.writing("votes").call_each(fleet, vote).await;
        enter_list(fleet, "votes").await;
    });
}

/// It has the `timeout` that `MaybeCommitted` and the guide name for a queue's consumer.
#[optimistic_retry(key = "messages", default = Vec::new(), timeout = "130s")]
async fn consume(#[value] messages: &mut Vec<u64>, id: u64) -> Result<()> {
    messages.push(id);
    Ok(())
}

#[test]
fn consumer_of_a_queue() {
    let errors: &Errors =
        &[(&[Outage, Failover, Restart], "1 MaybeCommitted"), (&[CrashBeforeEffect], "1 no reply")];
    assert_row(errors, async |fleet| {
        Caller::CAREFUL.writing("messages").call_each(fleet, consume).await;
        enter_list(fleet, "messages").await;
    });
}

#[test]
fn consumer_of_a_queue_under_a_lock() {
    #[distributed_lock(key = "lock:messages", ttl = "130s")]
    async fn consume_alone(id: u64) -> Result<()> {
        pass(secs(1)).await;
        consume(id).await
    }
    let errors: &Errors =
        &[(&[HangUp], "2 no reply"), (&[CrashBeforeEffect, CrashAfterEffect], "1 no reply")];
    assert_row(errors, async |fleet| {
        Caller::CAREFUL.writing("messages").call_each(fleet, consume_alone).await;
        enter_list(fleet, "messages").await;
    });
}

#[test]
fn reservation_of_stock() {
    #[optimistic_retry(keys = ["{{shop}}:sold", "{{shop}}:order:{id}"])]
    async fn reserve(
        #[value(default = Vec::new())] sold: &mut Vec<u64>,
        #[value(default = false)] is_reserved: &mut bool,
        id: u64,
    ) -> Result<()> {
        if !*is_reserved {
            sold.push(id);
            *is_reserved = true;
        }
        Ok(())
    }
    let errors: &Errors = &[(&[Outage, Pause, Failover], "1 MaybeCommitted")];
    assert_row(errors, async |fleet| {
        Caller::GATEWAY.writing("{shop}:sold").call_each(fleet, reserve).await;
        enter_list(fleet, "{shop}:sold").await;
    });
}

#[test]
fn seat_that_is_held_and_sold() {
    #[optimistic_retry(key = "seat:{seat}", expire = "5m", after = change)]
    async fn hold(#[value] owner: &mut Option<(u64, bool)>, seat: u64, user: u64) -> Result<()> {
        ensure!(owner.is_none_or(|it| it == (user, false)), "the seat is taken");
        *owner = Some((user, false));
        Ok(())
    }
    #[optimistic_retry(key = "seat:{seat}", expire = persist, after = change)]
    async fn sell(#[value] owner: &mut (u64, bool), seat: u64, user: u64) -> Result<()> {
        ensure!(owner.0 == user, "the hold has ended");
        owner.1 = true;
        Ok(())
    }
    async fn buy(seat: u64) -> Result<()> {
        if let Err(refusal) = hold(seat, 1).await
            && refusal.is::<tairlock::Error>()
        {
            return Err(refusal);
        }
        sell(seat, 1).await?;
        _ = hold(seat, 2).await; // Somebody else asks for the sold seat.
        Ok(())
    }
    let errors: &Errors = &[(&[Outage, Pause, Failover], "1 MaybeCommitted")];
    assert_row(errors, async |fleet| {
        Caller::GATEWAY.writing("seat:100").call_each(fleet, buy).await;
        pass(secs(600)).await;
        for seat in fleet.jobs() {
            let stored = fleet.store.client().versioned::<(u64, bool)>(format!("seat:{seat}"));
            if stored.read().await.unwrap().is_some_and(|it| it.value == (1, true)) {
                outside::record(seat);
            }
        }
    });
}

#[test]
fn window_of_attempts() {
    #[optimistic_retry(key = "attempts", default = Vec::new(), expire = "1h", after = creation)]
    async fn attempt(#[value] attempts: &mut Vec<u64>, id: u64) -> Result<()> {
        ensure!(attempts.len() < 60, "too many attempts");
        attempts.push(id);
        Ok(())
    }
    let errors: &Errors = &[
        (&[Outage, Pause, Failover, Restart], "1 MaybeCommitted"),
        (&[CrashBeforeEffect], "1 no reply"),
    ];
    assert_row(errors, async |fleet| {
        Caller::CAREFUL.writing("attempts").call_each(fleet, attempt).await;
        enter_list(fleet, "attempts").await;
        pass(secs(3600)).await;
        let window = fleet.store.client().versioned::<Vec<u64>>("attempts");
        assert!(window.read().await.unwrap().is_none(), "the window does not end");
    });
}

#[test]
fn session_that_each_request_touches() {
    #[optimistic_retry(key = "session", expire = "3m", after = access)]
    async fn touch(#[value] user: &mut u64) -> Result<u64> {
        Ok(*user)
    }
    async fn request(job: u64) -> Result<()> {
        // The last requests come when the session would have ended without the earlier ones.
        pass(secs((job - FIRST_JOB).min(5) * 25)).await;
        ensure!(touch().await? == 7, "the session is that of another user");
        outside::record(job);
        Ok(())
    }
    let errors: &Errors = &[
        (&[Deployment, CrashBeforeEffect, CrashAfterEffect], "1 no reply"),
        (&[Outage, Pause, Failover], "1 MaybeCommitted"),
        (&[HangUp], "2 no reply"),
    ];
    assert_row(errors, async |fleet| {
        let session = fleet
            .store
            .client()
            .versioned::<u64>("session")
            .expire(tairlock::After::Access(secs(180)));
        session.create(&7).await.unwrap();
        Caller::CAREFUL.writing("session").call_each(fleet, request).await;
    });
}
