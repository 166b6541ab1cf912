//! [`Payer`]: one client that takes payments, and the bank's list of them.

use std::{
    fmt,
    iter::Sum,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::Scope,
    time::{Duration, Instant},
};

use tairlock::{Confirm, Error};
use tairlock_tests::{
    HANG_TIMEOUT,
    driver::{Config, Driver, OnceOptions, TestClient},
    test_server::{Endpoint, TestServer},
};

use super::pause;

/// Together, the customers of a client begin a payment at this interval.
const INTERVAL: Duration = Duration::from_millis(100);
const CUSTOMERS: u32 = 3;

pub(super) struct Payer {
    client: Box<dyn TestClient>,
    /// An unconfirmed client, which connects only for the audit.
    auditor: Box<dyn TestClient>,
    /// The payments that the bank has charged, in the order of their times.
    charges: Mutex<Vec<(u64, Instant)>>,
    next: AtomicU64,
    failed: AtomicU64,
}

/// What has become of the payments of a round.
#[derive(Default)]
pub(super) struct Tally {
    charged: usize,
    pub(super) doubled: usize,
    unknown: usize,
    /// The calls that have returned an error.
    failed: u64,
    /// The longest time in which one client charged nothing.
    longest_pause: Duration,
}

impl Payer {
    pub(super) fn new(form: &str, confirm: Confirm, driver: &dyn Driver, at: Endpoint) -> Self {
        let client = |confirm| {
            let prefix = format!("{form}:{}:", driver.name()).into_bytes();
            let endpoint = Some(at.clone());
            let config = Config { prefix, endpoint, confirm, is_lazy: true, ..Config::default() };
            driver.client(&TestServer::memory(), &config).expect("a client")
        };
        let (charges, next, failed) = Default::default();
        Self { client: client(Some(confirm)), auditor: client(None), charges, next, failed }
    }

    /// Takes payments until the round `is_over`.
    pub(super) fn spawn<'a>(&'a self, scope: &'a Scope<'a, '_>, is_over: &'a AtomicBool) {
        for customer in 0..CUSTOMERS {
            scope.spawn(move || {
                pause(INTERVAL * customer);
                while !is_over.load(Relaxed) {
                    self.pay(self.next.fetch_add(1, Relaxed));
                    pause(INTERVAL * CUSTOMERS);
                }
            });
        }
    }

    fn pay(&self, payment: u64) {
        let paid = self.client.once(&options(payment), &mut |_| {
            self.charges.lock().expect("no panic").push((payment, Instant::now()));
            Ok(Vec::new())
        });
        self.failed.fetch_add(paid.is_err().into(), Relaxed);
    }

    pub(super) fn has_paid(&self, since: Instant) -> bool {
        self.charges.lock().expect("no panic").last().is_some_and(|(_, at)| *at > since)
    }

    /// Repeats every payment that was charged. Pauses count from the time at which the fault `began`.
    pub(super) fn audit(self, began: Instant) -> Tally {
        let charges = self.charges.into_inner().expect("no panic");
        let pauses = charges.windows(2).map(|pair| pair[1].1 - pair[0].1.max(began));
        let mut tally = Tally {
            charged: charges.len(),
            failed: self.failed.into_inner(),
            longest_pause: pauses.max().unwrap_or_default(),
            ..Tally::default()
        };
        for (payment, _) in charges {
            let repeated = self.auditor.once(&options(payment), &mut |_| {
                tally.doubled += 1;
                Ok(Vec::new())
            });
            match repeated {
                Ok(_) => {}
                Err(Error::OutcomeUnknown { .. }) => tally.unknown += 1,
                Err(error) => panic!("the audit of payment {payment} has failed: {error}"),
            }
        }
        tally
    }
}

fn options(payment: u64) -> OnceOptions {
    OnceOptions { wait: HANG_TIMEOUT / 2, ..OnceOptions::new(format!("payment-{payment}")) }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Self>>(tallies: I) -> Self {
        tallies.fold(Self::default(), |sum, it| Self {
            charged: sum.charged + it.charged,
            doubled: sum.doubled + it.doubled,
            unknown: sum.unknown + it.unknown,
            failed: sum.failed + it.failed,
            longest_pause: sum.longest_pause.max(it.longest_pause),
        })
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { charged, doubled, unknown, failed, longest_pause } = self;
        write!(f, "{charged} charged, {doubled} doubled, {unknown} unknown, {failed} failed, ")?;
        write!(f, "longest pause {:.1} s", longest_pause.as_secs_f64())
    }
}
