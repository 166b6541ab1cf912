//! [`Machine`]: a real client, with a clock and tasks of its own.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{Arc, Mutex, MutexGuard},
    task::{Poll, ready},
    time::Duration,
};

use tairlock::{Client, ClientBuilder, testing::__simulated_client};
use tairlock_core::{
    driver::{BoxFuture, ClientCore, Io, backend::Backend, quorum::QuorumBackend},
    proto::Quorum,
    time::{Clock, Grants, SimulatedClock, Sleep, Timestamp},
};

use super::{
    clock::Drift,
    executor::{detach, now, random, sleep_until},
    network::Route,
    server::server,
};

/// A real client in a world.
#[derive(Clone, Debug)]
pub struct Machine {
    /// The client, whose label is the machine's name.
    pub client: Client,
    /// The state of the client.
    pub core: Arc<ClientCore>,
    process: Process,
}

/// What a machine is started with, beside the options of its client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setup {
    /// Its clock.
    pub clock: Drift,
    /// Its quorum of the first servers; `None` for the server 0 alone.
    pub quorum: Option<Quorum>,
    /// Whether the server refuses it a place in a queue, as to a user without the permissions.
    pub lacks_queues: bool,
}

/// The faults of a machine. Each time is that of the fault's end, and must never be lowered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Condition {
    /// No task runs.
    pub paused_until: Duration,
    /// The tasks of [`Machine::spawn`] do not run, while those of the client do.
    pub stalled_until: Duration,
    /// Its messages are held up in both directions.
    pub cut_off_until: Duration,
    /// Whether it was killed, so that no task runs again. Its requests still arrive, and no server notices.
    pub is_dead: bool,
    /// The upper 32 of the random bits that it draws, which are the first digits of a token's UUID.
    pub tag: u32,
    pub(super) disconnects: u64,
}

impl Machine {
    /// Starts a machine with the default options.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self::with(name, |client| client)
    }

    /// Starts a machine with options of its client.
    pub fn with(name: &str, options: impl FnOnce(ClientBuilder) -> ClientBuilder) -> Self {
        Self::start(name, Setup::default(), options)
    }

    /// Starts a machine.
    ///
    /// # Panics
    /// If an option is not valid.
    pub fn start(
        name: &str,
        setup: Setup,
        options: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Self {
        let (condition, grants) = (Arc::default(), Arc::default());
        let process = Process { name: name.into(), setup, condition, grants };
        let is_pooled = random(|it| it.chance(500));
        let route = |to| Arc::new(Route::new(process.clone(), to, is_pooled)) as Arc<dyn Backend>;
        let io = Arc::new(process.clone());
        let backend = setup.quorum.map_or_else(
            || route(0),
            |of| Arc::new(QuorumBackend::new((0..of.nodes()).map(route).collect(), of, io.clone())),
        );
        let built = __simulated_client(options(Client::builder().label(name)), io, backend);
        let (client, core) = built.expect("valid options");
        Self { client, core, process }
    }

    /// Starts a task of the machine's program.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.process.run(|it| it.paused_until.max(it.stalled_until), task);
    }

    /// Returns its clock.
    #[must_use]
    pub const fn clock(&self) -> Drift {
        self.process.setup.clock
    }

    /// Returns its faults, to read or to change. Drop the result before the next `await`.
    pub fn condition(&self) -> MutexGuard<'_, Condition> {
        self.process.condition()
    }

    /// Closes all its connections. Requests that are on their way still arrive.
    pub fn disconnect(&self) {
        self.condition().disconnects += 1;
        for number in 0..self.process.setup.quorum.map_or(1, Quorum::nodes) {
            server(number, |it| it.close_listeners(|link| link.machine() == &*self.process.name));
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Process {
    pub(super) name: Arc<str>,
    pub(super) setup: Setup,
    condition: Arc<Mutex<Condition>>,
    grants: Arc<Grants>,
}

impl Process {
    pub(super) fn condition(&self) -> MutexGuard<'_, Condition> {
        self.condition.lock().expect("no panic")
    }

    /// Starts a task that is not polled before the time that `held` returns.
    pub(super) fn run(
        &self,
        held: fn(&Condition) -> Duration,
        task: impl Future<Output = ()> + 'static,
    ) {
        let process = self.clone();
        detach(async move {
            let (mut task, mut pause) = (pin!(task), None);
            let gated = poll_fn(|cx| {
                let condition = *process.condition();
                if condition.is_dead {
                    return Poll::Pending;
                }
                if now() < held(&condition) {
                    ready!(Pin::new(pause.insert(sleep_until(held(&condition)))).poll(cx));
                }
                task.as_mut().poll(cx)
            });
            gated.await;
        });
    }
}

impl SimulatedClock for Process {
    fn now(&self) -> Timestamp {
        self.setup.clock.now()
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        Box::pin(sleep_until(self.setup.clock.when(at)))
    }

    fn random(&self) -> u128 {
        let bits = random(|it| (u128::from(it.next() >> 32) << 64) | u128::from(it.next()));
        (u128::from(self.condition().tag) << 96) | bits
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

    fn clock(&self) -> Clock {
        Clock::simulated(Arc::new(self.clone()))
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        SimulatedClock::sleep_until(self, at)
    }

    fn spawn_background(&self, task: BoxFuture<'static, ()>) {
        self.run(|it| it.paused_until, task);
    }

    fn spawn_worker(&self, task: BoxFuture<'static, ()>) -> std::io::Result<()> {
        self.spawn_background(task);
        Ok(())
    }
}
