use tairlock::{Error, run_once};

#[run_once(key = "k", rerun_unknown = true)]
async fn without_keep() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", keep = "7d")]
async fn without_on_error() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", keep = "7d", rerun_unknown = false)]
async fn without_reruns() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", keep = "7d", on_error = fail)]
async fn other_word() -> Result<(), Error> {
    Ok(())
}

#[run_once(key = "k", keep = "7d", on_error = retry)]
async fn borrows(name: Option<&str>) -> Result<(), Error> {
    Ok(())
}

struct Till;

impl Till {
    #[tairlock::distributed_lock(key = "till")]
    #[run_once(key = "k", keep = "7d", on_error = retry)]
    async fn borrows_self(&self) -> Result<(), Error> {
        Ok(())
    }
}

#[run_once(key = "k", keep = "7d", on_error = retry)]
async fn is_not_send(count: std::rc::Rc<u8>) -> Result<u8, Error> {
    Ok(*count)
}

#[run_once(key = "notify:{order}", keep = "1h", on_error = retry)]
async fn notify<Channel: 'static>(order: u64) -> Result<(), tairlock::Error> {
    Ok(())
}

fn main() {}
