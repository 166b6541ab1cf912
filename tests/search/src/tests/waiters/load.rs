//! [`Load`]: calls that arrive at random for one lock, at a round trip of 1 ms.

use std::{cell::Cell, rc::Rc, sync::Arc, time::Duration};

use futures_util::future::join_all;
use tairlock_core::sync::lock_ignoring_poison as lock;
use tairlock_offline::{
    random::Random,
    world::{now, simulate, sleep, spawn},
};

use super::contender::{Contender, WAIT};
use crate::{
    loads::{exponential, link::Link, uniform},
    ms,
};

const ROUND_TRIP: Duration = ms(1);

#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub servers: usize,
    pub clients: usize,
    pub are_foreign: bool,
    pub calls: usize,
    /// The mean time under the lock.
    pub section: Duration,
    /// The time under the lock of the hundredth call, if that call is unusual.
    pub slow_section: Option<Duration>,
    /// The `wait` of tairlock's clients.
    pub wait: Duration,
    /// The share of the time for which the calls would occupy an ideal queue.
    pub utilisation: f64,
    /// The tasks of a further client that take the lock again and again, and their time under it.
    pub loops: usize,
    pub loop_section: Duration,
}

#[derive(Debug)]
pub struct Figures {
    /// The p99 of the waits, as a multiple of that in a queue which hands over in a round trip.
    pub slowdown: f64,
    pub timeouts: usize,
    pub median_wait: Duration,
    /// The requests to each server for a call.
    pub requests: f64,
}

impl Load {
    /// Returns a load on a quorum of three, with sections of `millis`.
    pub const fn random(clients: usize, millis: u64, utilisation: f64) -> Self {
        Self {
            servers: 3,
            clients,
            are_foreign: false,
            calls: 6_000,
            section: ms(millis),
            slow_section: None,
            wait: WAIT,
            utilisation,
            loops: 0,
            loop_section: Duration::ZERO,
        }
    }

    /// Returns about three calls a second, beside `loops` tasks with sections of `millis`.
    pub const fn beside(loops: usize, millis: u64) -> Self {
        Self { calls: 600, loops, loop_section: ms(millis), ..Self::random(8, 5, 0.02) }
    }

    pub fn play(self) -> Figures {
        let figures = simulate(0, async move {
            let link = |_| Link {
                server: Arc::default(),
                round_trip: ROUND_TRIP,
                may_claim: true,
                processor_time: Duration::ZERO,
            };
            let links: Vec<_> = (0..self.servers).map(link).collect();
            let is_held = Rc::default();
            self.start_loops(&links, &is_held);
            self.offer(&links, &is_held).await
        });
        println!("{self:?}: {figures:.1?}");
        figures
    }

    fn start_loops(self, links: &[Link], is_held: &Rc<Cell<bool>>) {
        let worker = Rc::new(Contender::own(links, self.wait));
        for _ in 0..self.loops {
            let worker = Rc::clone(&worker);
            let is_held = Rc::clone(is_held);
            drop(spawn(async move {
                loop {
                    worker.run(hold(&is_held, self.loop_section)).await;
                }
            }));
        }
    }

    async fn offer(self, links: &[Link], is_held: &Rc<Cell<bool>>) -> Figures {
        let start = |_| match self.are_foreign {
            true => Contender::Foreign(links.to_vec()),
            false => Contender::own(links, self.wait),
        };
        let clients: Vec<_> = (0..self.clients).map(start).map(Rc::new).collect();
        // The calls have a random stream of their own, so that every revision meets the same ones.
        let mut random = Random::new(1);
        let interval = (self.section + ROUND_TRIP).div_f64(self.utilisation);
        let mut calls = Vec::new();
        let mut ideal_waits = Vec::new();
        let mut ideal_release = now();
        for number in 1..=self.calls {
            sleep(interval.mul_f64(exponential(&mut random))).await;
            let section = self.section.mul_f64((1.0 + 4.0 * uniform(&mut random)) / 3.0);
            let section = self.slow_section.filter(|_| number == 100).unwrap_or(section);
            let client = Rc::clone(&clients[random.below(self.clients)]);
            calls.push(spawn(call(client, Rc::clone(is_held), section)));
            let ideal_grant = ideal_release.max(now()) + ROUND_TRIP;
            ideal_waits.push(ideal_grant - now());
            ideal_release = ideal_grant + section;
        }
        let waits: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        Figures {
            timeouts: self.calls - waits.len(),
            median_wait: percentile(&waits, 50),
            slowdown: percentile(&waits, 99).div_duration_f64(percentile(&ideal_waits, 99)),
            requests: lock(&links[0].server).commands as f64 / self.calls as f64,
        }
    }
}

/// Returns the time for which the call has waited, unless it has timed out.
async fn call(client: Rc<Contender>, is_held: Rc<Cell<bool>>, time: Duration) -> Option<Duration> {
    let began = now();
    let mut wait = Duration::ZERO;
    let section = async {
        wait = now() - began;
        hold(&is_held, time).await;
    };
    client.run(section).await.then_some(wait)
}

async fn hold(is_held: &Cell<bool>, time: Duration) {
    assert!(!is_held.replace(true), "the lock has two holders");
    sleep(time).await;
    is_held.set(false);
}

fn percentile(times: &[Duration], percent: usize) -> Duration {
    let mut times = times.to_vec();
    times.sort_unstable();
    times[times.len() * percent / 100]
}
