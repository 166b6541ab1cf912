//! [`TestServer`]: the in-memory store for tests, with a clock that a test moves, faults on demand, and a history.

mod deployment;
mod fault;
mod history;
mod holders;
#[cfg(feature = "redis")]
pub mod names;
mod pace;

use std::sync::{Arc, Mutex, MutexGuard};

use deployment::Deployment;
pub use fault::Fault;
use fault::{Effect, Faults};
use history::History;
pub use history::{Entry, Outcome};
use holders::Holders;
pub use holders::{HeldElsewhere, valid_key};
pub use pace::{LeaseId, Pace};

use crate::{
    BackendError, BackendErrorKind,
    memory::SharedStore,
    op::{Op, Response},
    sync::lock_ignoring_poison,
    time::{Clock, Timestamp, virtual_clock::VirtualClock},
    token::random::SplitMix64,
    value::{ValueAction, ValueOp, WriteId},
};

/// The machine that holds the locks of [`TestServer::hold`].
const ELSEWHERE: &str = "elsewhere";

/// The in-memory store for tests: every client of it runs on its clock.
#[derive(Debug)]
pub struct TestServer {
    clock: Arc<VirtualClock>,
    store: Arc<SharedStore>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    deployment: Deployment,
    faults: Faults,
    history: History,
    holders: Holders,
}

/// The reply to an operation, and the time at which the client receives it.
#[derive(Debug)]
pub struct Delivery {
    /// The time of the reply, which may have come.
    pub at: Timestamp,
    /// The reply.
    pub reply: Result<Response, BackendError>,
}

#[doc(hidden)]
impl TestServer {
    /// Creates an empty server. Runs with the same `seed` draw the same tokens and pauses.
    #[must_use]
    pub fn new(seed: u64) -> Arc<Self> {
        let random = Mutex::new(SplitMix64(seed));
        let clock = VirtualClock::new(move || {
            let mut random = lock_ignoring_poison(&random);
            (u128::from(random.next()) << 64) | u128::from(random.next())
        });
        let store = Arc::new(SharedStore::on_clock(Clock::of_test(Arc::clone(&clock))));
        Arc::new(Self { clock, store, state: Mutex::default() })
    }

    /// Returns the clock of the server and of its clients.
    #[must_use]
    pub const fn virtual_clock(&self) -> &Arc<VirtualClock> {
        &self.clock
    }

    /// Returns the store, which has no faults and records nothing.
    #[must_use]
    pub const fn store(&self) -> &Arc<SharedStore> {
        &self.store
    }

    /// Lets the server execute `op` of `machine`, by `execute`. A fault may prevent that, or change the reply.
    pub fn serve(
        &self,
        machine: &str,
        op: &Op,
        timeout: std::time::Duration,
        execute: impl FnOnce(&Op) -> Result<Response, BackendError>,
    ) -> Delivery {
        let (now, commands) = (self.clock.now(), history::commands(op));
        let effect = self.lock().faults.take(machine, &commands);
        let late = |text| Err(BackendError::ambiguous(BackendErrorKind::Timeout, text));
        let (executed, reply, delay) = match effect {
            None => (Some(execute(op)), None, None),
            Some(Effect::Conflict) => {
                self.execute_elsewhere(&by_another(op));
                (Some(execute(op)), None, None)
            }
            Some(Effect::Slow(delay)) if delay < timeout => (Some(execute(op)), None, Some(delay)),
            Some(Effect::Slow(_) | Effect::ReplyLost) => {
                (Some(execute(op)), Some(late("the test delays the reply")), Some(timeout))
            }
            Some(Effect::CommandLost) => {
                (None, Some(late("the test lost the command")), Some(timeout))
            }
            Some(Effect::Disconnected) => {
                let text = "the test closed the connection";
                let error = BackendError::ambiguous(BackendErrorKind::Unreachable, text);
                (Some(execute(op)), Some(Err(error)), None)
            }
            Some(Effect::Refused(kind)) => {
                let error = BackendError::new(kind, "the test lets the server refuse the command");
                (None, Some(Err(error)), None)
            }
        };
        let mut state = self.lock();
        let elapsed = self.clock.elapsed();
        state.history.record(elapsed, machine, &commands, executed.as_ref(), reply.as_ref());
        for command in &commands {
            state.holders.update(&command.key, &self.store, now, elapsed);
        }
        drop(state);
        let at = delay.map_or(now, |delay| now + delay);
        let reply = reply.or(executed).unwrap_or_else(|| late("the test lost the command"));
        Delivery { at, reply }
    }

    /// Adds a fault to those that wait for a command.
    pub fn inject(&self, fault: Fault) {
        self.lock().faults.add(fault);
    }

    /// Removes all faults.
    pub fn heal(&self) {
        self.lock().faults = Faults::default();
    }

    /// Returns the commands that the server received, in order.
    #[must_use]
    pub fn history(&self) -> Vec<Entry> {
        self.clock.wait_for_background();
        self.lock().history.entries().to_vec()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock_ignoring_poison(&self.state)
    }
}

/// Returns the same write by another machine.
fn by_another(op: &Op) -> Op {
    let mut op = op.clone();
    let actions = match &mut op {
        Op::Value(ValueOp { action, .. }) => vec![action],
        Op::Transaction(transaction) => {
            transaction.parts.iter_mut().map(|part| &mut part.action).collect()
        }
        _ => Vec::new(),
    };
    for action in actions {
        if let ValueAction::Swap { new, .. }
        | ValueAction::Create { new, .. }
        | ValueAction::Overwrite { new, .. } = action
        {
            new.write_id = WriteId(!new.write_id.0);
        }
    }
    op
}

#[cfg(test)]
mod tests;
