//! Functions that another crate's macro breaks.

use async_graphql::Object;
use tairlock::run_once;

type AppResult<T> = Result<T, String>;
type Charged = AppResult<u64>;

pub struct Api;

#[Object]
impl Api {
    #[run_once(key = "charge:{id}", keep = "24h", on_error = retry, on_cancel = drop)]
    async fn charge(&self, id: u64) -> AppResult<u64> {
        Ok(id)
    }

    #[run_once(key = "refund:{id}", keep = "24h", on_error = retry, on_cancel = drop)]
    async fn refund(&self, id: u64) -> Charged {
        Ok(id)
    }
}
