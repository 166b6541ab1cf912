//! [`WatchedKeys`]: the keys of the watched leases, and those that may have changed.

use std::{collections::BTreeSet, sync::Arc};

use event_listener::Event;
use foldhash::HashMap;

use crate::{
    Key,
    sync::{Mutex, lock_ignoring_poison},
};

/// The keys of the watched leases. A client's listener reports their changes, and its lease manager takes them.
///
/// The listener's thread does no more than that. A change of the lease manager itself may run the program's code.
#[derive(Debug, Default)]
pub struct WatchedKeys {
    keys: Mutex<Keys>,
    wake: Arc<Event>,
}

#[derive(Debug, Default)]
struct Keys {
    leases: HashMap<Key, u64>,
    /// The leases whose keys may have changed. A run must replay, and therefore they have an order.
    changed: BTreeSet<u64>,
}

impl WatchedKeys {
    /// Creates an empty set, whose changes notify `wake`.
    #[must_use]
    pub fn new(wake: Arc<Event>) -> Self {
        Self { keys: Mutex::default(), wake }
    }

    /// Records that `key` may have changed. Only watched keys count.
    pub(crate) fn on_changed(&self, key: &Key) {
        let mut keys = lock_ignoring_poison(&self.keys);
        let is_new = keys.leases.get(key).copied().is_some_and(|lease| keys.changed.insert(lease));
        drop(keys);
        if is_new {
            self.wake.notify(1);
        }
    }

    /// Records that any key may have changed.
    pub(crate) fn on_all_changed(&self) {
        let mut keys = lock_ignoring_poison(&self.keys);
        let Keys { leases, changed } = &mut *keys;
        changed.extend(leases.values());
        let is_any = !changed.is_empty();
        drop(keys);
        if is_any {
            self.wake.notify(1);
        }
    }

    /// Takes the leases whose keys may have changed since the last call.
    pub(super) fn take_changed(&self) -> BTreeSet<u64> {
        std::mem::take(&mut lock_ignoring_poison(&self.keys).changed)
    }

    pub(super) fn insert(&self, key: Key, lease: u64) {
        lock_ignoring_poison(&self.keys).leases.insert(key, lease);
    }

    /// Removes `key`, unless it belongs to a later lease by now.
    pub(super) fn remove(&self, key: &Key, lease: u64) {
        let mut keys = lock_ignoring_poison(&self.keys);
        if keys.leases.get(key) == Some(&lease) {
            keys.leases.remove(key);
        }
    }
}
