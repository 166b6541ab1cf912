//! The calls that a service makes.

use std::time::Duration;

use anyhow::{Result, ensure};
use tairlock::{Client, Election, Error, Expiry, Lease, Lock, Once, Values, Versioned};
use tairlock_offline::world::sleep;

use crate::{ledger::Ledger, ms, scenario::Scenario};

/// The key that the leader holds.
pub const LEADER: &str = "leader";

/// The default `timeout` of a value.
pub const VALUE_TIMEOUT: Duration = ms(5_000);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Work {
    Lock,
    Payment,
    Update,
    Transfer,
    Read,
    /// This and the rest use a few keys that all clients share.
    SharedLock,
    SharedUpdate,
    Permit,
    /// A read and an update under a lock.
    LockedUpdate,
}

impl Work {
    pub const ALL: [Self; 9] = [
        Self::Lock,
        Self::Payment,
        Self::Update,
        Self::Transfer,
        Self::Read,
        Self::SharedLock,
        Self::SharedUpdate,
        Self::Permit,
        Self::LockedUpdate,
    ];

    /// Returns the requests of a call, by which servers are sized. They are not measured, so that all revisions meet the same server.
    pub const fn requests(self) -> u32 {
        match self {
            Self::Payment => 6,
            Self::LockedUpdate => 5,
            Self::Read => 1,
            _ => 2,
        }
    }

    pub const fn shares_locks(self) -> bool {
        matches!(self, Self::SharedLock | Self::Permit | Self::LockedUpdate)
    }
}

/// One instance of the service.
#[derive(Clone, Copy)]
pub struct Instance<'a> {
    pub client: &'a Client,
    pub scenario: &'a Scenario,
    pub ledger: &'a Ledger,
}

impl Instance<'_> {
    /// Makes the call `number`. A lost lease is an error too.
    pub async fn call(self, work: Work, number: usize) -> Result<()> {
        let Self { client, scenario, ledger } = self;
        let (own, shared) = (format!("{work:?}:{number}"), format!("{work:?}:{}", number % 5));
        let patience = scenario.wait.max(ms(3_000));
        match work {
            Work::Lock => drop(self.lock(&own).wait(scenario.wait).acquire().await?),
            Work::Payment => Box::pin(self.pay(&own)).await?,
            Work::Update => Box::pin(self.increment(&own)).await?,
            Work::SharedUpdate => Box::pin(self.increment(&shared)).await?,
            Work::Read => drop(self.counter(&own).read().await?),
            Work::Transfer => {
                let both = Values::new((self.counter(&format!("{own}:from")), self.counter(&own)));
                let transfer = both.update(|(from, to): &mut (i64, i64)| {
                    (*from, *to) = (*from - 1, *to + 1);
                    Ok::<_, Error>(())
                });
                ledger.count(&own, Box::pin(transfer)).await?;
            }
            Work::SharedLock => {
                self.hold(client.lock(&shared).wait(patience), &shared, 1, ms(300)).await?
            }
            Work::Permit => {
                let permit = client.semaphore("permits", 2).permits(1).wait(patience);
                self.hold(permit, "permits", 2, ms(500)).await?;
            }
            Work::LockedUpdate => {
                let counter = format!("{shared}:count");
                let confirmed = *ledger.possible(&counter).start();
                let guard = self.lock(&shared).wait(patience).acquire().await?;
                ledger.on_grant(&shared, guard.lease(), 1);
                let seen = self.read(&counter).await?;
                if seen < confirmed && guard.is_held() {
                    ledger.breach(format!(
                        "the holder of {shared} reads {seen} after {confirmed} updates"
                    ));
                }
                Box::pin(self.increment(&counter)).await?;
            }
        }
        Ok(())
    }

    /// Waits to become the leader, and leads until the lease is lost.
    pub async fn lead(self) -> Result<(), Error> {
        let Self { client, scenario, ledger } = self;
        let lead = async |lease: &Lease| {
            ledger.on_grant(LEADER, lease, 1);
            lease.lost().await;
        };
        if scenario.members > 1 {
            let lock = self.lock(LEADER).wait(ms(3_600_000));
            lead(lock.acquire().await?.lease()).await;
        } else {
            let election = scenario.with_ttl(client.election(LEADER), Election::ttl);
            lead(election.campaign().await?.lease()).await;
        }
        Ok(())
    }

    /// Checks all counters, and submits again every order that was charged.
    pub async fn audit(self) {
        for key in self.ledger.counters() {
            let least = *self.ledger.possible(&key).start();
            let stored = self.read(&key).await.expect("a healthy server");
            let possible = least..=*self.ledger.possible(&key).end();
            if !possible.contains(&stored) {
                self.ledger.breach(format!("{key} is {stored} after {possible:?} updates"));
            }
        }
        for order in self.ledger.charged() {
            // Its outcome may be unknown. Only a second charge is a breach.
            _ = self.pay(&order).await;
        }
    }

    fn lock(self, key: &str) -> Lock {
        self.scenario.with_ttl(self.client.lock(key), Lock::ttl)
    }

    async fn hold(self, lock: Lock, key: &str, most: usize, time: Duration) -> Result<()> {
        let guard = self.scenario.with_ttl(lock, Lock::ttl).acquire().await?;
        self.ledger.on_grant(key, guard.lease(), most);
        sleep(time).await;
        ensure!(guard.is_held(), "the lease was lost");
        Ok(())
    }

    async fn pay(self, order: &str) -> Result<(), Error> {
        let charge = async |_| {
            self.ledger.on_charge(order);
            sleep(ms(200)).await;
            Ok(())
        };
        let once = self.scenario.with_ttl(self.client.once(order), Once::ttl);
        // A server that can evict gets only records without an expiry.
        let once = once.keep(self.scenario.memory.map_or(ms(86_400_000), |_| Expiry::LONGEST));
        let once = once.on_error(tairlock::OnError::Retry);
        once.wait(self.scenario.wait).run(charge).await
    }

    fn counter(self, key: &str) -> Versioned<i64> {
        self.client.versioned(key).default(0).timeout(self.scenario.wait.max(VALUE_TIMEOUT))
    }

    async fn read(self, key: &str) -> Result<i64, Error> {
        Ok(self.counter(key).read().await?.map_or(0, |it| it.value))
    }

    async fn increment(self, key: &str) -> Result<(), Error> {
        let add = |count: &mut i64| {
            *count += 1;
            Ok(())
        };
        self.ledger.count(key, self.counter(key).update(add)).await
    }
}
