use tairlock::{Error, optimistic_retry, run_once};

#[run_once]
async fn without_key() -> Result<(), Error> {
    Ok(())
}

#[run_once("invoice")]
async fn without_name() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", keep = 0, attempt = "attempt")]
async fn bad_values() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", attempt = id, keep = "24h")]
async fn name_of_an_argument(id: u64) -> Result<u64, Error> {
    Ok(id)
}

#[run_once(key = "a", keep = "24h", on_error = retry)]
#[run_once(key = "b", keep = "24h", on_error = retry)]
async fn twice() -> Result<(), Error> {
    Ok(())
}

#[optimistic_retry]
#[run_once(key = "k", keep = "24h", on_error = retry)]
async fn below_a_retry() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", rerun_unknown_after = -1, keep = "24h")]
async fn negative_age() -> Result<(), Error> {
    Ok(())
}

fn main() {}
