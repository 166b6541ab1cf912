//! Each option that bears on safety takes effect, on each builder and attribute that has it.
//!
//! The cases are compiled twice, for the async and for the blocking client. `call!` completes a
//! call of that client, `run!` does so while the clock moves, and `functions!` defines functions of
//! its kind.

#![allow(clippy::duplicate_mod, reason = "both clients meet the same cases")]

use std::time::Duration;

use tairlock::{Confirm, Key};
use tairlock_core::{
    op::{Op, Response},
    testing::TestServer,
};

#[path = "."]
mod asynchronous {
    use tairlock as api;

    macro_rules! call {
        ($call:expr) => {
            $call.await
        };
    }

    macro_rules! run {
        ($store:expr, $call:expr) => {
            $store.run($call).await
        };
    }

    macro_rules! functions {
        ($($(#[$($meta:tt)*])* fn $name:ident $arguments:tt -> $output:ty { $($body:tt)* })*) => {
            $($(#[$($meta)*])* async fn $name $arguments -> $output { $($body)* })*
        };
    }

    mod constants;
    mod locks;
    mod replicas;
    mod runs;
    mod several;
    mod values;
}

#[path = "."]
mod blocking {
    use tairlock_sync as api;

    macro_rules! call {
        ($call:expr) => {
            $call
        };
    }

    macro_rules! run {
        ($store:expr, $call:expr) => {
            $store.run(|| $call)
        };
    }

    macro_rules! functions {
        ($($function:tt)*) => {
            $($function)*
        };
    }

    mod constants;
    mod locks;
    mod replicas;
    mod runs;
    mod several;
    mod values;
}

const BY_ONE: Confirm = Confirm::replicas(1);

/// Promotes the replica, which has only confirmed writes, and returns the TTL of `key` on it.
fn confirmed_ttl(server: &TestServer, key: &str) -> Option<Duration> {
    server.fail_over();
    ttl(server, key)
}

/// Returns the TTL of `key`; `Duration::MAX` if it never expires, and `None` if it is missing.
fn ttl(server: &TestServer, key: &str) -> Option<Duration> {
    match server.store().execute(&Op::QueryTtl { key: Key::new(key).unwrap() }).unwrap() {
        Response::Ttl(ttl) => Some(ttl.unwrap_or(Duration::MAX)),
        _ => None,
    }
}
