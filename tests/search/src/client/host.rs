//! [`Host`]: the clock, the tasks and the network of one client.

use std::{
    io,
    net::TcpListener,
    sync::{Arc, LazyLock, Mutex},
    time::Duration,
};

use redis::RedisResult;
use tairlock_core::{
    driver::{
        BoxFuture, Io,
        redis::{Connections, Dial, Endpoint, Network, Wire},
    },
    sync::lock_ignoring_poison as lock,
    time::{Clock, Grants, SimulatedClock, Sleep, Timestamp},
};
use tairlock_offline::{
    random::Random,
    world::{Drift, sleep, sleep_until, spawn},
};

use super::{
    Setup,
    cable::Cable,
    connections::{Multiplexed, Pools},
};
use crate::{ms, servers::with};

/// To explain a closed connection, the core opens a real socket beside its `Network`. So the addresses are this program's own.
static LISTENERS: LazyLock<[TcpListener; 5]> =
    LazyLock::new(|| std::array::from_fn(|_| TcpListener::bind("127.0.0.1:0").expect("a port")));

pub fn addresses() -> impl Iterator<Item = String> {
    LISTENERS.iter().map(|it| it.local_addr().expect("an address").to_string())
}

/// What runs the calls and the timers of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime {
    /// Tasks, with exact timers.
    Exact,
    /// Tasks whose timers fire at the next tick of 1 ms, as those of tokio do.
    Ticking { phase: Duration },
    /// Blocking callers, which send their requests themselves.
    Threads,
}

#[derive(Clone, Debug)]
pub struct Host {
    runtime: Runtime,
    setup: Setup,
    random: Arc<Mutex<Random>>,
    grants: Arc<Grants>,
}

impl Host {
    pub fn new(setup: Setup, seed: u64) -> Self {
        let random = Arc::new(Mutex::new(Random::new(seed)));
        Self { runtime: Runtime::Exact, setup, random, grants: Arc::default() }
    }

    pub fn on(self, runtime: Runtime) -> Self {
        Self { runtime, ..self }
    }
}

impl SimulatedClock for Host {
    fn now(&self) -> Timestamp {
        Drift::default().now()
    }

    fn sleep_until(&self, at: Timestamp) -> Sleep {
        let at = Drift::default().when(at);
        Box::pin(sleep_until(match self.runtime {
            Runtime::Ticking { phase } => ms((at + phase).as_millis() as u64 + 1) - phase,
            Runtime::Exact | Runtime::Threads => at,
        }))
    }

    fn random(&self) -> u128 {
        let mut random = lock(&self.random);
        u128::from(random.next()) << 64 | u128::from(random.next())
    }

    fn grants(&self) -> &Grants {
        &self.grants
    }
}

impl Io for Host {
    fn may_block(&self) -> bool {
        self.runtime == Runtime::Threads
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
        match with(|it| it.task_delay.take()) {
            Some(delay) => drop(spawn(async move {
                sleep(delay).await;
                task.await;
            })),
            None => drop(spawn(task)),
        }
    }

    fn spawn_worker(&self, task: BoxFuture<'static, ()>) -> io::Result<()> {
        self.spawn_background(task);
        Ok(())
    }
}

impl Network for Host {
    fn dial<'a>(&'a self, dial: Dial<'a>) -> BoxFuture<'a, RedisResult<Box<dyn Wire>>> {
        Box::pin(async move {
            // The kernel accepts a connection, however slow the server is.
            sleep(with(|it| it.latency.one_way()) * 2).await;
            let dialed = dial.client.get_connection_info().addr().to_string();
            let address = addresses().position(|it| it == dialed).expect("a known address");
            let socket = with(|it| it.accept(address, dial.on_push));
            let socket = socket.ok_or(io::Error::from(io::ErrorKind::ConnectionRefused))?;
            Ok(Box::new(Cable::new(socket, self.setup)) as Box<dyn Wire>)
        })
    }

    /// The blocking driver receives messages on a thread, which cannot run on virtual time.
    fn is_multiplexed(&self) -> bool {
        true
    }

    fn chooses_tls_address(&self) -> bool {
        true
    }

    fn connections(&self, endpoint: &Arc<Endpoint>) -> Box<dyn Connections> {
        match self.setup.is_pooled {
            true => Box::new(Pools::new(endpoint)),
            false => Box::new(Multiplexed::new(endpoint)),
        }
    }
}
