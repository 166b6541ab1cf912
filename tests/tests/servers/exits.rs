//! The keys that are left when a program or a thread ends right after it has dropped its guards.
//!
//! `tests/exits` runs the tests in `any_libc` on statically linked holders, which `TAIRLOCK_HOLDER` names.

use std::{env, thread, time::Duration};

use redis::Commands as _;
use tairlock::{Client, LockGuard};
use tairlock_tests::{HANG_TIMEOUT, LONG_TIMEOUT, Proxy, Server, program::Program};
use tokio::runtime::Runtime;

const TOKIO: &[&str] = &["multi-thread", "current-thread"];
const OTHERS: &[&str] = &[
    #[cfg(feature = "smol")]
    "smol",
    #[cfg(feature = "async-std")]
    "async-std",
];
const KINDS: [&str; 8] =
    ["plain", "reader", "writer", "permit", "several", "leader", "attribute", "once"];

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

fn keys(server: &Server) -> u32 {
    server.cli().exists(&["k", "k2"]).expect("EXISTS")
}

/// Runs a holder on empty servers, and returns the number of lock keys that it leaves on them.
fn keys_after(servers: &[Server], runtime: &str, kind: &str, end: &str) -> u32 {
    servers.iter().for_each(Server::flush);
    let url = servers.iter().map(Server::url).collect::<Vec<_>>().join(",");
    let arguments = [&url, runtime, kind, end];
    let program = env::var("TAIRLOCK_HOLDER").unwrap_or(env!("CARGO_BIN_EXE_holder").into());
    let mut holder = Program::start(&program, &arguments).expect("a process");
    assert_eq!(holder.line(), "\"holds\"", "{arguments:?}");
    let code = match end {
        "error" => 1,
        "panic" => 101,
        _ => 0,
    };
    assert!(holder.ends_within(HANG_TIMEOUT), "{arguments:?}");
    assert_eq!(holder.exit_code(), Some(code), "{arguments:?}");
    servers.iter().map(keys).sum()
}

fn assert_no_key_is_left(runtimes: &[&str], kinds: &[&str], ends: &[&str]) {
    let (servers, mut left) = ([server()], Vec::new());
    for runtime in runtimes {
        for kind in kinds {
            let leaves_a_key = |end: &&&str| keys_after(&servers, runtime, kind, end) > 0;
            left.extend(ends.iter().filter(leaves_a_key).map(|end| (runtime, kind, end)));
        }
    }
    assert!(left.is_empty(), "{} exits left a key: {left:?}", left.len());
    assert_eq!(keys_after(&servers, TOKIO[0], "forgotten", "return"), 1, "the control");
}

#[test]
fn guard_that_is_dropped_before_the_exit_leaves_no_key() {
    let ends = ["return", "error", "panic", "cancel", "exit", "exit-elsewhere", "ended-task"];
    assert_no_key_is_left(&[TOKIO, OTHERS].concat(), &KINDS, &ends);
}

#[test]
fn holders_and_waiters_that_end_with_their_runtime_leave_no_key() {
    assert_no_key_is_left(TOKIO, &KINDS, &["running-task", "crowd"]);
    assert_no_key_is_left(TOKIO, &["blocking-task"], &["return", "panic"]);
}

#[test]
fn exit_frees_a_majority_of_a_quorum() {
    let servers = [server(), server(), server()];
    for end in ["return", "running-task"] {
        assert!(keys_after(&servers, TOKIO[0], "plain", end) <= 1, "{end}");
    }
}

#[test]
fn exit_leaves_the_key_for_its_min_hold() {
    let servers = [server()];
    keys_after(&servers, TOKIO[0], "min-hold", "return");
    let left: i64 = servers[0].cli().ttl("k").expect("TTL");
    assert!((1_500..=1_800).contains(&left), "{left} s of a TTL of 3,600 s");
}

#[test]
fn body_that_the_exit_cancels_keeps_its_key_for_two_seconds() {
    let servers = [server()];
    keys_after(&servers, TOKIO[0], "lingering", "running-task");
    // On a busy machine the key may have expired, which the server reports as -2.
    let left: i64 = servers[0].cli().pttl("k").expect("PTTL");
    assert!(left <= 2_000 && left != -1, "{left} ms of a TTL of 3,600 s");
}

#[test]
fn finishing_body_keeps_its_keys_only_if_the_exit_cuts_it_off() {
    let servers = [server()];
    for runtime in [TOKIO, OTHERS].concat() {
        for kind in ["finish", "finish-once"] {
            for (end, kept) in [("cancel", 2), ("running-task", 2), ("panic", 0), ("return", 0)] {
                assert_eq!(
                    keys_after(&servers, runtime, kind, end),
                    kept,
                    "{runtime} {kind} {end}"
                );
            }
        }
    }
}

/// These need neither smol nor a panic, which cannot unwind with the musl of `tests/install`.
mod any_libc {
    use super::*;

    #[test]
    fn two_hundred_calls_of_exit_leave_no_key() {
        assert_no_key_is_left(TOKIO, &["plain"; 50], &["exit", "exit-elsewhere"]);
    }

    #[test]
    fn end_of_main_leaves_no_key() {
        assert_no_key_is_left(TOKIO, &KINDS, &["return", "running-task"]);
    }

    #[test]
    fn exit_in_an_outage_gives_up_its_release() {
        assert_eq!(keys_after(&[server()], TOKIO[0], "plain", "outage"), 1);
    }

    #[test]
    fn blocking_guards_that_are_released_in_the_background_leave_no_key() {
        let servers = [server()];
        keys_after(&servers, "blocking", "plain", "return");
        assert_eq!(redis::cmd("DBSIZE").query::<u32>(&mut servers[0].cli()).expect("DBSIZE"), 0);
    }
}

fn client(proxy: &Proxy, timeout: Duration) -> Client {
    let builder = Client::builder().url(proxy.url()).connect_timeout(LONG_TIMEOUT);
    builder.response_timeout(timeout).build_lazy().expect("a client")
}

fn acquire(client: &Client) -> LockGuard {
    let lock = client.lock("k").ttl(HANG_TIMEOUT * 10).wait(HANG_TIMEOUT);
    Runtime::new().expect("a runtime").block_on(lock.acquire()).expect("a free lock")
}

fn drop_in_a_thread(guard: LockGuard) {
    thread::spawn(|| drop(guard)).join().expect("no panic");
}

#[test]
fn end_of_a_thread_replaces_a_broken_connection_and_closes_no_client() {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client(&proxy, LONG_TIMEOUT);
    drop_in_a_thread(acquire(&client));
    assert_eq!(keys(&server), 0);
    let guard = acquire(&client);
    proxy.cut();
    drop_in_a_thread(guard);
    assert_eq!(keys(&server), 0);
}

#[test]
fn thread_ends_during_an_outage_and_its_release_follows_later() {
    for set_outage in [Proxy::black_hole, Proxy::refuse] {
        let server = server();
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client = client(&proxy, Duration::from_secs(1));
        let guard = acquire(&client);
        set_outage(&proxy, true);
        proxy.cut();
        drop_in_a_thread(guard);
        assert_eq!(keys(&server), 1);
        set_outage(&proxy, false);
        proxy.cut();
        assert!(acquire(&client).is_held());
    }
}
