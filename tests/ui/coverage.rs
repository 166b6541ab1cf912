//! Each line with the comment `untested` needs a coverage counter of its own.
//!
//! The methods are generic, so that rustc generates no code, and needs none of the dependencies.

use tairlock::{distributed_lock, optimistic_retry, run_once};

type Count = Result<u8, tairlock::Error>;

#[derive(Clone)]
pub struct Service<T>(T);

impl<T> Service<T> {
    #[distributed_lock(key = "lock")]
    pub async fn lock(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[distributed_lock(key = "lock")]
    pub fn lock_blocking(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[run_once(key = "run", keep = "24h", on_error = retry)]
    pub async fn once(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[run_once(key = "run", keep = "24h", on_error = retry)]
    pub fn once_blocking(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[optimistic_retry(key = "value", default = 0)]
    pub async fn update(#[value] _value: &mut u8, n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[optimistic_retry(key = "value", default = 0)]
    pub fn update_blocking(#[value] _value: &mut u8, n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[optimistic_retry]
    pub async fn retry(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[optimistic_retry]
    pub fn retry_blocking(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }

    #[run_once(key = "run", keep = "24h", on_error = retry, on_cancel = finish)]
    #[distributed_lock(key = "lock")]
    #[optimistic_retry(key = "value", default = 0)]
    pub async fn stacked(#[value] _value: &mut u8, n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }
}

impl<T: Clone + Send + Sync + 'static> Service<T> {
    fn note(&self) {}

    #[distributed_lock(key = "lock", on_cancel = finish_on_clone)]
    pub async fn on_clone(&self, n: u8) -> Count {
        if n > 1 {
            self.note(); // untested
            return Ok(0);
        }
        Ok(n)
    }
}

#[async_trait::async_trait]
pub trait Boxed {
    #[distributed_lock(key = "lock", on_cancel = finish)]
    async fn boxed(n: u8) -> Count {
        if n > 1 {
            return Ok(0); // untested
        }
        Ok(n)
    }
}
