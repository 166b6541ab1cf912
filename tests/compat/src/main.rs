//! A member of a mixed fleet: `fleet-member URL VERB KEY [ARGUMENT…]` does one thing, and prints the result.
//!
//! The same source is built against the last release and against this tree, so it uses only what that release has.
#![expect(clippy::print_stdout, reason = "the test reads the results")]

use std::{collections::BTreeMap, convert::Infallible, env, process, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use redis::{AsyncConnectionConfig, AsyncTypedCommands as _, aio::MultiplexedConnection};
use tairlock::{Client, Error, Lock, Once, OnceStatus, Values, Versioned};
use tairlock_tower::{Idempotency, IdempotencyLayer};
use tower::{Layer as _, ServiceExt as _, service_fn};

/// Longer than a test: no TTL and no timeout ends because the machine is busy.
const LONG: Duration = Duration::from_secs(120);

/// The time for which the result of a run is stored.
const KEEP: Duration = Duration::from_secs(24 * 60 * 60);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let [url, verb, key, ref rest @ ..] = arguments[..] else { bail!("too few arguments") };
    // The test sets the variable only beside the other settings of a deployment.
    let builder = match env::var_os("TAIRLOCK_URL") {
        Some(_) => Client::builder().env(),
        None => Client::builder().url(url),
    };
    let builder = builder.connect_timeout(LONG).response_timeout(LONG);
    let builder = match (verb, rest) {
        ("charge" | "resolve", [label, ..]) => builder.label(*label),
        _ => builder,
    };
    let client = builder.build().await?;
    let result = match (verb, rest) {
        ("work", [kind, turns, members]) => {
            let mut witness = witness(url).await?;
            await_members(&mut witness, key, members.parse()?).await?;
            for number in 0..turns.parse()? {
                turn(&client, &mut witness, kind, key, number).await?;
            }
            "done".to_owned()
        }
        ("pay", [body, payer, scope @ ..]) => {
            pay(client, key, body, payer, scope.first().copied()).await?
        }
        _ => run(&client, verb, key, rest).await?,
    };
    println!("{result}");
    // Without destructors: what this process holds is left for the next one to meet.
    process::exit(0)
}

async fn run(client: &Client, verb: &str, key: &str, rest: &[&str]) -> Result<String> {
    let map = client.versioned::<BTreeMap<String, String>>(key).timeout(LONG);
    let job = client.once::<String>(key).ttl(LONG);
    Ok(match (verb, rest) {
        ("insert", [name, text]) => {
            let insert = |map: &mut BTreeMap<_, _>| {
                map.insert((*name).to_owned(), (*text).to_owned());
                Ok::<_, Error>(())
            };
            map.update_or(BTreeMap::new(), insert).await?;
            "inserted".to_owned()
        }
        ("clear-and-keep", []) => {
            let clear = |map: &mut BTreeMap<_, _>| Ok::<_, Error>(std::mem::take(map));
            map.expire(tairlock::Expiry::Keep).update(clear).await?.len().to_string()
        }
        ("read", []) => match map.read().await? {
            Some(read) => format!("{} {:?}", read.version, read.value),
            None => "none".to_owned(),
        },
        ("remove", [version]) => match map.remove(version.parse()?).await {
            Err(Error::Conflict { .. }) => "conflict".to_owned(),
            other => other.map(|()| "removed".to_owned())?,
        },
        ("count", []) => {
            client.versioned::<u64>(key).read().await?.context("no counter")?.value.to_string()
        }
        ("set-fenced", [text, fence]) => {
            match client.fenced::<String>(key).set(&(*text).to_owned(), fence.parse()?).await {
                Err(Error::StaleFence { newest, .. }) => format!("stale {newest}"),
                other => other.map(|()| "set".to_owned())?,
            }
        }
        ("get-fenced", []) => {
            let read = client.fenced::<String>(key).get().await?.context("no value")?;
            format!("{} {}", read.fence, read.value)
        }
        ("take", [kind]) => match lock(client, kind, key)?.fence(true).try_acquire().await? {
            Some(guard) => {
                format!("{} {}", guard.fence().context("no fence")?, guard.detach()?.to_secret())
            }
            None => "busy".to_owned(),
        },
        ("resume", [lease]) => {
            let guard = client.resume(lease.parse()?).await?;
            format!("{} {:?}", guard.fence().context("no fence")?, guard.release().await?)
        }
        ("lead", [payload]) => {
            let term = client.election(key).ttl(LONG).payload(payload).campaign().await?;
            let number = term.number();
            std::mem::forget(term);
            number.to_string()
        }
        ("leader", []) => {
            let leader = client.election(key).leader().await?.context("no leader")?;
            format!(
                "{} {}",
                leader.term().context("no term")?,
                leader.payload().context("no payload")?
            )
        }
        ("transfer", [amount]) => {
            transfer(client, key, amount.parse()?).await.map(|()| "moved".to_owned())?
        }
        ("balances", []) => {
            let (from, to) = accounts(client, key).read().await?;
            format!("{} {}", from.context("no payer")?.value, to.context("no payee")?.value)
        }
        ("once" | "rerun", [result]) => once(job.rerun_unknown(verb == "rerun"), result).await?,
        ("charge", [_label, amount, result]) => {
            once(job.name("shop::charge é").fingerprint(amount), result).await?
        }
        ("status", []) => status(&job).await?,
        ("resolve", [_label, result]) => {
            job.resolve_run(&last_run(&job).await?, &(*result).to_owned()).await?.to_string()
        }
        ("forget-unknown", []) => job.forget_run(&last_run(&job).await?).await?.to_string(),
        ("forget", []) => job.forget().await?.to_string(),
        ("force", []) => client.force_release(key).await?.is_some().to_string(),
        _ => bail!("unknown verb, or wrong arguments"),
    })
}

