//! A quorum whose members go silent: the calls beside them, and a lease on a bare majority.

use std::{cell::RefCell, rc::Rc, time::Duration};

use tairlock::{Key, Lease};
use tairlock_core::{
    op::{Op, Response},
    proto::Quorum,
};
use tairlock_offline::{
    seeds,
    world::{
        Event, Fault, Faults, Machine, Server, Setup, now, observe_all, random, server, set_faults,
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

/// Returns the times of an acquire, an extension, another client's attempt, and the release.
async fn times_of_calls([holder, other]: &[Machine; 2], key: &str) -> [Duration; 4] {
    let mut last = now();
    let mut lap = || now() - std::mem::replace(&mut last, now());
    let guard = holder.client.lock(key).ttl(ms(600_000)).acquire().await.expect("a free lock");
    let acquired = lap();
    guard.extend(ms(600_000)).await.expect("a renewal");
    let extended = lap();
    assert!(other.client.lock(key).try_acquire().await.expect("a vote").is_none());
    let refused = lap();
    assert!(guard.release().await.expect("a vote").was_held());
    [acquired, extended, refused, lap()].map(|it| ms(it.as_millis() as u64))
}

async fn work_for(machines: &[Machine; 2], name: &str, time: Duration) -> Vec<String> {
    let end = now() + time;
    let mut keys = Vec::new();
    while now() < end {
        keys.push(format!("{name}{}", keys.len()));
        times_of_calls(machines, &keys[keys.len() - 1]).await;
        sleep(ms(100)).await;
    }
    keys
}

fn has_key(number: usize, key: &str) -> bool {
    let inspect = Op::Inspect(Key::new(key).expect("a key"));
    server(number, |it| it.apply(&inspect)) != Ok(Response::KeyMissing)
}

/// A round trip takes 2 ms. The members that fail are 1 ms slower than the others, so no vote sees
/// their replies unless it waits for them.
#[test]
fn failed_minority_delays_no_call_and_is_awaited_again_after_its_return() {
    type Failure = fn(&mut Server);
    let faults: [(&str, Failure); 3] = [
        ("frozen", |it| it.paused_until = ms(20_000)),
        ("stopped", |it| it.crash(ms(20_000) - now())),
        ("too far away", |it| it.reply_delay = ms(400)),
    ];
    for (seed, members) in [(0, 3), (1, 3), (2, 3), (3, 5), (4, 5), (5, 5)] {
        for (name, fail) in faults {
            simulate(seed, async move {
                set_faults(Faults { shortest: ms(1), latency: ms(1), ..Faults::default() });
                let setup = Setup { quorum: Quorum::new(members, None).ok(), ..Setup::default() };
                let machines = ["holder", "other"].map(|it| Machine::start(it, setup, |it| it));
                let minority = || members / 2 + 1..members;
                minority().for_each(|number| server(number, |it| it.reply_delay = ms(1)));
                assert_eq!(times_of_calls(&machines, "k").await, [ms(3); 4]);

                minority().for_each(|number| server(number, fail));
                let mut keys = work_for(&machines, "first", ms(4_000)).await;
                assert_eq!(times_of_calls(&machines, "k").await, [ms(2); 4], "{name}, {seed}");
                keys.extend(work_for(&machines, "later", ms(20_000) - now()).await);

                minority().for_each(|number| server(number, |it| it.reply_delay = ms(1)));
                work_for(&machines, "last", ms(4_000)).await;
                assert_eq!(times_of_calls(&machines, "k").await, [ms(3); 4], "{name}, {seed}");
                keys.retain(|key| minority().any(|number| has_key(number, key)));
                assert_eq!(keys, [""; 0], "{name}, {seed}");
            });
        }
    }
}

#[test]
fn distant_member_delays_a_lock_and_its_release_by_one_round_trip() {
    simulate(0, async {
        set_faults(Faults { shortest: ms(1), latency: ms(1), ..Faults::default() });
        let setup = Setup { quorum: Quorum::new(3, None).ok(), ..Setup::default() };
        let machines = ["holder", "other"].map(|it| Machine::start(it, setup, |it| it));
        server(2, |it| it.reply_delay = ms(28));
        work_for(&machines, "first", ms(1_000)).await;
        let [acquired, .., released] = times_of_calls(&machines, "k").await;
        assert_eq!([acquired, released], [ms(4), ms(2)]);
    });
}
