//! All errors of an attribute are reported together, without further errors about the function.

use tairlock::{Error, distributed_lock};

#[distributed_lock(key = "{a}{b}", ttl = 0, wiat = 1, renew, lease = a, crate = "tairlock")]
async fn several(a: u8, b: u8) -> Result<u8, Error> {
    Ok(a + b)
}

#[distributed_lock(ttl = "1x")]
#[distributed_lock(key = "")]
const fn stacked() -> u8 {
    5
}

const FIVE: u8 = stacked();

fn main() {
    let _ = several(1, FIVE);
}
