//! The cost of a deployment: a pair of acquire and release, a hand-off, and the time from a killed
//! primary to the next grant. `cargo bench -p tairlock-scenarios --bench failover`.
#![allow(clippy::print_stdout, reason = "the figures are the point")]

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock_tests::{
    Server,
    deployment::{Cluster, Replicated, Sentinels},
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient, TokioDriver},
    test_server::Endpoint,
};

const PAIRS: usize = 3_000;
const HAND_OFFS: usize = 200;
const KILLS: usize = 5;

fn main() {
    let drivers: [&dyn Driver; 2] = [&TokioDriver::default(), &BlockingDriver];
    for driver in drivers {
        let name = driver.name();
        let single = Server::valkey9().start().expect("a server");
        let single_endpoint = Endpoint::Url(single.url());
        let replicated = Replicated::start(Server::valkey9, 1).expect("a replica");
        let replicated_endpoint = Endpoint::Url(replicated.primary().url());
        let cluster = Cluster::start(Server::valkey9).expect("a cluster");
        let cluster_endpoint = Endpoint::Cluster(cluster.urls());
        for (label, at) in [
            ("one server", &single_endpoint),
            ("with a replica", &replicated_endpoint),
            ("cluster", &cluster_endpoint),
        ] {
            println!("{name}, {label}: a pair takes {}", percentiles(pairs(driver, at)));
        }
        for (label, at) in [("one server", &single_endpoint), ("cluster", &cluster_endpoint)] {
            println!("{name}, {label}: a hand-off takes {}", percentiles(hand_offs(driver, at)));
        }
        drop((single, replicated, cluster));
        println!(
            "{name}, sentinels: from the kill to a grant {}",
            percentiles(sentinel_kills(driver))
        );
        println!(
            "{name}, cluster: from the kill to a grant {}",
            percentiles(cluster_kills(driver))
        );
    }
}

fn client(driver: &dyn Driver, at: &Endpoint) -> Box<dyn TestClient> {
    driver.connect(&Config::at(at.clone())).expect("a client")
}

fn pair(client: &dyn TestClient, options: &LockOptions) {
    _ = client.acquire(options).expect("a lock").release().expect("released");
}

fn pairs(driver: &dyn Driver, at: &Endpoint) -> Vec<Duration> {
    let client = client(driver, at);
    let timed = (0..PAIRS + 200).map(|number| {
        let began = Instant::now();
        pair(&*client, &LockOptions::new(format!("k{number}")));
        began.elapsed()
    });
    timed.skip(200).collect()
}

fn hand_offs(driver: &dyn Driver, at: &Endpoint) -> Vec<Duration> {
    let (holder, waiter) = (client(driver, at), client(driver, at));
    let timed = (0..HAND_OFFS).map(|number| {
        let guard = holder.acquire(&LockOptions::new(format!("h{number}"))).expect("a lock");
        let waiter = waiter.another();
        let waiting = thread::spawn(move || {
            let guard = waiter
                .acquire(&LockOptions::new(format!("h{number}")).wait(20_000))
                .expect("served");
            let served = Instant::now();
            drop(guard.release());
            served
        });
        // Long enough for the waiter to be queued.
        _ = guard.lease().wait_lost(Duration::from_millis(20));
        let began = Instant::now();
        drop(guard.release());
        waiting.join().expect("served").saturating_duration_since(began)
    });
    timed.collect()
}

fn sentinel_kills(driver: &dyn Driver) -> Vec<Duration> {
    let timed = (0..KILLS).map(|_| {
        let mut deployment = Sentinels::start(Server::redis7, 1).expect("sentinels");
        let client =
            client(driver, &Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls()));
        pair(&*client, &LockOptions::new("a"));
        let began = Instant::now();
        deployment.servers_mut()[0].kill();
        pair(&*client, &LockOptions::new("b").wait(30_000));
        began.elapsed()
    });
    timed.collect()
}

fn cluster_kills(driver: &dyn Driver) -> Vec<Duration> {
    let timed = (0..KILLS).map(|_| {
        let mut cluster = Cluster::start(Server::redis7).expect("a cluster");
        let client = client(driver, &Endpoint::Cluster(cluster.urls()));
        pair(&*client, &LockOptions::new("a"));
        let owner = cluster.owner(b"a").expect("an owner");
        let began = Instant::now();
        cluster.nodes_mut()[owner].kill();
        pair(&*client, &LockOptions::new("{a}b").wait(30_000));
        began.elapsed()
    });
    timed.collect()
}

fn percentiles(mut all: Vec<Duration>) -> String {
    all.sort_unstable();
    let at = |percent: usize| all[(all.len() * percent / 100).min(all.len() - 1)];
    format!("p50 {:?}, p99 {:?}", at(50), at(99))
}
