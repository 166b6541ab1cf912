//! The launcher: replaces itself by the command, which the kernel then kills together with the watchdog.

use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Command, ExitCode},
};

use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use crate::{
    arguments::LaunchArguments,
    exit_code,
    output::{report, shown},
};

/// Replaces this process by the command. Returns only if that fails.
pub(crate) fn launch(arguments: &LaunchArguments) -> ExitCode {
    let Some((program, rest)) = arguments.command.split_first() else {
        return ExitCode::from(exit_code::FAILED);
    };
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        report(&format!("cannot tie the command to its watchdog: {error}"));
        return ExitCode::from(exit_code::FAILED);
    }
    // The watchdog may have been killed before the kernel was told.
    if getppid() != Pid::from_raw(arguments.parent) {
        return ExitCode::from(exit_code::FAILED);
    }
    let error = Command::new(program).args(rest).exec();
    report(&format!("cannot run {}: {error}", shown(program.as_encoded_bytes())));
    if error.kind() == io::ErrorKind::NotFound {
        ExitCode::from(exit_code::NOT_FOUND)
    } else {
        ExitCode::from(exit_code::NOT_EXECUTABLE)
    }
}
