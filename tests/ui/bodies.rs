//! Bodies that compile in every edition. Exactly those with `expect(deprecated)` get a warning.
#![deny(deprecated, unfulfilled_lint_expectations)]
#![allow(unused)]

use std::{
    future::ready,
    sync::mpsc::{Sender, channel},
};

use futures_util::future::{BoxFuture, FutureExt};
use tairlock::{distributed_lock, optimistic_retry, run_once};
use tracing::{Instrument, Span, info_span, instrument};

type AnyError = Box<dyn std::error::Error + Send + Sync>;
type Done = Result<(), tairlock::Error>;

async fn work() -> Done {
    Ok(())
}

#[optimistic_retry(key = "k")]
fn returns_before_update(#[value] n: &mut u8, is_early: bool) -> BoxFuture<'static, Done> {
    if is_early {
        return Box::pin(work());
    }
    Box::pin(async move { Ok(()) })
}

#[distributed_lock(key = "k")]
fn returns_finished_results(kind: u8) -> BoxFuture<'static, Result<Option<u8>, AnyError>> {
    match kind {
        0 => return Box::pin(std::future::ready(Ok(Some(kind + 1)))),
        1 => return ready(Ok(None)).boxed(),
        2 => return futures_util::future::err("invalid".into()).boxed(),
        3 => return Box::pin(async move { Ok(Some(kind)) }),
        4 => return Box::pin(async move { Err(format!("invalid: {kind}").into()) }),
        _ => {}
    }
    Box::pin(async move { Ok(None) })
}

struct Unlocked(BoxFuture<'static, Done>);

#[distributed_lock(key = "k")]
async fn returns_future_on_purpose() -> Result<Unlocked, tairlock::Error> {
    Ok(Unlocked(Box::pin(work())))
}

#[distributed_lock(key = "k")]
async fn returns_queue_of_futures() -> Result<Sender<BoxFuture<'static, ()>>, tairlock::Error> {
    Ok(channel().0)
}

#[distributed_lock(key = "k")]
async fn returns_any_type<T>(value: T) -> Result<(T, impl Copy), tairlock::Error> {
    Ok((value, 1))
}

#[distributed_lock(key = "k")]
fn other_returns() -> BoxFuture<'static, Done> {
    fn nested() -> u8 {
        return 1;
    }
    let closure = || return 1;
    let block = async { return 1 };
    Box::pin(async move { return Ok(()) })
}

#[distributed_lock(key = "k")]
#[rustfmt::skip]
fn return_of_the_locked_block() -> BoxFuture<'static, Done> {
    return Box::pin(async move { Ok(()) })
}

#[tokio::main(flavor = "current_thread")]
#[distributed_lock(key = "k")]
async fn return_of_the_runtime() -> Done {
    Ok(())
}

macro_rules! records {
    ($(#[$($attribute:tt)*])* $name:ident) => {
        mod $name {
            use super::*;

            $(#[$($attribute)*])*
            async fn directly() -> Done {
                tracing::Span::current().record("user", 7);
                Ok(())
            }

            $(#[$($attribute)*])*
            fn by_variable() -> Done {
                let span = Span::current();
                span.record("user", 7);
                Ok(())
            }

            #[async_trait::async_trait]
            trait Service {
                $(#[$($attribute)*])*
                async fn by_macro() -> Done {
                    tracing::record_all!(Span::current(), user = 7);
                    Ok(())
                }
            }
        }
    };
}
records!(
    #[expect(deprecated)]
    #[distributed_lock(key = "k")]
    #[instrument]
    below_lock
);
records!(
    #[expect(deprecated)]
    #[run_once(key = "k", keep = "24h", on_error = retry)]
    #[instrument]
    below_run
);
records!(
    #[expect(deprecated)]
    #[distributed_lock(key = "k")]
    span_of_caller
);
records!(
    #[instrument]
    #[distributed_lock(key = "k")]
    above_lock
);
records!(
    #[instrument(err, ret)]
    #[run_once(key = "k", keep = "24h", on_error = retry)]
    above_run
);
records!(
    #[optimistic_retry]
    #[instrument]
    below_retry
);

#[distributed_lock(key = "k")]
#[instrument]
async fn records_on_other_spans(callers: Span) -> Done {
    let span = Span::current();
    let span = info_span!(parent: &span, "step");
    span.record("user", 7);
    callers.record("user", 7);
    span.in_scope(|| _ = Span::current().record("user", 7));
    async { _ = Span::current().record("user", 7) }.instrument(callers).await;
    let _entered = span.enter();
    Span::current().record("user", 7);
    Ok(())
}

#[distributed_lock(key = "k")]
async fn records_later_in_other_spans(other: Span) -> Done {
    let closure = || _ = Span::current().record("user", 7);
    other.in_scope(closure);
    let future = async { _ = Span::current().record("user", 7) };
    future.instrument(other).await;
    Ok(())
}

#[distributed_lock(key = "k")]
fn records_on_shadowing_names(others: &[Span]) -> Done {
    let span = Span::current();
    for span in others {
        span.record("user", 7);
    }
    others.iter().for_each(|span| _ = span.record("user", 7));
    let Some(span) = others.first() else { return Ok(()) };
    span.record("user", 7);
    Ok(())
}

#[expect(deprecated)]
#[distributed_lock(key = "k")]
fn records_after_shadowing_names(others: &[Span]) -> Done {
    let span = Span::current();
    for span in others {}
    match others.first() {
        Some(span) => {}
        None => _ = span.record("user", 7),
    }
    Ok(())
}

#[distributed_lock(key = "k")]
fn records_before_the_lock() -> BoxFuture<'static, Done> {
    Span::current().record("user", 7);
    Box::pin(async { Ok(()) })
}

/// actix makes a unit struct of each route, and Diesel of each column. Hygiene does not hide those.
mod beside_unit_structs {
    use super::*;

    macro_rules! unit_structs {
        ($($name:ident)*) => { $(#[allow(non_camel_case_types)] struct $name;)* };
    }
    unit_structs!(begun clone copy error key lock once output policy retry_loop update_loop versioned);

    #[derive(Clone)]
    struct Service;

    impl Service {
        #[run_once(key = "run", keep = "24h", on_error = retry, on_cancel = finish_on_clone)]
        #[distributed_lock(key = "lock")]
        #[optimistic_retry(key = "value")]
        async fn stacked(&self, #[value] n: &mut u8) -> Done {
            Ok(())
        }

        #[run_once(key = "run", keep = "24h", on_error = retry)]
        #[distributed_lock(keys = ["a", "b"])]
        #[optimistic_retry]
        fn blocking() -> Done {
            Ok(())
        }
    }
}
