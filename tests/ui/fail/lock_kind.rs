//! `mode` and `permits` make a lock another kind of lock.

use tairlock::{Error, distributed_lock};

#[distributed_lock(key = "a", mode = shared)]
async fn mode() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "a", permits = 0)]
async fn zero() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "a", permits = "3")]
async fn text() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "a", mode = read, permits = 3)]
async fn both() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(keys = ["a", "b"], mode = write)]
async fn mode_of_several() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(keys = ["a", "b"], permits = 3)]
fn permits_of_several() -> Result<(), tairlock_sync::Error> {
    Ok(())
}

#[distributed_lock(key = "a", semaphore = 3)]
async fn synonym() -> Result<(), Error> {
    Ok(())
}

#[distributed_lock(key = "a", adopt_permits = true)]
async fn adopts_without_permits() -> Result<(), Error> {
    Ok(())
}

fn main() {}
