use tairlock::{Error, run_once};

#[run_once(key = "k", rerun_unknown = true)]
async fn without_keep() -> Result<(), Error> {
    Ok(())
}

fn main() {}
