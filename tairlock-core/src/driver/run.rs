//! [`run`]: the loop that sends what a state machine asks for, and waits as long as the machine says.

use std::{
    pin::Pin,
    sync::{Mutex, PoisonError},
    task::Poll,
    time::Duration,
};

use event_listener::EventListener;

use super::{
    concurrent::Concurrent,
    io::{BoxFuture, Io},
};
use crate::{
    BackendError,
    op::{Op, Response},
    proto::{Event, RequestId, StateMachine, Step},
    time::{Clock, Timestamp},
};

/// The connection of a state machine to its backend and to its waker.
pub trait Transport<C>: Sync {
    /// Sends `op`, and waits for its response for at most `timeout`.
    fn send(
        &self,
        channel: C,
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>>;

    /// Returns the response to `op` if it takes no time, as in memory. Otherwise nothing is sent.
    fn respond_now(&self, _channel: &C, _op: &Op) -> Option<Result<Response, BackendError>> {
        None
    }

    /// Returns a listener for the notification that ends a wait early; `None` if the machine is never notified.
    fn listen(&self) -> Option<EventListener> {
        None
    }

    /// Returns the event for the machine after a notification, if there is one.
    fn pending_event(&self) -> Option<Event> {
        None
    }

    /// Called when the machine has nothing to do but wait.
    fn on_idle(&self) {}
}

/// The end of a wait.
enum Wakeup {
    Reply(RequestId, Result<Response, BackendError>),
    Notified,
    Elapsed,
}

/// Runs `machine` until it is done. Others may change the machine meanwhile, and then notify the transport's listener.
///
/// `notified` was created before the machine, so that no notification is missed. `None` is for a transport whose first listener
/// reports earlier notifications.
pub async fn run<M, T>(
    machine: &Mutex<M>,
    transport: &T,
    mut notified: Option<EventListener>,
    (io, clock): (&dyn Io, &Clock),
) -> M::Output
where
    M: StateMachine,
    T: Transport<M::Channel>,
{
    let mut requests = Concurrent::default();
    let (mut event, mut now) = (None, clock.now());
    loop {
        let step =
            machine.lock().unwrap_or_else(PoisonError::into_inner).advance(event.take(), now);
        let wakeup_at = match step {
            Step::Done(output) => return output,
            Step::Send { id, channel, op, timeout } => {
                match transport.respond_now(&channel, &op) {
                    Some(reply) => (event, now) = (Some(Event::Reply(id, reply)), clock.now()),
                    None => requests.push(id, transport.send(channel, op, timeout)),
                }
                continue;
            }
            Step::Wait(wakeup_at) => wakeup_at,
        };
        transport.on_idle();
        // Created when it is needed: most replies come first.
        let mut sleep = None;
        let wakeup = std::future::poll_fn(|cx| {
            if let Poll::Ready((id, reply)) = requests.poll_next(cx) {
                return Poll::Ready(Wakeup::Reply(id, reply));
            }
            if notified.is_none() {
                notified = transport.listen();
            }
            if notified.as_mut().is_some_and(|notified| Pin::new(notified).poll(cx).is_ready()) {
                return Poll::Ready(Wakeup::Notified);
            }
            if wakeup_at == Timestamp::NEVER {
                return Poll::Pending;
            }
            let sleep = sleep.get_or_insert_with(|| io.sleep_until_on(clock, wakeup_at));
            sleep.as_mut().poll(cx).map(|()| Wakeup::Elapsed)
        });
        event = match wakeup.await {
            Wakeup::Reply(id, reply) => Some(Event::Reply(id, reply)),
            Wakeup::Notified => {
                // The new listener comes first, so that a notification after the check is not missed.
                notified = transport.listen();
                transport.pending_event()
            }
            Wakeup::Elapsed => None,
        };
        now = clock.now();
    }
}
