//! The HTTP handlers. A real service authenticates every route, and takes `user` from the login.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router, http::StatusCode};
use metrics_exporter_prometheus::PrometheusHandle;
use serde::Deserialize;
use tairlock::Error;

use super::{
    recovery::Recovery,
    requests::{Invalid, Outcome, Request, RequestChanged, Terms},
    wallets::Wallets,
};

pub(crate) fn routes(wallets: Wallets, metrics: PrometheusHandle) -> Router {
    Router::new()
        .route("/topups", post(top_up))
        .route("/webhook", post(webhook))
        .route("/close", post(close))
        .route("/wallets/{wallet}", get(balance))
        .route("/ready", get(ready))
        .route("/metrics", get(async move || metrics.render()))
        .with_state(wallets)
}

type Rejection = (StatusCode, String);

fn reject(error: impl Into<anyhow::Error>) -> Rejection {
    let error = error.into();
    if error.is::<RequestChanged>() {
        (StatusCode::CONFLICT, error.to_string())
    } else if error.is::<Invalid>() {
        (StatusCode::BAD_REQUEST, error.to_string())
    } else {
        tracing::warn!("the request must be repeated: {error:#}");
        (StatusCode::SERVICE_UNAVAILABLE, "repeat this request later".to_owned())
    }
}

/// The fields that a customer may choose. Unlike `Terms`, this type is never stored.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TopUp {
    user: String,
    id: String,
    wallet: String,
    cents: u64,
    card: String,
}

async fn top_up(
    State(wallets): State<Wallets>,
    Json(TopUp { user, id, wallet, cents, card }): Json<TopUp>,
) -> Result<(StatusCode, Json<Outcome>), Rejection> {
    let terms = Terms { user, id, wallet, cents, card };
    let outcome = wallets.top_up(terms).await.map_err(reject)?;
    let status = match outcome {
        Outcome::Charged { .. } => StatusCode::OK,
        _ => StatusCode::PAYMENT_REQUIRED,
    };
    Ok((status, Json(outcome)))
}

/// A final state of a payment, from the provider or from an operator.
#[derive(Deserialize)]
struct Notice {
    user: String,
    id: String,
    outcome: Outcome,
}

async fn find(wallets: &Wallets, user: &str, id: &str) -> Result<Request, Rejection> {
    match wallets.requests.load(user, id).await {
        Err(error) if matches!(error.downcast_ref(), Some(Error::NotFound { .. })) => {
            tracing::error!(user, id, "a notice names an unknown payment");
            Err((StatusCode::NOT_FOUND, "there is no such payment".to_owned()))
        }
        loaded => loaded.map_err(reject),
    }
}

/// A decline gets 200 too, because a provider repeats its webhook after any other status.
async fn webhook(
    State(wallets): State<Wallets>,
    Json(Notice { user, id, outcome }): Json<Notice>,
) -> Result<Json<Outcome>, Rejection> {
    let request = find(&wallets, &user, &id).await?;
    wallets.fulfil(&request, outcome).await.map(Json).map_err(reject)
}

/// Unlike a customer, an operator gets the reason for a failure.
async fn close(
    State(wallets): State<Wallets>,
    Json(Notice { user, id, outcome }): Json<Notice>,
) -> Result<Json<Outcome>, Rejection> {
    find(&wallets, &user, &id).await?;
    let closed = Recovery { wallets }.close_manually(&user, &id, outcome).await;
    closed.map(Json).map_err(|error| (StatusCode::CONFLICT, format!("{error:#}")))
}

async fn balance(
    State(wallets): State<Wallets>,
    Path(wallet): Path<String>,
) -> Result<Json<u64>, Rejection> {
    wallets.balance(&wallet).await.map(Json).map_err(reject)
}

async fn ready(State(wallets): State<Wallets>) -> Result<(), Rejection> {
    wallets.client.check_health(Duration::from_secs(2)).await.map_err(reject)
}
