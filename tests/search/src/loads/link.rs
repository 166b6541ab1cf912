//! [`Link`]: a client's way to the server of a load, which is the embedded store.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use tairlock::BackendError;
use tairlock_core::{
    driver::{
        BoxFuture,
        backend::{Backend, Call, Connection, ConnectionRole, SharedConnection},
    },
    memory::Store,
    op::{Op, PubSubChannel, Response},
    proto::{OnInvalidation, callers::QueueSupport},
    sync::lock_ignoring_poison as lock,
};
use tairlock_offline::world::{Drift, compute, now, random, sleep, sleep_until};

use super::{exponential, load::us};
use crate::ms;

/// The time for which a command occupies the server.
const COMMAND_TIME: Duration = us(15);

type Reply = Result<Response, BackendError>;
type Connecting<'a> = BoxFuture<'a, Result<SharedConnection, BackendError>>;

#[derive(Debug, Default)]
pub struct Server {
    store: Store,
    busy_until: Duration,
    pub commands: u64,
}

#[derive(Clone, Debug)]
pub struct Link {
    pub server: Arc<Mutex<Server>>,
    pub round_trip: Duration,
    pub may_claim: bool,
    pub processor_time: Duration,
}

impl Link {
    pub async fn send(&self, op: &Op) -> Reply {
        sleep(self.one_way()).await;
        let (reply, leaves) = self.apply(op);
        sleep_until(leaves + self.one_way()).await;
        if !self.processor_time.is_zero() {
            compute(self.processor_time.mul_f64(random(exponential)));
        }
        reply
    }

    /// Returns the reply to `op`, and the time at which it leaves the server.
    fn apply(&self, op: &Op) -> (Reply, Duration) {
        let mut server = lock(&self.server);
        server.commands += 1;
        server.busy_until = server.busy_until.max(now()) + COMMAND_TIME;
        // A real server counts TTLs in whole milliseconds.
        let clock = Drift::default().at(ms(server.busy_until.as_millis() as u64));
        let reply = match op {
            Op::Claim(..) | Op::QueryTtl { .. } if !self.may_claim => Err(denied()),
            _ => server.store.apply(op, clock),
        };
        (reply, server.busy_until)
    }

    /// Draws the time of a message. Two in a thousand meet a thread that has been descheduled.
    fn one_way(&self) -> Duration {
        let jitter = us(25) + self.round_trip / 50;
        random(|it| {
            let stall = if it.chance(2) { it.ms(0, 2) } else { Duration::ZERO };
            self.round_trip / 2 - jitter + jitter.mul_f64(exponential(it)) + stall
        })
    }
}

fn denied() -> BackendError {
    BackendError::from_server("NOPERM", "this user has no permissions to access the key")
}

impl Backend for Link {
    fn connection(&self, _: ConnectionRole, _: Duration) -> Connecting<'_> {
        Box::pin(async { Ok(Arc::new(self.clone()) as SharedConnection) })
    }

    fn subscribe(&self, _: PubSubChannel, _: OnInvalidation) -> Connecting<'_> {
        Box::pin(async { Err(denied()) })
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn address(&self) -> String {
        "the server".into()
    }
}

impl Connection for Link {
    fn execute<'a>(&'a self, op: &'a Op, _: Call, _: Duration) -> BoxFuture<'a, Reply> {
        Box::pin(self.send(op))
    }
}
