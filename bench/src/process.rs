//! Each subject runs its rounds in a new process, so that none inherits the heap or the threads of an earlier scenario.
//!
//! That also lets another revision of tairlock take part: `bench/run` builds this program against it.

use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use crate::{
    placement,
    round::{Callers, Round},
    scenario,
    subjects::Subject,
};

/// The build of another revision. The name of its file is its version.
pub(crate) struct Build(PathBuf);

impl Build {
    pub(crate) fn from_env() -> Result<Self> {
        let path = env::var_os("TAIRLOCK_BENCH_BESIDE").context("--beside needs bench/run")?;
        Ok(Self(path.into()))
    }

    pub(crate) fn command(&self) -> Command {
        Command::new(&self.0)
    }

    pub(crate) fn name_of(&self, subject: Subject) -> String {
        format!("{} ({})", subject.name(), self.0.file_name().unwrap_or_default().display())
    }
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Job {
    pub(crate) title: String,
    pub(crate) subject: Subject,
    pub(crate) urls: Vec<String>,
}

/// The callers of one subject in a process of their own, which ends with this value.
pub(crate) struct Process(Child);

impl Process {
    pub(crate) fn start(mut command: Command, job: &Job) -> Result<Self> {
        command.arg("--serve").arg(serde_json::to_string(job)?);
        Ok(Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?))
    }

    pub(crate) fn run(&mut self, time: Duration) -> Result<Round> {
        let (input, output) =
            self.0.stdin.as_mut().zip(self.0.stdout.as_mut()).context("no pipes")?;
        writeln!(input, "{}", serde_json::to_string(&time)?)?;
        let line = BufReader::new(output).lines().next().context("its process has failed")?;
        Ok(serde_json::from_str(&line?)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Runs a round for each time that it reads, and prints its figures.
pub(crate) fn serve(job: &Job) -> Result<()> {
    let scenario = scenario::by_title(&job.title)?;
    tairlock_core::driver::redis::tls::choose_cryptography();
    let runtime = placement::runtime()?;
    let callers = runtime.block_on(Callers::connect(job.subject, &scenario, &job.urls))?;
    for line in io::stdin().lines() {
        let round = runtime.block_on(callers.run(serde_json::from_str(&line?)?))?;
        println!("{}", serde_json::to_string(&round)?);
    }
    Ok(())
}
