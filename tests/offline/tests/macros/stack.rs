//! The stack that the attributes take below a large body, which a debug build does not optimise.

use std::hint::black_box;

use tairlock::{distributed_lock, optimistic_retry, run_once};

use crate::{LockResult, client};

const BODY: usize = 16_000;

#[inline(never)]
fn stack_pointer() -> usize {
    std::ptr::from_ref(black_box(&black_box(0_u8))).addr()
}

async fn large() -> LockResult<usize> {
    let state = [0_u8; BODY];
    tokio::task::yield_now().await;
    black_box(&state);
    Ok(stack_pointer())
}

async fn guarded() -> LockResult<usize> {
    let _guard = client().lock("stack:guard").acquire().await?;
    large().await
}

#[distributed_lock(key = "stack:lock", using = client())]
async fn locked() -> LockResult<usize> {
    large().await
}

#[run_once(key = "stack:once", keep = "24h", on_error = retry, using = client())]
async fn once() -> LockResult<usize> {
    large().await
}

#[optimistic_retry]
async fn retried() -> LockResult<usize> {
    large().await
}

/// Returns the depth of the stack in the body, in multiples of the body's size.
async fn copies(call: impl Future<Output = LockResult<usize>>) -> usize {
    let mut call = Box::pin(call);
    let in_body = call.as_mut().await.unwrap();
    stack_pointer().abs_diff(in_body) / BODY
}

/// Each lock took 14 copies, so that three of them around 32 KB overflowed the stack.
#[tokio::test]
async fn attributes_keep_few_copies_of_the_body_on_the_stack() {
    let by_hand = copies(guarded()).await;
    let taken = [copies(locked()).await, copies(once()).await, copies(retried()).await];
    // Each `.await` around the body takes two copies, as in any `async fn`. One is for rounding.
    let allowed = [1, 7, 4].map(|more| by_hand + more);
    assert!(
        taken.iter().zip(allowed).all(|(taken, allowed)| *taken <= allowed),
        "{taken:?} of {allowed:?}"
    );
}
