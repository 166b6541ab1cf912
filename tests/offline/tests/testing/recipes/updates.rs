//! The updates of `docs/guide/updates.md` and of the tutorial, in the ordinary events.

use tairlock::{Client, Error, distributed_lock, optimistic_retry};

use super::{
    ordinary::{FIRST_JOB, Fleet, Harm, LOST_REPLIES, meet_events, outside},
    printed::assert_printed,
};

const PAGE: &str = "docs/guide/updates.md";

async fn stored<T: tairlock::DefaultCodec>(fleet: &Fleet, key: &str) -> T {
    fleet.store.client().versioned(key).read().await.unwrap().unwrap().value
}

#[optimistic_retry(key = "calls:{user}", default = 0, expire = "1h", after = creation)]
async fn count_call(#[value] calls: &mut u32, user: u64) -> anyhow::Result<u32> {
    *calls += 1;
    Ok(*calls)
}

#[test]
fn rate_limit_meets_the_ordinary_events() {
    // The page says that a call that fails may still be counted.
    meet_events(&[(LOST_REPLIES, Harm::Repeated, 1)], async |fleet| {
        let call = async |_, _| {
            fleet.aim_at_write("calls:7");
            count_call(7).await.map(drop)
        };
        fleet.serve(call).await;
        fleet.record_sum(stored(fleet, "calls:7").await);
    });
    assert_printed(PAGE, &["count_call"]);
}

#[distributed_lock(key = "lock:route:{van}", wait = "30s", on_cancel = finish)]
#[optimistic_retry(key = "route:{van}", default = Vec::new())]
async fn add_stop(#[value] stops: &mut Vec<u64>, van: u64, stop: u64) -> anyhow::Result<()> {
    if !stops.contains(&stop) {
        stops.push(stop);
        stops.sort(); // This stands for a slow search for the best route.
    }
    Ok(())
}

#[test]
fn update_under_a_lock_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let add = async |_, stop| {
            fleet.aim_at_write("route:7");
            add_stop(7, stop).await
        };
        fleet.serve(add).await;
        stored::<Vec<u64>>(fleet, "route:7").await.into_iter().for_each(outside::record);
    });
    assert_printed(PAGE, &["add_stop"]);
}

#[distributed_lock(key = "{{ledger}}:lock", lease = lease, using = client)]
#[optimistic_retry(key = "{{ledger}}:day", default = 0, guard = lease, using = client)]
async fn close_day(#[value] open: &mut u32, client: &Client, day: u32) -> Result<u32, Error> {
    if *open == day {
        *open += 1; // Without the condition, a retry would close the next day too.
    }
    Ok(*open)
}

#[test]
fn guarded_update_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let one_day_after_the_other = async {
            for job in fleet.jobs() {
                let close = async |client| {
                    fleet.aim_at_write("{ledger}:day");
                    close_day(&client, (job - FIRST_JOB).try_into()?).await?;
                    Ok(())
                };
                fleet.deliver(job, close).await;
            }
        };
        fleet.run(one_day_after_the_other).await;
        fleet.record_sum(stored(fleet, "{ledger}:day").await);
    });
    assert_printed(PAGE, &["close_day"]);
}

/// The tutorial's `reserve`, for orders of one mug.
#[optimistic_retry(keys = ["{{shop}}:stock:mug", "{{shop}}:order:{id}"], timeout = "10s")]
async fn reserve(
    #[value(default = 1000)] left: &mut u64,
    #[value] reserved: &mut Option<u64>,
    id: u64,
) -> anyhow::Result<()> {
    if reserved.is_none() {
        *left -= 1;
        *reserved = Some(1);
    }
    Ok(())
}

#[test]
fn reservation_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let order = async |_, id| {
            fleet.aim_at_write("{shop}:stock:mug");
            reserve(id).await
        };
        fleet.serve(order).await;
        fleet.record_sum(1000 - stored::<u64>(fleet, "{shop}:stock:mug").await);
    });
}
