//! A shop with `rerun_unknown_after` loses an instance with 200 payments in flight, and recovers by itself.
//!
//! Time is virtual, so the drill has realistic limits, and no busy machine exceeds them.

mod bank;
mod payment;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::Path,
    http::{Request, StatusCode},
    response::IntoResponse as _,
    routing::post,
};
use tairlock::{
    Error, OnceStatus,
    testing::{Fault, TestStore},
};
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection, idempotency::RequestStatus};
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use self::bank::{Receipt, Shop, ShopError, pass};

/// The payments of the instance that dies. Those after them time out on one that lives.
const IN_FLIGHT: u64 = 200;
const ORDERS: u64 = IN_FLIGHT + 20;

const MINUTE: Duration = Duration::from_secs(60);
const AGE: Duration = Duration::from_secs(600);

/// The numbers of orders for which something is wrong in the end.
#[derive(Debug, Default, PartialEq)]
struct Damage {
    charged_twice: u64,
    unknown: u64,
    /// The record says the opposite of the bank's books, or of the warehouse's.
    misrecorded: u64,
    /// The customer has kept trying, and has no receipt.
    unserved: usize,
}

fn routes(shop: &Shop, has_layer: bool) -> Router {
    let idempotency = Idempotency::new(shop.client.clone()).rerun_unknown_after(shop.settle_after);
    let shop = shop.clone();
    let pay = async move |Path(id): Path<u64>| match shop.pay(id, 1200, "visa".to_owned()).await {
        Ok(_) => StatusCode::OK.into_response(),
        // The customer tries again under the same key, so the layer must not store this.
        Err(ShopError::Declined | ShopError::BankTimeout | ShopError::Warehouse) => {
            StatusCode::BAD_GATEWAY.into_response()
        }
        Err(ShopError::Tairlock(error)) => LockRejection::from(error).into_response(),
    };
    let routes = Router::new().route("/{id}", post(pay));
    let layer = IdempotencyLayer::new(idempotency).scope(|_| Some("checkout/ada".to_owned()));
    if has_layer { routes.layer(layer) } else { routes }
}

async fn check_out(instance: Router, id: u64) -> bool {
    let request = Request::post(format!("/{id}")).header("idempotency-key", id);
    let response = instance.oneshot(request.body(Body::empty()).expect("a request")).await;
    response.expect("a response").status() == StatusCode::OK
}

async fn sweep_requests(idempotency: &Idempotency, age: Duration) -> Result<(), Error> {
    let mut requests = idempotency.unknown_requests().older_than(age);
    while let Some(page) = requests.next_page().await? {
        for request in page {
            // This handler pays under `#[run_once]`, so it is safe to repeat.
            if request.scope().is_some_and(|scope| scope.starts_with("checkout/")) {
                request.forget().await?;
            }
        }
    }
    Ok(())
}

async fn drill(settle_after: Duration, has_layer: bool, sweeps: usize) -> Damage {
    let (store, bank) = (TestStore::with_tokio_time(), Arc::default());
    let shops = [("doomed", 0), ("near", 10), ("far", 700)].map(|(machine, millis)| Shop {
        client: store.machine(machine),
        settle_after,
        bank: Arc::clone(&bank),
        latency: Duration::from_millis(millis),
    });
    let instances = shops.each_ref().map(|shop| routes(shop, has_layer));
    for id in 0..ORDERS {
        tokio::spawn(check_out(instances[usize::from(id >= IN_FLIGHT)].clone(), id));
    }
    pass(Duration::from_secs(1)).await;
    assert_eq!(shops[0].bank.lock().unwrap().len() as u64, ORDERS, "all have reached the bank");
    // Neither the server nor the bank hears of this instance again.
    store.inject(Fault::outage().from_machine("doomed"));

    let mut sweepers = JoinSet::<()>::new();
    for shop in shops.clone().into_iter().skip(1).take(sweeps) {
        sweepers.spawn(async move {
            loop {
                pass(2 * MINUTE).await;
                shop.sweep().await.expect("the store answers");
                let swept =
                    sweep_requests(&Idempotency::new(shop.client.clone()), settle_after).await;
                assert!(swept.as_ref().err().is_none_or(Error::is_busy), "{swept:?}");
            }
        });
    }
    // Every other customer never returns.
    let mut customers = JoinSet::new();
    for id in (0..ORDERS).step_by(2) {
        let instances = instances.clone();
        customers.spawn(async move {
            pass(MINUTE + Duration::from_millis(id * 400)).await;
            // An order fails three times at most, and each failure can block it for one age.
            for instance in [1, 2].repeat(4) {
                if check_out(instances[instance].clone(), id).await {
                    return true;
                }
                pass(AGE / 2 + MINUTE / 2).await;
            }
            false
        });
    }
    pass(40 * MINUTE).await;
    assert!(sweepers.try_join_next().is_none(), "a sweep has panicked");
    let unserved = customers.join_all().await.into_iter().filter(|is_served| !is_served).count();
    Damage { unserved, ..audit(&shops[1]).await }
}

/// Compares the records with the bank's books. It does not rely on the listing.
async fn audit(shop: &Shop) -> Damage {
    let (mut damage, requests) = (Damage::default(), Idempotency::new(shop.client.clone()));
    for id in 0..ORDERS {
        let (charges, is_fulfilled) =
            shop.with_account(id, |account| (account.charges.len(), account.is_fulfilled));
        let payment = shop.client.once::<Receipt>(format!("payment:{id}")).status().await;
        let request = requests.status(Some("checkout/ada"), &id.to_string()).await;
        damage.charged_twice += u64::from(charges > 1);
        match (payment.expect("a status"), request.expect("a status")) {
            (OnceStatus::Unknown { .. }, _) | (_, RequestStatus::Unknown { .. }) => {
                damage.unknown += 1
            }
            (OnceStatus::Done { result, .. }, _)
                if result.0 == id && charges > 0 && is_fulfilled => {}
            (OnceStatus::Missing, RequestStatus::Missing) if charges == 0 && !is_fulfilled => {}
            _ => damage.misrecorded += 1,
        }
    }
    damage
}

#[tokio::test(start_paused = true)]
async fn shop_heals_itself() {
    assert_eq!(drill(AGE, false, 1).await, Damage::default());
}

#[tokio::test(start_paused = true)]
async fn shop_heals_itself_under_the_layer_with_two_sweeps() {
    assert_eq!(drill(AGE, true, 2).await, Damage::default());
}

#[tokio::test(start_paused = true)]
async fn shop_without_a_sweep_serves_the_customers_who_return() {
    assert_eq!(drill(AGE, true, 0).await, Damage { unknown: ORDERS / 2, ..Damage::default() });
}

#[tokio::test(start_paused = true)]
async fn shop_with_the_age_zero_charges_twice() {
    assert_ne!(drill(Duration::ZERO, false, 1).await.charged_twice, 0);
}