fn accounts(client: &Client, key: &str) -> Values<(Versioned<i64>, Versioned<i64>)> {
    let account = |name| {
        client
            .versioned::<i64>(format!("{{{key}}}:{name}"))
            .default(0)
            .timeout(LONG)
            .max_attempts(u32::MAX)
    };
    Values::new((account("from"), account("to")))
}

async fn transfer(client: &Client, key: &str, amount: i64) -> Result<()> {
    let accounts = accounts(client, key);
    let updated = accounts.update(|(from, to)| {
        (*from, *to) = (*from - amount, *to + amount);
        Ok(())
    });
    updated.await
}

/// Runs work that fails, crashes or returns `result`, unless the record forbids it.
async fn once(once: Once<String>, result: &str) -> Result<String> {
    let work = |_| async move {
        match result {
            "crash" => process::exit(0),
            "fail" => bail!("failed"),
            _ => Ok(result.to_owned()),
        }
    };
    match once
        .keep(KEEP)
        .on_error(tairlock::OnError::Retry)
        .try_run(work)
        .await
        .map_err(anyhow::Error::downcast::<Error>)
    {
        Ok(result) => Ok(result.unwrap_or_else(|| "running".to_owned())),
        Err(Ok(Error::OutcomeUnknown { .. })) => Ok("unknown".to_owned()),
        Err(Ok(Error::FingerprintMismatch { .. })) => Ok("mismatch".to_owned()),
        Err(Ok(error)) => Err(error.into()),
        Err(Err(of_work)) => Ok(of_work.to_string()),
    }
}

/// Returns the state of a record, and what it says about its run.
async fn last_run(once: &Once<String>) -> Result<tairlock::OnceRun> {
    match once.status().await? {
        OnceStatus::Unknown { run, .. } | OnceStatus::Done { run, .. } => Ok(run),
        _ => bail!("no run has ended"),
    }
}

async fn status(once: &Once<String>) -> Result<String> {
    let (state, run) = match once.status().await? {
        OnceStatus::Running { run, .. } => ("running".to_owned(), run),
        OnceStatus::Unknown { run, .. } => ("unknown".to_owned(), run),
        OnceStatus::Done { run, result, .. } => (format!("done {result}"), run),
        _ => bail!("no record"),
    };
    ensure!(run.began().is_some(), "no time");
    let parts = [run.name(), run.holder(), run.fingerprint(), run.resolved_by()];
    Ok(format!("{state} {}", parts.map(|part| part.unwrap_or("-")).join("|")))
}

