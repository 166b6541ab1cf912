//! The server of a world, and the observers of what it executes.

use std::{
    cell::{Cell, RefCell},
    sync::Arc,
    time::Duration,
};

use tairlock::BackendError;
use tairlock_core::{
    memory::Store,
    op::{Op, PubSubChannel, Response},
    proto::Invalidation,
};

use super::{
    executor::now,
    machine::ORIGIN,
    network::{Fault, Link},
};

/// One execution of a request on the server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Execution {
    /// The true time of the execution.
    pub at: Duration,
    /// The true time at which the request was first polled.
    pub sent: Duration,
    /// The name of the machine that sent it.
    pub machine: Arc<str>,
    /// The request.
    pub op: Op,
    /// The server's response, which may never reach the client.
    pub response: Result<Response, BackendError>,
    /// The fault that the request or its reply meets.
    pub fault: Option<Fault>,
}

type Observer = Box<dyn FnMut(&Execution)>;

thread_local! {
    static HAS_MARKS: Cell<bool> = const { Cell::new(true) };
    static STORE: RefCell<Store> = RefCell::default();
    static LISTENERS: RefCell<Vec<(PubSubChannel, Link)>> = const { RefCell::new(Vec::new()) };
    static OBSERVERS: RefCell<Vec<Observer>> = const { RefCell::new(Vec::new()) };
}

/// Calls `observer` after each execution, for the rest of the run.
pub fn observe(observer: impl FnMut(&Execution) + 'static) {
    OBSERVERS.with_borrow_mut(|all| all.push(Box::new(observer)));
}

/// Subscribes `link` to `channel`, and to the keys that it will query.
pub(super) fn subscribe(link: &Link, channel: PubSubChannel) {
    STORE.with_borrow_mut(|store| store.subscribe(channel.clone()));
    LISTENERS.with_borrow_mut(|all| all.push((channel, link.clone())));
}

pub(super) fn unsubscribe(link: &Link) {
    let at = LISTENERS.with_borrow(|all| all.iter().position(|(_, it)| it.id() == link.id()));
    let Some(at) = at else { return };
    let (channel, _) = LISTENERS.with_borrow_mut(|all| all.remove(at));
    let is_shared = LISTENERS.with_borrow(|all| all.iter().any(|(it, _)| *it == channel));
    STORE.with_borrow_mut(|store| {
        store.unsubscribe(link.id());
        if !is_shared {
            store.unsubscribe_channel(&channel);
        }
    });
}

pub(super) fn execute(op: &Op, listener: Option<u64>) -> Result<Response, BackendError> {
    let (response, messages, invalidations) = STORE.with_borrow_mut(|store| {
        let response = match listener {
            Some(listener) => store.apply_tracked(listener, op, ORIGIN + now()),
            None => store.apply(op, ORIGIN + now()),
        };
        (response, store.take_messages(), store.take_invalidations())
    });
    LISTENERS.with_borrow(|all| {
        for (channel, link) in all {
            for (_, message) in messages.iter().filter(|(to, _)| to == channel).cloned() {
                link.push(move |to| to(Invalidation::Message(&message)));
            }
            for (_, key) in invalidations.iter().filter(|(to, _)| *to == link.id()).cloned() {
                link.push(move |to| to(Invalidation::Key(key.as_bytes())));
            }
        }
    });
    response.map(without_marks)
}

/// Sets whether a stored value names the write that stored it, as a hash does. A TairString does not.
pub fn set_marks(has_marks: bool) {
    HAS_MARKS.set(has_marks);
}

fn without_marks(mut response: Response) -> Response {
    match &mut response {
        _ if HAS_MARKS.get() => {}
        Response::Current(stored) => stored.write_id = None,
        Response::Values { found, .. } => {
            found.iter_mut().flatten().for_each(|it| it.write_id = None)
        }
        _ => {}
    }
    response
}

pub(super) fn report(execution: &Execution) {
    OBSERVERS.with_borrow_mut(|all| all.iter_mut().for_each(|observer| observer(execution)));
}

pub(super) fn reset() {
    HAS_MARKS.set(true);
    STORE.take();
    LISTENERS.take();
    OBSERVERS.take();
}
