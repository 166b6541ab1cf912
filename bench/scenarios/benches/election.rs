//! The time without a leader: after a resignation, and after a leader's process was killed.
//! `cargo bench -p tairlock-scenarios --bench election`.
#![allow(clippy::print_stdout, reason = "the figures are the point")]

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock_tests::{
    HANG_TIMEOUT, Server,
    driver::{
        BlockingDriver, Config, Driver, ElectionOptions, LockOptions, TestClient, TestTerm,
        TokioDriver,
    },
    program::Program,
};

const RESIGNATIONS: usize = 500;
const KILLS: usize = 20;

fn main() {
    let server = Server::redis7().start().expect("a server");
    let drivers: [&dyn Driver; 2] = [&TokioDriver::default(), &BlockingDriver];
    for driver in drivers {
        let client = || driver.connect(&Config::at(server.url())).expect("a client");
        let name = driver.name();
        let resigned = resignations(&*client(), &*client());
        println!("{name}: a new leader {} after a resignation", percentiles(resigned));
        let killed = kills(&server, &*client());
        println!("{name}: a new leader {} after the end of a dead one's TTL", percentiles(killed));
    }
}

/// The next term, and the time at which it began.
fn campaign(client: &dyn TestClient) -> (Box<dyn TestTerm>, Instant) {
    let term = client.campaign(&ElectionOptions::new("k")).expect("elected");
    (term, Instant::now())
}

fn resignations(first: &dyn TestClient, second: &dyn TestClient) -> Vec<Duration> {
    let (mut leader, _) = campaign(first);
    let mut times = Vec::new();
    for round in 0..RESIGNATIONS {
        let next = if round % 2 == 0 { second } else { first };
        let (next, time) = thread::scope(|scope| {
            let waiting = scope.spawn(|| campaign(next));
            // Long enough for the candidate to be queued.
            _ = leader.term().wait_lost(Duration::from_millis(10));
            let began = Instant::now();
            drop(leader.resign());
            let (next, elected) = waiting.join().expect("no panic");
            (next, elected.saturating_duration_since(began))
        });
        leader = next;
        times.push(time);
    }
    times
}

/// The times from the end of a dead leader's TTL to the next term.
fn kills(server: &Server, client: &dyn TestClient) -> Vec<Duration> {
    let kill = |_| {
        let arguments = [&server.url(), "async", "lead"];
        let mut leader =
            Program::start(env!("CARGO_BIN_EXE_scenario-holder"), &arguments).expect("started");
        assert!(leader.line().contains("connected"));
        _ = leader.line();
        thread::scope(|scope| {
            let waiting = scope.spawn(|| campaign(client));
            // So that leaders die at different times of their TTL.
            let clock = LockOptions::new("clock").ttl(137).fixed();
            _ = client.acquire(&clock).expect("free").lease().wait_lost(HANG_TIMEOUT);
            leader.kill();
            let holder = client.inspect(b"k").expect("readable").expect("it is dead, and leads");
            let end = Instant::now() + holder.remaining().expect("a TTL");
            waiting.join().expect("no panic").1.saturating_duration_since(end)
        })
    };
    (0..KILLS).map(kill).collect()
}

fn percentiles(mut all: Vec<Duration>) -> String {
    all.sort_unstable();
    let at = |percent: usize| all[(all.len() * percent / 100).min(all.len() - 1)];
    format!("p50 {:?}, p99 {:?}, longest {:?}", at(50), at(99), at(100))
}
