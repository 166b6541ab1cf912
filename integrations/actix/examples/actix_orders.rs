//! A service on actix-web, in which one request at a time works on an order, across all instances.
//!
//! ```sh
//! TAIRLOCK_URL=redis://127.0.0.1/ cargo run -p tairlock-actix --example actix_orders
//! curl -X POST 127.0.0.1:3000/orders/7/edit & curl -X POST 127.0.0.1:3000/orders/7/ship
//! ```
#![allow(clippy::print_stdout, reason = "an example prints what it does")]
#![allow(clippy::disallowed_methods, reason = "a sleep stands for the work")]

use std::{env, time::Duration};

use actix_web::rt::signal::unix::{SignalKind, signal};
use actix_web::rt::{self, time::sleep};
use actix_web::web::{Data, Path};
use actix_web::{App, HttpServer, post};
use tairlock::{Client, KeyBuilder, distributed_lock, key};
use tairlock_actix::{
    InvalidLockKey, LockKey, LockRejection, Locked, RequestHead, TairlockMiddleware,
};

/// A request waits 3 s for a busy order, and then gets 423.
#[post("/orders/{id}/edit")]
#[distributed_lock(key = "lock:order:{id}", using = client)]
async fn edit(client: Data<Client>, id: Path<u64>) -> Result<String, LockRejection> {
    println!("editing order {id}");
    sleep(Duration::from_secs(1)).await;
    Ok(format!("order {id} is edited\n"))
}

/// The extractor takes the same lock. Its handler finishes even if the client hangs up.
#[post("/orders/{id}/ship")]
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

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    // All workers share this client.
    let client = Client::from_env().await?;
    let data = Data::new(client.clone());
    let app = move || {
        let locks = TairlockMiddleware::new(Client::clone(&data));
        App::new().app_data(data.clone()).wrap(locks).service(edit).service(ship)
    };

    let mut sigterm = signal(SignalKind::terminate())?;
    let server = HttpServer::new(app).disable_signals().shutdown_timeout(5);
    let server = server.bind(env::var("LISTEN").unwrap_or("127.0.0.1:3000".into()))?;
    println!("listening on {}", server.addrs()[0]);
    let server = server.run();
    let handle = server.handle();
    rt::spawn(server); // In `select!`, the signal would drop the server and its work.

    tokio::select! {
        _ = sigterm.recv() => {}
        _ = rt::signal::ctrl_c() => {}
    }
    // The server stops last, because its workers drop their tasks when they end.
    let is_clean = client.shutdown(Duration::from_secs(15)).await;
    handle.stop(true).await;
    anyhow::ensure!(is_clean, "some work did not finish");
    Ok(())
}
