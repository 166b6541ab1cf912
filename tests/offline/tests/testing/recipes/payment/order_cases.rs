// The cases of an order that reserves items.

/// Returns the terms of an order of two mugs.
fn terms(user: &str, id: &str, cents: u64, card: &str) -> Terms {
    let [user, id, wallet, card, sku] = [user, id, user, card, "mug"].map(String::from);
    Terms { user, id, wallet, sku, quantity: 2, cents, card }
}

async fn set_price(world: &World, cents: u32) {
    world.survivor.client.versioned("price:mug").overwrite(&cents).await.unwrap();
}

async fn fill(world: &World, left: u32) {
    set_price(world, 250).await;
    world.survivor.client.versioned("{mug}:stock").overwrite(&left).await.unwrap();
}

/// Returns the number of mugs left, and that of the charges.
async fn left_and_charges(world: &World) -> (u32, usize) {
    let stock = world.survivor.client.versioned("{mug}:stock").read().await.unwrap();
    (stock.unwrap().value, world.books().amounts().len())
}

#[tokio::test(start_paused = true)]
async fn service_sets_the_price_whatever_the_customer_offers() {
    let world = World::new(&[]);
    fill(&world, 50).await;
    world.survivor.top_up(Terms { quantity: 40, ..terms(USER, ID, 1, "visa") }).await.unwrap();
    assert_eq!(world.books().amounts(), [40 * 250]);
}

#[tokio::test(start_paused = true)]
async fn retry_after_a_change_of_the_price_pays_the_first_price() {
    let world = World::new(&[Trouble::TooManyRequests]);
    fill(&world, 5).await;
    assert_eq!(world.top_up().await, None);
    set_price(&world, 300).await;
    let larger = world.victim.top_up(Terms { quantity: 3, ..terms(USER, ID, 0, "visa") }).await;
    assert!(larger.unwrap_err().is::<RequestChanged>());
    assert_eq!(world.top_up().await, Some(CHARGED));
    world.survivor.top_up(terms(USER, "next", 0, "visa")).await.unwrap();
    assert_eq!(world.books().amounts(), [500, 600]);

    // The receipt also outlives the item.
    let price = world.survivor.client.versioned::<u32>("price:mug");
    price.remove(price.read().await.unwrap().unwrap().version).await.unwrap();
    assert_eq!(world.top_up().await, Some(CHARGED));
}

#[tokio::test(start_paused = true)]
async fn order_of_nothing_or_of_an_unknown_item_is_refused() {
    let world = World::new(&[]);
    fill(&world, 5).await;
    for (sku, quantity) in [("mug".into(), 0), ("cup".into(), 1), ("m".repeat(70_000), 1)] {
        let order = Terms { sku, quantity, ..terms(USER, ID, 500, "visa") };
        let error = world.survivor.top_up(order).await.unwrap_err();
        assert!(error.is::<Invalid>(), "{error}");
    }
    assert_eq!(left_and_charges(&world).await, (5, 0));
    assert_eq!(world.top_up().await, Some(CHARGED), "no refused order is stored");
}

#[cfg(feature = "large")]
#[tokio::test(start_paused = true)]
async fn kill_or_hang_up_at_any_moment_leaves_no_item_reserved() {
    for (is_killed, declines) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut has_hit_the_gap = false;
        for hops in 0.. {
            let world = World::new(&[]);
            fill(&world, 5).await;
            world.books().declines = declines;
            let Some(call) = world.begin(hops).await else { break };
            if is_killed {
                world.kill(call).await;
            } else {
                drop(call);
            }
            has_hit_the_gap |= left_and_charges(&world).await == (3, 0);
            world.sweep_after(PERIOD).await;
            let swept = left_and_charges(&world).await;
            assert!(matches!(swept, (5, 0) | (3, 1)), "{hops}: {swept:?}");
            let end = if declines { (Outcome::Declined, (5, 0)) } else { (CHARGED, (3, 1)) };
            assert_eq!((world.top_up().await.unwrap(), left_and_charges(&world).await), end);
            assert_eq!(take_alerts(), 0);
        }
        assert!(has_hit_the_gap);
    }
}

/// This is the control.
#[tokio::test(start_paused = true)]
async fn reservation_before_the_run_is_found_by_nobody() {
    let world = World::new(&[]);
    fill(&world, 5).await;
    world.victim.reserve(&terms(USER, ID, 500, "visa"), "early").await.unwrap();
    world.sweep_after(ALERT_AGE).await;
    assert_eq!((left_and_charges(&world).await, take_alerts()), ((3, 0), 0));
}

#[tokio::test(start_paused = true)]
async fn refusal_holds_for_a_late_run_after_a_delivery() {
    let world = World::new(&[]);
    fill(&world, 1).await;
    assert_eq!(world.top_up().await, Some(Outcome::SoldOut));
    fill(&world, 2).await;
    let request = world.victim.requests.load(USER, ID).await.unwrap();
    let late = world.victim.reserve(&request.terms, &request.reference).await.unwrap();
    assert_eq!((late, left_and_charges(&world).await), (Some(Outcome::SoldOut), (2, 0)));
    assert_eq!(world.survivor.top_up(terms(USER, "next", 500, "visa")).await.unwrap(), CHARGED);
}

#[tokio::test(start_paused = true)]
async fn pending_order_alerts_until_a_person_returns_its_items() {
    let world = World::new(&[Trouble::BooksAfter(KEY_LIFE)]);
    fill(&world, 5).await;
    assert_eq!(world.top_up().await, None);
    world.sweep_after(MAX_AGE * 2).await;
    assert_eq!((left_and_charges(&world).await.0, take_alerts()), (3, 1));
    for _ in 0..2 {
        world.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap();
    }
    world.survivor.webhook(USER, ID, CHARGED).await.unwrap();
    assert!(take_errors().contains("a charge differs from its order"));
    assert_eq!(left_and_charges(&world).await.0, 5);
}

#[cfg_attr(feature = "large", test)]
fn order_meets_the_ordinary_events() {
    meet_events(LIMITS, async |fleet| {
        let stock = fleet.store.client().versioned::<u64>("{mug}:stock");
        stock.create(&1000).await.unwrap();
        fleet.store.client().versioned("price:mug").create(&1).await.unwrap();
        let charges = pay_all(fleet).await / 2; // Each order has two mugs of one cent.
        // A pending order keeps its items until a person closes it.
        let pending = u64::from(crate::recipes::ordinary::BAD_JOBS.contains(&fleet.event));
        assert_eq!(stock.read().await.unwrap().unwrap().value, 1000 - 2 * (charges + pending));
    });
}
