//! Connections between machines and the server, and the faults that requests meet on them.

use std::{
    cell::RefCell,
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tairlock::{BackendError, BackendErrorKind};
use tairlock_core::{
    driver::{
        self, BoxFuture,
        backend::{Backend, Connection, ConnectionRole, SharedConnection},
    },
    op::{Op, PubSubChannel, Response},
    proto::{Invalidation, OnInvalidation, callers::QueueSupport},
};
use tokio::sync::oneshot;

use super::{
    executor::{detach, next_id, now, random, sleep_until},
    machine::Process,
    server::{self, Execution},
};

type Reply = Result<Response, BackendError>;

/// What happens to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request or its reply takes up to [`Faults::longest`].
    Delayed,
    /// The request never arrives.
    RequestLost,
    /// The request is executed, and no reply comes.
    ReplyLost,
    /// The connection closes. The request may or may not be executed.
    Closed,
    /// The request fails with a transient error which proves that it was not executed.
    Refused,
    /// The request is executed up to [`Faults::longest`] after its timeout.
    Late,
    /// The request is executed twice, and only the second execution is answered, as by a proxy that tries again.
    Doubled,
}

impl Fault {
    /// Every kind.
    pub const ALL: [Self; 7] = [
        Self::Delayed,
        Self::RequestLost,
        Self::ReplyLost,
        Self::Closed,
        Self::Refused,
        Self::Late,
        Self::Doubled,
    ];
}

/// The condition of the network. The default has no faults.
#[derive(Clone, Debug)]
pub struct Faults {
    /// The kinds of fault, which are equally likely.
    pub kinds: Vec<Fault>,
    /// The share of the requests that meet one, per thousand.
    pub per_mille: u64,
    /// The longest time that a message without a fault takes one way.
    pub latency: Duration,
    /// The longest delay by a fault.
    pub longest: Duration,
    /// Returns whether a request never meets a fault of this kind.
    pub is_spared: fn(&Op, Fault) -> bool,
}

impl Faults {
    /// Returns a network on which `per_mille` of the requests meet one of `kinds`.
    #[must_use]
    pub fn of(kinds: &[Fault], per_mille: u64) -> Self {
        let (latency, longest) = (Duration::from_millis(1), Duration::from_secs(3));
        Self { kinds: kinds.to_vec(), per_mille, latency, longest, is_spared: |_, _| false }
    }
}

impl Default for Faults {
    fn default() -> Self {
        Self::of(&[], 0)
    }
}

thread_local! {
    static FAULTS: RefCell<Faults> = RefCell::default();
}

/// Sets the faults of the requests that are sent from now on.
pub fn set_faults(faults: Faults) {
    FAULTS.set(faults);
}

pub(super) fn reset() {
    FAULTS.take();
}

fn draw_fault(op: &Op) -> Option<Fault> {
    FAULTS.with_borrow(|Faults { kinds, per_mille, is_spared, .. }| {
        random(|it| (!kinds.is_empty() && it.chance(*per_mille)).then(|| it.pick(kinds)))
            .filter(|&fault| !is_spared(op, fault))
    })
}

fn up_to(longest: Duration) -> Duration {
    Duration::from_micros(random(|it| it.between(20, (longest.as_micros() as u64).max(20))))
}

fn latency() -> Duration {
    up_to(FAULTS.with_borrow(|it| it.latency))
}

/// Returns a delay by a fault. Short ones are as likely as long ones.
fn delay() -> Duration {
    up_to(FAULTS.with_borrow(|it| it.longest) / random(|it| it.pick(&[1, 10])))
}

/// The way from one machine to the server.
#[derive(Debug)]
pub(super) struct Route {
    process: Arc<Process>,
    /// Whether requests keep no order, as in the pool of a blocking client.
    is_pooled: bool,
    open: Mutex<HashMap<ConnectionRole, SharedConnection>>,
}

impl Route {
    pub(super) fn new(process: Arc<Process>) -> Self {
        Self { process, is_pooled: random(|it| it.chance(500)), open: Mutex::default() }
    }

    fn link(&self, is_pooled: bool, on_push: Option<OnInvalidation>) -> Link {
        let (process, state) = (Arc::clone(&self.process), Mutex::default());
        Link(Arc::new(Ends { id: next_id(), process, is_pooled, on_push, state }))
    }
}

impl Backend for Route {
    fn connection(
        &self,
        role: ConnectionRole,
        _timeout: Duration,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        let mut open = self.open.lock().expect("no panic");
        open.retain(|_, connection| !connection.is_broken());
        let connection =
            open.entry(role).or_insert_with(|| Arc::new(self.link(self.is_pooled, None)));
        Box::pin(std::future::ready(Ok(Arc::clone(connection))))
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_push: OnInvalidation,
    ) -> BoxFuture<'_, Result<SharedConnection, BackendError>> {
        Box::pin(async move {
            sleep_until(now() + latency() * 4).await;
            let link = self.link(false, Some(Arc::clone(&on_push)));
            server::subscribe(&link, channel);
            on_push(Invalidation::Subscribed);
            Ok(Arc::new(Subscription(link)) as SharedConnection)
        })
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn address(&self) -> String {
        "the simulated server".to_owned()
    }
}

