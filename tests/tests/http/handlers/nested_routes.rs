//! The middleware of `docs/guide/handlers.md`, on the paths for which a key function that parsed
//! the path itself took no lock.

use axum::{Router, middleware::from_extractor, routing::post};

fn routes(client: tairlock::Client) -> Router {
    let orders = Router::new()
        .route("/{id}", post(async || "edited"))
        .route("/{id}/pay", post(async || "paid"))
        .route_layer(from_extractor::<Locked<Order>>());
    Router::new().nest("/orders", orders).layer(TairlockLayer::new(client))
}

// The page has these from its previous example, or does not need them.
use futures_util::future::join_all;
use hyper::Request;
use tairlock_axum::{LockLayer, Locked, TairlockLayer};
use tower::ServiceExt as _;

use super::Order;

/// The mistake that the page warns of.
fn routes_that_parse_the_path(client: tairlock::Client) -> Router {
    let by_path = LockLayer::new(client, |request| {
        Some(format!("order:{}", request.uri.path().strip_prefix("/orders/")?))
    });
    let orders = Router::new().route("/{id}", post(async || "edited")).route_layer(by_path);
    Router::new().nest("/orders", orders)
}

#[tokio::test]
async fn request_for_a_locked_order_never_reaches_its_handler() {
    let client = tairlock::Client::in_memory();
    let _held = client.lock("order:7").ttl(tairlock_tests::HANG_TIMEOUT).acquire().await.unwrap();
    let app = &routes(client.clone()).nest("/v1", routes(client.clone()));
    let cases = [
        ("/orders/7", 423),
        ("/orders/07", 423),
        ("/orders/%37", 423),
        ("/orders/7/pay", 423),
        ("/v1/orders/7", 423),
        ("/orders/seven", 400),
        ("/orders/8", 200),
    ];
    let answers = cases.map(|(path, _)| async move {
        let request = Request::post(path).body(String::new()).unwrap();
        (path, app.clone().oneshot(request).await.unwrap().status().as_u16())
    });
    assert_eq!(join_all(answers).await, cases);

    let request = Request::post("/orders/7").body(String::new()).unwrap();
    assert_eq!(routes_that_parse_the_path(client).oneshot(request).await.unwrap().status(), 200);
}
