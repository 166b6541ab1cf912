//! Runs the conformance suite on a user's own server: `cargo check-server ADDRESS [FILTER]`.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a command line tool")]

use std::{
    collections::{BTreeMap, VecDeque},
    env,
    process::{self, ExitCode},
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{RecvTimeoutError, channel},
    },
    thread,
    time::{Duration, Instant},
};

use libtest_mimic::{Arguments, Completion, Conclusion, Failed, Trial};
use tairlock::Error;
use tairlock_core::sync::lock_ignoring_poison;
use tairlock_tests::{
    HANG_TIMEOUT,
    conformance::{self, Case, Context},
    driver::{BlockingDriver, Config, Driver, TestClient, TokioDriver},
    own_server::{OwnServer, Result, Survey},
    test_server::TestServer,
};
use tokio::signal::unix::{SignalKind, signal};

const USAGE: &str = "usage: cargo check-server ADDRESS [FILTER]

Runs tairlock's conformance suite on the server at ADDRESS, which has the form of TAIRLOCK_URL.
That variable is ignored. Those for the deployment, the passwords, the certificates, the prefix,
the command set and `confirm` apply as in a service. FILTER selects the cases that contain it.";

/// The cases that run at once. One alone could take ten minutes at a distance.
const THREADS: usize = 2;

/// The connections to each server that one case needs at most. `tests/deployments` checks that.
const CONNECTIONS: usize = 32;

/// The clients that are closed after a case. Some cases drop dozens one after the other, and a
/// handle on each would keep all of their connections open.
const CLOSED_CLIENTS: usize = 6;

/// One run of the suite.
struct Check {
    server: Arc<OwnServer>,
    survey: Survey,
    /// The cases that have not passed, by their outcome.
    others: Mutex<BTreeMap<String, Vec<String>>>,
    /// Why no further case begins.
    stopped: OnceLock<&'static str>,
}

/// A driver that closes its last clients when it is dropped.
///
/// A client that is only dropped keeps its connections for seconds, to repeat its last releases.
/// They would add to those of the next cases.
struct ClosingDriver {
    driver: Arc<dyn Driver>,
    clients: Mutex<VecDeque<Box<dyn TestClient>>>,
}

impl Driver for ClosingDriver {
    fn name(&self) -> &'static str {
        self.driver.name()
    }

    fn connect(&self, config: &Config) -> Result<Box<dyn TestClient>, Error> {
        let client = self.driver.connect(config)?;
        let mut clients = lock_ignoring_poison(&self.clients);
        clients.push_front(client.another());
        clients.truncate(CLOSED_CLIENTS);
        Ok(client)
    }

    fn block_executor(&self, duration: Duration) {
        self.driver.block_executor(duration);
    }
}

impl Drop for ClosingDriver {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.clients).drain(..).for_each(|client| _ = client.close());
    }
}

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let outcome = match &words[..] {
        [address, filter @ ..] if filter.len() < 2 && !address.starts_with('-') => {
            check(address, filter.first().map_or("", String::as_str))
        }
        _ => Err(format!("pass the server's address, as one argument\n\n{USAGE}").into()),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

fn check(address: &str, filter: &str) -> Result<ExitCode> {
    let began = Instant::now();
    let drivers: [Arc<dyn Driver>; 2] =
        [Arc::new(TokioDriver::default()), Arc::new(BlockingDriver)];
    eprintln!("Connecting…");
    let server = Arc::new(OwnServer::connect(address, &*drivers[0])?);
    let remains = format!("delete the keys that remain, all of which contain {}", server.prefix);
    on_interrupt(remains.clone())?;
    println!("Each key of the check contains the prefix {}", server.prefix);
    let survey = Survey::of(&server, &*drivers[0]);
    let deleted = server.delete_keys("");
    let survey = survey?;
    deleted?;
    let threads = survey.free_connections.map_or(THREADS, |free| THREADS.min(free / CONNECTIONS));
    if threads == 0 {
        return Err(format!(
            "the server admits fewer than {CONNECTIONS} further connections, so the check could \
             lock other clients out; close some, or raise `maxclients`"
        )
        .into());
    }
    println!(
        "It opens at most {} connections to each server. A whole run sends about 100,000 small \
         commands, and stores less than 1 MB at a time.",
        threads * CONNECTIONS
    );
    let check =
        Arc::new(Check { server, survey, others: Mutex::default(), stopped: OnceLock::new() });
    let mut trials = Vec::new();
    for driver in drivers {
        let cases = conformance::cases(&TestServer::Own(Arc::clone(&check.server)));
        trials.extend(cases.enumerate().map(|(number, case)| check.trial(&driver, number, case)));
    }
    let filter = Some(filter.to_owned());
    let arguments = Arguments { filter, test_threads: Some(threads), ..Arguments::default() };
    let conclusion = libtest_mimic::run(&arguments, trials);
    let is_clean = check.server.delete_keys("").is_ok() && check.stopped.get().is_none();
    if conclusion.num_passed + conclusion.num_failed + conclusion.num_ignored == 0 {
        return Err("no case contains the filter; quote several addresses as one argument".into());
    }
    check.summarize(&conclusion, began);
    println!("cleanup:  {}", if is_clean { "all keys are deleted" } else { &remains });
    if conclusion.has_failed() {
        println!("A stall can fail a case too. To run one again, pass its name as the FILTER.");
    }
    if conclusion.num_passed + conclusion.num_failed == 0 {
        return Err("all selected cases were skipped, so nothing was checked".into());
    }
    Ok(ExitCode::from(u8::from(conclusion.has_failed() || !is_clean)))
}

/// Lets Ctrl-C or SIGTERM print `message`, and end the process.
fn on_interrupt(message: String) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let mut terminations = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupts.recv() => {}
                _ = terminations.recv() => {}
            }
        });
        println!("\ninterrupted: {message}");
        process::exit(130);
    });
    Ok(())
}

