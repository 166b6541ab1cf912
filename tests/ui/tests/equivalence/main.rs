//! With a free lock, an annotated function has the effects, drops and result of the plain one.
//!
//! A cell of the table is a pattern, a receiver, a set of attributes and an ending. [`predict`]
//! lists the differences that remain, as does the documentation of `#[distributed_lock]`.
//! `TAIRLOCK_FULL=1` combines every pattern with every receiver.

mod functions;
mod log;

use std::{
    future::pending,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use futures_util::FutureExt;
use tairlock::{distributed_lock, run_once};

use crate::{
    functions::{Call, End, Function, Output, change_key, key, table},
    log::{Event, log, take_log},
};

const REST: Event = Event::Dropped("rest");
const UNIT: Event = Event::Dropped("unit");

/// Turns the log of the plain function into that of the annotated one.
fn predict(mut log: Vec<Event>, function: &Function, end: End) -> Vec<Event> {
    if function.has("update") {
        return log;
    }
    // What a pattern does not bind is dropped with the function's frame, and not with the body.
    if let Some(at) = log.iter().position(|event| [REST, UNIT].contains(event)) {
        let rest = log.remove(at);
        // A unit struct is taken for a name, and `let Unit = Unit;` drops a second value at once.
        if rest == UNIT
            && let Some(at) = log.iter().position(|event| *event == Event::BodyBegan)
        {
            log.insert(at, UNIT);
        }
        let outlives_frame = |event: &Event| match event {
            Event::FutureCreated => matches!(function.form, "lock" | "lock bypassed"),
            Event::BodyEnded => end == End::DroppedRunning,
            _ => matches!(event, Event::Returned(_)),
        };
        log.insert(log.iter().position(outlives_frame).unwrap_or(log.len()), rest);
    }
    log
}

/// A call whose body never begins drops its arguments at the same time, but in any order.
fn normalise(mut log: Vec<Event>) -> Vec<Event> {
    if !log.contains(&Event::BodyBegan) {
        log.split_mut(|event| *event == Event::FutureCreated).for_each(<[_]>::sort);
    }
    log
}

fn endings(function: &Function) -> Vec<End> {
    let mut ends = vec![End::Tail, End::Try, End::Return, End::Panic];
    if !function.has("blocking") {
        ends.extend([End::DroppedUnpolled, End::DroppedRunning]);
        if !function.has("bypassed") && !function.has("update") {
            ends.push(End::DroppedWaiting);
        }
    }
    ends
}

#[distributed_lock(key = key())]
async fn hold_lock() -> Output {
    pending().await
}

#[run_once(key = key(), name = "call", keep = "24h", on_error = retry, on_cancel = drop)]
async fn hold_run() -> Output {
    pending().await
}

async fn run(function: &Function, end: End) -> Vec<Event> {
    change_key();
    let result = match function.call {
        Call::Blocking(call) => Some(catch_unwind(|| call(end))),
        Call::Async(call) => {
            let mut rival =
                if function.has("once") { hold_run().boxed() } else { hold_lock().boxed() };
            if end == End::DroppedWaiting {
                assert!((&mut rival).now_or_never().is_none());
            }
            let call = call(end);
            log(Event::FutureCreated);
            match end {
                End::DroppedUnpolled => None,
                End::DroppedWaiting | End::DroppedRunning => call.now_or_never().map(Ok),
                _ => Some(AssertUnwindSafe(call).catch_unwind().await),
            }
        }
    };
    if let Some(result) = result {
        log(Event::Returned(format!("{:?}", result.ok())));
    }
    // The paused clock advances only when every task is idle, so a detached body has ended by then.
    #[expect(clippy::disallowed_methods, reason = "no event tells that no further drop follows")]
    tokio::time::sleep(Duration::from_millis(1)).await;
    take_log()
}

/// Runs `plain` in the way that corresponds to `end` for `annotated`.
async fn run_plain(plain: &Function, annotated: &Function, end: End) -> Vec<Event> {
    match end {
        End::DroppedWaiting => run(plain, End::DroppedUnpolled).await,
        End::DroppedRunning if annotated.has("finish") => {
            let mut log = run(plain, End::Tail).await;
            log.retain(|event| !matches!(event, Event::Returned(_)));
            log
        }
        _ => run(plain, end).await,
    }
}

#[tokio::test(start_paused = true)]
async fn annotated_function_with_free_lock_differs_only_as_documented() {
    tairlock::set_default(tairlock::Client::in_memory()).unwrap();
    tairlock_sync::set_default(tairlock_sync::Client::in_memory()).unwrap();
    let (mut cells, mut wrong) = (0, Vec::new());
    for row in table() {
        let (plain, forms) = row.split_first().unwrap();
        for function @ Function { parameters, form, .. } in forms {
            for end in endings(function) {
                let plain = run_plain(plain, function, end).await;
                let expected = normalise(predict(plain, function, end));
                let found = normalise(run(function, end).await);
                cells += 1;
                if found != expected {
                    wrong.push(format!(
                        "{parameters} | {form} | {end:?}: {found:?}, not {expected:?}"
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} of {cells} cells:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(cells, if cfg!(full) { 2632 } else { 700 });
}
