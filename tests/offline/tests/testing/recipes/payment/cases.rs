//! The wallet against each fault of its provider, its instances and its server.

use tairlock::{KeyBuilder, testing::Fault};

use super::{
    provider::{HOP, KEY_LIFE, Trouble},
    requests::{Invalid, Outcome, RequestChanged, Terms},
    wallets::{ALERT_AGE, MAX_AGE},
    world::{CHARGED, ID, KEEP, PERIOD, USER, World, pay_all, terms},
};
use crate::{
    recipes::{
        log::{take_alerts, take_errors},
        ordinary::meet_events,
        pass,
    },
    secs,
};

#[tokio::test(start_paused = true)]
async fn concurrent_retries_pay_once_and_stay_quiet() {
    let world = World::new(&[]);
    let (one, other) =
        tokio::join!(world.top_up(), world.victim.top_up(terms(USER, ID, 500, "visa")));
    assert_eq!((one, other.unwrap()), (Some(CHARGED), CHARGED));
    world.sweep_after(MAX_AGE).await;
    world.assert_paid_once().await;
    assert_eq!(take_alerts(), 0);
}

#[tokio::test(start_paused = true)]
async fn late_booking_is_credited_once() {
    for delay in [secs(3600), MAX_AGE * 2, KEY_LIFE * 2] {
        let world = World::new(&[Trouble::BooksAfter(delay)]);
        assert_eq!((world.top_up().await, world.top_up().await, take_alerts()), (None, None, 0));
        world.sweep_after(delay - PERIOD).await;
        assert_eq!((world.balance(USER).await, take_alerts()), (0, 1));
        world.sweep_after(PERIOD).await;
        world.assert_paid_once().await;
    }
}

