use tairlock::{Error, distributed_lock, run_once};

struct Receipt;

#[run_once(key = "k", keep = "24h", on_error = retry)]
async fn without_serde() -> Result<Receipt, Error> {
    Ok(Receipt)
}

#[run_once(key = "k", keep = "24h", on_error = retry)]
async fn without_result() {}

#[run_once(key = "k", keep = "24h", on_error = retry)]
async fn other_error() -> Result<(), u16> {
    Ok(())
}

#[run_once(key = "k", or_else = |_| 0, keep = "24h", on_error = retry)]
fn or_else_without_result() -> u32 {
    1
}

#[run_once(key = "k", keep = "24h", on_error = retry)]
#[distributed_lock(key = "lock", on_cancel = finish)]
async fn lock_finishes_alone() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "lock")]
#[run_once(key = "k", on_cancel = finish, keep = "24h", on_error = retry)]
async fn run_finishes_alone() -> Result<(), Error> {
    Ok(())
}

fn main() {}
