//! The sweep of three instances, beside many pending payments and beside bad ones.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use super::{
    provider::Trouble,
    wallets::{ALERT_AGE, Wallets},
    world::{PERIOD, USER, World, terms},
};
use crate::{
    recipes::{log::take_alerts, ordinary::outside, pass},
    secs,
};

/// Leaves a pending payment of one cent for each id.
async fn abandon(world: &World, ids: impl Iterator<Item = String>) {
    outside::limit_connections(100);
    for ids in Vec::from_iter(ids).chunks(50) {
        let calls = ids.iter().map(|id| world.victim.top_up(terms(USER, id, 1, "visa")));
        assert!(join_all(calls).await.iter().all(Result::is_err));
    }
}

/// Leaves `bad` payments that hang or panic, which are listed before `charged` uncredited ones.
async fn with_bad_payments(bad: usize, trouble: &str, charged: usize) -> World {
    let world = World::new(&vec![Trouble::LostReply; charged]);
    world.books().is_down = true;
    abandon(&world, (0..bad).map(|nth| format!("a{nth}-{trouble}"))).await;
    world.books().is_down = false;
    abandon(&world, (0..charged).map(|nth| format!("b{nth}"))).await;
    assert_eq!(world.accounts().await, (vec![1; charged], 0));
    world
}

/// Runs three new instances until the next deployment.
async fn deploy_for(world: &World, time: Duration) {
    let instance = async |name| {
        let wallets = Wallets::new(world.store.machine(name), world.survivor.bank.clone());
        let sweeps = async {
            loop {
                wallets.sweep().await.unwrap();
                pass(secs(60)).await;
            }
        };
        _ = timeout(time, sweeps).await;
        assert!(wallets.client.shutdown(secs(15)).await);
    };
    join_all(["one", "two", "three"].map(instance)).await;
}

/// `cargo test` has a twentieth of the payments, and gives them a twentieth of the time.
const SCALE: u32 = if cfg!(feature = "large") { 20 } else { 1 };

#[tokio::test(start_paused = true)]
async fn hanging_payments_delay_the_others_by_minutes() {
    let world = with_bad_payments(20 * SCALE as usize, "hangs", 5 * SCALE as usize).await;
    deploy_for(&world, secs(6) * SCALE).await;
    assert_eq!(world.balance(USER).await, u64::from(5 * SCALE));
    assert_eq!(take_alerts(), 0);
}

#[tokio::test(start_paused = true)]
async fn backlog_of_an_outage_ends_before_the_alert_at_five_charges_a_second() {
    let world = World::new(&[]);
    world.books().is_down = true;
    abandon(&world, (0..150 * SCALE).map(|nth| format!("a{nth}"))).await;
    world.books().is_down = false;
    world.books().delay = secs(2);
    deploy_for(&world, secs(33) * SCALE).await;
    assert_eq!(world.accounts().await, (vec![1; 150 * SCALE as usize], u64::from(150 * SCALE)));
    assert_eq!(take_alerts(), 0);
    assert!(world.books().arrivals.windows(6).all(|six| six[5] - six[0] >= secs(1)));
}

#[tokio::test(start_paused = true)]
async fn payment_that_panics_stops_no_other_and_becomes_overdue() {
    let world = with_bad_payments(1, "panics", 10).await;
    deploy_for(&world, PERIOD).await;
    assert_eq!((world.balance(USER).await, take_alerts()), (10, 0));
    world.sweep_after(ALERT_AGE).await;
    assert_eq!(take_alerts(), 1);
}
