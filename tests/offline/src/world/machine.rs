//! [`Machine`]: a real client, with a clock and tasks of its own.

use std::{sync::Arc, time::Duration};

use tairlock::{Client, ClientBuilder, testing::__simulated_client};
use tairlock_core::{
    driver::{BoxFuture, Io},
    time::{Clock, Grants, SimulatedClock, Sleep, Timestamp},
};

use super::{
    executor::{detach, now, random, sleep_until},
    network::Route,
};

/// The reading of every clock at the start of a run: 2026-01-01 in UTC.
pub(super) const ORIGIN: Timestamp = Timestamp::from_nanos(1_767_225_600_000_000_000);

/// A real client of the world's server.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The client, whose label is the machine's name.
    pub client: Client,
}

impl Machine {
    /// Starts a machine with the default options.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self::with(name, |client| client)
    }

    /// Starts a machine with options of its client.
    ///
    /// # Panics
    /// If an option is not valid.
    pub fn with(name: &str, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Self {
        let process = Arc::new(Process { name: name.into(), grants: Grants::default() });
        let backend = Arc::new(Route::new(Arc::clone(&process)));
        let (builder, clock) =
            (options(Client::builder().label(name)), Clock::simulated(process.clone()));
        Self {
            client: __simulated_client(builder, process, clock, backend).expect("valid options"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Process {
    pub(super) name: Arc<str>,
    grants: Grants,
}

impl SimulatedClock for Process {
    fn now(&self) -> Timestamp {
        ORIGIN + now()
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        let at: Duration = at.since(ORIGIN);
        Box::pin(sleep_until(at))
    }

    fn random(&self) -> u128 {
        random(|it| (u128::from(it.next()) << 64) | u128::from(it.next()))
    }

    fn grants(&self) -> &Grants {
        &self.grants
    }
}

impl Io for Process {
    fn may_block(&self) -> bool {
        false
    }

    fn now(&self) -> Timestamp {
        SimulatedClock::now(self)
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        SimulatedClock::sleep_until(self, at)
    }

    fn spawn_background(&self, task: BoxFuture<'static, ()>) {
        detach(task);
    }

    fn spawn_worker(&self, task: BoxFuture<'static, ()>) -> std::io::Result<()> {
        self.spawn_background(task);
        Ok(())
    }
}
