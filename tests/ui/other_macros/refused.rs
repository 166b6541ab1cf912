//! A method whose body another attribute has hidden, and functions that `#[cached]` doubles.

use cached::macros::cached;
use tairlock::{Error, distributed_lock, run_once};

#[async_trait::async_trait]
pub trait Shipping {
    async fn ship(&self, id: u64) -> Result<u64, Error>;
}

#[async_trait::async_trait]
impl Shipping for () {
    #[fastrace::trace]
    #[distributed_lock(key = "order:{id}")]
    async fn ship(&self, id: u64) -> Result<u64, Error> {
        Ok(id)
    }
}

#[cached]
#[distributed_lock(key = "rate:{id}")]
pub async fn rate(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[cached]
#[distributed_lock(key = "fee:{id}", or_else = |_| 0)]
pub fn fee(id: u64) -> u64 {
    id
}

#[cached]
#[run_once(key = "report:{id}", keep = "24h", on_error = retry)]
pub async fn report(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[cached]
#[distributed_lock(key = "sometimes:{id}", when = id == 0)]
pub async fn sometimes(id: u64) -> Result<u64, Error> {
    Ok(id)
}
