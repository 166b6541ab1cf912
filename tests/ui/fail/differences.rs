//! The words of each warning. `bodies.rs` shows where each one is due.
#![deny(deprecated)]
#![allow(dead_code)]

use tairlock::{Error, distributed_lock};
use tracing::{Span, instrument};

type Done = Result<(), Error>;

#[distributed_lock(key = "a")]
#[instrument(fields(user))]
async fn own_span() -> Done {
    Span::current().record("user", 7);
    Ok(())
}

#[distributed_lock(key = "a")]
fn callers_span() -> Done {
    Span::current().record("user", 7);
    Ok(())
}

fn main() {}
