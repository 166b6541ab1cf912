use tairlock::{Error, distributed_lock, optimistic_retry};

#[distributed_lock(key = "a", on_cancel = ignore)]
async fn unknown_value() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "a", on_cancel = finish)]
fn blocking() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "user:{name}", on_cancel = finish)]
async fn borrows(name: &str) -> Result<(), Error> {
    Ok(())
}

struct Shop;

impl Shop {
    #[distributed_lock(key = "a", on_cancel = finish)]
    async fn method(&self) -> Result<(), Error> {
        Ok(())
    }
}

#[optimistic_retry(key = "count", default = 0)]
#[distributed_lock(key = "a", on_cancel = finish)]
async fn attempt(#[value] count: &mut u32) -> Result<(), Error> {
    *count += 1;
    Ok(())
}

#[distributed_lock(key = "a", on_cancel = finish_on_clone)]
async fn no_method() -> Result<(), Error> {
    Ok(())
}

impl Shop {
    #[distributed_lock(key = "a", on_cancel = finish_on_clone)]
    async fn not_clone(&self) -> Result<(), Error> {
        Ok(())
    }

    #[distributed_lock(key = "a", on_cancel = finish)]
    async fn exclusive(&mut self) -> Result<(), Error> {
        Ok(())
    }
}

fn main() {}
