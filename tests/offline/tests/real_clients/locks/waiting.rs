//! The order of turns and the cost of absent waiters, without faults. Every lease has a TTL of an hour.

use std::{cell::RefCell, future::pending, pin::pin, rc::Rc, time::Duration};

use futures_util::future::join_all;
use tairlock::WaitMode;
use tairlock_offline::world::{
    Faults, Machine, now, set_faults, simulate, sleep, sleep_until, spawn, timeout,
};

use super::workload::Kind;
use crate::ms;

const HOUR: Duration = ms(3_600_000);

/// A lock whose callers each want all of it. The first one holds it for `first_hold`, and the others arrive meanwhile.
#[derive(Clone, Copy, Debug)]
struct Setting {
    kind: Kind,
    mode: WaitMode,
    round_trip: Duration,
    first_hold: Duration,
}

/// The reason why a waiter does not claim the lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    /// Its process has ended, and the server knows.
    Killed,
    /// Its machine is gone, and its subscription stays.
    Silent,
    /// Its future is kept and not polled.
    Unpolled,
    /// The same, in the client of the caller that waits behind it.
    UnpolledInSameClient,
}

/// Returns the settings with and without hints, for each of the round trips.
fn settings(kinds: &[Kind], round_trips: &[u64], first_hold: Duration) -> Vec<Setting> {
    let mut all = Vec::new();
    for (&kind, mode) in kinds.iter().flat_map(|it| [(it, WaitMode::Push), (it, WaitMode::Poll)]) {
        all.extend(round_trips.iter().map(|&it| Setting {
            kind,
            mode,
            round_trip: ms(it),
            first_hold,
        }));
    }
    all
}

impl Setting {
    fn machine(self, number: usize) -> Machine {
        let latency = self.round_trip / 2 + Duration::from_micros(20);
        set_faults(Faults { shortest: latency, latency, ..Faults::default() });
        Machine::with(&number.to_string(), |client| client.wait_mode(self.mode))
    }

    /// Returns the time at which `caller` of `callers` arrives.
    fn arrival(caller: usize, callers: usize) -> Duration {
        if caller == 0 {
            Duration::ZERO
        } else {
            ms(200) + ms(200) * caller as u32 / callers as u32
        }
    }

    /// Runs `section` under the lock.
    async fn hold(self, machine: &Machine, section: impl Future<Output = ()>) {
        let outcome = if self.kind == Kind::Election {
            let term = machine.client.election("k").ttl(HOUR).campaign().await.expect("a term");
            section.await;
            term.resign().await
        } else {
            let lock = self.kind.lock(&machine.client, "k", true).ttl(HOUR).wait(HOUR);
            let guard = lock.acquire().await.expect("the lock");
            section.await;
            guard.release().await
        };
        assert!(outcome.expect("a release").was_held());
    }

    /// Returns the numbers of `clients` that each take the lock five times, in the order of their grants.
    async fn turns(self, clients: usize, section: Duration) -> Vec<usize> {
        let turns = Rc::new(RefCell::new(Vec::new()));
        let client = |number| {
            let turns = Rc::clone(&turns);
            spawn(async move {
                let machine = self.machine(number);
                sleep(Self::arrival(number, clients)).await;
                for _ in 0..5 {
                    let section = async {
                        turns.borrow_mut().push(number);
                        sleep(if turns.borrow().len() == 1 { self.first_hold } else { section })
                            .await;
                    };
                    self.hold(&machine, section).await;
                }
            })
        };
        join_all((0..clients).map(client)).await;
        turns.take()
    }

    /// Returns the time from a release to the grant to a waiter that has `count` absent ones ahead.
    async fn delay_behind(self, count: usize, absence: Absence) -> Duration {
        let (first, last, end) =
            (self.machine(0), self.machine(count + 1), self.round_trip + self.first_hold);
        drop(spawn(async move { self.hold(&first, sleep_until(end)).await }));
        for caller in 1..=count {
            let machine = if absence == Absence::UnpolledInSameClient {
                last.clone()
            } else {
                self.machine(caller)
            };
            drop(spawn(async move {
                sleep(Self::arrival(caller, count + 2)).await;
                let mut waiting =
                    pin!(self.hold(&machine, async { panic!("an absent waiter has the lock") }));
                timeout(end - now(), waiting.as_mut()).await;
                machine.condition().is_dead = matches!(absence, Absence::Killed | Absence::Silent);
                if absence == Absence::Killed {
                    machine.disconnect();
                }
                pending::<()>().await;
            }));
        }
        sleep(Self::arrival(count + 1, count + 2)).await;
        let mut granted = Duration::MAX;
        self.hold(&last, async { granted = now() }).await;
        granted - end
    }
}

#[test]
fn clients_in_a_loop_take_turns_in_the_order_of_arrival() {
    let kinds = [Kind::Plain, Kind::ReadWrite, Kind::Semaphore, Kind::Election];
    for (seed, setting) in (0..).zip(settings(&kinds, &[0, 30], ms(700))) {
        for section in [0, 1, 150, 2_000].map(ms) {
            for clients in [2, 4] {
                let turns = simulate(seed, setting.turns(clients, section));
                assert_eq!(turns, Vec::from_iter(0..clients).repeat(5), "{setting:?}, {section:?}");
            }
        }
    }
}

fn check_delay(count: usize, round_trips: &[u64], first_hold: Duration, limit: Duration) {
    use Absence::{Killed, Silent, Unpolled, UnpolledInSameClient};
    for setting in settings(&[Kind::Plain, Kind::Semaphore], round_trips, first_hold) {
        for absence in [Killed, Silent, Unpolled, UnpolledInSameClient] {
            let delay = simulate(0, setting.delay_behind(count, absence));
            assert!(delay < limit, "{setting:?}, {absence:?}: {delay:?}");
        }
    }
}

#[test]
fn absent_waiter_costs_the_next_under_two_seconds() {
    // Waiters refresh their entries once a second, and the release meets each part of that.
    for first_hold in (700..1_700).step_by(50) {
        check_delay(1, &[0, 30], ms(first_hold), ms(2_000));
    }
}

#[test]
fn five_hundred_absent_waiters_cost_the_next_under_three_seconds() {
    // These runs are long, and clients near the server wait less.
    check_delay(500, &[30], ms(700), ms(3_000));
}
