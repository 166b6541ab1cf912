//! The instructions of a client for one call, as valgrind counts them. Load on the machine changes them by some percent.

use std::{env, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{
    placement::{Placement, runtime},
    round::Callers,
    scenario::{self, Scenario},
    subjects::Subject,
};

/// The lengths of two runs. Their difference excludes the start of the process.
const TIMES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];

#[derive(Deserialize, Serialize)]
pub(crate) struct Job {
    title: String,
    subject: Subject,
    time: Duration,
}

/// Prints a table of the subjects of `scenarios`.
pub(crate) fn print(scenarios: &[Scenario]) -> Result<()> {
    println!("| scenario | subject | instructions of a call |\n|---|---|---:|");
    for Scenario { title, subjects, .. } in scenarios {
        for &subject in subjects {
            let [short, long] =
                TIMES.map(|time| count(&Job { title: title.clone(), subject, time }));
            let (short, long) = (short?, long?);
            ensure!(long.calls > short.calls, "{title}: the machine is too busy");
            let each =
                long.instructions.saturating_sub(short.instructions) / (long.calls - short.calls);
            println!("| {title} | {} | {each} |", subject.name());
        }
    }
    Ok(())
}

struct Count {
    instructions: u64,
    calls: u64,
}

fn count(job: &Job) -> Result<Count> {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--fair-sched=yes"]);
    valgrind.arg(env::current_exe()?).arg("--call").arg(serde_json::to_string(job)?);
    let output = valgrind.output().context("install valgrind")?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "the program failed under valgrind:\n{log}");
    // Servers are started by a fork, which reports its own count first.
    let (_, collected) = log.rsplit_once("Collected :").context("valgrind printed no count")?;
    Ok(Count {
        instructions: collected.split_whitespace().next().unwrap_or_default().parse()?,
        calls: String::from_utf8(output.stdout)?.trim().parse()?,
    })
}

/// Runs `job` in this process, and prints the number of calls.
pub(crate) fn call(job: Job) -> Result<()> {
    let scenario = scenario::by_title(&job.title)?;
    let has_two_cores = Placement::CoreEach.is_possible();
    let placement = if has_two_cores { Placement::CoreEach } else { Placement::OneCore };
    let servers = placement.enter(|| scenario.start_servers())?;
    let round = runtime()?.block_on(async {
        Callers::connect(job.subject, &scenario, &servers.urls).await?.run(job.time).await
    })?;
    println!("{}", round.latencies.len());
    Ok(())
}
