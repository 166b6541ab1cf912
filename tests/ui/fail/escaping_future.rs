//! Futures that would run without the lock. `bodies.rs` has the similar functions that compile.
#![allow(warnings)]

use futures_util::future::{BoxFuture, Either, FutureExt};
use tairlock::{Error, distributed_lock, optimistic_retry, run_once};

type Done = Result<(), Error>;
type Later = BoxFuture<'static, Done>;
type Named = Either<Later, Later>;
type AppResult<T> = Result<T, Error>;
type Maybe<T> = Option<T>;

async fn work() -> Done { Ok(()) }
fn count() {}

#[distributed_lock(key = "a")]
fn early_returns(kind: u8) -> Later {
    match kind {
        0 => return Box::pin(work()),
        1 => return work().boxed(),
        2 => return Box::pin(async { work().await }),
        3 => return Box::pin(async { Ok(count()) }),
        4 => return Box::pin(async { count(); Ok(()) }),
        5 => return Box::pin(async { Err(work().await.unwrap_err()) }),
        _ => {}
    }
    Box::pin(async { Ok(()) })
}

#[run_once(key = "a", keep = "24h", on_error = retry)]
fn before_run(is_early: bool) -> BoxFuture<'static, Done> {
    if is_early { return Box::pin(work()); }
    Box::pin(async { Ok(()) })
}

#[optimistic_retry]
fn before_retry(is_early: bool) -> BoxFuture<'static, Done> {
    if is_early { return Box::pin(work()); }
    Box::pin(async { Ok(()) })
}

#[distributed_lock(key = "a")]
fn named() -> Result<Named, Error> { panic!() }

#[distributed_lock(key = "a")]
async fn named_behind_an_alias() -> AppResult<Named> { panic!() }

#[distributed_lock(key = "a", or_else = |_| None)]
async fn optional() -> Maybe<Named> { panic!() }

#[distributed_lock(key = "a")]
async fn among_others() -> Result<(impl Copy, Vec<Option<Named>>), Error> { Ok((1, Vec::new())) }

#[distributed_lock(key = "a")]
async fn opaque() -> Result<impl Future, Error> { Ok(work()) }

#[distributed_lock(key = "a")]
fn from_a_block() -> impl Future<Output = Result<Later, Error>> { async { Ok(work().boxed()) } }

fn main() {}