/// A connection. Unless it stands for a pool, its messages keep their order, and a fault breaks it.
#[derive(Clone)]
pub(super) struct Link(Arc<Ends>);

struct Ends {
    id: u64,
    process: Arc<Process>,
    is_pooled: bool,
    on_push: Option<OnInvalidation>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The arrival of the last request.
    up: Duration,
    /// The arrival of the last reply.
    down: Duration,
    /// Whether the client takes another connection for later calls.
    is_broken: bool,
    is_closed: bool,
}

impl Link {
    pub(super) fn id(&self) -> u64 {
        self.0.id
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no panic")
    }

    /// Returns the arrival of a message that takes `time`, behind the `last` one in its direction.
    fn arrival(&self, last: fn(&mut State) -> &mut Duration, time: Duration) -> Duration {
        let mut state = self.state();
        let last = last(&mut state);
        let earliest = if self.0.is_pooled { now() } else { *last + Duration::from_nanos(1) };
        *last = earliest.max(now() + time);
        *last
    }

    /// Sends a message of the server to the client's listener.
    pub(super) fn push(&self, deliver: impl FnOnce(&OnInvalidation) + 'static) {
        let (link, at) = (self.clone(), self.arrival(|it| &mut it.down, latency()));
        detach(async move {
            sleep_until(at).await;
            let is_closed = link.state().is_closed;
            if let Some(on_push) = link.0.on_push.as_ref().filter(|_| !is_closed) {
                deliver(on_push);
            }
        });
    }

    fn close(&self) -> Reply {
        if !self.0.is_pooled {
            let mut state = self.state();
            (state.is_broken, state.is_closed) = (true, true);
        }
        server::unsubscribe(self);
        Err(BackendError::ambiguous(BackendErrorKind::Unreachable, "the connection was closed"))
    }

    /// Sends `op`. The returned future is its way there and back, which does not depend on its caller.
    fn send(&self, op: Op, timeout: Duration) -> impl Future<Output = Option<Reply>> + use<> {
        let (link, sent, fault) = (self.clone(), now(), draw_fault(&op));
        let (is_there, was_closed) = (random(|it| it.chance(500)), self.state().is_closed);
        let there = match fault {
            Some(Fault::Delayed) if is_there => delay(),
            Some(Fault::Late) => timeout.min(Duration::from_secs(10)) + delay(),
            _ => latency(),
        };
        let mut arrivals = vec![self.arrival(|it| &mut it.up, there)];
        if fault == Some(Fault::Doubled) {
            arrivals.push(self.arrival(|it| &mut it.up, there + delay() / 10));
        }
        async move {
            let mut reply = None;
            for at in arrivals {
                sleep_until(at).await;
                reply = Some(match fault {
                    _ if was_closed => return Some(link.close()),
                    Some(Fault::RequestLost) => return None,
                    Some(Fault::Closed) if is_there => return Some(link.close()),
                    Some(Fault::Refused) => {
                        Err(BackendError::new(BackendErrorKind::NotReady, "the server is loading"))
                    }
                    _ => link.execute_on_server(&op, sent, fault),
                });
            }
            let back = match fault {
                Some(Fault::ReplyLost) => return None,
                Some(Fault::Delayed) if !is_there => delay(),
                _ => latency(),
            };
            sleep_until(link.arrival(|it| &mut it.down, back)).await;
            let is_closed = link.state().is_closed || fault == Some(Fault::Closed);
            if is_closed { Some(link.close()) } else { reply }
        }
    }

    fn execute_on_server(&self, op: &Op, sent: Duration, fault: Option<Fault>) -> Reply {
        let response = server::execute(op, self.0.on_push.is_some().then_some(self.0.id));
        let machine = Arc::clone(&self.0.process.name);
        let execution = Execution { at: now(), sent, machine, op: op.clone(), response, fault };
        server::report(&execution);
        execution.response
    }
}

impl Connection for Link {
    fn execute<'a>(&'a self, op: &'a Op, timeout: Duration) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let ((sender, receiver), way) = (oneshot::channel(), self.send(op.clone(), timeout));
            detach(async move { _ = way.await.map(|reply| sender.send(reply)) });
            let reply = async {
                match receiver.await {
                    Ok(reply) => reply,
                    Err(_) => std::future::pending().await,
                }
            };
            driver::timeout(&*self.0.process, timeout, reply).await.unwrap_or_else(|| {
                self.state().is_broken = !self.0.is_pooled;
                Err(BackendError::ambiguous(BackendErrorKind::Timeout, "no reply in time"))
            })
        })
    }

    fn is_broken(&self) -> bool {
        self.state().is_broken
    }

    fn keeps_order(&self) -> bool {
        !self.0.is_pooled
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link({})", self.0.process.name)
    }
}

/// The connection of a listener, which closes when the client drops it.
#[derive(Debug)]
struct Subscription(Link);

impl Connection for Subscription {
    fn execute<'a>(&'a self, op: &'a Op, timeout: Duration) -> BoxFuture<'a, Reply> {
        self.0.execute(op, timeout)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        _ = self.0.close();
    }
}
