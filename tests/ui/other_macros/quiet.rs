//! The ways out that the messages name, and similar functions that work. None gets a warning.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use async_graphql::{EmptyMutation, EmptySubscription, Object, Schema, value};
use cached::macros::cached;
use tairlock::{Client, Error, distributed_lock, run_once};

#[distributed_lock(key = "rate:{id}")]
#[cached]
async fn rate(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[run_once(key = "report:{id}", keep = "24h", on_error = retry)]
#[cached]
async fn report(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[cached]
#[distributed_lock(key = "shared:{id}", reentrant = true)]
async fn shared(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[cached]
async fn cached_outside(id: u64) -> u64 {
    load_no_cache(id).await.unwrap_or_default()
}

#[distributed_lock(key = "load:{id}")]
async fn load_no_cache(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[async_trait::async_trait]
trait Shipping {
    async fn ship(&self, id: u64) -> Result<u64, Error>;
}

#[async_trait::async_trait]
impl Shipping for Api {
    #[distributed_lock(key = "order:{id}")]
    #[fastrace::trace]
    async fn ship(&self, id: u64) -> Result<u64, Error> {
        Ok(id)
    }
}

type AppResult<T> = Result<T, Error>;
type PagedResult<T> = Vec<T>;

/// Its first call fails.
#[run_once(key = "charge", keep = "24h", on_error = retry)]
async fn charge() -> AppResult<u64> {
    static IS_UP: AtomicBool = AtomicBool::new(false);
    if IS_UP.swap(true, SeqCst) { Ok(7) } else { Err(Error::Closed) }
}

struct Api;

#[Object]
impl Api {
    async fn charge(&self) -> AppResult<u64> {
        charge().await
    }

    #[run_once(key = "plain", keep = "24h", on_error = retry, on_cancel = drop)]
    async fn plain(&self) -> Result<u64, Error> {
        Ok(7)
    }

    #[run_once(key = "page", keep = "24h", on_error = retry, on_cancel = drop)]
    async fn page(&self) -> PagedResult<u64> {
        vec![7]
    }

    #[run_once(key = "nested", keep = "24h", on_error = retry, on_cancel = drop)]
    async fn nested(&self) -> async_graphql::Result<Result<u64, String>> {
        Ok(Ok(7))
    }

    #[distributed_lock(key = "locked")]
    async fn locked(&self) -> AppResult<u64> {
        Ok(7)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    tairlock::set_default(Client::in_memory())?;
    assert_eq!([rate(7).await?, report(7).await?, shared(7).await?], [7; 3]);
    assert_eq!([cached_outside(7).await, load_no_cache(7).await?, Api.ship(7).await?], [7; 3]);

    let schema = Schema::new(Api, EmptyMutation, EmptySubscription);
    assert!(schema.execute("{ charge }").await.is_err());
    let data = schema.execute("{ charge plain page nested locked }").await.data;
    assert_eq!(data, value!({ "charge": 7, "plain": 7, "page": [7], "nested": 7, "locked": 7 }));
    Ok(())
}
