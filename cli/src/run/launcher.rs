//! The launcher: replaces itself by the command, which the kernel then kills together with the watchdog.

use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use super::{descriptors::Descriptors, protocol::Report};
use crate::{arguments::LaunchArguments, exit_code};

/// Replaces this process by the command. Returns only if that fails.
pub(crate) fn launch(arguments: &LaunchArguments) -> anyhow::Result<ExitCode> {
    let (program, rest) = arguments.command.split_first().context("there is no command")?;
    let Descriptors { input, report } =
        Descriptors::receive().context("cannot start the command")?;
    set_parent_process_death_signal(Some(Signal::KILL))
        .context("cannot tie the command to its watchdog")?;
    // The watchdog may have been killed before the kernel was told.
    if getppid() != Pid::from_raw(arguments.parent) {
        return Ok(ExitCode::from(exit_code::FAILED));
    }
    // Without this report, `run` undoes the record of `--once`. If it came after the start, a command could do its work and
    // be killed with the watchdog, and the next call would repeat that work.
    Report::Starting.send(&report).context("`run` has ended")?;
    let error = Command::new(program).args(rest).stdin(input).exec();
    // `exec` has restored SIGPIPE, so a message to a closed standard error would end this process with another exit code.
    Report::CannotExecute(error.to_string()).send(&report).context("`run` has ended")?;
    Ok(ExitCode::from(match error.kind() {
        io::ErrorKind::NotFound => exit_code::NOT_FOUND,
        _ => exit_code::NOT_EXECUTABLE,
    }))
}
