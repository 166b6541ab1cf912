//! What a test can observe of the requests in a world.

use std::{cell::RefCell, sync::Arc, time::Duration};

use tairlock::BackendError;
use tairlock_core::op::{Op, Response};

use super::faults::Fault;

/// The response of a server, or the error in its place.
pub type Reply = Result<Response, BackendError>;

/// A request of a machine to one server.
#[derive(Clone, Debug)]
pub struct Request {
    /// The true time at which it was first polled.
    pub sent: Duration,
    /// The name of the machine.
    pub machine: Arc<str>,
    /// The number of the server.
    pub server: usize,
    /// The operation.
    pub op: Op,
}

/// One execution of a request on a server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Execution {
    /// The true time of the execution.
    pub at: Duration,
    /// The true time at which the request was first polled.
    pub sent: Duration,
    /// The name of the machine that sent it.
    pub machine: Arc<str>,
    /// The number of the server.
    pub server: usize,
    /// The request.
    pub op: Op,
    /// The server's response, which may never reach the client.
    pub response: Reply,
    /// The fault that the request or its reply meets.
    pub fault: Option<Fault>,
}

/// A step of a request. The server executes each step of a confirmed operation as a request of its own.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// The client has sent it.
    Sent(&'a Request),
    /// The server is about to execute it.
    Arrived(&'a Request),
    /// The server has executed it.
    Executed(&'a Execution),
    /// The client has taken its reply, or has given up.
    Answered(&'a Request, &'a Reply),
}

type Observer = Box<dyn FnMut(Event<'_>)>;

thread_local! {
    static OBSERVERS: RefCell<Vec<Observer>> = const { RefCell::new(Vec::new()) };
}

/// Calls `observer` after each execution, for the rest of the run.
pub fn observe(mut observer: impl FnMut(&Execution) + 'static) {
    observe_all(move |event| {
        if let Event::Executed(execution) = event {
            observer(execution);
        }
    });
}

/// Calls `observer` at each step of each request, for the rest of the run.
pub fn observe_all(observer: impl FnMut(Event<'_>) + 'static) {
    OBSERVERS.with_borrow_mut(|all| all.push(Box::new(observer)));
}

pub(super) fn report(event: Event<'_>) {
    OBSERVERS.with_borrow_mut(|all| all.iter_mut().for_each(|observer| observer(event)));
}

pub(super) fn reset() {
    OBSERVERS.take();
}
