//! A shop with a bank that ignores idempotency keys, books late and times out.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tairlock::Client;
use tokio::time::Instant;

/// The delay of a late booking, which is four times the TTL of a payment's lock.
const LATE: Duration = Duration::from_secs(120);

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Receipt(pub(super) u64);

#[derive(Debug, thiserror::Error)]
pub(super) enum ShopError {
    #[error("the card was declined")]
    Declined,
    #[error("the payment did not finish in time")]
    BankTimeout,
    #[error("the warehouse is down")]
    Warehouse,
    #[error(transparent)]
    Tairlock(#[from] tairlock::Error),
}

/// What the bank and the warehouse know of an order.
#[derive(Default)]
pub(super) struct Account {
    calls: u32,
    questions: u32,
    fulfilments: u32,
    pub(super) is_fulfilled: bool,
    /// The time from which each charge is in the books.
    pub(super) charges: Vec<Instant>,
}

#[derive(Clone)]
pub(super) struct Shop {
    pub(super) client: Client,
    pub(super) settle_after: Duration,
    pub(super) bank: Arc<Mutex<BTreeMap<u64, Account>>>,
    /// How old an answer of the bank is when it reaches this instance.
    pub(super) latency: Duration,
}

impl Shop {
    /// No first call of an order gets a reply, and some second ones do not either.
    pub(super) async fn call_bank(
        &self,
        id: u64,
        _cents: u64,
        _card: &str,
        _idempotency_key: &str,
    ) -> Result<Receipt, ShopError> {
        let reply = self.with_account(id, |account| {
            account.calls += 1;
            let (delay, reply) = match (account.calls, id % 5) {
                (1, 0) => (Some(Duration::ZERO), None),
                (1, 1) | (2, 2) => (Some(LATE), None),
                (1, _) => (None, None),
                (2, 3) => (None, Some(Err(ShopError::Declined))),
                _ => (Some(Duration::ZERO), Some(Ok(Receipt(id)))),
            };
            account.charges.extend(delay.map(|delay| Instant::now() + delay));
            reply
        });
        let Some(reply) = reply else { return std::future::pending().await };
        reply
    }

    /// The first question about some orders fails.
    pub(super) async fn ask_bank(&self, id: u64) -> Result<Option<Receipt>, ShopError> {
        let answer = self.with_account(id, |account| {
            account.questions += 1;
            if account.questions == 1 && id.is_multiple_of(7) {
                return Err(ShopError::BankTimeout);
            }
            Ok(account.charges.iter().any(|at| *at <= Instant::now()).then_some(Receipt(id)))
        });
        pass(self.latency).await;
        answer
    }

    /// The first request for some orders fails or hangs.
    pub(super) async fn fulfil(&self, id: u64) -> Result<(), ShopError> {
        let requests = self.with_account(id, |account| {
            account.fulfilments += 1;
            account.fulfilments
        });
        match (requests, id % 5) {
            (1, 0 | 4) if id < 20 => std::future::pending().await,
            (1, 0 | 4) => return Err(ShopError::Warehouse),
            _ => self.with_account(id, |account| account.is_fulfilled = true),
        }
        Ok(())
    }

    pub(super) fn with_account<T>(&self, id: u64, look: impl FnOnce(&mut Account) -> T) -> T {
        look(self.bank.lock().expect("no panic").entry(id).or_default())
    }
}

#[allow(clippy::disallowed_methods, reason = "the clock is paused, so this takes no real time")]
pub(super) async fn pass(time: Duration) {
    tokio::time::sleep(time).await;
}
