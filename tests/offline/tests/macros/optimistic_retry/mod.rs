//! `#[optimistic_retry]` expanded and run, on the embedded server.

mod arguments;
mod asynchronous;
mod blocking;
mod hygiene;
mod nested;
mod other_attributes;
mod several;
mod signatures;
mod two_clients;
mod with_lock;
mod without_key;

use std::sync::atomic::{AtomicU32, Ordering};

use crate::{blocking_client, client};

/// Stores `number` at `key`, in a task of its own. Inside a body, this causes a conflict.
async fn put(key: &str, number: u64) {
    let value = client().versioned::<u64>(key);
    let task = tokio::spawn(async move { value.overwrite(&number).await });
    task.await.expect("no panic").expect("the embedded store responds");
}

/// Returns the number at `key`.
async fn number(key: &str) -> u64 {
    let snapshot = client().versioned::<u64>(key).read().await;
    snapshot.expect("the embedded store responds").expect("a number").value
}

/// As [`put`], in blocking code.
fn put_blocking(key: &str, number: u64) {
    let value = blocking_client().versioned::<u64>(key);
    let thread = std::thread::spawn(move || value.overwrite(&number));
    thread.join().expect("no panic").expect("the embedded store responds");
}

/// As [`number`], in blocking code.
fn number_blocking(key: &str) -> u64 {
    let snapshot = blocking_client().versioned::<u64>(key).read();
    snapshot.expect("the embedded store responds").expect("a number").value
}

/// Changes the number at `key` in the first, third, … run of a body, which causes a conflict.
async fn conflict_on_odd_run(key: &str, runs: &AtomicU32) {
    if runs.fetch_add(1, Ordering::Relaxed).is_multiple_of(2) {
        put(key, number(key).await + 10).await;
    }
}
