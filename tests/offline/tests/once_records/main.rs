//! The records of `once` through outages, cancellations, failovers and mistakes, on the clock of the test kit.

mod background;
mod blocking;
mod choices;
mod concurrent;
mod connected;
mod ends;
mod errors;
mod forgotten;
mod identity;
#[path = "../../../src/jobs.rs"]
mod jobs;
mod late_begun;
mod lifetimes;
mod listing;
mod orphans;
mod overtaken;
mod preceded;
mod reconcilers;
mod reruns;
mod stacked;
mod undo_wait;
mod waiters;

use std::{
    cell::RefCell,
    io,
    sync::{
        Arc, Once,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use tairlock::{Client, Error, OnceRun, OnceStatus, testing::TestStore};

use crate::jobs::Jobs as _;

const RECORD: &str = "k:tairlock:once";

/// An error of the body's own.
const DECLINED: Error = Error::NoDefaultClient;

type Outcome<T = u32> = Result<T, Error>;

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// The number of times that a body ran.
#[derive(Clone, Default)]
struct Runs(Arc<AtomicU32>);

impl Runs {
    fn add(&self) -> u32 {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    fn count(&self) -> u32 {
        self.0.load(Ordering::SeqCst)
    }
}

async fn run(client: Client, result: u32) -> Outcome {
    client.job("k").run(|_| async move { Ok(result) }).await
}

/// Returns the run of `once` that has not recorded its end.
async fn run_of<T>(once: &tairlock::Once<T>) -> OnceRun {
    match once.status().await.unwrap() {
        OnceStatus::Unknown { run, .. } | OnceStatus::Running { run, .. } => run,
        _ => panic!("no unfinished run"),
    }
}

/// Returns what a caller on another machine gets, whose own body would return 99.
async fn next_caller(store: &TestStore) -> Outcome {
    store.run(run(store.machine("next"), 99)).await
}

/// Leaves the outcome of `once` unknown.
async fn interrupt(once: &tairlock::Once<u32>) {
    let failed = once.run(|attempt| async move {
        attempt.mark_unknown();
        Err(DECLINED)
    });
    assert!(matches!(failed.await, Err(Error::NoDefaultClient)));
}

#[track_caller]
fn assert_unknown<T: std::fmt::Debug>(found: Outcome<T>) {
    assert!(matches!(found, Err(Error::OutcomeUnknown { .. })), "{found:?}");
}

thread_local! {
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The warnings of the current thread.
struct Log;

impl Log {
    fn start() -> Self {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
            subscriber.with_ansi(false).with_writer(|| Self).init();
        });
        LOG.take();
        Self
    }

    /// Asserts that each warning since the last call contains its text, and that there is no other.
    #[track_caller]
    fn assert(&self, expected: &[&str]) {
        let log = String::from_utf8(LOG.take()).unwrap();
        assert_eq!(log.lines().count(), expected.len(), "{log}");
        assert!(log.lines().zip(expected).all(|(line, text)| line.contains(text)), "{log}");
    }
}

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
