//! [`Fleet`]: the clients of a load, in one run on virtual time.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use tairlock_core::sync::lock_ignoring_poison as lock;
use tairlock_offline::{
    random::Random,
    world::{now, simulate, sleep, sleep_until, spawn},
};

use super::{
    exponential,
    instance::{Instance, key_of},
    link::Link,
    load::{Arrivals, Load, Subject},
    uniform,
};
use crate::ms;

/// The time over which the calls of a burst arrive.
const BURST: Duration = ms(200);
/// The number of unfinished calls at which the bare loop has collapsed. Further ones fail at once.
const MAX_BACKLOG: usize = 300;

/// A call that has ended.
pub struct Call {
    pub client: usize,
    /// Its arrival, counted from the start of the load.
    pub arrived: Duration,
    pub took: Duration,
    pub is_served: bool,
    /// Whether it ended while calls still arrived, and so counts for the rate.
    pub is_in_time: bool,
}

/// What has happened in one run.
pub struct Played {
    pub calls: Vec<Call>,
    pub bodies: u64,
    pub commands: u64,
}

pub struct Fleet {
    load: Load,
    instances: Vec<Instance>,
    /// The running sums of the values' popularities.
    popularity: Vec<f64>,
    end: Duration,
    backlog: Cell<usize>,
    calls: RefCell<Vec<Call>>,
}

impl Fleet {
    /// Plays `load`, and checks that the values have counted exactly the calls that succeeded.
    pub fn play(load: Load, seed: u64) -> Played {
        simulate(seed, async move {
            let link = Link {
                server: Arc::default(),
                round_trip: ms(1),
                may_claim: true,
                processor_time: load.processor_time,
            };
            let auditor = Instance::start(&Load::random(1, 1), 0, link.clone()).await;
            let counter = |value| auditor.client.versioned::<u64>(key_of(value));
            for value in 0..load.values {
                counter(value).create(&0).await.expect("a new value");
            }
            let fleet = Rc::new(Self::start(load, &link).await);
            lock(&link.server).commands = 0;
            fleet.offer(Random::new(seed)).await;
            let commands = lock(&link.server).commands;
            let mut sum = 0;
            for value in 0..fleet.load.values {
                sum += counter(value).read().await.expect("a reply").expect("a value").value;
            }
            let calls = fleet.calls.take();
            assert_eq!(sum, calls.iter().filter(|it| it.is_served).count() as u64, "seed {seed}");
            let bodies = fleet.instances.iter().map(|it| it.bodies.get()).sum();
            Played { calls, bodies, commands }
        })
    }

    async fn start(load: Load, link: &Link) -> Self {
        let mut instances = Vec::new();
        for (number, role) in load.roles.iter().enumerate() {
            let own =
                Link { round_trip: role.round_trip, may_claim: load.may_claim, ..link.clone() };
            instances.push(Instance::start(&load, number, own).await);
        }
        let sums = (1..=load.values).scan(0.0, |sum, rank| {
            *sum += 1.0 / rank as f64;
            Some(*sum)
        });
        let popularity = sums.collect();
        let end = now() + load.lasts;
        Self { load, instances, popularity, end, backlog: Cell::new(0), calls: RefCell::default() }
    }

    /// Each source of calls has a random stream of its own, so that every revision and the bare
    /// loop meet the same arrivals.
    async fn offer(self: &Rc<Self>, mut seeds: Random) {
        let mut sources = Vec::new();
        let mut add = |client, arrivals, until| {
            let random = Random::new(seeds.next());
            sources.push(spawn(Rc::clone(self).source(client, arrivals, until, random)));
        };
        let burst = f64::from(self.load.burst) / BURST.as_secs_f64() / self.instances.len() as f64;
        for (client, role) in self.load.roles.iter().enumerate() {
            let tasks = if let Arrivals::Loop { tasks, .. } = role.arrivals { tasks } else { 1 };
            (0..tasks).for_each(|_| add(client, role.arrivals, self.end));
            if burst > 0.0 {
                add(client, Arrivals::Random(burst), now() + BURST);
            }
        }
        join_all(sources).await;
        while self.backlog.get() > 0 {
            sleep(ms(10)).await;
        }
    }

    async fn source(
        self: Rc<Self>,
        client: usize,
        arrivals: Arrivals,
        until: Duration,
        mut random: Random,
    ) {
        let body = self.load.roles[client].body;
        loop {
            let gap = match arrivals {
                Arrivals::Random(rate) => Duration::from_secs_f64(exponential(&mut random) / rate),
                Arrivals::Together(interval) => interval,
                Arrivals::Loop { think, .. } => think.mul_f64(uniform(&mut random)),
            };
            sleep_until(until.min(now() + gap)).await;
            if now() >= until {
                return;
            }
            let draw = uniform(&mut random) * self.popularity[self.load.values - 1];
            let value = self.popularity.partition_point(|sum| *sum < draw);
            if let Arrivals::Random(_) | Arrivals::Together(_) = arrivals {
                // A body takes from a third to five thirds of its mean.
                let time = body.mul_f64((1.0 + 4.0 * uniform(&mut random)) / 3.0);
                drop(spawn(Box::pin(Rc::clone(&self).call(client, value, time))));
            } else {
                Rc::clone(&self).call(client, value, body).await;
            }
        }
    }

    async fn call(self: Rc<Self>, client: usize, value: usize, time: Duration) {
        let began = now();
        let is_bare = self.load.roles[client].subject == Subject::Bare;
        let has_collapsed = is_bare && self.backlog.get() >= MAX_BACKLOG;
        self.backlog.update(|it| it + 1);
        let is_served = !has_collapsed && self.instances[client].call(value, time).await;
        self.backlog.update(|it| it - 1);
        let arrived = began + self.load.lasts - self.end;
        let call =
            Call { client, arrived, took: now() - began, is_served, is_in_time: now() <= self.end };
        self.calls.borrow_mut().push(call);
    }
}
