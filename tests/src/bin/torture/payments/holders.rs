//! [`Holders`]: busy owners of plain locks. They show when the keys that were released are free.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread::Scope,
    time::{Duration, Instant},
};

use tairlock_sync::Client;

use super::{
    books::Books,
    log::{Entry, KEY_PREFIX, Log},
    pause,
    servers::Outcome,
    settings::Settings,
};

const THREADS: usize = 4;
/// The time after service has resumed within which every released key must be free.
const LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Holders {
    client: Client,
    settings: Settings,
    /// The number of locks so far. Each has its own key, so that a lost release stops no thread.
    count: AtomicU64,
}

impl Holders {
    pub(super) fn new(settings: &Settings) -> Self {
        let client = Books::open(settings, false).blocking;
        Self { client, settings: settings.clone(), count: AtomicU64::new(0) }
    }

    /// Holds one lock after the other on each thread, until the round `is_over`.
    pub(super) fn spawn<'a>(&'a self, scope: &'a Scope<'a, '_>, is_over: &'a AtomicBool) {
        for _ in 0..THREADS {
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    let lock = self.client.lock(key(self.count.fetch_add(1, Relaxed)));
                    let _guard = self
                        .settings
                        .times
                        .ttl
                        .into_iter()
                        .fold(lock, tairlock_sync::Lock::ttl)
                        .acquire();
                    pause(self.settings.times.bank_delay * 2);
                }
            });
        }
    }

    /// Waits until all its locks so far are free, and those of the payments by `#[run_once]`.
    /// Returns the time since service has `resumed`.
    pub(super) fn await_free_keys(&self, resumed: Instant) -> Outcome<Duration> {
        let payments = Log::read(&self.settings.log).into_iter().filter_map(|entry| match entry {
            Entry::Received { payment, .. } => Some(format!("{KEY_PREFIX}{payment}")),
            _ => None,
        });
        let mut held: Vec<_> = (0..self.count.load(Relaxed)).map(key).chain(payments).collect();
        // A new client cannot be connected to the old primary, where all of them are free.
        let observer = Books::open(&self.settings, false).blocking;
        loop {
            held.retain(|key| !matches!(observer.inspect(key), Ok(None)));
            if held.is_empty() {
                return Ok(resumed.elapsed());
            }
            if resumed.elapsed() > LIMIT {
                return Err(format!("locked {LIMIT:?} after service has resumed: {held:?}").into());
            }
            pause(Duration::from_millis(200));
        }
    }
}

fn key(number: u64) -> String {
    format!("held-{number}")
}
