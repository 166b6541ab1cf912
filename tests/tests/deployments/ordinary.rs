//! The table of ordinary programs, for blocking ones and for the events that the test kit lacks.
//! `tests/offline/tests/testing/recipes/programs` has the rest.
//!
//! Each test is an event, which all programs meet side by side. One instance is in the middle of its
//! job, and a second one wants to do its own.

use std::{
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use tairlock_sync::{Client, Error, distributed_lock, optimistic_retry, run_once};
use tairlock_tests::{
    Server,
    deployment::Replicated,
    real_time::{poll, wait_until},
};

use crate::send;

const FIRST: u64 = 1;
const SECOND: u64 = 2;

/// The row of a database that lists the jobs of one program, and the course of its two calls.
#[derive(Default)]
struct Books {
    jobs: Mutex<Vec<u64>>,
    has_read: OnceLock<()>,
    may_write: OnceLock<()>,
    attempts_of_second: AtomicUsize,
}

impl Books {
    /// Adds `job` to a copy of the row, so that it erases what was written since its read.
    fn add(&self, job: u64, meanwhile: impl FnOnce() -> Result<(), Error>) -> Result<(), Error> {
        let mut jobs = self.jobs.lock().unwrap().clone();
        self.stop_first(job);
        meanwhile()?;
        jobs.push(job);
        *self.jobs.lock().unwrap() = jobs;
        Ok(())
    }

    /// Adds `job` in one step, which needs no lock.
    fn insert(&self, job: u64) -> Result<(), Error> {
        self.stop_first(job);
        self.jobs.lock().unwrap().push(job);
        Ok(())
    }

    fn stop_first(&self, job: u64) {
        if job == FIRST {
            _ = self.has_read.set(());
            wait_until("the event has happened", || self.may_write.get().is_some());
        }
    }
}

#[optimistic_retry(key = "deposits:{account}", default = 0, using = client)]
fn count(#[value] deposits: &mut u32, client: &Client, account: u32) -> Result<(), Error> {
    *deposits += 1;
    Ok(())
}

fn balance_under_a_guard(client: &Client, books: &Books, job: u64) -> Result<(), Error> {
    let _guard = client.lock("lock:account:1").acquire()?;
    books.add(job, || count(client, 1))
}

#[distributed_lock(key = "lock:account:2", using = client)]
fn balance_under_the_attribute(client: &Client, books: &Books, job: u64) -> Result<(), Error> {
    books.add(job, || Ok(()))
}

#[distributed_lock(key = "lock:import:{job}", ttl = "1h", using = client)]
fn import_with_a_ttl_of_an_hour(client: &Client, books: &Books, job: u64) -> Result<(), Error> {
    books.insert(job)
}

#[distributed_lock(key = "lock:partner", permits = 2, ttl = "1h", using = client)]
fn partner_with_two_permits(client: &Client, books: &Books, job: u64) -> Result<(), Error> {
    books.insert(job)
}

#[run_once(key = "welcome:{job}", keep = "30d", on_error = unknown, using = client)]
fn welcome_mail(client: &Client, books: &Books, job: u64) -> Result<(), Error> {
    books.insert(job)
}

type Program = fn(&Client, &Books, u64) -> Result<(), Error>;

const PROGRAMS: [(&str, Program); 5] = [
    ("guard", balance_under_a_guard),
    ("attribute", balance_under_the_attribute),
    ("import", import_with_a_ttl_of_an_hour),
    ("permits", partner_with_two_permits),
    ("run", welcome_mail),
];

/// Repeats `call` after transient errors, which it adds to `errors`.
fn persist(errors: &Mutex<Vec<Error>>, call: impl Fn() -> Result<(), Error>) -> Result<(), Error> {
    poll(|| match call() {
        Err(error) if error.is_transient() => {
            errors.lock().unwrap().push(error.clone());
            Err(error)
        }
        ended => Ok(ended),
    })?
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Strike,
    /// The first jobs have ended.
    Mend,
}

/// Lets all programs meet `event` on the server at `url`, and returns their transient errors.
///
/// The books must be right, and a first job may end with an error for which `may_end` holds.
fn meet(url: &str, may_end: fn(&str, &Error) -> bool, mut event: impl FnMut(Step)) -> Vec<Error> {
    let [first, second] = [(); 2].map(|()| Client::connect(url).unwrap());
    let errors = Mutex::default();
    let all_books = PROGRAMS.map(|_| Books::default());
    let has_struck = OnceLock::new();
    persist(&errors, || count(&second, 1)).unwrap();
    // A server counts its uptime in seconds, so it must be that much older than its successor.
    let idle = second.lock("idle").acquire().unwrap();
    _ = idle.lease().wait_lost(Duration::from_millis(2_500));
    thread::scope(|scope| {
        let call = |client, job| {
            let calls = PROGRAMS.iter().zip(&all_books).map(|((_, program), books)| {
                let errors = &errors;
                let attempt = move || {
                    let result = program(client, books, job);
                    books.attempts_of_second.fetch_add(usize::from(job == SECOND), SeqCst);
                    result
                };
                scope.spawn(move || persist(errors, attempt))
            });
            Vec::from_iter(calls)
        };
        let firsts = call(&first, FIRST);
        wait_until("all have read", || all_books.iter().all(|it| it.has_read.get().is_some()));
        // The second instance is in use, so it connects as soon as the server listens.
        scope.spawn(|| {
            wait_until("the event", || second.inspect("idle").is_ok() & has_struck.get().is_some())
        });
        event(Step::Strike);
        _ = has_struck.set(());
        let seconds = call(&second, SECOND);
        for books in &all_books {
            wait_until("the second has tried", || books.attempts_of_second.load(SeqCst) > 0);
            _ = books.may_write.set(());
        }
        let firsts = Vec::from_iter(firsts.into_iter().map(|it| it.join().unwrap()));
        event(Step::Mend);
        let seconds = seconds.into_iter().map(|it| it.join().unwrap());
        let rows = PROGRAMS.iter().zip(&all_books).zip(firsts.into_iter().zip(seconds));
        let wrong = rows.filter_map(|(((name, _), books), (first, second))| {
            let jobs = books.jobs.lock().unwrap();
            let times = |job| jobs.iter().filter(|it| **it == job).count();
            let is_right = match &first {
                Ok(()) => times(FIRST) == 1,
                Err(error) => times(FIRST) <= 1 && may_end(name, error),
            };
            let is_right = is_right && second.is_ok() && times(SECOND) == 1;
            (!is_right).then(|| format!("{name}: jobs {jobs:?} after {first:?} and {second:?}"))
        });
        assert_eq!(Vec::from_iter(wrong), [""; 0]);
    });
    errors.into_inner().unwrap()
}

fn is_lost(_: &str, error: &Error) -> bool {
    error.is_lost()
}

/// Checks that locks have stopped for a restart, and that each error has named at most 10 s.
fn assert_stopped(errors: &[Error]) {
    let texts = errors.iter().map(Error::to_string);
    let left =
        texts.filter_map(|it| it.split_once("for another ")?.1.split_once(' ')?.0.parse().ok());
    assert!(matches!(left.max(), Some(1..=10_u64)), "{errors:?}");
}

/// Stores keys that take a restart two seconds to load, in which it answers `INFO`.
fn slow_to_load(server: tairlock_tests::server::Builder) -> Server {
    let server = server.config(["key-load-delay", "1000"]);
    let server = server.config(["loading-process-events-interval-bytes", "1024"]).start().unwrap();
    let mut fill = redis::pipe();
    for key in 0..2_000 {
        fill.set(format!("cache:{key}"), key);
    }
    fill.exec(&mut server.cli()).unwrap();
    server
}

fn crash(server: &mut Server) -> Vec<Error> {
    meet(&server.url(), is_lost, |step| {
        if step == Step::Strike {
            server.kill();
            server.restart().unwrap();
        }
    })
}

#[test]
fn crash_without_data() {
    assert_stopped(&crash(&mut Server::redis62().start().unwrap()));
}

#[test]
fn crash_with_an_old_snapshot() {
    let mut server = Server::valkey9().start().unwrap();
    send::<()>(&server, "SET cache 1");
    send::<()>(&server, "SAVE");
    assert_stopped(&crash(&mut server));
}

/// The pauses of its watch grew to a minute, so the holder still worked when its rival got the lock.
#[test]
fn holder_with_a_ttl_of_an_hour_notices_a_long_crash_before_its_rival_begins() {
    let mut server = Server::redis7().start().unwrap();
    let [holder, rival] = [(); 2].map(|()| Client::connect(server.url()).unwrap());
    let take = |client: &Client| client.lock("import").ttl(Duration::from_secs(3_600)).acquire();
    let guard = take(&holder).unwrap();
    assert_eq!(guard.lease().wait_lost(Duration::from_secs(1)), None);
    server.kill();
    assert_eq!(guard.lease().wait_lost(Duration::from_secs(14)), None);
    server.restart().unwrap();
    let _next = poll(|| take(&rival)).unwrap();
    assert!(!guard.is_held(), "two holders");
}

/// While it loads, a server does not show whether it has an append-only file.
#[test]
fn crash_with_an_old_snapshot_that_is_slow_to_load() {
    let mut server = slow_to_load(Server::redis7());
    send::<()>(&server, "SAVE");
    assert_stopped(&crash(&mut server));
}

/// Such a primary names its former self as its predecessor, as a promoted replica would.
#[test]
fn crash_of_a_primary_whose_snapshot_is_that_for_its_replica() {
    let with = || Server::redis7().config(["repl-diskless-sync", "no"]);
    let mut servers = Replicated::start(with, 1).unwrap();
    assert_stopped(&crash(servers.primary_mut()));
}

#[test]
fn crash_with_an_append_only_file_stops_nothing() {
    let server = Server::redis7().config(["appendonly", "yes"]).config(["appendfsync", "always"]);
    let errors = crash(&mut slow_to_load(server));
    assert!(!format!("{errors:?}").contains("restarted"), "{errors:?}");
}

#[test]
fn clean_restart_with_a_snapshot() {
    let mut server = Server::redis7().config(["save", "3600", "1"]).start().unwrap();
    let errors = meet(&server.url(), is_lost, |step| {
        if step == Step::Strike {
            server.restart().unwrap();
        }
    });
    assert_stopped(&errors);
}

#[test]
fn pause_for_a_replica() {
    let servers = Replicated::start(Server::redis7, 1).unwrap();
    let may_end = |program: &str, error: &Error| match program {
        "guard" => matches!(error, Error::MaybeCommitted { .. }),
        _ => error.is_lost(),
    };
    meet(&servers.primary().url(), may_end, |step| match step {
        Step::Strike => servers.link(0).cut(),
        Step::Mend => servers.link(0).mend(),
    });
}
