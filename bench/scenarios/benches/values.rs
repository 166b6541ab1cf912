//! An uncontended transfer beside `WATCH` and `MULTI`, and a stored result of `once` beside a bare `GET`.
//!
//! One task calls one local server. The two variants take turns in short rounds, and the figure is the median of the rounds.
//! Run it with `cargo bench -p tairlock-scenarios --bench values`.

#![allow(clippy::print_stdout, reason = "a bench prints its figures")]

use std::time::Instant;

use redis::{aio::MultiplexedConnection, cmd, pipe};
use tairlock::{Client, Error, optimistic_retry, run_once};
use tairlock_tests::Server;

const ROUNDS: usize = 21;
const CALLS: u32 = 1_000;

#[optimistic_retry(keys = ["account:{from}", "account:{to}"], default = 0, using = client)]
async fn transfer(
    #[value] a: &mut i64,
    #[value] b: &mut i64,
    client: &Client,
    from: u64,
    to: u64,
) -> Result<(), Error> {
    *a -= 1;
    *b += 1;
    Ok(())
}

/// The same by hand. With `pipelines`, `WATCH` and both reads share a round trip; otherwise each has its own.
async fn watched_transfer(connection: &mut MultiplexedConnection, pipelines: bool) {
    let (a, b): (Option<i64>, Option<i64>) = if pipelines {
        let mut reads = pipe();
        reads.cmd("WATCH").arg("a").arg("b").ignore().get("a").get("b");
        reads.query_async(connection).await.expect("both values")
    } else {
        cmd("WATCH").arg("a").arg("b").exec_async(connection).await.expect("a reply");
        let a = cmd("GET").arg("a").query_async(connection).await.expect("a value");
        (a, cmd("GET").arg("b").query_async(connection).await.expect("a value"))
    };
    let mut writes = pipe();
    writes.atomic().set("a", a.unwrap_or(0) - 1).set("b", b.unwrap_or(0) + 1);
    let written: Option<((), ())> = writes.query_async(connection).await.expect("a reply");
    written.expect("no conflict");
}

#[run_once(key = "invoice:{id}", using = client)]
async fn pay(client: &Client, id: u64) -> Result<u64, Error> {
    Ok(id)
}

/// Prints the time of a call of `ours` and of `bare`, and their ratio.
async fn compare(name: &str, mut ours: impl AsyncFnMut(), mut bare: impl AsyncFnMut()) {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        rounds.push((micros_per_call(&mut ours).await, micros_per_call(&mut bare).await));
    }
    rounds.sort_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)));
    let (ours, bare) = rounds[ROUNDS / 2];
    println!("{name:52} {ours:7.1} µs {bare:7.1} µs {:5.2} ×", ours / bare);
}

async fn micros_per_call(call: &mut impl AsyncFnMut()) -> f64 {
    let began = Instant::now();
    for _ in 0..CALLS {
        call().await;
    }
    began.elapsed().as_secs_f64() * 1e6 / f64::from(CALLS)
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let server = Server::redis7().start().expect("a server");
    let client = Client::connect(&server.url()).await.expect("a client");
    let bare = redis::Client::open(server.url()).expect("a URL");
    let mut connection = bare.get_multiplexed_async_connection().await.expect("a connection");
    println!("{:52} {:>10} {:>10} ratio", "time of a call", "tairlock", "by hand");
    for (name, pipelines) in [
        ("transfer; WATCH, two reads and MULTI (target: 1.00)", false),
        ("transfer; WATCH and the reads in one pipeline", true),
    ] {
        let ours = async || transfer(&client, 1, 2).await.expect("a transfer");
        compare(name, ours, async || watched_transfer(&mut connection, pipelines).await).await;
    }
    cmd("SET").arg("invoice:0").arg(7).exec_async(&mut connection).await.expect("a reply");
    let get = async || {
        let read: u64 = cmd("GET").arg("invoice:0").query_async(&mut connection).await.expect("7");
        assert_eq!(read, 7);
    };
    let stored = async || assert_eq!(pay(&client, 7).await.expect("a result"), 7);
    compare("stored result; GET (target: 1.30)", stored, get).await;
}
