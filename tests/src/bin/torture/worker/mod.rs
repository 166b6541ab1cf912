//! A process that uses locks with many callers, and writes down what it does.

mod caller;
mod locks;
mod planted;
mod recorder;
mod values;
mod vital_signs;

use std::{
    panic, thread,
    time::{Duration, Instant},
};

use tairlock::Confirm;
use tairlock_offline::random::Random;
use tairlock_tests::driver::{BlockingDriver, Config, Driver, SmolDriver, TestClient, TokioDriver};
use tairlock_tests::test_server::Endpoint;

use self::caller::Caller;
pub(crate) use self::planted::Planted;
use crate::{
    history::{Action, Event, Journal, Outcome},
    processes::Job,
};

/// The longest TTL of a lock.
pub(crate) const MAX_TTL: Duration = Duration::from_millis(1_500);

/// The keys that all callers share. A plain lock, a read/write lock and so on is told by the word before the colon.
pub(crate) const SHARED_KEYS: &[&str] = &[
    "lock:0",
    "lock:1",
    "rw:0",
    "permits:0",
    "election:0",
    "fenced:0",
    "store:0",
    "value:0",
    "value:1",
];

/// The wait for each lock after the faults. No other call waits for so long.
pub(crate) const LAST_WAIT: Duration = Duration::from_secs(30);

/// The response timeout of the clients, and their connect timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for replicas to confirm.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(150);
const CALLERS: usize = 16;

pub(crate) fn run(job: &Job) {
    let journal: &'static Journal =
        Box::leak(Box::new(Journal::open(&job.folder, &format!("process-{}", job.number))));
    let standard = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let text = panic.to_string();
        if !text.contains("on purpose") {
            journal.record(0, Event::Panic(text));
            standard(panic);
        }
    }));
    thread::spawn(|| vital_signs::watch(journal));
    if let Some(planted) = job.planted {
        thread::scope(|scope| {
            for number in 0..CALLERS {
                let random = random_of(job, number);
                scope.spawn(move || planted::run(job, planted, journal, random));
            }
        });
        return;
    }
    let driver: Box<dyn Driver> = match &*job.driver {
        "tokio" => Box::new(TokioDriver::default()),
        "smol" => Box::new(SmolDriver),
        _ => Box::new(BlockingDriver),
    };
    if job.is_bank {
        return crate::bank::work(job, &*connect(job, &*driver));
    }
    recorder::PanickingRecorder::install(journal);
    let clients = [(); 2].map(|()| connect(job, &*driver));
    thread::scope(|scope| {
        for number in 0..CALLERS {
            let clients = clients.each_ref().map(|client| client.another());
            let random = random_of(job, number);
            let mut caller = Caller { job, journal, driver: &*driver, clients, random, number };
            scope.spawn(move || caller.run());
        }
    });
    for client in clients {
        let call = journal.begin(Action::Close, "client", RESPONSE_TIMEOUT * 2);
        let is_clean = client.close();
        let outcome = if is_clean { Outcome::Done } else { Outcome::Busy };
        journal.record(call, Event::Returns(outcome));
    }
}

/// The random numbers of a caller.
fn random_of(job: &Job, caller: usize) -> Random {
    Random::new(job.seed.wrapping_mul(CALLERS as u64).wrapping_add(caller as u64))
}

/// Connects, although a server may be in trouble just now.
pub(crate) fn connect(job: &Job, driver: &dyn Driver) -> Box<dyn TestClient> {
    // The checks allow a call no pause, unless its round is confirmed.
    let unconfirmed =
        matches!(job.address.endpoint(), Endpoint::Cluster(_) | Endpoint::Sentinel(..))
            .then(Confirm::none);
    let confirm =
        job.confirm.then(|| Confirm::replicas(1).timeout(CONFIRM_TIMEOUT)).or(unconfirmed);
    let config = Config {
        response: Some(RESPONSE_TIMEOUT),
        connect: Some(RESPONSE_TIMEOUT),
        confirm,
        password_file: Some(job.folder.join(crate::servers::PASSWORD_FILE)),
        ..Config::at(job.address.endpoint())
    };
    let began = Instant::now();
    loop {
        match driver.connect(&config) {
            Ok(client) => return client,
            Err(error) => {
                assert!(error.is_transient() && began.elapsed() < MAX_TTL * 20, "{error}");
                thread::park_timeout(Duration::from_millis(5));
            }
        }
    }
}