fn lock(client: &Client, kind: &str, key: &str) -> Result<Lock> {
    let lock = match kind {
        "lock" | "fenced" => client.lock(key).fence(kind == "fenced"),
        "reader" => client.rw_lock(key).reader(),
        "writer" => client.rw_lock(key).writer(),
        "one-of-three" => client.semaphore(key, 3).permits(1),
        "two-of-three" => client.semaphore(key, 3).permits(2),
        _ => bail!("unknown kind"),
    };
    Ok(lock.ttl(LONG).wait(LONG))
}

/// A connection that tairlock knows nothing of. It records who is inside, for the test to judge.
async fn witness(url: &str) -> Result<MultiplexedConnection> {
    let config =
        AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
    Ok(redis::Client::open(url)?.get_multiplexed_async_connection_with_config(&config).await?)
}

/// Waits until all members have started, so that they contend. The last one lets the others go.
async fn await_members(
    witness: &mut MultiplexedConnection,
    key: &str,
    members: isize,
) -> Result<()> {
    let start = format!("start:{key}");
    if witness.incr(format!("ready:{key}"), 1).await? == members {
        witness.rpush(&start, vec![0; members.unsigned_abs()]).await?;
    }
    witness.blpop(&start, LONG.as_secs_f64()).await?.context("a member has not started")?;
    Ok(())
}

async fn turn(
    client: &Client,
    witness: &mut MultiplexedConnection,
    kind: &str,
    key: &str,
    number: u32,
) -> Result<()> {
    let outcome = match kind {
        "transfer" => return transfer(client, key, 1).await,
        "once" => {
            let job = client.once(format!("{key}:{number}")).keep(KEEP).ttl(LONG).wait(LONG);
            let job = job.on_error(tairlock::OnError::Retry);
            let work =
                |_| async move { anyhow::Ok(witness.rpush(format!("log:{key}"), number).await?) };
            ensure!(job.run(work).await? == usize::try_from(number)? + 1, "another result");
            return Ok(());
        }
        "counter" => {
            let counter = client.versioned::<u64>(key).timeout(LONG).max_attempts(u32::MAX);
            let add_one = |count: &mut u64| {
                *count += 1;
                Ok::<_, Error>(())
            };
            return Ok(counter.update_or(0, add_one).await?);
        }
        "election" => {
            let term = client.election(key).ttl(LONG).campaign().await?;
            section(witness, key, kind, term.number()).await?;
            term.resign().await?
        }
        _ => {
            let guard = lock(client, kind, key)?.acquire().await?;
            section(witness, key, kind, guard.fence().unwrap_or_default()).await?;
            guard.release().await?
        }
    };
    ensure!(outcome.was_held(), "the lease was lost: {outcome:?}");
    Ok(())
}

async fn section(
    witness: &mut MultiplexedConnection,
    key: &str,
    kind: &str,
    fence: u64,
) -> Result<()> {
    let log = format!("log:{key}");
    witness.rpush(&log, format!("enter {kind} {fence}")).await?;
    #[expect(
        clippy::disallowed_methods,
        reason = "the work takes time, so that a second holder would overlap it"
    )]
    tokio::time::sleep(Duration::from_millis(2)).await;
    witness.rpush(&log, format!("leave {kind} {fence}")).await?;
    Ok(())
}

/// Sends an idempotent request whose handler answers with `payer`, and returns the response.
async fn pay(
    client: Client,
    key: &str,
    body: &str,
    payer: &str,
    scope: Option<&str>,
) -> Result<String> {
    let layer = IdempotencyLayer::new(Idempotency::new(client).ttl(LONG));
    let layer = match scope.map(str::to_owned) {
        Some(scope) => layer.scope(move |_| Some(scope.clone())),
        None => layer.compare_authorization(),
    };
    let receipt = Bytes::from(format!("paid by {payer}"));
    let service = layer.layer(service_fn(move |_: Request<Full<Bytes>>| {
        std::future::ready(Ok::<_, Infallible>(Response::new(Full::new(receipt.clone()))))
    }));
    let request =
        Request::post("/pay").header("idempotency-key", key).header("authorization", "Bearer a");
    let response = service.oneshot(request.body(Full::from(body.to_owned()))?).await?;
    let status = response.status();
    if !status.is_success() {
        return Ok(status.as_str().to_owned());
    }
    Ok(String::from_utf8(response.into_body().collect().await?.to_bytes().to_vec())?)
}
