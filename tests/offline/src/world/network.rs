//! The connections between machines and servers.

use std::{
    collections::HashMap,
    fmt,
    future::pending,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tairlock::{BackendError, BackendErrorKind, Confirm, Key};
use tairlock_core::{
    driver::{
        self, BoxFuture,
        backend::{Backend, Call, Connection, ConnectionRole, SharedConnection},
    },
    op::{ConfirmedOp, Op, PubSubChannel, Response},
    proto::{
        ConfirmSequence, Disruptions, Invalidation, OnInvalidation, Replication,
        callers::QueueSupport,
    },
};
use tokio::sync::oneshot;

use super::{
    capacity,
    events::{Event, Execution, Reply, Request, report},
    executor::{detach, next_id, now, random, sleep, sleep_until},
    faults::{Fault, delay, draw_fault, latency, may_double},
    machine::Process,
    server::server,
};

type Connected = Result<SharedConnection, BackendError>;

/// The way from one machine to one server.
#[derive(Debug)]
pub(super) struct Route {
    process: Process,
    server: usize,
    /// Whether each request has a connection to itself, as in the pool of a blocking client.
    is_pooled: bool,
    open: Mutex<HashMap<ConnectionRole, SharedConnection>>,
    /// Each confirmed request opens a connection here, so the checkers see a repetition of every
    /// release that allows one.
    disruptions: Disruptions,
    /// Whether the machine's last wait for the replica was in vain.
    has_missed: Arc<AtomicBool>,
}

impl Route {
    pub(super) fn new(process: Process, server: usize, is_pooled: bool) -> Self {
        Self {
            process,
            server,
            is_pooled,
            open: Mutex::default(),
            disruptions: Disruptions::default(),
            has_missed: Arc::default(),
        }
    }

    fn connect(
        &self,
        is_ordered: bool,
        on_push: Option<OnInvalidation>,
    ) -> Result<Link, BackendError> {
        let (process, number) = (self.process.clone(), self.server);
        self.disruptions.record();
        if now() < server(number, |it| it.down_until) {
            return Err(BackendError::new(BackendErrorKind::Unreachable, "connection refused"));
        }
        let (id, state, disconnects) =
            (next_id(), Mutex::default(), self.process.condition().disconnects);
        let crashes = server(number, |it| it.crashes);
        let has_missed = Arc::clone(&self.has_missed);
        let ends = Ends {
            id,
            process,
            server: number,
            crashes,
            disconnects,
            is_ordered,
            on_push,
            has_missed,
            state,
        };
        Ok(Link(Arc::new(ends)))
    }

    fn shared(&self, role: ConnectionRole) -> Connected {
        let is_confirmed =
            matches!(role, ConnectionRole::ConfirmedCommands | ConnectionRole::ConfirmedBackground);
        if self.is_pooled || is_confirmed {
            return Ok(Arc::new(self.connect(false, None)?));
        }
        let mut open = self.open.lock().expect("no panic");
        if open.get(&role).is_none_or(|it| it.is_broken()) {
            open.insert(role, Arc::new(self.connect(true, None)?));
        }
        Ok(Arc::clone(&open[&role]))
    }
}

impl Backend for Route {
    fn connection(&self, role: ConnectionRole, _timeout: Duration) -> BoxFuture<'_, Connected> {
        Box::pin(async move {
            let connected = self.shared(role);
            if connected.is_err() {
                sleep(latency() * 2).await;
            }
            connected
        })
    }

    fn subscribe(
        &self,
        channel: PubSubChannel,
        on_push: OnInvalidation,
    ) -> BoxFuture<'_, Connected> {
        Box::pin(async move {
            sleep(latency() * 4).await;
            let link = self.connect(true, Some(Arc::clone(&on_push)))?;
            server(self.server, |it| it.subscribe(channel, link.clone()));
            on_push(Invalidation::Subscribed);
            Ok(Arc::new(Subscription(link)) as SharedConnection)
        })
    }

    fn disruptions(&self) -> Option<Disruptions> {
        Some(self.disruptions.clone())
    }

    fn replication(&self, _key: Option<&Key>) -> Replication {
        if has_replica(self.server) { Replication::Replicated } else { Replication::Alone }
    }

    fn queue_support(&self) -> QueueSupport {
        QueueSupport::Full
    }

    fn address(&self) -> String {
        format!("server {}", self.server)
    }
}

fn has_replica(number: usize) -> bool {
    server(number, |it| it.has_replica())
}

/// A connection.
#[derive(Clone)]
pub(super) struct Link(Arc<Ends>);

