//! The messages between `run`, its watchdog and the launcher.

use std::io::{self, PipeWriter, Write as _};

use serde::{Deserialize, Serialize};

use super::deadlines::Deadlines;
use crate::exit_code;

/// A message to the watchdog, as a line of JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) enum Instruction {
    /// The lease was renewed.
    Renew(Deadlines),
    /// A signal for the command.
    Forward(i32),
    /// The lease is lost.
    End,
}

impl Instruction {
    /// Returns the deadlines of a renewal.
    pub(super) const fn deadlines(&self) -> Option<Deadlines> {
        if let Self::Renew(deadlines) = self { Some(*deadlines) } else { None }
    }

    /// Returns the message as a line.
    pub(super) fn encode(self) -> String {
        serde_json::to_string(&self).expect("numbers are JSON") + "\n"
    }

    /// Parses a line.
    pub(super) fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }
}

/// A message to `run`, as a line of JSON.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Report {
    /// The launcher is about to execute the command.
    Starting,
    /// The kernel has refused that, for this reason.
    CannotExecute(String),
    /// The watchdog has seen every process of the command end.
    Ended(Outcome),
}

impl Report {
    /// Writes the message to the pipe that `run` reads.
    pub(super) fn send(&self, mut pipe: &PipeWriter) -> io::Result<()> {
        pipe.write_all((serde_json::to_string(self)? + "\n").as_bytes())
    }
}

/// All that was reported to `run`.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// `false` only if it is certain that the command was never executed.
    pub(super) may_have_started: bool,
    /// The reason why the kernel has not executed it.
    pub(super) refusal: Option<String>,
    /// `None` if the watchdog has failed.
    pub(super) outcome: Option<Outcome>,
}

impl Reports {
    /// Parses the whole content of the pipe, after its last writer has closed it.
    pub(super) fn parse(text: &str) -> Self {
        let mut reports = Self::default();
        for line in text.lines() {
            match serde_json::from_str(line) {
                Ok(Report::Starting) | Err(_) => reports.may_have_started = true,
                Ok(Report::CannotExecute(reason)) => {
                    reports.may_have_started = false;
                    reports.refusal = Some(reason);
                }
                Ok(Report::Ended(outcome)) => reports.outcome = Some(outcome),
            }
        }
        reports
    }
}

/// The end of the command and of all its processes.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Outcome {
    /// The command's exit code, as a shell would report it.
    pub(super) code: u8,
    /// The signal that ended the command.
    pub(super) signal: Option<i32>,
    /// Whether the watchdog ended the command, because the lease was not renewed in time.
    pub(super) is_overdue: bool,
    /// The names of the processes that the command left behind, and that the watchdog had to end.
    pub(super) ended: Vec<String>,
}

impl Outcome {
    /// Returns the end of a process that `signal` has killed.
    pub(super) fn of_signal(signal: i32) -> Self {
        Self { code: exit_code::of_signal(signal), signal: Some(signal), ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_as_they_were_written() {
        let at = tairlock_core::time::Timestamp::from_nanos;
        let deadlines =
            Deadlines { terminate_at: at(1), kill_at: at(2), valid_until: at(u64::MAX) };
        for message in [Instruction::Renew(deadlines), Instruction::Forward(15), Instruction::End] {
            assert_eq!(Instruction::parse(&message.encode()), Some(message));
        }
        assert_eq!(Instruction::parse(r#"{"Renew":[1,2]}"#), None);
    }

    #[test]
    fn only_silence_or_a_refusal_proves_that_the_command_never_started() {
        for (text, may_have_started) in [
            ("", false),
            ("\"Starting\"\n{\"CannotExecute\":\"not found\"}\n", false),
            ("\"Starting\"\n", true),
            ("\"Star", true),
        ] {
            assert_eq!(Reports::parse(text).may_have_started, may_have_started, "{text}");
        }
    }
}
