//! The server module of `tests/tairstring`: its exact replies, what it propagates, and what it saves.

/// Makes each case a test on each server that the module is for.
macro_rules! on_each_server {
    ($($case:ident),* $(,)?) => {
        on_each_server!(@redis7 $($case)*);
        on_each_server!(@valkey9 $($case)*);
        on_each_server!(@redis8 $($case)*);
    };
    (@$server:ident $($case:ident)*) => {
        mod $server {
            $(#[test]
            fn $case() -> Result<(), String> {
                super::$case(&tairlock_tests::Server::$server())
            })*
        }
    };
}

mod connection;
mod persistence;
mod replication;
mod replies;
mod state;
mod table;
mod words;

use tairlock_tests::{Server, server::Builder, targets::tair};

/// Starts a server of this kind with the module and these settings.
fn start(kind: &Builder, settings: &[[&str; 2]]) -> Result<Server, String> {
    let server = tair(kind.clone()).config(["enable-debug-command", "local"]);
    let server = settings.iter().copied().fold(server, Builder::config);
    server.start().map_err(|error| error.to_string())
}