struct Ends {
    id: u64,
    process: Process,
    server: usize,
    /// The counts of both ends when it was opened. A later crash or disconnect has closed it.
    crashes: u64,
    disconnects: u64,
    is_ordered: bool,
    on_push: Option<OnInvalidation>,
    has_missed: Arc<AtomicBool>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The arrivals of the last request and of the last reply.
    last: [Duration; 2],
    messages: u64,
    /// The time at which the replica has its last write.
    pub(super) replicated: Duration,
    /// Whether the client takes another connection for later calls.
    is_broken: bool,
    is_closed: bool,
}

const THERE: usize = 0;
const BACK: usize = 1;

impl Link {
    pub(super) fn id(&self) -> u64 {
        self.0.id
    }

    pub(super) fn machine(&self) -> &str {
        &self.0.process.name
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().expect("no panic")
    }

    fn has_crashed(&self) -> bool {
        server(self.0.server, |it| it.crashes) != self.0.crashes
    }

    fn is_closed(&self) -> bool {
        let is_closed =
            self.state().is_closed || self.0.process.condition().disconnects != self.0.disconnects;
        is_closed || self.has_crashed()
    }

    fn close(&self) -> Reply {
        let mut state = self.state();
        (state.is_broken, state.is_closed) = (true, true);
        drop(state);
        server(self.0.server, |it| it.close_listeners(|link| link.id() == self.id()));
        Err(BackendError::ambiguous(BackendErrorKind::Unreachable, "the connection was closed"))
    }

    /// Puts a message on its way, which takes at least `time`. The future ends at its arrival.
    fn travel(&self, direction: usize, time: Duration) -> impl Future<Output = ()> + use<> {
        let (link, mut state) = (self.clone(), self.state());
        // On a quorum, a pool lets a request wait for the one ahead of it, until that has timed out.
        let is_ordered =
            self.0.is_ordered || self.0.process.setup.quorum.is_some() && !state.is_broken;
        let behind = if is_ordered { state.last[direction] } else { Duration::ZERO };
        let at = (behind + Duration::from_nanos(1)).max(now() + time);
        (state.last[direction], state.messages) = (at, state.messages + 1);
        // Messages that were held up together arrive in their order.
        let rank = Duration::from_nanos(state.messages);
        async move {
            let mut at = at;
            while now() < at {
                sleep_until(at).await;
                let paused = server(link.0.server, |it| it.paused_until);
                at = paused.max(link.0.process.condition().cut_off_until) + rank;
            }
        }
    }

    /// Sends a message of the server to the client's listener.
    pub(super) fn push(&self, deliver: impl Fn(&OnInvalidation) + 'static) {
        let (link, fault) = (self.clone(), draw_fault());
        let arrival =
            self.travel(BACK, if fault == Some(Fault::Delayed) { delay() } else { latency() });
        let copies = match fault {
            Some(Fault::ReplyLost) => 0,
            Some(Fault::Doubled) => 2,
            _ => 1,
        };
        self.0.process.run(|it| it.paused_until, async move {
            arrival.await;
            link.0.on_push.iter().cycle().take(copies).for_each(deliver);
        });
    }

    /// Sends a request. The future is its way there and back, and ends with `None` if no reply comes.
    fn send(
        &self,
        request: Request,
        timeout: Duration,
    ) -> impl Future<Output = Option<Reply>> + use<> {
        let fault = draw_fault().filter(|_| !server(self.0.server, |it| it.is_spared));
        let fault = fault.filter(|&fault| fault != Fault::Doubled || may_double(&request.op));
        let (link, is_there, was_closed) =
            (self.clone(), random(|it| it.chance(500)), self.is_closed());
        let there = match fault {
            Some(Fault::Delayed) if is_there => delay(),
            Some(Fault::Late) => timeout.min(Duration::from_secs(10)) + delay(),
            _ => latency(),
        };
        let mut copies = vec![self.travel(THERE, there)];
        copies.extend(
            (fault == Some(Fault::Doubled)).then(|| self.travel(THERE, there + delay() / 10)),
        );
        async move {
            let mut last = None;
            for arrival in copies {
                arrival.await;
                capacity::take_turn().await;
                last = Some(match fault {
                    _ if was_closed || link.has_crashed() => return Some(link.close()),
                    Some(Fault::RequestLost) => return None,
                    Some(Fault::Closed) if is_there => return Some(link.close()),
                    Some(Fault::Refused) => {
                        (Err(BackendError::from_server("LOADING", "refused")), now())
                    }
                    _ => link.execute_on_server(&request, fault),
                });
            }
            let (reply, leaves) = last?;
            let back = match fault {
                Some(Fault::ReplyLost) => return None,
                Some(Fault::Delayed) if !is_there => delay(),
                _ => latency(),
            };
            link.travel(BACK, leaves.saturating_sub(now()) + back).await;
            Some(if link.is_closed() || fault == Some(Fault::Closed) {
                link.close()
            } else {
                reply
            })
        }
    }

