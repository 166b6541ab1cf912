//! The blocking driver: it sends what a state machine asks for and waits as long as the machine says. It decides
//! nothing.

pub(crate) mod commands;
pub(crate) mod lease_worker;
pub(crate) mod listener;
pub(crate) mod send_workers;
#[cfg(test)]
mod tests;

use std::{sync::Mutex, time::Duration};

use event_listener::EventListener;
use tairlock_core::{
    op::{Op, Response},
    proto::{Event, RequestId, StateMachine, Step},
    sync::lock_ignoring_poison,
    time::Clock,
};

use crate::BackendError;
pub(crate) use crate::io::block_on as complete;

/// The connection of a state machine to its backend and to its waker.
pub(crate) trait Transport<C> {
    /// Sends `op`, and waits for its response for at most `timeout`.
    fn send(&self, channel: C, op: &Op, timeout: Duration) -> Result<Response, BackendError>;

    /// Sends `op` from another thread, which passes the reply to the machine, if waiting here would delay other
    /// operations. Returns whether it did.
    fn send_detached(&self, _id: RequestId, _channel: &C, _op: &Op, _timeout: Duration) -> bool {
        false
    }

    /// Returns a listener for the notification that ends a wait early.
    fn listen(&self) -> EventListener;

    /// Returns the event for the machine after a notification, if there is one.
    fn pending_event(&self) -> Option<Event> {
        None
    }

    /// Called when the machine has nothing to do but wait.
    fn on_idle(&self) {}
}

/// Runs `machine` until it is done. Others may change the machine meanwhile, and then notify the transport's listener.
///
/// `notified` was created before the machine, so that no notification is missed. `None` is for a transport whose first listener
/// reports earlier notifications.
pub(crate) fn drive<M, T>(
    machine: &Mutex<M>,
    transport: &T,
    mut notified: Option<EventListener>,
    clock: &Clock,
) -> M::Output
where
    M: StateMachine,
    T: Transport<M::Channel>,
{
    let mut event = None;
    loop {
        let step = lock_ignoring_poison(machine).advance(event.take(), clock.now());
        event = match step {
            Step::Done(output) => return output,
            Step::Send { id, channel, op, timeout } => {
                let is_detached = transport.send_detached(id, &channel, &op, timeout);
                (!is_detached).then(|| Event::Reply(id, transport.send(channel, &op, timeout)))
            }
            Step::Wait(wakeup_at) => {
                transport.on_idle();
                clock.wait(notified.unwrap_or_else(|| transport.listen()), wakeup_at);
                // The new listener comes first, so that a notification after the check is not missed. The check is
                // made after a wait that elapsed too, because a notification at that moment is not reported.
                notified = Some(transport.listen());
                transport.pending_event()
            }
        };
    }
}

/// Runs a machine whose operations follow one another, and which waits only for their replies.
pub(crate) fn drive_sequential<M>(
    machine: M,
    clock: &Clock,
    send: impl Fn(&Op, Duration) -> Result<Response, BackendError>,
) -> M::Output
where
    M: StateMachine<Channel = ()>,
{
    let output = try_drive_sequential(machine, clock, |op, timeout| Some(send(op, timeout)));
    output.expect("every operation is sent")
}

/// As [`drive_sequential`]; `None` if an operation cannot be sent.
pub(crate) fn try_drive_sequential<M>(
    mut machine: M,
    clock: &Clock,
    send: impl Fn(&Op, Duration) -> Option<Result<Response, BackendError>>,
) -> Option<M::Output>
where
    M: StateMachine<Channel = ()>,
{
    let mut event = None;
    loop {
        match machine.advance(event.take(), clock.now()) {
            Step::Done(output) => return Some(output),
            Step::Send { id, op, timeout, .. } => {
                event = Some(Event::Reply(id, send(&op, timeout)?));
            }
            Step::Wait(_) => unreachable!("the machine waits for replies only"),
        }
    }
}