impl Check {
    fn trial(
        self: &Arc<Self>,
        driver: &Arc<dyn Driver>,
        number: usize,
        &(case, run): &'static (&str, Case),
    ) -> Trial {
        let check = Arc::clone(self);
        let driver = Arc::clone(driver);
        let title = format!("{} / {case}", driver.name());
        Trial::ignorable_test(title.clone(), move || {
            let note = |outcome| {
                lock_ignoring_poison(&check.others).entry(outcome).or_default().push(title);
            };
            let stopped = check.stopped.get().map(ToString::to_string);
            if let Some(reason) = check.survey.obstacle(case).or(stopped) {
                note(format!("skipped ({reason})"));
                return Ok(Completion::ignored());
            }
            let outcome = check.run(driver, number, run);
            outcome.map(|()| Completion::Completed).inspect_err(|_| note("failed".to_owned()))
        })
    }

    /// Runs one case, and deletes its keys however it ends.
    fn run(&self, driver: Arc<dyn Driver>, number: usize, case: Case) -> Result<(), Failed> {
        let name = format!("case{number}-{}", driver.name());
        let test_server = TestServer::Own(Arc::clone(&self.server));
        let (pass, passed) = channel();
        thread::spawn({
            let name = name.clone();
            move || {
                let driver = ClosingDriver { driver, clients: Mutex::default() };
                case(Context { test_server: &test_server, driver: &driver, name: &name });
                drop(driver);
                _ = pass.send(());
            }
        });
        let outcome = passed.recv_timeout(HANG_TIMEOUT).map_err(|error| match error {
            RecvTimeoutError::Disconnected => "it has panicked, with the message above".into(),
            // Its threads cannot be stopped, so further cases would add to their load.
            RecvTimeoutError::Timeout => self.stopped.get_or_init(|| "a case hangs").into(),
        });
        self.server.delete_keys(&name).map_err(|error| {
            format!("{}: {error}", self.stopped.get_or_init(|| "the server deletes no keys"))
        })?;
        outcome
    }

    /// Prints what a bug report needs. It has neither the address nor a password.
    fn summarize(&self, conclusion: &Conclusion, began: Instant) {
        let Conclusion { num_passed, num_failed, num_ignored, .. } = conclusion;
        println!("Summary for a bug report. No failover was tested.");
        println!("tairlock: {}", env!("CARGO_PKG_VERSION"));
        println!("server:   {}", self.survey.version);
        println!("settings: {}", self.server.settings());
        println!("commands: {}", self.survey.commands);
        println!(
            "time:     {:.0?}, at a round trip of {:.1?}",
            began.elapsed(),
            self.server.round_trip
        );
        println!("cases:    {num_passed} passed, {num_failed} failed, {num_ignored} skipped");
        for (outcome, cases) in &*lock_ignoring_poison(&self.others) {
            println!("{outcome}:");
            cases.iter().take(20).for_each(|case| println!("    {case}"));
            if let Some(more @ 1..) = cases.len().checked_sub(20) {
                println!("    and {more} more");
            }
        }
    }
}
