//! An order that moves from a lock to `#[run_once]`. It can go wrong in all these ways, which is why
//! `docs/tutorial/payment.md` keeps each order with the code that began it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::Result;
use tairlock::{
    distributed_lock, run_once,
    testing::{TestStore, set_default},
};
use tokio::time::{Instant, timeout};

use super::{database::Database, pass};

const REPLY: Duration = Duration::from_secs(1);
/// The time after which the provider shows a charge to those who ask.
const BOOKING: Duration = Duration::from_secs(20);

/// A service with one order, and its provider.
#[derive(Clone, Default)]
struct Service {
    db: Database,
    /// The time and the amount of each charge.
    charges: Arc<Mutex<Vec<(Instant, u64)>>>,
    sends_idempotency_key: bool,
    always_asks: bool,
    credits_the_request: bool,
}

impl Service {
    async fn charge(&self, cents: u64) {
        if !self.sends_idempotency_key || self.charges.lock().unwrap().is_empty() {
            self.charges.lock().unwrap().push((Instant::now(), cents));
        }
        pass(REPLY).await;
    }

    fn charged(&self) -> Option<u64> {
        self.charges
            .lock()
            .unwrap()
            .iter()
            .find(|(at, _)| at.elapsed() >= BOOKING)
            .map(|(_, cents)| *cents)
    }

    async fn credit(&self, cents: u64) -> Result<()> {
        let mut transaction = self.db.begin().await?;
        let balance = transaction.balance_for_update(1).await?;
        if transaction.insert_deposit(1).await? == 1 {
            transaction.set_balance(1, balance + cents).await?;
        }
        transaction.commit().await
    }

    #[distributed_lock(key = "account:1", ttl = 5, renew = false, wait = 10, on_cancel = drop)]
    async fn old_pay(&self) -> Result<()> {
        if self.db.balance(1) == 0 {
            self.charge(5).await;
        }
        self.credit(5).await
    }

    #[distributed_lock(key = "account:1", wait = 5, on_cancel = finish_on_clone, on_lost = finish)]
    async fn deposit(&self, cents: u64) -> Result<()> {
        self.credit(cents).await
    }

    #[run_once(key = "payment:1", keep = "7d", on_cancel = finish_on_clone, attempt = attempt)]
    async fn pay(&self, cents: u64) -> Result<()> {
        let asks = self.always_asks || attempt.is_rerun();
        let charged = self.charged().filter(|_| asks);
        attempt.mark_unknown();
        if charged.is_none() {
            self.charge(cents).await;
        }
        self.deposit(if self.credits_the_request { cents } else { charged.unwrap_or(cents) }).await
    }

    #[track_caller]
    fn assert_credited_once_for(&self, charges: usize) {
        assert_eq!((self.charges.lock().unwrap().len(), self.db.balance(1)), (charges, 5));
    }
}

#[tokio::test(start_paused = true)]
async fn duplicates_on_old_and_new_code_need_the_idempotency_key() -> Result<()> {
    for (sends_idempotency_key, charges) in [(true, 1), (false, 2)] {
        let store = TestStore::with_tokio_time();
        let _default = set_default(store.client());
        let service = Service { sends_idempotency_key, always_asks: true, ..Service::default() };
        tokio::try_join!(service.old_pay(), service.pay(5))?;
        service.assert_credited_once_for(charges);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retry_of_an_old_charge_without_a_key_needs_the_pause_and_the_question() -> Result<()> {
    for (pause, always_asks, charges) in [(BOOKING, true, 1), (BOOKING, false, 2), (REPLY, true, 2)]
    {
        let store = TestStore::with_tokio_time();
        let _default = set_default(store.client());
        let service = Service { always_asks, ..Service::default() };
        timeout(REPLY / 2, service.old_pay()).await.unwrap_err();
        pass(pause).await;
        service.pay(5).await?;
        service.assert_credited_once_for(charges);
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn old_charge_that_is_settled_beside_its_retry_is_credited_once() -> Result<()> {
    let store = TestStore::with_tokio_time();
    let _default = set_default(store.client());
    let service = Service { always_asks: true, ..Service::default() };
    timeout(REPLY / 2, service.old_pay()).await.unwrap_err();
    pass(BOOKING).await;
    tokio::try_join!(service.deposit(5), service.pay(5))?;
    service.assert_credited_once_for(1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn settling_finds_the_last_old_charge_only_after_the_delay() -> Result<()> {
    for (pause, balance) in [(BOOKING, 5), (REPLY, 0)] {
        let store = TestStore::with_tokio_time();
        let _default = set_default(store.client());
        let service = Service { sends_idempotency_key: true, ..Service::default() };
        timeout(REPLY / 2, service.old_pay()).await.unwrap_err();
        pass(pause).await;
        if let Some(cents) = service.charged() {
            service.deposit(cents).await?;
        }
        assert_eq!((service.charges.lock().unwrap().len(), service.db.balance(1)), (1, balance));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn retry_of_an_old_charge_with_another_amount_needs_the_receipt() -> Result<()> {
    for (credits_the_request, balance) in [(false, 5), (true, 50)] {
        let store = TestStore::with_tokio_time();
        let _default = set_default(store.client());
        let service = Service { always_asks: true, credits_the_request, ..Service::default() };
        timeout(REPLY / 2, service.old_pay()).await.unwrap_err();
        pass(BOOKING).await;
        service.pay(50).await?;
        assert_eq!((service.charged(), service.db.balance(1)), (Some(5), balance));
    }
    Ok(())
}
