//! The calls of the table in async code, with the `sleep` of the parent module.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use tairlock as api;
use tairlock_tower::{Idempotency, IdempotencyLayer};
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::{sleep, table};

macro_rules! done {
    ($call:expr) => {
        $call.await
    };
}

macro_rules! body {
    ($body:block) => {
        async $body
    };
}

#[path = "calls.rs"]
pub(crate) mod calls;

async fn request(client: &api::Client, number: u32, wait: Duration) -> Result<()> {
    let wallet = client.versioned::<i64>(format!("wallet:{number}")).default(0);
    let handler = service_fn(move |_: Request<Full<Bytes>>| {
        let wallet = wallet.clone();
        async move {
            sleep(table::ms(500)).await;
            let balance = wallet.update(calls::add).await?;
            Ok::<_, api::Error>(Response::new(Full::<Bytes>::from(balance.to_string())))
        }
    });
    let layer = IdempotencyLayer::new(Idempotency::new(client.clone()).wait(wait)).global_scope();
    let request = Request::post("/").header("idempotency-key", number).body(Full::default())?;
    let response = layer.layer(handler).oneshot(request).await?;
    let body = response.into_body().collect().await?.to_bytes();
    ensure!(body == "1", "the response was {body:?}");
    Ok(())
}
