//! [`Machine`]: a machine of a test, whose calls stop when it crashes.

use std::{
    collections::BTreeMap,
    panic::resume_unwind,
    sync::{Arc, Mutex, RwLock},
    task::Waker,
    thread,
};

use super::virtual_clock::is_background_thread;
use crate::sync::lock_ignoring_poison;

/// A machine of a test. After its crash, each of its calls and tasks unwinds at its next step,
/// because nothing else stops a thread.
#[derive(Debug)]
pub(super) struct Machine {
    name: String,
    /// The tasks that wait, by the addresses of their wakers; `None` after the crash.
    waiting: Mutex<Option<BTreeMap<usize, Waker>>>,
    /// Each command that the server executes has a read lock, so that none lands after the crash.
    sending: RwLock<()>,
}

impl Machine {
    /// Starts the machine called `name`.
    #[must_use]
    pub(super) fn new(name: &str) -> Arc<Self> {
        let waiting = Mutex::new(Some(BTreeMap::new()));
        Arc::new(Self { name: name.to_owned(), waiting, sending: RwLock::default() })
    }

    /// Crashes the machine, and wakes its calls and tasks so that they stop.
    pub(super) fn crash(&self) {
        let waiting = lock_ignoring_poison(&self.waiting).take();
        drop(self.sending.write());
        waiting.into_iter().flatten().for_each(|(_, waker)| waker.wake());
    }

    /// Calls `send`, unless the machine has crashed. A crash waits for it.
    pub(super) fn unless_crashed<T>(&self, send: impl FnOnce() -> T) -> Option<T> {
        let _sending = self.sending.read();
        (!self.has_crashed()).then(send)
    }

    pub(super) fn has_crashed(&self) -> bool {
        lock_ignoring_poison(&self.waiting).is_none()
    }

    /// Unwinds if the machine has crashed. Otherwise its crash wakes `task`.
    pub(super) fn stop_if_crashed(&self, task: Option<&Waker>) {
        if let Some(waiting) = &mut *lock_ignoring_poison(&self.waiting) {
            if let Some(task) = task {
                waiting.entry(task.data().addr()).or_insert_with(|| task.clone());
            }
            return;
        }
        // This is a destructor of a call that has stopped. A second panic would abort the process.
        if thread::panicking() {
            return;
        }
        let message = format!(
            "the test has crashed the machine {:?}, so its call stops here; make that call in a \
             task or thread of its own, and get the restarted machine from `TestStore::machine`",
            self.name
        );
        if is_background_thread() {
            // Without the hook, which would print the message.
            resume_unwind(Box::new(message));
        }
        panic!("{message}");
    }
}
