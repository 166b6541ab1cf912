//! The processes that use locks, to be stopped and killed.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use tairlock_tests::program::Program;

use crate::{servers::Address, worker::Planted};

/// The drivers of the processes, in turn.
const DRIVERS: [&str; 3] = ["tokio", "smol", "blocking"];

/// The job of a process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    /// The number of the process in its round.
    pub(crate) number: usize,
    pub(crate) seed: u64,
    pub(crate) driver: String,
    pub(crate) address: Address,
    /// Whether a replica confirms each grant and each renewal.
    pub(crate) confirm: bool,
    /// Whether the servers are a quorum, which has plain locks only.
    pub(crate) is_quorum: bool,
    /// Whether the process makes transfers, and nothing else.
    pub(crate) is_bank: bool,
    /// The fault that the checks must find, in a lock that is not tairlock's.
    pub(crate) planted: Option<Planted>,
    /// The folder of the history.
    pub(crate) folder: PathBuf,
}

impl Job {
    /// Returns the file that exists when no more faults are injected.
    pub(crate) fn healed(&self) -> PathBuf {
        self.folder.join("healed")
    }
}

/// All processes that were started in a round.
#[derive(Debug)]
pub(crate) struct Processes {
    job: Job,
    running: Vec<(usize, Program)>,
    next: usize,
}

impl Processes {
    /// Starts `count` processes with jobs like `job`.
    pub(crate) fn start(job: Job, count: usize) -> Self {
        let mut processes = Self { job, running: Vec::new(), next: 0 };
        (0..count).for_each(|_| processes.add());
        processes
    }

    fn add(&mut self) {
        let number = self.next;
        self.next += 1;
        let driver = DRIVERS[number % DRIVERS.len()].to_owned();
        let seed = self.job.seed.wrapping_add(number as u64);
        let job = serde_json::to_string(&Job { number, seed, driver, ..self.job.clone() });
        let program = std::env::current_exe().expect("the path of this program");
        let arguments = ["--worker", &job.expect("JSON")];
        let started = Program::start(program.to_str().expect("a UTF-8 path"), &arguments);
        self.running.push((number, started.expect("a process")));
    }

    /// Waits until all have begun to write their history. A busy machine takes seconds to start them.
    pub(crate) fn await_start(&self) {
        let has_begun = |number: &usize| {
            let path = self.job.folder.join(format!("process-{number}.jsonl"));
            std::fs::metadata(path).is_ok_and(|file| file.len() > 0)
        };
        for _ in 0..3_000 {
            if self.numbers().iter().all(has_begun) {
                break;
            }
            std::thread::park_timeout(Duration::from_millis(10));
        }
    }

    /// Returns the numbers of those that run.
    pub(crate) fn numbers(&self) -> Vec<usize> {
        self.running.iter().map(|(number, _)| *number).collect()
    }

    pub(crate) fn pause(&self, number: usize) {
        self.running.iter().filter(|it| it.0 == number).for_each(|it| it.1.pause());
    }

    /// Lets a process go on, unless it was killed.
    pub(crate) fn resume(&self, number: usize) {
        self.running.iter().filter(|it| it.0 == number).for_each(|it| it.1.resume());
    }

    /// Kills a process, and starts another one.
    pub(crate) fn kill(&mut self, number: usize) {
        self.running.iter_mut().filter(|it| it.0 == number).for_each(|it| it.1.kill());
        self.running.retain(|it| it.0 != number);
        self.add();
    }

    /// Waits until all have ended; returns the numbers of those that have not within `bound`, or have failed.
    pub(crate) fn finish(&mut self, bound: Duration) -> Vec<String> {
        std::fs::write(self.job.healed(), "").expect("a file");
        let end = std::time::Instant::now() + bound;
        let mut failed = Vec::new();
        for (number, mut program) in self.running.drain(..) {
            let left = end.saturating_duration_since(std::time::Instant::now());
            if !program.ends_within(left) {
                failed.push(format!("process {number} does not end"));
            } else if !program.exited_successfully() {
                failed.push(format!("process {number} failed with {}", program.status()));
            }
        }
        failed
    }
}
