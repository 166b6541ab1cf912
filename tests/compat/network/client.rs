//! [`Client`]: a process of `caller.rs` on one of the hosts.

use std::{
    collections::HashMap,
    io::{BufRead as _, BufReader, Write as _},
    path::PathBuf,
    process::{Child, Stdio},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{Receiver, Sender, channel},
    },
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use tairlock_tests::HANG_TIMEOUT;

use crate::{
    deployment::Deployment,
    hosts::{Host, Hosts},
};

/// A build of `caller.rs`, and the driver that it is to use.
#[derive(Clone)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) driver: &'static str,
}

/// The end of a call.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) took: Duration,
    pub(crate) result: Result<String, String>,
}

/// A call that is under way.
pub(crate) struct Call(Receiver<Outcome>);

impl Call {
    pub(crate) fn outcome(self) -> Result<Outcome> {
        self.0.recv_timeout(HANG_TIMEOUT * 2).context("the call has not ended")
    }

    /// Returns the result of a call that must succeed.
    pub(crate) fn result(self) -> Result<String> {
        self.outcome()?.result.map_err(|error| anyhow!("the call has failed: {error}"))
    }
}

pub(crate) struct Client {
    process: Child,
    next_id: AtomicUsize,
    callers: Arc<Mutex<HashMap<usize, Sender<Outcome>>>>,
}

impl Client {
    /// Starts the process, which connects at the call `connect`.
    pub(crate) fn start(
        hosts: &Hosts,
        host: Host,
        program: &Program,
        deployment: &Deployment,
    ) -> Result<Self> {
        let mut command = hosts.command(host, &program.path);
        command.arg(program.driver).envs(deployment.variables.iter().cloned());
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(process.stdout.take().context("no pipe")?);
        let callers = Arc::<Mutex<HashMap<usize, Sender<Outcome>>>>::default();
        let waiting = Arc::clone(&callers);
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                let (id, outcome) = parse(&line).unwrap_or_else(|| panic!("the line {line:?}"));
                let caller = waiting.lock().expect("no panic").remove(&id).expect("a known call");
                // A test need not await every call.
                _ = caller.send(outcome);
            }
            waiting.lock().expect("no panic").clear();
        });
        Ok(Self { process, next_id: AtomicUsize::new(0), callers })
    }

    /// Starts the process, and connects it.
    pub(crate) fn connect(
        hosts: &Hosts,
        host: Host,
        program: &Program,
        deployment: &Deployment,
    ) -> Result<Self> {
        let client = Self::start(hosts, host, program, deployment)?;
        client.call("connect", "-", 0)?.result()?;
        Ok(client)
    }

    /// Begins a call. `caller.rs` lists the verbs.
    pub(crate) fn call(&self, verb: &str, key: &str, number: u64) -> Result<Call> {
        let (id, (sender, outcome)) = (self.next_id.fetch_add(1, Relaxed), channel());
        self.callers.lock().expect("no panic").insert(id, sender);
        let mut input = self.process.stdin.as_ref().context("no pipe")?;
        input.write_all(format!("{id} {verb} {key} {number}\n").as_bytes())?;
        Ok(Call(outcome))
    }

    /// Lets the program drop its guards and return from `main`.
    pub(crate) fn exit(mut self) -> Result<()> {
        let status = self.process.wait()?;
        ensure!(status.success(), "the program has ended with {status}");
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The hosts cannot end before this process has collected the program's status.
        _ = self.process.wait();
    }
}

fn parse(line: &str) -> Option<(usize, Outcome)> {
    let [id, millis, status, text] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let result = if status == "ok" { Ok(text.into()) } else { Err(text.into()) };
    Some((id.parse().ok()?, Outcome { took: Duration::from_millis(millis.parse().ok()?), result }))
}
