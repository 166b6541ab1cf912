//! The attributes, expanded and run on the embedded store.
//!
//! The prefixes `m01` to `m34` are the numbers of known bugs in other attribute macros.

mod asynchronous;
mod attribute_order;
mod blocking;
mod borrowed_options;
mod drop_order;
mod future_aliases;
mod hold_limits;
mod hygiene;
#[path = "../../../src/jobs.rs"]
mod jobs;
mod keys;
mod multi_lock;
mod optimistic_retry;
mod options;
mod other_attributes;
mod permits;
mod reentrancy;
mod released_under_body;
mod run_once;
mod send_bounds;
mod signatures;
mod stack;

use std::sync::OnceLock;

/// The client of all async tests. Each test uses its own keys.
fn client() -> &'static tairlock::Client {
    static CLIENT: OnceLock<tairlock::Client> = OnceLock::new();
    CLIENT.get_or_init(tairlock::Client::in_memory)
}

/// The client of all blocking tests. Each test uses its own keys.
fn blocking_client() -> &'static tairlock_sync::Client {
    static CLIENT: OnceLock<tairlock_sync::Client> = OnceLock::new();
    CLIENT.get_or_init(tairlock_sync::Client::in_memory)
}

/// Whether `key` is locked. A read, because a guard that proved it free would still hold it while the caller goes on.
async fn is_locked(key: &str) -> bool {
    client().inspect(key).await.expect("the embedded store responds").is_some()
}

/// As [`is_locked`], in blocking code.
fn is_locked_blocking(key: &str) -> bool {
    blocking_client().inspect(key).expect("the embedded store responds").is_some()
}

/// Waits until `key` is free, because a dropped body is released in the background.
async fn becomes_free(key: &str) -> bool {
    client().lock(key).acquire().await.is_ok()
}

/// A return type that can carry a lock error.
type LockResult<T = ()> = Result<T, tairlock::Error>;

fn assert_send<T: Send>(value: T) -> T {
    value
}