    fn execute_on_server(&self, request: &Request, fault: Option<Fault>) -> (Reply, Duration) {
        if self.0.process.setup.lacks_queues && matches!(request.op, Op::Enter(_)) {
            return (Err(BackendError::from_server("NOPERM", "this user has no queues")), now());
        }
        report(Event::Arrived(request));
        let Request { sent, machine, server: number, op } = request.clone();
        let (response, leaves) = server(number, |it| it.execute(&op, self));
        let execution = Execution { at: now(), sent, machine, server: number, op, response, fault };
        report(Event::Executed(&execution));
        (execution.response, leaves.max(now()) + server(number, |it| it.reply_delay))
    }

    fn request(&self, op: Op) -> Request {
        Request {
            sent: now(),
            machine: Arc::clone(&self.0.process.name),
            server: self.0.server,
            op,
        }
    }

    /// Sends `op`, which goes its way even if this future is dropped.
    async fn exchange(&self, op: Op, timeout: Duration) -> Reply {
        let ((sender, receiver), way) = (oneshot::channel(), self.send(self.request(op), timeout));
        detach(async move { _ = way.await.map(|reply| sender.send(reply)) });
        let reply = async { if let Ok(reply) = receiver.await { reply } else { pending().await } };
        driver::timeout(&self.0.process, timeout, reply).await.unwrap_or_else(|| {
            self.state().is_broken = true;
            Err(BackendError::ambiguous(BackendErrorKind::Timeout, "no reply in time"))
        })
    }

    /// Sends the steps of `confirmed`, which has the default confirmation if `is_default`.
    async fn confirm(&self, confirmed: &ConfirmedOp, is_default: bool) -> Reply {
        let has_missed = &self.0.has_missed;
        let mut sequence = ConfirmSequence::new(confirmed).after_miss(has_missed.load(Relaxed));
        loop {
            let (op, timeout) = sequence.next_op();
            let reply = if is_default && sequence.awaits_acks() {
                self.wait_by_default(op, confirmed.confirm, timeout).await
            } else {
                self.exchange(op, timeout).await
            };
            match reply {
                Ok(Response::Replicated | Response::AckedReplicas(1..)) => {
                    has_missed.store(false, Relaxed);
                }
                Ok(Response::NotReplicated { .. } | Response::AckedReplicas(0)) => {
                    has_missed.store(true, Relaxed);
                }
                _ => {}
            }
            if let Some(reply) = sequence.advance(reply, self.0.process.setup.clock.now()) {
                return reply;
            }
        }
    }

    /// Sends `wait` unless the replica was given up, and judges it by the remembered number.
    async fn wait_by_default(&self, wait: Op, confirm: Confirm, timeout: Duration) -> Reply {
        if server(self.0.server, |it| it.needs_no_replica(confirm)) {
            return Ok(Response::Replicated);
        }
        let began = now();
        Ok(match self.exchange(wait, timeout).await? {
            Response::AckedReplicas(acked) => {
                server(self.0.server, |it| it.judge(confirm, acked, began))
            }
            other => other,
        })
    }
}

impl Connection for Link {
    fn execute<'a>(&'a self, op: &'a Op, _call: Call, timeout: Duration) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let is_default = op.is_confirmed_by_default();
            let (op, timeout) = match op {
                Op::Confirmed(confirmed) if is_default && !has_replica(self.0.server) => {
                    (&confirmed.op, op.connect_timeout(timeout))
                }
                _ => (op, timeout),
            };
            let request = self.request(op.clone());
            report(Event::Sent(&request));
            let reply = match op {
                Op::Confirmed(confirmed) if has_replica(self.0.server) => {
                    self.confirm(confirmed, is_default).await
                }
                _ => self.exchange(op.clone(), timeout).await,
            };
            report(Event::Answered(&request, &reply));
            reply
        })
    }

    fn is_broken(&self) -> bool {
        self.state().is_broken
    }

    fn keeps_order(&self) -> bool {
        self.0.is_ordered
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link({})", self.machine())
    }
}

/// The connection of a listener, which closes when the client drops it.
#[derive(Debug)]
struct Subscription(Link);

impl Connection for Subscription {
    fn execute<'a>(&'a self, op: &'a Op, _call: Call, timeout: Duration) -> BoxFuture<'a, Reply> {
        self.0.execute(op, Call::default(), timeout)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let link = self.0.clone();
        detach(async move { _ = link.close() });
    }
}
