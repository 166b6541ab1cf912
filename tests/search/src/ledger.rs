//! [`Ledger`]: what the callers were told, kept outside of the servers. It finds the breaches of safety.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use tairlock::Lease;
use tairlock_offline::world::now;

#[derive(Default)]
pub struct Ledger {
    holders: RefCell<BTreeMap<String, Vec<Lease>>>,
    /// The increments of each counter that have returned `Ok`, and those that may have been applied.
    counters: RefCell<BTreeMap<String, (i64, i64)>>,
    charged: RefCell<BTreeSet<String>>,
    first_breach: RefCell<Option<String>>,
}

impl Ledger {
    pub fn breach(&self, text: String) {
        self.first_breach.borrow_mut().get_or_insert(format!("at {:.3?}, {text}", now()));
    }

    pub fn first_breach(&self) -> Option<String> {
        self.first_breach.borrow().clone()
    }

    /// Records a grant of `key`, which admits `most` holders.
    pub fn on_grant(&self, key: &str, lease: &Lease, most: usize) {
        self.holders.borrow_mut().entry(key.into()).or_default().push(lease.clone());
        if self.holders(key) > most {
            self.breach(format!("{key} has {} holders", self.holders(key)));
        }
    }

    pub fn holders(&self, key: &str) -> usize {
        self.holders.borrow_mut().get_mut(key).map_or(0, |leases| {
            leases.retain(Lease::is_held);
            leases.len()
        })
    }

    pub fn on_charge(&self, order: &str) {
        if !self.charged.borrow_mut().insert(order.into()) {
            self.breach(format!("{order} is charged twice"));
        }
    }

    pub fn charged(&self) -> BTreeSet<String> {
        self.charged.borrow().clone()
    }

    /// Awaits an `increment` of the counter `key`.
    pub async fn count<E>(
        &self,
        key: &str,
        increment: impl Future<Output = Result<(), E>>,
    ) -> Result<(), E> {
        self.counters.borrow_mut().entry(key.into()).or_default().1 += 1;
        increment.await?;
        self.counters.borrow_mut().entry(key.into()).or_default().0 += 1;
        Ok(())
    }

    /// Returns the values that the counter `key` may have now.
    pub fn possible(&self, key: &str) -> RangeInclusive<i64> {
        let (least, most) = self.counters.borrow().get(key).copied().unwrap_or_default();
        least..=most
    }

    pub fn counters(&self) -> Vec<String> {
        self.counters.borrow().keys().cloned().collect()
    }
}
