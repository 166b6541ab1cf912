//! Two instances of the wallet on one store, with their provider.

use std::{pin::Pin, time::Duration};

use anyhow::Result;
use tairlock::{
    ClientBuilder,
    testing::{Fault, TestStore},
};
use tokio::time::timeout;

use super::{
    bank::Bank,
    provider::{Books, HOP, Provider, Trouble},
    recovery::Recovery,
    requests::{Outcome, Terms},
    wallets::{ALERT_AGE, MAX_AGE, Wallets},
};
use crate::{
    recipes::{
        log::take_alerts,
        ordinary::{Fleet, Instance, outside},
        pass,
    },
    secs,
};

pub(super) const USER: &str = "eu:{ada}";
pub(super) const ID: &str = "urn:uuid:42%";
pub(super) const CHARGED: Outcome = Outcome::Charged { cents: 500 };
/// A little more than the sweep's `min_hold`.
pub(super) const PERIOD: Duration = secs(301);
pub(super) const KEEP: Duration = secs(7 * 24 * 3600);

pub(super) type Call = Pin<Box<dyn Future<Output = Result<Outcome>> + Send>>;

/// Returns the terms of a top-up of the user's own wallet.
pub(super) fn terms(user: &str, id: &str, cents: u64, card: &str) -> Terms {
    let [user, id, wallet, card] = [user, id, user, card].map(String::from);
    Terms { user, id, wallet, cents, card }
}

pub(super) struct World {
    pub store: TestStore,
    /// The instance that is killed or paused.
    pub victim: Wallets,
    pub survivor: Wallets,
}

impl World {
    pub(super) fn new(troubles: &[Trouble]) -> Self {
        let world = Self::with(|client| client);
        world.books().troubles.extend(troubles);
        world
    }

    pub(super) fn with(options: fn(ClientBuilder) -> ClientBuilder) -> Self {
        take_alerts();
        let (store, provider) = (TestStore::with_tokio_time(), Provider::default());
        store.replicate();
        store.check_slots();
        let [victim, survivor] = ["victim", "survivor"].map(|name| {
            let client = store.machine_with(name, |client| options(client.ttl(secs(30))));
            Wallets::new(client, Bank(provider.clone()))
        });
        Self { store, victim, survivor }
    }

    pub(super) fn books(&self) -> std::sync::MutexGuard<'_, Books> {
        self.survivor.bank.0.books()
    }

    pub(super) async fn top_up(&self) -> Option<Outcome> {
        self.survivor.top_up(terms(USER, ID, 500, "visa")).await.ok()
    }

    /// Runs the victim's top-up for `hops` messages. Returns `None` if it has ended by then.
    pub(super) async fn begin(&self, hops: u32) -> Option<Call> {
        self.store.inject(Fault::slow(HOP).from_machine("victim").always());
        let victim = self.victim.clone();
        let mut call: Call =
            Box::pin(async move { victim.top_up(terms(USER, ID, 500, "visa")).await });
        let ended = timeout(HOP * hops + HOP / 2, &mut call).await;
        self.store.heal();
        ended.is_err().then_some(call)
    }

    /// Cuts the victim off from the store. Returns its call if that is at the bank, where it stands
    /// still until it is polled again. Anywhere else it runs into the outage, which looks the same
    /// to others, because the store's clock would wait for a command that nobody polls.
    pub(super) async fn freeze(&self, mut call: Call) -> Option<Call> {
        self.store.inject(Fault::outage().from_machine("victim"));
        while !self.books().has_caller {
            if timeout(HOP / 2, &mut call).await.is_ok() {
                return None;
            }
        }
        Some(call)
    }

    /// A process that is killed runs no destructor, and never reaches the store again.
    pub(super) async fn kill(&self, call: Call) {
        std::mem::forget(self.freeze(call).await);
        // Its retries would otherwise fill hours of virtual time.
        self.victim.client.close().await;
    }

    pub(super) async fn sweep_after(&self, time: Duration) {
        pass(time).await;
        self.survivor.sweep().await.unwrap();
    }

    pub(super) async fn balance(&self, user: &str) -> u64 {
        self.survivor.balance(user).await.unwrap()
    }

    /// Returns the amounts that the bank has charged, and the user's balance.
    pub(super) async fn accounts(&self) -> (Vec<u64>, u64) {
        let balance = self.balance(USER).await;
        (self.books().amounts(), balance)
    }

    pub(super) async fn is_listed(&self) -> bool {
        let mut runs = self.survivor.client.unknown_runs::<Outcome>("*");
        runs.next_page().await.unwrap().is_some()
    }

    /// The credit must be there before the customer returns.
    pub(super) async fn assert_paid_once(&self) {
        assert_eq!(self.accounts().await, (vec![500], 500));
        assert!(!self.is_listed().await);
        assert_eq!(self.top_up().await, Some(CHARGED));
        assert_eq!(self.accounts().await, (vec![500], 500));
    }

    /// The payment is pending without a charge, and alerts until a person closes it.
    pub(super) async fn assert_needs_a_person(&self) {
        take_alerts();
        for time in [ALERT_AGE, PERIOD, MAX_AGE * 2] {
            self.sweep_after(time).await;
            assert_eq!(take_alerts(), 1);
        }
        self.survivor.close_manually(USER, ID, Outcome::Declined).await.unwrap();
        self.sweep_after(PERIOD).await;
        assert_eq!((self.top_up().await, take_alerts()), (Some(Outcome::Declined), 0));
        assert_eq!(self.accounts().await, (vec![], 0));
    }

    /// Sweeps, and then lets the customer return.
    pub(super) async fn assert_recovers(&self) {
        self.sweep_after(PERIOD).await;
        let (charges, balance) = self.accounts().await;
        assert_eq!(charges.iter().sum::<u64>(), balance, "the sweep alone credits each charge");
        assert!(self.top_up().await.is_some(), "a repetition finishes it");
        self.assert_paid_once().await;
    }
}

impl Wallets {
    /// Does what the tutorial asks of a webhook, which knows only the charge's metadata.
    pub(super) async fn webhook(&self, user: &str, id: &str, outcome: Outcome) -> Result<Outcome> {
        self.fulfil(&self.requests.load(user, id).await?, outcome).await
    }

    pub(super) async fn sweep(&self) -> Result<()> {
        Recovery { wallets: self.clone() }.sweep().await
    }

    pub(super) async fn close_manually(
        &self,
        user: &str,
        id: &str,
        stated: Outcome,
    ) -> Result<Outcome> {
        Recovery { wallets: self.clone() }.close_manually(user, id, stated).await
    }
}

/// Lets each job pay one cent beside the sweep, and returns the number of charges.
pub(super) async fn pay_all(fleet: &Fleet) -> u64 {
    let provider = Provider::default();
    let wallets = |client| Wallets::new(client, Bank(provider.clone()));
    let load = fleet.deliver_all(async |client, job| {
        wallets(client).top_up(terms("ada", &job.to_string(), 1, "visa")).await.map(drop)
    });
    let sweep_each_minute = async |instance: Instance| {
        while timeout(secs(60), instance.sigterm()).await.is_err() {
            _ = wallets(instance.client.clone()).sweep().await;
        }
    };
    take_alerts();
    fleet.run_with_loop(load, sweep_each_minute).await;
    assert_eq!(take_alerts(), 0, "no payment is as old as `ALERT_AGE`, in {:?}", fleet.event);
    for reference in provider.books().references() {
        outside::record(reference.trim_start_matches("topup:ada:").parse().unwrap());
    }
    provider.books().amounts().iter().sum()
}
