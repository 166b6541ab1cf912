//! Steady traffic of two clients through a fault of a small server, and bursts on a healthy one.

use std::{future::poll_fn, pin::pin};

use futures_util::future::join_all;
use tairlock_offline::world::{
    Machine, compute, now, server, set_capacity, simulate, sleep, sleep_until, spawn,
};

use super::{Call, offer, set_round_trip};
use crate::ms;

#[derive(Clone, Copy, Debug)]
enum Incident {
    /// The server answers nothing for 10 s.
    Stall,
    /// It refuses connections for 10 s.
    Outage,
    /// The calls of ten seconds arrive at once.
    Burst,
}

/// Offers `rate` calls a second to a server that has room for 50. Returns how many succeed of
/// those that arrive in so many `seconds` after the incident.
fn served(call: Call, incident: Incident, rate: u32, seconds: u32) -> usize {
    simulate(rate.into(), async move {
        set_capacity(50 * if call == Call::Payment { 6 } else { 2 });
        let clients = ["a", "b"].map(|name| Machine::new(name).client);
        let make = move |number: u32| call.make(clients[number as usize % 2].clone(), number);
        // Further calls keep up the load for as long as the counted ones may wait.
        let traffic = spawn(offer((21 + seconds) * rate, ms(1_000) / rate, make.clone()));
        sleep(ms(1_000)).await;
        match incident {
            Incident::Stall => server(0, |it| it.paused_until = now() + ms(10_000)),
            Incident::Outage => server(0, |it| it.crash(ms(10_000))),
            Incident::Burst => _ = offer(500, ms(0), |number| make(1_000_000 + number)).await,
        }
        let all = traffic.await;
        all[11 * rate as usize..][..(seconds * rate) as usize].iter().flatten().count()
    })
}

#[test]
fn backlog_of_payments_drains() {
    for incident in [Incident::Stall, Incident::Outage, Incident::Burst] {
        assert_eq!(served(Call::Payment, incident, 30, 10), 300, "{incident:?}");
    }
}

#[test]
fn backlog_of_locks_and_updates_drains() {
    for (call, incident) in [
        (Call::Lock, Incident::Stall),
        (Call::Update, Incident::Stall),
        (Call::Transfer, Incident::Outage),
    ] {
        assert_eq!(served(call, incident, 30, 10), 300, "{call:?}");
    }
}

/// The wake-ups of the calls that waited for a place kept the processor from the replies.
#[test]
fn backlog_drains_on_a_starved_processor() {
    simulate(0, async {
        set_capacity(200);
        let client = Machine::new("a").client;
        let start = |(number, at)| {
            let call = Call::Lock.make(client.clone(), number);
            spawn(async move {
                sleep_until(at).await;
                let mut call = pin!(call);
                let starved = poll_fn(|cx| {
                    compute(ms(1));
                    call.as_mut().poll(cx)
                });
                starved.await
            })
        };
        let (steady, burst) = ((0..2_000).map(|it| ms(20) * it), (0..900).map(|it| ms(2) * it));
        let ends = join_all((0..).zip(steady.chain(burst)).map(start)).await;
        assert_eq!(ends[1_250..1_500].iter().flatten().count(), 250);
    });
}

/// Over a few seconds, the count depends on where in a swing of the limit they fall.
#[test]
fn server_works_near_its_capacity_at_twice_the_load() {
    // The second number is what 0.1.7 serves, whose limit grows more slowly.
    for (rate, before) in [(80, 2_378), (100, 2_286), (120, 2_226)] {
        let served = served(Call::Payment, Incident::Stall, rate, 40);
        assert!(served >= before * 95 / 100, "{served} instead of {before} at {rate} a second");
    }
}

#[test]
fn burst_on_a_healthy_server_takes_as_long_as_one_call() {
    for (call, round_trip) in Call::ALL.map(|it| (it, 30)).into_iter().chain([(Call::Lock, 450)]) {
        simulate(0, async move {
            set_round_trip(ms(round_trip));
            let (client, mut times) = (Machine::new("a").client, Vec::new());
            for count in [1, 300] {
                let began = now();
                let ends = offer(count, ms(0), |it| call.make(client.clone(), count + it)).await;
                assert!(ends.iter().all(Result::is_ok), "{call:?}");
                times.push((now() - began).as_millis());
            }
            assert_eq!(times[0], times[1], "{call:?}");
        });
    }
}
