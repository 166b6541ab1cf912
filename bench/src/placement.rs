//! [`Placement`]: the cores on which clients and servers run.

use std::{fs, sync::LazyLock};

use anyhow::Result;
use rustix::{
    io::Errno,
    thread::{CpuSet, Pid, sched_getaffinity, sched_setaffinity},
};
use tokio::runtime::{Builder, Runtime};

/// The first two cores that the program was allowed at its start, or the only one.
static CORES: LazyLock<Vec<usize>> = LazyLock::new(|| {
    let allowed = sched_getaffinity(None).unwrap_or_default();
    (0..CpuSet::MAX_CPU).filter(|&core| allowed.is_set(core)).take(2).collect()
});

/// The cores of a scenario. Clients have a worker thread for each of theirs.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Placement {
    /// Clients and servers share two cores.
    TwoCores,
    OneCore,
    /// The clients have one core, and the servers another.
    CoreEach,
}

impl Placement {
    pub(crate) fn is_possible(self) -> bool {
        self != Self::CoreEach || CORES.len() == 2
    }

    /// Runs `start` on the servers' cores, which the processes that it starts inherit. This process then moves to the clients' cores.
    pub(crate) fn enter<T>(self, start: impl FnOnce() -> Result<T>) -> Result<T> {
        let (clients, servers) = match self {
            Self::TwoCores => (&CORES[..], &CORES[..]),
            Self::OneCore => (&CORES[..1], &CORES[..1]),
            Self::CoreEach => CORES.split_at(1),
        };
        pin(servers)?;
        let started = start()?;
        pin(clients)?;
        Ok(started)
    }
}

/// Returns the runtime of the clients, with a worker thread for each core that this process has.
pub(crate) fn runtime() -> Result<Runtime> {
    let cores = sched_getaffinity(None)?.count() as usize;
    Ok(Builder::new_multi_thread().worker_threads(cores).enable_all().build()?)
}

/// Moves all threads of this process to `cores`, also those that a library has started in an earlier scenario.
fn pin(cores: &[usize]) -> Result<()> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|&core| set.set(core));
    for thread in fs::read_dir("/proc/self/task")? {
        let id = thread?.file_name().to_string_lossy().parse()?;
        match sched_setaffinity(Pid::from_raw(id), &set) {
            // The thread has ended.
            Err(Errno::SRCH) => {}
            pinned => pinned?,
        }
    }
    Ok(())
}
