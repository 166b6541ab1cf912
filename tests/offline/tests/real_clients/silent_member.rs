//! A lease on a bare majority of a quorum, of which members go silent while other clients wait for the lock.

use std::{cell::RefCell, rc::Rc};

use tairlock::Lease;
use tairlock_core::{op::Op, proto::Quorum};
use tairlock_offline::{
    seeds,
    world::{
        Event, Fault, Faults, Machine, Setup, now, observe_all, random, server, set_faults,
        simulate, sleep,
    },
};

use crate::ms;

/// Returns whether the lease outlasts its TTL. A message takes up to `latency` milliseconds.
fn survives(seed: u64, (members, silent): (usize, usize), waiters: usize, latency: u64) -> bool {
    simulate(seed, async move {
        set_faults(Faults { latency: ms(latency), ..Faults::default() });
        let setup = Setup { quorum: Quorum::new(members, None).ok(), ..Setup::default() };
        (members / 2 + 1..members).for_each(|number| server(number, |it| it.crash(ms(500))));
        let holder = Machine::start("holder", setup, |it| it);
        let guard = holder.client.lock("k").acquire().await.expect("a bare majority");
        for number in 0..waiters {
            let waiter = Machine::start(&format!("waiter{number}"), setup, |it| it);
            let (lock, lease) = (waiter.client.lock("k").wait(ms(60_000)), guard.lease().clone());
            waiter.spawn(async move {
                let granted = lock.acquire().await;
                assert!(granted.is_err() || !lease.is_held(), "two holders in seed {seed}");
            });
        }
        sleep(random(|it| it.ms(600, 2_000))).await;
        (0..silent).for_each(|number| server(number, |it| it.paused_until = ms(60_000)));
        sleep(ms(12_000)).await;
        guard.is_held()
    })
}

/// A waiter's vote took the free member, and kept it while it waited for the silent one. So no renewal found it free.
#[test]
fn lease_survives_a_silent_minority_beside_waiters() {
    for seed in seeds::replayed().map_or(0..seeds::count().div_ceil(200), |seed| seed..seed + 1) {
        for quorum in [(3, 1), (5, 1), (5, 2)] {
            for (waiters, latency) in [(1, 1), (4, 1), (1, 20)] {
                let survives = survives(seed, quorum, waiters, latency);
                assert!(
                    survives,
                    "TAIRLOCK_SEED={seed}: {quorum:?}, {waiters} waiters, {latency} ms"
                );
            }
        }
    }
}

/// Holds the lock again and again, for several renewals each time. `last` is the lease of the last grant to any machine.
async fn hold_in_turns(machine: Machine, last: Rc<RefCell<Option<Lease>>>, seed: u64) {
    let lock = machine.client.lock("k").ttl(ms(900)).wait(ms(60_000));
    while let Ok(guard) = lock.acquire().await {
        let earlier = last.replace(Some(guard.lease().clone()));
        assert!(!earlier.is_some_and(|it| it.is_held()), "TAIRLOCK_SEED={seed}: two holders");
        sleep(random(|it| it.ms(300, 3_000))).await;
    }
}

/// Members fail in turn, so that renewals often compete with votes.
#[test]
fn contested_renewals_give_no_second_holder() {
    for seed in seeds::replayed().map_or(0..seeds::count().div_ceil(20), |seed| seed..seed + 1) {
        simulate(seed, async move {
            let (members, last) = (3 + seed as usize % 2 * 2, Rc::default());
            set_faults(Faults { longest: ms(800), ..Faults::of(&Fault::ALL, 30) });
            let setup = Setup { quorum: Quorum::new(members, None).ok(), ..Setup::default() };
            for name in ["a", "b", "c"] {
                let machine = Machine::start(name, setup, |it| it);
                machine.spawn(hold_in_turns(machine.clone(), Rc::clone(&last), seed));
            }
            for turn in 0..6 {
                let (time, is_silent) = random(|it| (it.ms(500, 1_500), it.chance(700)));
                for nth in 0..members / 2 {
                    server((turn * 2 + nth) % members, |it| match is_silent {
                        true => it.paused_until = now() + time,
                        false => it.crash(time),
                    });
                }
                sleep(time).await;
            }
        });
    }
}

/// Each attempt would otherwise leave another token on the member, and the waiter would have to
/// remember and release them all.
#[test]
fn waiter_sends_a_member_no_acquire_behind_an_unacknowledged_release() {
    simulate(0, async {
        let setup = Setup { quorum: Quorum::new(3, None).ok(), ..Setup::default() };
        let [holder, waiter] = ["holder", "waiter"].map(|it| Machine::start(it, setup, |it| it));
        let _guard = holder.client.lock("k").acquire().await.expect("a free lock");
        server(2, |it| it.paused_until = ms(60_000));
        let acquires = Rc::new(RefCell::new([0; 3]));
        let counted = Rc::clone(&acquires);
        observe_all(move |event| {
            if let Event::Sent(request) = event
                && matches!(request.op, Op::Acquire { .. })
            {
                counted.borrow_mut()[request.server] += 1;
            }
        });
        waiter.client.lock("k").wait(ms(5_000)).acquire().await.expect_err("a busy lock");
        let [answering, _, silent] = *acquires.borrow();
        assert!(answering > 5, "{answering} attempts");
        assert_eq!(silent, 1);
    });
}
