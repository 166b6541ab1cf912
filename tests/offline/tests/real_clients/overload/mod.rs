//! More calls than a server or a lock can take.

mod hot_lock;
mod places;
#[cfg(feature = "large")]
mod traffic;

use std::time::Duration;

use tairlock::{Client, Error, Values};
use tairlock_offline::world::{Faults, set_faults, sleep, spawn};

use crate::{jobs::Jobs as _, ms};

/// The time that each [`Call`] has, unless it does not wait.
const WAIT: Duration = ms(10_000);

/// A kind of outermost call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Payment,
    Lock,
    TryLock,
    Locks,
    Permit,
    Update,
    Transfer,
    Read,
    Write,
}

impl Call {
    const ALL: [Self; 9] = [
        Self::Payment,
        Self::Lock,
        Self::TryLock,
        Self::Locks,
        Self::Permit,
        Self::Update,
        Self::Transfer,
        Self::Read,
        Self::Write,
    ];

    /// Makes the call on keys of its own.
    async fn make(self, client: Client, number: u32) -> Result<(), Error> {
        let (key, other) = (format!("{self:?}:{number}"), format!("{self:?}:{number}:other"));
        let value = |key| client.versioned::<i64>(key).default(0).timeout(WAIT);
        let hold = async |lock: tairlock::Lock| lock.acquire().await?.release().await.map(drop);
        match self {
            Self::Payment => {
                let charge = async {
                    sleep(ms(200)).await;
                    Ok(())
                };
                client.job(key).wait(WAIT).run(|_| charge).await
            }
            Self::Lock => hold(client.lock(key).wait(WAIT)).await,
            Self::TryLock => hold(client.lock(key).wait(Duration::ZERO)).await,
            Self::Permit => hold(client.semaphore(key, 2).permits(1).wait(WAIT)).await,
            Self::Locks => {
                client.lock_all([key, other]).wait(WAIT).acquire().await?.release().await.map(drop)
            }
            Self::Update => {
                let add = |count: &mut i64| {
                    *count += 1;
                    Ok(())
                };
                value(key).update(add).await
            }
            Self::Transfer => {
                let transfer = |(from, to): &mut (i64, i64)| {
                    (*from, *to) = (*from - 1, *to + 1);
                    Ok(())
                };
                Values::new((value(key), value(other))).update(transfer).await
            }
            Self::Read => value(key).read().await.map(drop),
            Self::Write => value(key).create(&1).await.map(drop),
        }
    }
}

fn set_round_trip(time: Duration) {
    set_faults(Faults { shortest: time / 2, latency: time / 2, ..Faults::default() });
}

/// Starts calls at intervals of `gap`, whether or not earlier ones have ended.
async fn offer<F: Future + 'static>(
    count: u32,
    gap: Duration,
    call: impl Fn(u32) -> F,
) -> Vec<F::Output> {
    let (mut calls, mut outputs) = (Vec::new(), Vec::new());
    for number in 0..count {
        calls.push(spawn(call(number)));
        sleep(gap).await;
    }
    for call in calls {
        outputs.push(call.await);
    }
    outputs
}
