//! The log of a call, and the arguments that write their drops into it.

use std::cell::RefCell;

thread_local!(static LOG: RefCell<Vec<Event>> = RefCell::default());

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Event {
    FutureCreated,
    BodyBegan,
    BodyEnded,
    Dropped(&'static str),
    Returned(String),
}

pub(crate) fn log(event: Event) {
    LOG.with_borrow_mut(|log| log.push(event));
}

pub(crate) fn take_log() -> Vec<Event> {
    LOG.take()
}

/// Logs its drop. A clone is silent, because updates and `finish_on_clone` are documented to clone.
pub(crate) struct Part(pub(crate) &'static str);

impl Drop for Part {
    fn drop(&mut self) {
        if !self.0.is_empty() {
            log(Event::Dropped(self.0));
        }
    }
}

impl Clone for Part {
    fn clone(&self) -> Self {
        Self("")
    }
}

pub(crate) struct Job {
    pub(crate) a: Part,
    pub(crate) b: Part,
}

pub(crate) struct Unit;

impl Drop for Unit {
    fn drop(&mut self) {
        log(Event::Dropped("unit"));
    }
}
