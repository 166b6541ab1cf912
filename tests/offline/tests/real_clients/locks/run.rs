//! One run: two or three machines, whose tasks compete for one or two locks under the faults of a profile.

use std::{cell::Cell, panic, rc::Rc, sync::Once, time::Duration};

use tairlock::{Key, WaitMode};
use tairlock_core::op::{Op, Response};
use tairlock_offline::world::{
    Drift, Faults, Machine, Reply, Server, Setup, now, observe_all, random, server, set_faults,
    simulate, sleep, spawn,
};

use super::{
    checker::{Checker, Report, check},
    nemesis::{self, FAULTS_END},
    profile::Profile,
    workload::{KEYS, Kind, Task},
};
use crate::ms;

/// The time between two checks of the promises that hold at every moment.
const TICK: Duration = ms(20);
/// The time after the last task and the last fault within which every lease, entry and late message has ended.
const AFTERMATH: Duration = ms(12_000);

/// A server with a planted fault.
pub(super) type Planted = Rc<dyn Fn(&mut Server, &Op) -> Reply>;

/// Plays a seed. With `is_traced`, the report has every step.
pub(super) fn run(
    seed: u64,
    profile: Profile,
    kind: Kind,
    planted: Option<Planted>,
    is_traced: bool,
) -> Report {
    simulate(seed, async move {
        let panics = panics();
        let latency = Duration::from_micros(random(|it| it.pick(&[60, 300, 2_000])));
        set_faults(profile.network(latency));
        for number in 0..profile.servers() {
            server(number, |it| start_server(it, number, profile, planted.clone()));
        }
        let is_alone = profile.has_lone_caller();
        let count =
            |low, high| if is_alone { 1 } else { random(|it| it.between(low, high)) as usize };
        let machines: Vec<_> = (0..count(2, 3)).map(|at| start_machine(at, profile)).collect();
        let key = |name: &&str| Key::new(name).expect("a key");
        let keys: Vec<_> = KEYS[..count(1, 2)].iter().map(key).collect();
        let _checker = Checker::install(profile, machines.clone(), keys.clone(), is_traced);
        observe_all(|event| check(|it| it.on_event(event)));

        // Each task holds a reference, which it drops when it ends.
        let running: Vec<_> = machines.iter().map(|_| Rc::new(())).collect();
        let parcels = Rc::default();
        for (at, machine) in machines.iter().enumerate() {
            for _ in 0..count(1, 3) {
                let (client, parcels) = (machine.client.clone(), Rc::clone(&parcels));
                let task = Task { profile, kind, keys: keys.len(), machine: at, client, parcels };
                let running = Rc::clone(&running[at]);
                machine.spawn(async move {
                    task.run().await;
                    drop(running);
                });
            }
        }
        let (stop, stopped) = tokio::sync::watch::channel(());
        for (at, machine) in machines.iter().enumerate().filter(|_| kind == Kind::Election) {
            machine.spawn(observe_election(at, machine.clone(), at % keys.len(), stopped.clone()));
        }
        drop(spawn(nemesis::run(profile, machines.clone(), keys)));

        let is_done = |(machine, tasks): (&Machine, _)| {
            machine.condition().is_dead || Rc::strong_count(tasks) == 1
        };
        let mut done_at = None;
        // The ticks go on for a while, to see what the last calls leave behind.
        while check(Checker::tick) && done_at.is_none_or(|at| now() < at + ms(400)) {
            if now() >= FAULTS_END {
                set_faults(Faults { per_mille: 0, ..profile.network(latency) });
            }
            done_at = done_at.or(machines.iter().zip(&running).all(is_done).then(now));
            sleep(TICK).await;
        }
        drop(stop);
        set_faults(Faults::default());
        if check(|it| it.is_clean()) {
            sleep(FAULTS_END.saturating_sub(now()) + AFTERMATH).await;
            check(Checker::finish);
            sleep(AFTERMATH).await;
        }
        assert_eq!(self::panics(), panics, "a lease worker has panicked in seed {seed}");
        check(Checker::take_report)
    })
}

/// Returns the number of panics on this thread. A lease worker catches its own, and goes on.
fn panics() -> u32 {
    static HOOK: Once = Once::new();
    thread_local!(static PANICS: Cell<u32> = const { Cell::new(0) });
    HOOK.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANICS.set(PANICS.get() + 1);
            report(info);
        }));
    });
    PANICS.get()
}

fn drift(profile: Profile) -> Drift {
    Drift { ppm: random(|it| it.pick(&[-1, 0, 1])) * profile.ppm as i32, step_ms: 0 }
}

fn start_server(server: &mut Server, number: usize, profile: Profile, planted: Option<Planted>) {
    server.clock = drift(profile);
    server.is_spared = number >= profile.faulty_servers();
    if profile.has_replica() {
        server.replicate();
    }
    server.wrapper = Some(Rc::new(move |server, op| {
        let reply = match &planted {
            Some(planted) => planted(server, op),
            None => server.apply(op),
        };
        match op {
            // A proxy may read a watched key from a replica. The wrong reply must cost no lease.
            Op::InspectBatch { keys, needs_ttl: false } if random(|it| it.chance(200)) => {
                Ok(Response::Batch(vec![Ok(Response::KeyMissing); keys.len()]))
            }
            _ => reply,
        }
    }));
}

fn start_machine(at: usize, profile: Profile) -> Machine {
    let setup = Setup {
        clock: drift(profile),
        quorum: profile.quorum,
        lacks_queues: random(|it| it.chance(200)),
    };
    let mode = if random(|it| it.chance(300)) { WaitMode::Poll } else { WaitMode::Push };
    Machine::start(&at.to_string(), setup, |client| {
        let client = client.wait_mode(mode);
        if profile.has_replica() && at == 1 { client.confirm(Server::CONFIRM) } else { client }
    })
}

async fn observe_election(
    at: usize,
    machine: Machine,
    key: usize,
    mut stopped: tokio::sync::watch::Receiver<()>,
) {
    let Ok(mut observer) = machine.client.election(KEYS[key]).observe() else { return };
    let observing = async {
        while let Some(leadership) = observer.next().await {
            check(|it| it.observed(at, key, &leadership));
        }
    };
    tokio::select! { biased; _ = stopped.changed() => {}, () = observing => {} }
}
