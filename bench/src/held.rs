//! The cost of many held leases. Each subject runs in a new process, which has no memory to use again.

use std::{
    env, fs,
    process::{self, Command, Stdio},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::{interval, sleep};

use crate::{
    process::Build,
    section::{Mode, Section},
    servers::{Kind, Servers, Usage, query},
    subjects::{Setting::Defaults, Subject, bare},
};

pub(crate) const TITLE: &str = "Held leases";
const LEASES: u32 = 100_000;
/// Each lease is renewed after a third of this time.
const TTL: Duration = Duration::from_secs(30);
const BATCH: u32 = 100;
const MEASURED: Duration = Duration::from_secs(10);

#[derive(Deserialize, Serialize)]
pub(crate) struct Job {
    subject: Subject,
    urls: Vec<String>,
}

/// The cost of held leases for one subject.
#[derive(Deserialize, Serialize)]
pub(crate) struct Held {
    pub(crate) subject: String,
    pub(crate) leases: u32,
    /// The keys on the server at the end.
    pub(crate) kept: u32,
    /// The processor time for one lease in one second, in seconds.
    pub(crate) client_cpu: f64,
    pub(crate) server_cpu: f64,
    pub(crate) reads_per_second: f64,
    pub(crate) bytes_per_lease: u64,
}

pub(crate) fn measure(
    is_wanted: impl Fn(&Subject) -> bool,
    beside: Option<&Build>,
) -> Result<Vec<Held>> {
    use Subject::{AsyncRedisLock, Bare, Distkit, Rlock, Tairlock};
    let mut results = Vec::new();
    let subjects = [Bare, Tairlock, Rlock(Defaults), AsyncRedisLock(Defaults), Distkit(Defaults)];
    for subject in subjects.into_iter().filter(is_wanted) {
        eprintln!("{TITLE}: {}", subject.name());
        results.push(measure_in(Command::new(env::current_exe()?), subject)?);
        if let Some(build) = beside.filter(|_| subject.is_own()) {
            let held = measure_in(build.command(), subject)?;
            results.push(Held { subject: build.name_of(subject), ..held });
        }
    }
    Ok(results)
}

fn measure_in(mut program: Command, subject: Subject) -> Result<Held> {
    let servers = Servers::start(Kind::Redis7, 1)?;
    let job = serde_json::to_string(&Job { subject, urls: servers.urls.clone() })?;
    let output = program.args(["--hold", &job]).stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "{} failed to hold {LEASES} leases", subject.name());
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Holds the leases of `job`, prints their cost as JSON, and ends the process.
pub(crate) async fn hold(Job { subject, urls }: Job) -> Result<()> {
    let pause = TTL / 3 / (LEASES / BATCH);
    let (client, memory) = (subject.connect(&urls, TTL).await?, resident_bytes()?);
    let keys = |batch| (batch * BATCH..(batch + 1) * BATCH).map(|key| format!("held-{key}"));
    let mut ticks = interval(pause);
    for batch in (0..LEASES / BATCH).map(keys) {
        ticks.tick().await;
        for key in batch {
            let client = Arc::clone(&client);
            let mut section = Section::new(Mode::Exclusive, Duration::from_secs(3_600));
            tokio::spawn(async move { client.call(&key, &mut section).await });
        }
    }
    if subject == Subject::Bare {
        let mut renewer = bare::Renewer::connect(&urls[0], TTL).await?;
        tokio::spawn(async move {
            for batch in (0..LEASES / BATCH).cycle() {
                ticks.tick().await;
                renewer.renew(keys(batch)).await.expect("renewals");
            }
        });
    }
    sleep(Duration::from_secs(1)).await;
    let before = Usage::now(&urls)?;
    sleep(MEASURED).await;
    let usage = Usage::now(&urls)?.per(before, MEASURED.as_secs_f64());
    let held = Held {
        subject: subject.name(),
        leases: LEASES,
        kept: query(&urls[0], "DBSIZE")?,
        client_cpu: usage.client_cpu / f64::from(LEASES),
        server_cpu: usage.server_cpu / f64::from(LEASES),
        reads_per_second: usage.reads,
        bytes_per_lease: resident_bytes()?.saturating_sub(memory) / u64::from(LEASES),
    };
    println!("{}", serde_json::to_string(&held)?);
    // The releases are not measured, and the server is about to end.
    process::exit(0)
}

fn resident_bytes() -> Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.strip_suffix("kB"));
    Ok(size.context("the status of the process has no VmRSS")?.trim().parse::<u64>()? * 1024)
}
