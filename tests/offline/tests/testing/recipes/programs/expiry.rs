//! Holds, windows and sessions. Each job is one story on keys of its own, and has its effect if
//! that story ends as its program means it to.

use std::cell::Cell;

use anyhow::{Result, ensure};
use tairlock::{After, default_client, optimistic_retry};

use crate::{
    recipes::{
        ordinary::{Caller, Event::*, assert_row, outside},
        pass,
    },
    secs,
};

const BUYER: u32 = 1;
const RIVAL: u32 = 2;
/// It is added to the buyer of a seat that is sold.
const SOLD: u32 = 1_000;

#[optimistic_retry(key = "{{shop}}:{id}", expire = "2m", after = change)]
async fn hold(#[value] owner: &mut Option<u32>, id: u32, user: u32) -> Result<bool> {
    Ok(*owner.get_or_insert(user) % SOLD == user)
}

#[optimistic_retry(key = "{{shop}}:{id}", expire = persist, after = change)]
async fn sell(#[value] owner: &mut u32, id: u32, user: u32) -> Result<bool> {
    let is_holder = *owner == user;
    *owner += if is_holder { SOLD } else { 0 };
    Ok(is_holder)
}

#[optimistic_retry(key = "{{shop}}:{id}", expire = persist, after = access)]
async fn sell_unmarked(#[value] owner: &mut u32, id: u32, user: u32) -> Result<()> {
    ensure!(*owner == user, "another user holds the seat");
    Ok(())
}

#[optimistic_retry(key = "{{shop}}:{id}", expire = "2m", after = access)]
async fn touch(#[value] user: &mut u32, id: u32) -> Result<u32> {
    Ok(*user)
}

#[optimistic_retry(key = "{{shop}}:{id}", default = 0, expire = "2m", after = creation)]
async fn admit(#[value] calls: &mut u32, id: u32) -> Result<bool> {
    let has_room = *calls < 4;
    *calls += u32::from(has_room);
    Ok(has_room)
}

#[optimistic_retry(key = "{{shop}}:{id}", default = Vec::new(), expire = "2m", after = change)]
async fn admit_sliding(#[value] times: &mut Vec<u64>, id: u32, now: u64) -> Result<bool> {
    times.retain(|at| at + 120 > now);
    let has_room = times.len() < 4;
    times.extend(has_room.then_some(now));
    Ok(has_room)
}

#[optimistic_retry(keys = ["{{shop}}:{id}", "{{shop}}:cart:{id}"], expire = "2m", after = change)]
async fn add_to_cart(
    #[value] price: &mut u32,
    #[value(default = 0)] total: &mut u32,
    id: u32,
) -> Result<()> {
    *total += *price;
    Ok(())
}

/// Returns whether the story's value is still there after three minutes.
async fn lasts(id: u32) -> Result<bool> {
    pass(secs(180)).await;
    Ok(default_client()?.versioned::<u32>(format!("{{shop}}:{id}")).read().await?.is_some())
}

/// Returns how many of `count` calls succeed, between which `step` seconds pass.
async fn successes<F>(count: u64, step: u64, call: impl Fn(u64) -> F) -> Result<u64>
where
    F: Future<Output = Result<bool>>,
{
    let mut successes = 0;
    for nth in 0..count {
        successes += u64::from(call(nth * step).await?);
        pass(secs(step)).await;
    }
    Ok(successes)
}

/// A story that an error interrupts is told anew, with the next id.
fn assert_story<F>(story: impl Fn(u32) -> F)
where
    F: Future<Output = Result<bool>> + Send + 'static,
{
    // The first write creates its value, so nothing settles a reply that is lost for long.
    assert_row(&[(&[Outage, Pause, Failover], "1 MaybeCommitted")], async |fleet| {
        fleet.usual_jobs = 1;
        let next_id = Cell::new(0);
        let tell = |job| {
            let story = story(next_id.replace(next_id.get() + 1));
            async move { story.await.map(|is_right| _ = is_right.then(|| outside::record(job))) }
        };
        Caller::SUPERVISOR.writing("{shop}:0").call_each(fleet, tell).await;
    });
}

#[test]
fn sold_seat_survives_a_refused_hold() {
    assert_story(async |id| {
        let is_sold = hold(id, BUYER).await? && sell(id, BUYER).await?;
        Ok(is_sold && !hold(id, RIVAL).await? && lasts(id).await?)
    });
}

#[test]
fn sold_seat_survives_the_return_of_its_buyer() {
    assert_story(async |id| {
        let is_sold = hold(id, BUYER).await? && sell(id, BUYER).await?;
        Ok(is_sold && hold(id, BUYER).await? && lasts(id).await?)
    });
}

#[test]
fn sold_seat_survives_a_rival_who_keeps_asking() {
    assert_story(async |id| {
        let is_sold = hold(id, BUYER).await? && sell(id, BUYER).await?;
        Ok(is_sold && successes(3, 130, |_| hold(id, RIVAL)).await? == 0)
    });
}

#[test]
fn hold_ends_although_others_keep_trying() {
    assert_story(async |id| {
        Ok(hold(id, BUYER).await? && successes(6, 30, |_| hold(id, RIVAL)).await? > 0)
    });
}

#[test]
fn hold_ends_after_a_refused_sale() {
    assert_story(async |id| {
        Ok(hold(id, BUYER).await? && !sell(id, RIVAL).await? && !lasts(id).await?)
    });
}

#[test]
fn sale_that_changes_no_data_lasts() {
    assert_story(async |id| {
        hold(id, BUYER).await?;
        sell_unmarked(id, BUYER).await?;
        lasts(id).await
    });
}

#[test]
fn touched_session_slides() {
    assert_story(async |id| {
        let session = default_client()?.versioned::<u32>(format!("{{shop}}:{id}"));
        session.expire(After::Access(secs(120))).create(&BUYER).await?;
        let is_known = move |_| async move { Ok(touch(id).await? == BUYER) };
        Ok(successes(4, 80, is_known).await? == 4)
    });
}

#[test]
fn fixed_window_ends_for_an_eager_caller() {
    assert_story(async |id| Ok(successes(18, 10, |_| admit(id)).await? == 8));
}

#[test]
fn fixed_window_admits_a_slow_caller() {
    assert_story(async |id| Ok(successes(6, 50, |_| admit(id)).await? == 6));
}

#[test]
fn fixed_window_never_locks_a_steady_customer_out() {
    assert_story(async |id| Ok(successes(15, 25, |_| admit(id)).await? == 12));
}

#[test]
fn sliding_window_admits_its_rate() {
    assert_story(async |id| Ok(successes(24, 12, |now| admit_sliding(id, now)).await? == 12));
}

#[test]
fn price_that_a_cart_only_reads_stays() {
    assert_story(async |id| {
        default_client()?.versioned::<u32>(format!("{{shop}}:{id}")).create(&250).await?;
        add_to_cart(id).await?;
        lasts(id).await
    });
}
