//! The words of each warning. `bodies.rs` shows where each one is due.
#![deny(deprecated)]
#![allow(dead_code)]

use std::pin::Pin;

use tairlock::{Error, distributed_lock};
use tracing::{Span, instrument};

type Done = Result<(), Error>;

#[distributed_lock(key = "a")]
fn early_return(is_early: bool) -> Pin<Box<dyn Future<Output = Done>>> {
    if is_early {
        return Box::pin(async { Ok(()) });
    }
    Box::pin(async { Ok(()) })
}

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
