//! The scripts that a crowd of waiters sends for each grant, and the grants that it gets.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use tairlock::{Lock, WaitMode};
use tairlock_offline::world::{
    Faults, Machine, now, observe, set_faults, simulate, sleep, spawn, timeout,
};

use crate::ms;

const HOUR: Duration = ms(3_600_000);

#[derive(Debug)]
struct Cost {
    grants: usize,
    scripts_per_grant: usize,
}

fn machines(count: usize, mode: WaitMode) -> Vec<Machine> {
    let latency = Duration::from_micros(100);
    set_faults(Faults { shortest: latency, latency, ..Faults::default() });
    (0..count).map(|it| Machine::with(&it.to_string(), |client| client.wait_mode(mode))).collect()
}

/// Takes each of `locks` in a loop, and counts for five seconds once the queue has formed. `section` gets the number of a grant.
async fn cost(locks: Vec<Lock>, section: fn(usize) -> Duration) -> Cost {
    let (callers, turns) = (locks.len(), Rc::new(RefCell::new(Vec::new())));
    for (caller, lock) in locks.into_iter().enumerate() {
        let (lock, turns) = (lock.ttl(HOUR).wait(HOUR), Rc::clone(&turns));
        drop(spawn(async move {
            loop {
                let guard = lock.acquire().await.expect("the lock");
                let number = turns.borrow().len();
                turns.borrow_mut().push(caller);
                sleep(section(number)).await;
                assert!(guard.release().await.expect("a release").was_held());
            }
        }));
    }
    sleep(ms(1_000)).await;
    let (earlier, scripts) = (turns.borrow().len(), Rc::new(Cell::new(0_usize)));
    let counted = Rc::clone(&scripts);
    observe(move |_| counted.set(counted.get() + 1));
    sleep(ms(5_000)).await;
    let turns = turns.borrow()[earlier..].to_vec();
    assert_eq!(turns[callers..], turns[..turns.len() - callers], "each round has the same order");
    Cost { grants: turns.len(), scripts_per_grant: scripts.get().div_ceil(turns.len()) }
}

fn pollers(clients: usize, section: fn(usize) -> Duration) -> Cost {
    simulate(0, async move {
        let machines = machines(clients, WaitMode::Poll);
        cost(machines.iter().map(|it| it.client.lock("k")).collect(), section).await
    })
}

#[test]
fn pollers_far_back_ask_less_often() {
    for (clients, scripts) in [(10, 38), (32, 58), (100, 77)] {
        let cost = pollers(clients, |_| ms(20));
        assert!(cost.scripts_per_grant <= scripts && cost.grants >= 220, "{clients}: {cost:?}");
    }
}

/// The lengths vary, because equal sections would fall in step with the pauses.
#[test]
fn pollers_keep_up_with_short_sections() {
    let cost = pollers(10, |grant| Duration::from_micros(grant as u64 * 773 % 4_000));
    assert!(cost.grants >= 1_580, "{cost:?}");
}

#[test]
fn pollers_stay_in_step_with_sections_as_long_as_their_first_pause() {
    let cost = pollers(10, |_| ms(1));
    assert!(cost.grants >= 4_000, "{cost:?}");
}

/// Pauses that have grown during a long section delay the short ones after it. Pollers that ignore their place get 350 grants.
#[test]
fn pollers_keep_up_with_uneven_sections() {
    let cost = pollers(32, |grant| ms(if grant % 10 == 0 { 100 } else { 1 }));
    assert!(cost.grants >= 315, "{cost:?}");
}

/// A poller that has seen only long turns must not sleep through the short ones. Pollers that ignore their place get 1,150 grants.
#[test]
fn pollers_keep_up_after_a_run_of_long_sections() {
    let cost = pollers(32, |grant| match grant % 40 {
        0..3 => ms(30),
        _ => Duration::from_micros(grant as u64 * 773 % 2_000),
    });
    assert!(cost.grants >= 1_035, "{cost:?}");
}

/// One slow turn at the end of the queue says little about the others. Pollers that ignore their place get 2,410 grants.
#[test]
fn pollers_keep_up_with_a_few_slow_turns_in_each_round() {
    let cost = pollers(32, |grant| match grant % 33 {
        0..3 => Duration::from_micros(5_000 + grant as u64 * 773 % 10_000),
        _ => Duration::from_micros(50 + grant as u64 * 77 % 100),
    });
    assert!(cost.grants >= 2_300, "{cost:?}");
}

#[test]
fn polling_readers_all_ask_when_the_lease_of_a_writer_ends() {
    simulate(0, async {
        let machines = machines(31, WaitMode::Poll);
        let writer = machines[0].client.rw_lock("k").writer().min_hold(ms(150));
        drop(writer.acquire().await.expect("a free lock"));
        let readers = Rc::new(RefCell::new(Vec::new()));
        for machine in &machines[1..] {
            let (lock, readers) = (machine.client.rw_lock("k").reader(), Rc::clone(&readers));
            machine.spawn(async move {
                let guard = lock.wait(HOUR).acquire().await.expect("the lock");
                readers.borrow_mut().push(guard);
            });
        }
        sleep(ms(160)).await;
        assert_eq!(readers.take().len(), 30);
    });
}

