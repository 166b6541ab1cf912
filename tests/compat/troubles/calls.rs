//! The calls of the table, for async and for blocking code. They use only what earlier releases have too.
//!
//! The parent module names the crate as `api`. Its macro `done!` waits for a call, and `body!` makes the body of a run.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{
    api::{Client, Confirm, Error, LockGuard, Values},
    request, sleep,
    table::{Work, ms},
};

/// Makes the call `number` of `work`. An error, a lost lease and a wrong result are all an `Err`.
pub(crate) async fn make(
    client: Client,
    work: Work,
    number: u32,
    wait: Duration,
) -> Result<(), String> {
    let end = call(&client, work, number, wait).await;
    end.map_err(|error| {
        error.downcast_ref::<Error>().map_or_else(|| error.to_string(), |it| format!("{it:?}"))
    })
}

async fn call(client: &Client, work: Work, number: u32, wait: Duration) -> Result<()> {
    let (own, shared) = (format!("{{{work:?}{number}}}"), format!("{work:?}{}", number / 2));
    let value = |key: &str| client.versioned::<i64>(key).default(0);
    match work {
        Work::Lock => hold(done!(client.lock(own).wait(wait).acquire())?, ms(0)).await?,
        Work::TryLock => {
            hold(done!(client.lock(own).try_acquire())?.context("busy")?, ms(0)).await?
        }
        // The second caller also waits for all round trips of the first.
        Work::BusyLock => {
            hold(done!(client.lock(shared).wait(ms(10_000)).acquire())?, ms(100)).await?
        }
        Work::Lease => hold(done!(client.lock(own).wait(wait).acquire())?, ms(11_000)).await?,
        Work::Permit => {
            let permit = client.semaphore(shared, 2).permits(1).wait(wait);
            hold(done!(permit.acquire())?, ms(300)).await?;
        }
        Work::Election => {
            let term = done!(client.election(own).campaign())?;
            done!(sleep(ms(300)));
            ensure!(done!(term.resign())?.was_held(), "the term was lost");
        }
        Work::Update => {
            done!(value(&own).create(&7))?;
            done!(value(&own).update(add))?;
            let last = done!(value(&own).update_option(|it| Ok::<_, Error>(it.take())))?;
            ensure!(last == Some(8), "the value was {last:?}");
        }
        Work::ContendedUpdate => {
            let count = done!(value(&shared).update(add))?;
            ensure!(count <= 2, "an update was applied twice");
        }
        Work::HotUpdate => {
            done!(value("hot").max_attempts(5).confirm(Confirm::replicas(1)).update(add))?;
        }
        Work::Transfer => {
            let both = Values::new((value(&format!("{own}:from")), value(&format!("{own}:to"))));
            let counts = done!(both.update(|(from, to)| Ok::<_, Error>((add(from)?, add(to)?))))?;
            ensure!(counts == (1, 1), "the values were {counts:?}");
        }
        Work::Run => {
            let run = client.once(&own).keep(Duration::from_secs(24 * 60 * 60)).wait(wait);
            let run = run.on_error(tairlock::OnError::Retry);
            let wallet = value(&format!("{own}:wallet"));
            let balance = done!(run.run(|_| body!({
                done!(sleep(ms(500)));
                done!(wallet.update(add))
            })))?;
            ensure!(balance == 1, "the balance was {balance}");
        }
        Work::Request => done!(request(client, number, wait))?,
    }
    Ok(())
}

async fn hold(guard: LockGuard, time: Duration) -> Result<()> {
    done!(sleep(time));
    ensure!(guard.is_held(), "the lease was lost");
    let outcome = done!(guard.release())?;
    ensure!(outcome.was_held(), "the release found {outcome:?}");
    Ok(())
}

pub(super) const fn add(count: &mut i64) -> Result<i64, Error> {
    *count += 1;
    Ok(*count)
}
