//! `--failovers`: payments with each form of `confirm` go through the same faults of a primary, two replicas and three sentinels.
//!
//! Every payment that was charged is repeated at the end of its round. One whose body runs again is doubled.

mod payer;
mod servers;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use tairlock::Confirm;
use tairlock_offline::random::Random;
use tairlock_tests::{
    driver::{BlockingDriver, Driver, TokioDriver},
    real_time::wait_until,
    server::Builder,
};

use self::{
    payer::{Payer, Tally},
    servers::{FAULTS, Fault, Servers},
};
use crate::plan::{SERVERS, shuffled};

/// The first form shows how soon any client can go on, and the second that the faults can double a payment. The last must not.
const FORMS: [(&str, Confirm); 3] = [
    ("none", Confirm::none()),
    ("replicas(1)", Confirm::replicas(1)),
    ("connected_of(2)", Confirm::connected_of(2)),
];

/// The time for which payments go on before a fault, and after it.
const CALM: Duration = Duration::from_secs(2);

/// Plays `rounds` rounds of each fault whose name contains `only`. Returns whether `connected_of` has doubled no payment.
#[expect(clippy::print_stdout, reason = "the result")]
pub(crate) fn run(rounds: usize, seed: u64, only: &str) -> bool {
    let faults: Vec<_> = FAULTS.iter().filter(|(name, _)| name.contains(only)).collect();
    if faults.is_empty() {
        println!("no fault is called {only:?}; choose one of {:?}", FAULTS.map(|it| it.0));
        return false;
    }
    let mut doubled = [0; FORMS.len()];
    for (server, kind) in shuffled(SERVERS, &mut Random::new(seed)).iter().cycle().take(rounds) {
        for (name, fault) in &faults {
            for (at, tally) in play(*kind, *fault).iter().enumerate() {
                println!("{name}; {server}; {}: {tally}", FORMS[at].0);
                doubled[at] += tally.doubled;
            }
        }
    }
    for ((form, _), doubled) in FORMS.iter().zip(doubled) {
        println!("{form} has doubled {doubled} payments");
    }
    matches!(doubled, [.., 0])
}

/// Returns the tally of each form.
fn play(kind: fn() -> Builder, fault: Fault) -> Vec<Tally> {
    let mut servers = Servers::start(kind).expect("the servers start");
    let drivers: [&dyn Driver; 2] = [&TokioDriver::default(), &BlockingDriver];
    let payers = FORMS.map(|(form, confirm)| {
        drivers.map(|driver| Payer::new(form, confirm, driver, servers.endpoint()))
    });
    let have_paid = |since| {
        wait_until("all clients pay", || payers.iter().flatten().all(|it| it.has_paid(since)));
    };
    let is_over = AtomicBool::new(false);
    let began = thread::scope(|scope| {
        let _stop = Stop(&is_over);
        payers.iter().flatten().for_each(|payer| payer.spawn(scope, &is_over));
        have_paid(Instant::now() + CALM);
        let began = Instant::now();
        servers.inject(fault).expect("the servers recover");
        have_paid(Instant::now() + CALM);
        began
    });
    let tally = |payers: [Payer; 2]| payers.map(|it| it.audit(began)).into_iter().sum();
    payers.into_iter().map(tally).collect()
}

/// Ends the payments, even if a fixture panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[expect(clippy::disallowed_methods, reason = "faults and the pauses of customers last for a time")]
fn pause(time: Duration) {
    thread::sleep(time);
}
