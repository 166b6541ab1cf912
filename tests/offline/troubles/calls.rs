//! The calls of the table, with the `sleep` of the parent module.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use tairlock::{Client, Confirm, Error, LockGuard, Values};
use tairlock_tower::{Idempotency, IdempotencyLayer};
use tower::{Layer as _, ServiceExt as _, service_fn};

use super::{
    sleep,
    table::{Work, ms},
};

/// Makes the call `number` of `work`. An error, a lost lease and a wrong result are all an `Err`.
pub(crate) async fn make(
    client: Client,
    work: Work,
    number: u32,
    wait: Duration,
) -> Result<(), String> {
    let end = call(&client, work, number, wait).await;
    end.map_err(|error| {
        error.downcast_ref::<Error>().map_or_else(|| error.to_string(), |it| format!("{it:?}"))
    })
}

async fn call(client: &Client, work: Work, number: u32, wait: Duration) -> Result<()> {
    let (own, shared) = (format!("{{{work:?}{number}}}"), format!("{work:?}{}", number / 2));
    let value = |key: &str| client.versioned::<i64>(key).default(0);
    match work {
        Work::Lock => hold(client.lock(own).wait(wait).acquire().await?, ms(0)).await?,
        Work::TryLock => {
            hold(client.lock(own).try_acquire().await?.context("busy")?, ms(0)).await?
        }
        // The second caller also waits for all round trips of the first.
        Work::BusyLock => {
            hold(client.lock(shared).wait(ms(10_000)).acquire().await?, ms(100)).await?
        }
        Work::Lease => hold(client.lock(own).wait(wait).acquire().await?, ms(11_000)).await?,
        Work::Permit => {
            let permit = client.semaphore(shared, 2).permits(1).wait(wait);
            hold(permit.acquire().await?, ms(300)).await?;
        }
        Work::Election => {
            let term = client.election(own).campaign().await?;
            sleep(ms(300)).await;
            ensure!(term.resign().await?.was_held(), "the term was lost");
        }
        Work::Update => {
            value(&own).create(&7).await?;
            value(&own).update(add).await?;
            let last = value(&own).update_option(|it| Ok::<_, Error>(it.take())).await?;
            ensure!(last == Some(8), "the value was {last:?}");
        }
        Work::ContendedUpdate => {
            let count = value(&shared).update(add).await?;
            ensure!(count <= 2, "an update was applied twice");
        }
        Work::HotUpdate => {
            value("hot").max_attempts(5).confirm(Confirm::replicas(1)).update(add).await?;
        }
        Work::Transfer => {
            let both = Values::new((value(&format!("{own}:from")), value(&format!("{own}:to"))));
            let counts = both.update(|(from, to)| Ok::<_, Error>((add(from)?, add(to)?))).await?;
            ensure!(counts == (1, 1), "the values were {counts:?}");
        }
        Work::Run => {
            let run = client.once(&own).keep(Duration::from_secs(24 * 60 * 60)).wait(wait);
            let run = run.on_error(tairlock::OnError::Retry);
            let wallet = value(&format!("{own}:wallet"));
            let balance = run
                .run(|_| async {
                    sleep(ms(500)).await;
                    wallet.update(add).await
                })
                .await?;
            ensure!(balance == 1, "the balance was {balance}");
        }
        Work::Request => request(client, number, wait).await?,
    }
    Ok(())
}

async fn hold(guard: LockGuard, time: Duration) -> Result<()> {
    sleep(time).await;
    ensure!(guard.is_held(), "the lease was lost");
    let outcome = guard.release().await?;
    ensure!(outcome.was_held(), "the release found {outcome:?}");
    Ok(())
}

const fn add(count: &mut i64) -> Result<i64, Error> {
    *count += 1;
    Ok(*count)
}

async fn request(client: &Client, number: u32, wait: Duration) -> Result<()> {
    let wallet = client.versioned::<i64>(format!("wallet:{number}")).default(0);
    let handler = service_fn(move |_: Request<Full<Bytes>>| {
        let wallet = wallet.clone();
        async move {
            sleep(ms(500)).await;
            let balance = wallet.update(add).await?;
            Ok::<_, Error>(Response::new(Full::<Bytes>::from(balance.to_string())))
        }
    });
    let layer = IdempotencyLayer::new(Idempotency::new(client.clone()).wait(wait)).global_scope();
    let request = Request::post("/").header("idempotency-key", number).body(Full::default())?;
    let response = layer.layer(handler).oneshot(request).await?;
    let body = response.into_body().collect().await?.to_bytes();
    ensure!(body == "1", "the response was {body:?}");
    Ok(())
}
