//! A round: servers, processes and faults, and the checks of what happened.

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock_tests::deployment::Error;
use tempfile::TempDir;

use crate::{
    check::{History, Violation, check},
    history::{Event, Journal},
    nemesis::Nemesis,
    plan::Round,
    processes::{Job, Processes},
    servers::{PASSWORD_FILE, PASSWORDS, Servers},
    worker::{MAX_TTL, Planted},
};

/// The number of processes that use locks.
const PROCESSES: usize = 3;
/// The time for the processes to end after the last fault. They use every lock once more.
pub(crate) const END: Duration = Duration::from_secs(60);

/// The result of a round.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) history: History,
    pub(crate) violations: Vec<Violation>,
    /// The folder of the history, if it is worth reading.
    pub(crate) folder: Option<std::path::PathBuf>,
}

pub(crate) fn run(
    round: &Round,
    left: Duration,
    planted: Option<Planted>,
) -> Result<Outcome, Error> {
    let servers = Servers::start(round)?;
    let folder = history_folder()?;
    let job = Job {
        number: 0,
        seed: round.seed,
        driver: String::new(),
        address: servers.address(),
        confirm: round.confirm,
        is_quorum: round.deployment == crate::plan::Deployment::Quorum,
        is_bank: false,
        planted,
        folder: folder.path().to_owned(),
    };
    let journal = Journal::open(folder.path(), "nemesis");
    if job.is_quorum {
        journal.record(0, Event::Quorum);
    }
    let processes = Processes::start(job, PROCESSES);
    processes.await_start();
    let mut nemesis = Nemesis::new(round, servers, processes, journal, folder.path());
    nemesis.run(round.trouble.min(left))?;
    let failed = nemesis.processes.finish(END);
    let mut violations: Vec<Violation> =
        failed.into_iter().map(|text| Violation::new("processes end", text)).collect();
    violations.extend(left_behind(&nemesis.servers)?);
    let history = History::read(folder.path())?;
    violations.extend(check(&history));
    let folder = (!violations.is_empty()).then(|| folder.keep());
    Ok(Outcome { history, violations, folder })
}

/// Returns a new folder in memory, if the system has one: a busy disk would delay the callers that write their history.
/// It has the first password.
pub(crate) fn history_folder() -> std::io::Result<TempDir> {
    let mut folder = tempfile::Builder::new();
    folder.prefix("torture-");
    let folder = folder.tempdir_in("/dev/shm").or_else(|_| folder.tempdir())?;
    std::fs::write(folder.path().join(PASSWORD_FILE), PASSWORDS[0])?;
    Ok(folder)
}

/// Rule: no lock outlives its users by more than two TTLs, and all that remains expires.
fn left_behind(servers: &Servers) -> Result<Vec<Violation>, Error> {
    let is_data = |key: &str| key.starts_with("value:") || key.starts_with("store:");
    let end = Instant::now() + MAX_TTL * 2;
    loop {
        let keys = servers.keys()?.into_iter().filter(|(key, _)| !is_data(key));
        // A proxy's error in place of a client's first `INFO` hides whether there are replicas, so
        // even a single server can have their record.
        let (records, locks): (Vec<_>, Vec<_>) =
            keys.partition(|(key, _)| key.contains(":tairlock:") || key == "tairlock:replicas");
        let endless = records.into_iter().filter(|(_, ttl)| *ttl < 0);
        let left = if Instant::now() < end { Vec::new() } else { locks.clone() };
        if locks.is_empty() || !left.is_empty() {
            let left = left.into_iter().chain(endless);
            return Ok(left
                .map(|(key, ttl)| Violation::new("no key is left", format!("{key} for {ttl} ms")))
                .collect());
        }
        thread::park_timeout(Duration::from_millis(50));
    }
}
