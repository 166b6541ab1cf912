//! A service on axum, in which one request at a time works on an order, across all instances.
//!
//! ```sh
//! TAIRLOCK_URL=redis://127.0.0.1/ cargo run -p tairlock-axum --example axum_orders
//! curl -X POST 127.0.0.1:3000/orders/7/edit & curl -X POST 127.0.0.1:3000/orders/7/ship
//! ```
#![allow(clippy::print_stdout, reason = "an example prints what it does")]
#![allow(clippy::disallowed_methods, reason = "a sleep stands for the work")]

use std::{env, time::Duration};

use axum::extract::{Path, State};
use axum::{Router, routing::post};
use tairlock::{Client, KeyBuilder, distributed_lock, key};
use tairlock_axum::{InvalidLockKey, LockKey, LockRejection, Locked, RequestHead, TairlockLayer};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};
use tokio::{net::TcpListener, sync::oneshot};

/// A request waits 3 s for a busy order, and then gets 423.
#[distributed_lock(key = "lock:order:{id}", using = client)]
async fn edit(State(client): State<Client>, Path(id): Path<u64>) -> Result<String, LockRejection> {
    println!("editing order {id}");
    sleep(Duration::from_secs(1)).await;
    Ok(format!("order {id} is edited\n"))
}

/// The extractor takes the same lock. Its handler finishes even if the client hangs up.
async fn ship(order: Locked<Order>) -> String {
    println!("shipping order {}", order.0);
    sleep(Duration::from_secs(1)).await;
    format!("order {} is shipped\n", order.0)
}

struct Order(u64);

impl LockKey for Order {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        request.parse_param("id").map(Self)
    }

    fn key(&self) -> KeyBuilder {
        key!("lock:order:{self.0}")
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let client = Client::from_env().await?;
    let app = Router::new()
        .route("/orders/{id}/edit", post(edit))
        .route("/orders/{id}/ship", post(ship))
        .layer(TairlockLayer::new(client.clone()))
        .with_state(client.clone());

    let mut sigterm = signal(SignalKind::terminate())?;
    let listener = TcpListener::bind(env::var("LISTEN").unwrap_or("127.0.0.1:3000".into())).await?;
    println!("listening on {}", listener.local_addr()?);
    let (stop, stopped) = oneshot::channel::<()>();
    let server = axum::serve(listener, app).with_graceful_shutdown(async { _ = stopped.await });
    let server = tokio::spawn(server.into_future());

    tokio::select! {
        _ = sigterm.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    drop(stop);
    _ = timeout(Duration::from_secs(10), server).await;
    // axum does not wait for a handler whose client has hung up.
    anyhow::ensure!(client.shutdown(Duration::from_secs(15)).await, "some work did not finish");
    Ok(())
}
