//! `tairlock run`: a command under a lock.
//!
//! `run` holds the lock, its watchdog ends the command in time, the launcher becomes the command, and the witness tells
//! which signals the command has received already.

mod acquire;
mod deadlines;
mod descriptors;
mod launcher;
mod processes;
mod protocol;
mod signals;
mod supervisor;
mod turn;
mod warnings;
mod watchdog;
mod witness;

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::bail;
use rustix::process::getpid;
use serde::Serialize;
use signal_hook::{
    consts::{SIGINT, SIGPIPE},
    low_level::{emulate_default_handler, signal_name},
};
use tairlock::{Client, Error, Lease};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    arguments::{RunArguments, TargetArguments},
    exit_code,
    output::{eprint, eprint_json, is_interactive, key_field, millis, report, shown, with_flags},
};
use acquire::{acquire, connect, report_busy};
pub(crate) use launcher::launch;
use protocol::Outcome;
use signals::Signals;
use supervisor::{End, supervise};
use turn::Work;
pub(crate) use watchdog::watch;
pub(crate) use witness::witness;

/// The end of `run`, as JSON.
#[derive(Debug, Default, Serialize)]
struct Record {
    key: String,
    /// `exited`, `lost`, `busy`, `skipped` or `interrupted`; with `--once` also `done` or `unknown`.
    outcome: &'static str,
    exit_code: u8,
    /// The signal that ended the command or the wait.
    signal: Option<i32>,
    /// The reason of a loss.
    reason: Option<String>,
    /// The names of the processes that the command left behind, and that had to be ended.
    ended: Vec<String>,
    fence: Option<u64>,
    waited_ms: u64,
    held_ms: Option<u64>,
}

impl Record {
    fn new(arguments: &RunArguments, outcome: &'static str, code: u8, waited: Duration) -> Self {
        let key = key_field(arguments.key.as_encoded_bytes());
        Self { key, outcome, exit_code: code, waited_ms: millis(waited), ..Self::default() }
    }

    /// Creates the record of a wait that `signal` has ended.
    fn interrupted(arguments: &RunArguments, signal: i32, waited: Duration) -> Self {
        let code = exit_code::of_signal(signal);
        Self { signal: Some(signal), ..Self::new(arguments, "interrupted", code, waited) }
    }
}

/// Runs the command, and returns its exit code.
pub(crate) async fn run(
    arguments: &RunArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    turn::check_choices(arguments)?;
    processes::check_proc()?;
    let mut signals = Signals::listen()?;
    if getpid().is_init() {
        tokio::spawn(processes::reap_orphans(signal(SignalKind::child())?));
    }
    if arguments.once {
        turn::check_key(arguments)?;
    }
    warnings::listen(arguments);
    let began = Instant::now();
    let record = tokio::select! {
        signal = signals.interruption() => Record::interrupted(arguments, signal, began.elapsed()),
        client = connect(target, arguments) => {
            let client = client?;
            let mut held = None;
            let record = run_locked(arguments, &client, began, &mut signals, &mut held).await;
            if arguments.once {
                turn::await_record(arguments, &client, &mut signals).await;
            }
            // Waits for the release of a lock that was granted in the last moment.
            client.close().await;
            if let Some(lease) = held {
                turn::report_unreleased(arguments, &lease);
            }
            record?
        }
    };
    if json {
        // The standard output belongs to the command. Its last line of errors may lack an end.
        if record.held_ms.is_some() {
            eprint("\n");
        }
        eprint_json(&record)?;
    }
    // After Ctrl-C, bash stops a script only if its command has died of SIGINT. Process 1 cannot die of it.
    if record.signal == Some(SIGINT) && signals.has_received(SIGINT) && !getpid().is_init() {
        emulate_default_handler(SIGINT)?;
    }
    Ok(ExitCode::from(record.exit_code))
}

/// Runs the command under its lock. Leaves the lease in `held` unless it was lost, even after an error.
async fn run_locked(
    arguments: &RunArguments,
    client: &Client,
    began: Instant,
    signals: &mut Signals,
    held: &mut Option<Lease>,
) -> anyhow::Result<Record> {
    let once = turn::once(arguments, client);
    let acquiring = async {
        if arguments.rerun_unknown || arguments.rerun_unknown_after.is_some() {
            turn::check_rerun(arguments, client).await;
        }
        acquire(arguments, client, once.as_ref(), began).await
    };
    let acquired = tokio::select! {
        acquired = acquiring => acquired,
        signal = signals.interruption() => return Ok(Record::interrupted(arguments, signal, began.elapsed())),
    };
    let waited = began.elapsed();
    let turn = match acquired {
        Ok(Some(turn)) => turn,
        Ok(None) => {
            if arguments.verbose || is_interactive() {
                let work = turn::describe(arguments, client).await;
                report(&format!("{work} has already succeeded; the command was skipped"));
            }
            return Ok(Record::new(arguments, "done", 0, waited));
        }
        Err(Error::OutcomeUnknown { .. }) => {
            turn::report_unknown(arguments, client).await;
            return Ok(Record::new(arguments, "unknown", exit_code::UNKNOWN, waited));
        }
        Err(error) if error.is_busy() => {
            report_busy(arguments, client, waited).await;
            return Ok(match arguments.skip {
                true => Record::new(arguments, "skipped", 0, waited),
                false => Record::new(arguments, "busy", arguments.busy_code, waited),
            });
        }
        Err(error @ Error::NotReplicated { .. }) => {
            bail!("the command was not started: {}", with_flags(&error))
        }
        Err(error) => return Err(error.into()),
    };
    let granted = Instant::now();
    let lease = turn.guard().lease().clone();
    let command = supervise(&lease, arguments, signals).await;
    let (fence, held_ms) = (turn.guard().fence(), Some(millis(granted.elapsed())));
    let work = Work::after(&command, arguments, signals);
    turn.finish(work).await;
    *held = (!matches!(command.end, Ok(End::Lost(_)))).then_some(lease);
    let record = match command.end? {
        End::Exited(outcome) => {
            report_exit(&outcome, signals);
            if arguments.once {
                turn::report_record(arguments, client, work, outcome.code).await;
            }
            let Outcome { code, signal, ended, .. } = outcome;
            Record { signal, ended, ..Record::new(arguments, "exited", code, waited) }
        }
        End::Lost(loss) => {
            let key = shown(arguments.key.as_encoded_bytes());
            let fate = if command.may_have_started { "ended" } else { "not started" };
            report(&format!("the command was {fate}, because lock \"{key}\" was lost: {loss}"));
            let reason = Some(loss.to_string());
            Record { reason, ..Record::new(arguments, "lost", exit_code::LOST, waited) }
        }
    };
    Ok(Record { fence, held_ms, ..record })
}

/// Reports what the exit code does not tell, and what the caller has not asked for by a signal.
fn report_exit(outcome: &Outcome, signals: &Signals) {
    // A shell is silent about a closed pipe as well.
    if let Some(signal) = outcome.signal.filter(|&it| it != SIGPIPE && !signals.has_received(it)) {
        let name = signal_name(signal).map_or_else(|| format!("signal {signal}"), str::to_owned);
        report(&format!("the command was ended by {name}"));
    }
    if !outcome.ended.is_empty() {
        let remedy = match outcome.signal {
            None => {
                "; --linger gives them more time, but a script must stop its agents itself, as by \
                     `gpgconf --kill gpg-agent`"
            }
            Some(_) => "",
        };
        let names = outcome.ended.join(", ");
        report(&format!("ended the processes that the command left behind: {names}{remedy}"));
    }
}
