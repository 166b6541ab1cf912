//! Tests of the warning about a redirect that the idempotency layer stores.

use axum::{
    Extension, Router,
    body::Body,
    extract::{Path, Request},
    http::StatusCode,
    routing::post,
};
use tairlock_axum::{Idempotency, IdempotencyLayer, RequestOutcome};
use tower::ServiceExt as _;

use crate::recorder;

#[tokio::test]
async fn stored_redirect_is_replayed_and_logged_unless_it_states_its_outcome() {
    recorder::listen();
    let status = async |Path(status): Path<u16>| StatusCode::from_u16(status).expect("a status");
    let stated = async || (StatusCode::TEMPORARY_REDIRECT, Extension(RequestOutcome::Completed));
    let layer =
        IdempotencyLayer::new(Idempotency::new(tairlock::Client::in_memory())).global_scope();
    let app = Router::new().route("/{status}", post(status)).route("/stated", post(stated));
    let app = app.layer(layer);
    for path in ["/303", "/307", "/308", "/stated"] {
        for is_replayed in [false, true] {
            let request = Request::post(path).header("idempotency-key", path).body(Body::empty());
            let response = app.clone().oneshot(request.expect("a request")).await.unwrap();
            assert_eq!(response.headers().contains_key("idempotency-replayed"), is_replayed);
        }
    }
    let store = recorder::store();
    let warnings = store.events.iter().filter(|event| {
        event.fields.get("message").is_some_and(|text| text.starts_with("a redirect was stored"))
    });
    let warnings: Vec<_> = warnings.map(|event| (event.level, &*event.fields["status"])).collect();
    assert_eq!(warnings, ["307", "308"].map(|status| (tracing::Level::WARN, status)));
}