/// Each caller joins at the end of the queue, and nothing tells it that those ahead have given up.
#[test]
fn permits_do_not_stand_idle_among_callers_with_short_waits() {
    for (wait, cancelled_after) in [(ms(100), HOUR), (HOUR, ms(100))] {
        let grants = simulate(0, async move {
            let (machines, grants) = (machines(30, WaitMode::Push), Rc::new(Cell::new(0)));
            for machine in &machines {
                let lock = machine.client.semaphore("k", 2).permits(1).min_hold(ms(70)).wait(wait);
                let grants = Rc::clone(&grants);
                machine.spawn(async move {
                    loop {
                        if let Some(Ok(_)) = timeout(cancelled_after, lock.acquire()).await {
                            grants.set(grants.get() + 1);
                        }
                    }
                });
                sleep(Duration::from_micros(500)).await;
            }
            sleep(ms(2_000)).await;
            grants.get()
        });
        assert!(grants >= 56, "{wait:?}: {grants}");
    }
}

/// Returns how long the only permit stays free. The 60 waiters ahead of the last one give up shortly before, except for the
/// `early` ones, whose departure it sees.
fn idle_time_behind_waiters_that_give_up(early: usize) -> Duration {
    simulate(0, async move {
        let machines = machines(62, WaitMode::Push);
        let permit = |machine: usize| machines[machine].client.semaphore("k", 1).permits(1);
        drop(permit(0).min_hold(ms(1_150)).acquire().await.expect("a free permit"));
        let free_at = now() + ms(1_150);
        for waiter in 0..60 {
            let gives_up_at = free_at - ms(if waiter < early { 600 } else { 50 });
            let lock = permit(waiter + 1).wait(gives_up_at - now());
            drop(spawn(async move { drop(lock.acquire().await.expect_err("a timeout")) }));
            sleep(ms(1)).await;
        }
        drop(permit(61).wait(HOUR).acquire().await.expect("the permit"));
        now() - free_at
    })
}

/// Nothing tells a waiter for permits that those ahead have left, so a timeout around its call ended beside a free permit.
#[test]
fn waiter_in_a_queue_that_stands_still_asks_when_the_lease_ends() {
    let idle = idle_time_behind_waiters_that_give_up(0);
    assert!(idle <= ms(3), "{idle:?}");
}

#[test]
fn waiter_in_a_queue_that_moves_asks_within_250_ms() {
    let idle = idle_time_behind_waiters_that_give_up(30);
    assert!(idle <= ms(250), "{idle:?}");
}

/// The queue stands still for a second, and then ten leases end within 100 ms. Waiters that took the first of those moves for the
/// pace of the queue slept through the others, and the late grants made the next round late too.
#[test]
fn permits_of_a_burst_are_taken_as_they_end() {
    let waits = simulate(0, async {
        let waits = Rc::new(RefCell::new(Vec::new()));
        for machine in machines(30, WaitMode::Push) {
            let lock = machine.client.semaphore("k", 10).permits(1).min_hold(ms(1_500)).wait(HOUR);
            let waits = Rc::clone(&waits);
            drop(spawn(async move {
                let began = now();
                let guard = lock.acquire().await.expect("a permit");
                waits.borrow_mut().push(now() - began);
                sleep(ms(300)).await;
                assert!(guard.release().await.expect("a release").was_held());
            }));
            sleep(ms(10)).await;
        }
        sleep(ms(4_000)).await;
        waits.take()
    });
    assert_eq!(waits.len(), 30);
    // Each caller takes the permit of one that came 100 ms before it.
    for (round, waits) in (0..).zip(waits.chunks(10)) {
        assert!(waits.iter().all(|wait| *wait <= ms(1_400) * round + ms(10)), "{round}: {waits:?}");
    }
}

/// Many leases end in each round trip of the first waiter. Waiters that all ask at each end get 3,515 grants.
#[test]
fn permits_do_not_stand_idle_at_a_round_trip_of_30_ms() {
    let grants = simulate(0, async {
        let (machines, grants) = (machines(120, WaitMode::Push), Rc::new(Cell::new(0)));
        set_faults(Faults { shortest: ms(12), latency: ms(18), ..Faults::default() });
        for machine in &machines {
            let lock = machine.client.semaphore("k", 40).permits(1).min_hold(ms(10)).wait(HOUR);
            let grants = Rc::clone(&grants);
            machine.spawn(async move {
                loop {
                    let guard = lock.acquire().await.expect("a permit");
                    grants.set(grants.get() + 1);
                    assert!(guard.release().await.expect("a release").was_held());
                }
            });
        }
        sleep(ms(5_000)).await;
        grants.get()
    });
    assert!(grants >= 3_450, "{grants}");
}

#[test]
fn end_of_a_lease_wakes_few_of_200_waiters_for_permits() {
    for (clients, scripts) in [(10, 17), (20, 23), (100, 28)] {
        let cost = simulate(0, async move {
            let machines = machines(clients, WaitMode::Push);
            let permit = |task: usize| {
                machines[task % clients].client.semaphore("k", 50).permits(1).min_hold(ms(1_000))
            };
            // Permits that are taken together would end together, and wake the waiters only once.
            for task in 0..50 {
                drop(permit(task).acquire().await.expect("a free permit"));
                sleep(Duration::from_micros(19_700)).await;
            }
            cost((0..200).map(permit).collect(), |_| ms(5)).await
        });
        assert!(cost.scripts_per_grant <= scripts && cost.grants >= 249, "{clients}: {cost:?}");
    }
}
