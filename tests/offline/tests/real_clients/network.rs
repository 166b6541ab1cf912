//! The simulated network does what its faults say.

use std::{cell::RefCell, rc::Rc};

use tairlock_offline::world::{
    Execution, Fault, Faults, Machine, observe, set_faults, simulate, sleep, spawn,
};

use crate::ms;

/// Returns what the server executes while three machines compete for locks.
fn executions(seed: u64, faults: Faults) -> Vec<Execution> {
    simulate(seed, async {
        let log = Rc::new(RefCell::new(Vec::new()));
        let written = Rc::clone(&log);
        observe(move |execution| written.borrow_mut().push(execution.clone()));
        set_faults(faults);
        for name in ["a", "b", "c"] {
            let Machine { client, .. } = Machine::new(name);
            drop(spawn(async move {
                for _ in 0..5 {
                    let _guard = client.lock("k").wait(ms(5_000)).acquire().await;
                    _ = client.lock("other").try_acquire().await;
                }
            }));
        }
        sleep(ms(60_000)).await;
        log.take()
    })
}

#[test]
fn run_replays_from_its_seed() {
    let run = |seed| -> Vec<_> {
        let log = executions(seed, Faults::of(&Fault::ALL, 200));
        log.into_iter().map(|it| (it.at, it.machine, it.response)).collect()
    };
    for seed in 0..20 {
        assert_eq!(run(seed), run(seed));
        assert_ne!(run(seed), run(seed + 1));
    }
}

#[test]
fn late_request_is_overtaken_by_its_own_machine() {
    let log = executions(0, Faults::of(&[Fault::Late], 200));
    let is_overtaken = |late: &Execution| {
        log.iter().any(|it| it.machine == late.machine && it.sent > late.sent && it.at < late.at)
    };
    assert!(log.iter().any(|it| it.fault == Some(Fault::Late) && is_overtaken(it)));
}

#[test]
fn doubled_request_is_executed_twice() {
    let log = executions(0, Faults::of(&[Fault::Doubled], 1_000));
    let copies = |of: &Execution| {
        log.iter().filter(|it| it.sent == of.sent && it.machine == of.machine).count()
    };
    assert!(log.len() > 30 && log.iter().all(|it| copies(it) % 2 == 0));
}