/// This is the control: without its condition, the recipe charges twice.
#[tokio::test(start_paused = true)]
async fn bank_that_ignores_keys_charges_twice() {
    let world = World::new(&[Trouble::LostReply]);
    world.books().ignores_keys = true;
    assert_eq!((world.top_up().await, world.top_up().await), (None, Some(CHARGED)));
    assert_eq!(world.books().amounts().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn decline_is_final_and_a_new_id_pays() {
    let world = World::new(&[]);
    for declines in [true, false] {
        world.books().declines = declines;
        assert_eq!(world.top_up().await, Some(Outcome::Declined));
    }
    assert_eq!(world.survivor.top_up(terms(USER, "next", 500, "visa")).await.unwrap(), CHARGED);
    assert_eq!(world.accounts().await, (vec![500], 500));
}

#[tokio::test(start_paused = true)]
async fn lost_decline_is_replayed() {
    let world = World::new(&[Trouble::LostReply]);
    world.books().declines = true;
    assert_eq!(world.top_up().await, None);
    world.books().declines = false;
    assert_eq!(world.top_up().await, Some(Outcome::Declined));
}

#[tokio::test(start_paused = true)]
async fn rate_limit_is_no_decline() {
    let world = World::new(&[Trouble::TooManyRequests]);
    assert_eq!(world.top_up().await, None);
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn replayed_error_after_a_charge_is_credited() {
    let world = World::new(&[Trouble::ServerError { has_charged: true }]);
    assert_eq!(world.top_up().await, None);
    world.sweep_after(PERIOD).await;
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn replayed_error_without_a_charge_needs_a_person() {
    let world = World::new(&[Trouble::ServerError { has_charged: false }]);
    assert_eq!(world.top_up().await, None);
    world.survivor.close_manually(USER, ID, Outcome::Declined).await.expect_err("it is too young");
    world.assert_needs_a_person().await;
}

#[tokio::test(start_paused = true)]
async fn expired_key_is_not_sent_again() {
    let world = World::new(&[Trouble::LostReply]);
    assert_eq!(world.top_up().await, None);
    world.sweep_after(KEY_LIFE).await;
    world.assert_paid_once().await;
    assert_eq!(world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap(), CHARGED);
}

#[tokio::test(start_paused = true)]
async fn old_request_without_a_charge_needs_a_person() {
    let world = World::new(&[Trouble::TooManyRequests]);
    assert_eq!(world.top_up().await, None);
    pass(MAX_AGE).await;
    world.assert_needs_a_person().await;
}

#[tokio::test(start_paused = true)]
async fn charge_that_no_search_finds_is_credited_by_a_person() {
    let world = World::new(&[Trouble::LostReply]);
    world.books().search_hangs = true;
    assert_eq!(world.top_up().await, None);
    world.sweep_after(KEY_LIFE).await;
    assert_eq!(take_alerts(), 1);
    world
        .survivor
        .close_manually(USER, ID, Outcome::Declined)
        .await
        .expect_err("a decline needs the search");
    world.survivor.close_manually(USER, ID, CHARGED).await.unwrap();
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn person_credits_a_partial_charge_and_never_more_than_was_asked() {
    let world = World::new(&[Trouble::LostReply]);
    world.books().search_hangs = true;
    world.books().shortfall = 200;
    assert_eq!(world.top_up().await, None);
    pass(KEY_LIFE).await;
    for cents in [0, 501] {
        let error =
            world.survivor.close_manually(USER, ID, Outcome::Charged { cents }).await.unwrap_err();
        assert_eq!(error.to_string(), "the request was for 500 cents");
    }
    let partial = Outcome::Charged { cents: 300 };
    assert_eq!(world.survivor.close_manually(USER, ID, partial).await.unwrap(), partial);
    assert_eq!(world.accounts().await, (vec![300], 300));
}

#[tokio::test(start_paused = true)]
async fn failing_credit_alerts_until_it_is_repaired() {
    let world = World::new(&[]);
    let key = KeyBuilder::new().literal("{").value(USER).literal("}:wallet");
    let wallet = world.survivor.client.versioned::<u64>(key);
    let version = wallet.create(&u64::MAX).await.unwrap();
    assert_eq!(world.top_up().await, None);
    world.sweep_after(ALERT_AGE).await;
    assert_eq!(take_alerts(), 1);
    wallet.remove(version).await.unwrap();
    world.sweep_after(PERIOD).await;
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn retry_after_keep_gets_its_receipt() {
    let world = World::new(&[]);
    assert_eq!(world.top_up().await, Some(CHARGED));
    pass(KEEP + PERIOD).await;
    world.books().search_hangs = true;
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn retry_of_a_decline_after_keep_is_declined() {
    let world = World::new(&[]);
    world.books().declines = true;
    assert_eq!(world.top_up().await, Some(Outcome::Declined));
    world.books().declines = false;
    pass(KEEP + PERIOD).await;
    assert_eq!((world.top_up().await, take_alerts()), (Some(Outcome::Declined), 0));
    assert!(!world.is_listed().await);
    assert_eq!(world.accounts().await, (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn users_with_one_id_are_kept_apart() {
    // The first sweep repeats the charges, and the second can only ask for them.
    for delay in [PERIOD, KEY_LIFE] {
        let world = World::new(&[Trouble::LostReply; 3]);
        let payments = [("a:b", "c", 100), ("a", "b:c", 200), ("b", "c", 400)];
        for (user, id, cents) in payments {
            world.victim.top_up(terms(user, id, cents, "visa")).await.unwrap_err();
        }
        world.sweep_after(delay).await;
        for (user, _, cents) in payments {
            assert_eq!(world.balance(user).await, cents, "{user}");
        }
        assert_eq!(world.books().amounts(), [100, 200, 400]);
    }
}

#[tokio::test(start_paused = true)]
async fn changed_retry_is_refused() {
    let world = World::new(&[Trouble::LostReply]);
    assert_eq!(world.top_up().await, None);
    for (cents, card) in [(1, "visa"), (500, "other")] {
        let error = world.victim.top_up(terms(USER, ID, cents, card)).await.unwrap_err();
        assert!(error.is::<RequestChanged>(), "{error}");
    }
    world.assert_recovers().await;
}

#[tokio::test(start_paused = true)]
async fn id_that_fits_no_key_is_refused_before_the_charge() {
    let world = World::new(&[]);
    for id in [String::new(), ":".repeat(13_108)] {
        let error = world.survivor.top_up(terms(USER, &id, 500, "visa")).await.unwrap_err();
        assert!(error.is::<Invalid>(), "{error}");
    }
    world.survivor.top_up(terms(USER, &":".repeat(255), 500, "visa")).await.unwrap();
    assert_eq!(world.accounts().await, (vec![500], 500));
}

#[tokio::test(start_paused = true)]
async fn request_of_a_later_version_is_left_to_that_version() {
    let world = World::new(&[Trouble::TooManyRequests]);
    assert_eq!(world.top_up().await, None);
    let key = KeyBuilder::new().literal("request:").value(USER).literal(":").value(ID);
    let stored = world.survivor.client.versioned::<String>(key).text();
    let request = stored.read().await.unwrap().unwrap().value;
    let request = request.replace(r#""card""#, r#""currency":"JPY","card""#);
    stored.overwrite(&request).await.unwrap();
    world.sweep_after(PERIOD).await;
    assert_eq!(world.accounts().await, (vec![], 0));
    assert_eq!(stored.read().await.unwrap().unwrap().value, request);
    assert!(world.is_listed().await);
}

#[tokio::test(start_paused = true)]
async fn second_capture_is_credited_in_any_order_of_webhooks() {
    let world = World::new(&[]);
    world.books().shortfall = 200;
    assert_eq!(world.top_up().await, Some(Outcome::Charged { cents: 300 }));
    for cents in [500, 300, 500] {
        world.victim.webhook(USER, ID, Outcome::Charged { cents }).await.unwrap();
        assert_eq!((world.top_up().await, world.balance(USER).await), (Some(CHARGED), 500));
    }
}

#[tokio::test(start_paused = true)]
async fn statement_counts_although_the_search_shows_less() {
    let world = World::new(&[]);
    world.books().shortfall = 200;
    assert_eq!(world.top_up().await, Some(Outcome::Charged { cents: 300 }));
    assert!(take_errors().contains("a charge differs from its request"));
    pass(KEY_LIFE).await;
    assert_eq!(world.survivor.close_manually(USER, ID, CHARGED).await.unwrap(), CHARGED);
    assert_eq!(world.balance(USER).await, 500);
}

#[tokio::test(start_paused = true)]
async fn webhooks_beside_a_rerun_credit_once() {
    let world = World::new(&[Trouble::LostReply]);
    assert_eq!(world.top_up().await, None);
    world.store.inject(Fault::slow(HOP).always());
    let (one, other, rerun) = tokio::join!(
        world.victim.webhook(USER, ID, CHARGED),
        world.survivor.webhook(USER, ID, CHARGED),
        world.top_up()
    );
    one.and(other).unwrap();
    assert_eq!(rerun, Some(CHARGED));
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn one_instance_sweeps_in_each_period() {
    let world = World::new(&[Trouble::ServerError { has_charged: false }]);
    assert_eq!(world.top_up().await, None);
    for sweeps in 1..=2 {
        world.sweep_after(PERIOD).await;
        pass(secs(60)).await;
        let other = world.victim.clone();
        tokio::spawn(async move { other.sweep().await }).await.unwrap().unwrap();
        assert_eq!(world.books().searches, sweeps);
    }
}

#[cfg(feature = "large")]
#[tokio::test(start_paused = true)]
async fn kill_at_any_moment_is_made_good() {
    let mut has_hit_the_gap = false;
    for hops in 0.. {
        let world = World::new(&[]);
        let Some(call) = world.begin(hops).await else { break };
        world.kill(call).await;
        has_hit_the_gap |= world.accounts().await == (vec![500], 0);
        world.assert_recovers().await;
    }
    assert!(has_hit_the_gap);
}

#[cfg(feature = "large")]
#[tokio::test(start_paused = true)]
async fn pause_at_any_moment_is_made_good() {
    let mut charges_at_the_pause = Vec::new();
    for hops in 0.. {
        let world = World::new(&[]);
        let Some(call) = world.begin(hops).await else { break };
        let at_the_bank = world.freeze(call).await;
        let charges = world.books().amounts().len();
        world.sweep_after(PERIOD).await;
        world.top_up().await;
        world.store.heal();
        if let Some(call) = at_the_bank {
            charges_at_the_pause.push(charges);
            world.sweep_after(MAX_AGE).await;
            assert_ne!(call.await.ok(), Some(Outcome::Declined));
        }
        world.assert_recovers().await;
    }
    charges_at_the_pause.dedup();
    assert_eq!(charges_at_the_pause, [0, 1], "it was paused before and after its charge");
}

#[tokio::test(start_paused = true)]
async fn hang_up_at_any_moment_needs_no_person() {
    for hops in 0.. {
        let world = World::new(&[]);
        let Some(call) = world.begin(hops).await else {
            assert!(hops > 8, "{hops}");
            break;
        };
        drop(call);
        world.assert_recovers().await;
    }
}

#[cfg(feature = "large")]
#[tokio::test(start_paused = true)]
async fn confirmed_failover_at_any_moment_loses_no_charge() {
    // The recipe must not depend on `confirm_writes`.
    let settings: [fn(_) -> _; 2] =
        [|it| it, |it: tairlock::ClientBuilder| it.confirm_writes(false)];
    for (is_killed, options) in settings.into_iter().flat_map(|it| [(false, it), (true, it)]) {
        for hops in 0.. {
            let world = World::with(options);
            let call = world.begin(hops).await;
            world.store.fail_over();
            let Some(call) = call else {
                assert!(hops > 8, "{hops}");
                world.assert_paid_once().await;
                break;
            };
            if is_killed {
                world.kill(call).await;
            } else {
                assert_ne!(call.await.ok(), Some(Outcome::Declined));
            }
            world.assert_recovers().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn unconfirmed_failover_loses_a_charge() {
    let world = World::with(|client| client.confirm(tairlock::Confirm::none()));
    assert_eq!(world.top_up().await, Some(CHARGED));
    world.store.fail_over();
    world.sweep_after(PERIOD).await;
    assert_eq!(world.accounts().await, (vec![500], 0));
}

#[tokio::test(start_paused = true)]
async fn unreadable_request_alerts_and_an_outage_does_not() {
    let world = World::new(&[Trouble::LostReply]);
    assert_eq!(world.top_up().await, None);
    world.store.inject(Fault::outage());
    world.victim.finish(USER, ID).await.unwrap_err();
    assert_eq!(take_alerts(), 0);

    world.store.heal();
    let key = KeyBuilder::new().literal("request:").value(USER).literal(":").value(ID);
    world.survivor.client.versioned::<u32>(key).overwrite(&0).await.unwrap();
    world.sweep_after(PERIOD).await;
    assert_eq!(take_alerts(), 1);
}

#[tokio::test(start_paused = true)]
async fn close_waits_for_a_late_booking_and_believes_the_provider() {
    let world = World::new(&[Trouble::BooksAfter(MAX_AGE * 2)]);
    assert_eq!(world.top_up().await, None);
    pass(MAX_AGE * 2 - PERIOD).await;
    let error = world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap_err();
    assert_eq!(error.to_string(), "a charge may still be booked; try again in 5 min");
    pass(secs(5 * 60)).await;
    assert_eq!(world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap(), CHARGED);
    world.assert_paid_once().await;
}

#[tokio::test(start_paused = true)]
async fn credited_payment_cannot_be_declined_after_keep() {
    let world = World::new(&[Trouble::BooksAfter(KEEP * 2)]);
    assert_eq!(world.top_up().await, None);
    for (time, stated) in [(KEY_LIFE, CHARGED), (KEEP + PERIOD, Outcome::Declined)] {
        pass(time).await;
        assert_eq!(world.survivor.close_manually(USER, ID, stated).await.unwrap(), CHARGED);
        world.assert_paid_once().await;
    }
}

#[tokio::test(start_paused = true)]
async fn webhook_or_close_replaces_a_decline_with_a_charge() {
    for has_webhook in [true, false] {
        let world = World::new(&[Trouble::BooksAfter(KEY_LIFE * 2)]);
        assert_eq!(world.top_up().await, None);
        pass(KEY_LIFE).await;
        assert_eq!(
            world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap(),
            Outcome::Declined
        );
        pass(KEY_LIFE).await;
        let (user, id) = world.books().metadata.clone();
        for _ in 0..2 {
            let outcome = if has_webhook {
                world.survivor.webhook(&user, &id, CHARGED).await
            } else {
                world.survivor.close_manually(USER, ID, Outcome::Declined).await
            };
            assert_eq!(outcome.unwrap(), CHARGED);
            world.assert_paid_once().await;
        }
    }
}

#[cfg(feature = "large")]
#[tokio::test(start_paused = true)]
async fn charge_of_an_instance_that_wakes_after_a_decline_is_credited() {
    for hops in 0.. {
        let world = World::new(&[]);
        let call = world.begin(hops).await.expect("it reaches the bank");
        let at_the_bank = world.freeze(call).await;
        pass(PERIOD).await;
        world.store.heal();
        let Some(call) = at_the_bank else { continue };
        super::clock::SystemTime::skip(MAX_AGE * 2);
        assert_eq!(
            world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap(),
            Outcome::Declined
        );
        assert_ne!(call.await.ok(), Some(Outcome::Declined));
        assert_eq!(
            world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap(),
            CHARGED
        );
        world.assert_paid_once().await;
        break;
    }
}

/// The store checks slots, as a cluster does.
#[tokio::test(start_paused = true)]
async fn payers_credit_another_account_under_its_hash_tag() {
    let world = World::new(&[]);
    let to = |wallet: &str, user| Terms { wallet: wallet.into(), ..terms(user, ID, 500, "visa") };
    for user in ["ada", "bob"] {
        assert_eq!(world.survivor.top_up(to("+15550100", user)).await.unwrap(), CHARGED);
        let changed = world.survivor.top_up(to("+15550199", user)).await.unwrap_err();
        assert!(changed.is::<RequestChanged>(), "{changed}");
    }
    assert_eq!(world.balance("+15550100").await, 1000);
}

#[tokio::test(start_paused = true)]
async fn alert_has_the_reference_and_the_call_that_has_failed() {
    let world = World::new(&[Trouble::BooksAfter(KEY_LIFE)]);
    world.books().search_hangs = true;
    assert_eq!(world.top_up().await, None);
    world.sweep_after(ALERT_AGE).await;
    let reference = world.survivor.requests.load(USER, ID).await.unwrap().reference;
    let alert = take_errors();
    assert!(alert.contains(&reference), "{alert}");
    assert!(alert.contains("cannot search for the charge: the call has not ended"), "{alert}");
    assert!(alert.contains("cannot charge the card: 409"), "{alert}");
}

#[tokio::test(start_paused = true)]
async fn webhook_of_a_final_failure_declines_without_a_person() {
    let world = World::new(&[Trouble::ServerError { has_charged: false }]);
    assert_eq!(world.top_up().await, None);
    world.victim.webhook(USER, ID, Outcome::Declined).await.unwrap();
    world.sweep_after(ALERT_AGE).await;
    assert!(!world.is_listed().await);
    assert_eq!((world.top_up().await, take_alerts()), (Some(Outcome::Declined), 0));
}

#[tokio::test(start_paused = true)]
async fn counter_of_the_alert_rules_is_zero_until_a_payment_is_overdue() {
    let overdue = super::overdue::Overdue::default();
    let _recorder = metrics::set_default_local_recorder(&overdue);
    let world = World::new(&[Trouble::ServerError { has_charged: false }]);
    assert_eq!((world.top_up().await, overdue.count()), (None, Some(0)));
    for (time, count) in [(PERIOD, 0), (ALERT_AGE, 1), (PERIOD, 2)] {
        world.sweep_after(time).await;
        assert_eq!(overdue.count(), Some(count));
    }
}

#[cfg_attr(feature = "large", test)]
fn payment_meets_the_ordinary_events() {
    meet_events(&[], async |fleet| {
        let charges = pay_all(fleet).await;
        let wallet = fleet.store.client().versioned::<u64>("{ada}:wallet");
        assert_eq!(wallet.read().await.unwrap().unwrap().value, charges);
    });
}
