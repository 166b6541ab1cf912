//! A program of this workspace as a process that prints lines, and ends with its fixture.

use std::{
    io::{self, BufRead as _, BufReader},
    path::Path,
    process::{Child, ExitStatus, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use rustix::process::Signal;

use crate::{HANG_TIMEOUT, process};

/// A running (or killed) program.
#[derive(Debug)]
pub struct Program {
    child: Child,
    line: Receiver<String>,
}

impl Program {
    /// Starts the program at `path`.
    ///
    /// # Errors
    /// If the system would not let it run.
    pub fn start(path: &str, arguments: &[&str]) -> io::Result<Self> {
        Self::start_with(path, arguments, &[])
    }

    /// Starts the program at `path`, with these environment variables beside those of the tests.
    ///
    /// # Errors
    /// If the system would not let it run.
    pub fn start_with(
        path: &str,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> io::Result<Self> {
        let mut command = process::command(Path::new(path));
        command.envs(variables.iter().copied());
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = process::spawn(command)?;
        let output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (sender, line) = channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                // The fixture may have been dropped.
                _ = sender.send(line);
            }
        });
        Ok(Self { child, line })
    }

    /// Returns the next line that it prints.
    ///
    /// # Panics
    /// If it prints nothing within [`HANG_TIMEOUT`], or has ended.
    #[must_use]
    pub fn line(&self) -> String {
        self.next_line().expect("a line before its end")
    }

    /// Returns the next line that it prints; `None` if it prints no more.
    ///
    /// # Panics
    /// If it neither prints nor ends within [`HANG_TIMEOUT`].
    #[must_use]
    pub fn next_line(&self) -> Option<String> {
        match self.line.recv_timeout(HANG_TIMEOUT) {
            Ok(line) => Some(line),
            Err(RecvTimeoutError::Disconnected) => None,
            Err(RecvTimeoutError::Timeout) => panic!("no line within {HANG_TIMEOUT:?}"),
        }
    }

    /// Returns its process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills it (SIGKILL), as a crash would.
    ///
    /// # Panics
    /// If it does not end.
    pub fn kill(&mut self) {
        process::signal(self.child.id(), Signal::KILL).expect("SIGKILL");
        assert!(process::wait(&mut self.child, HANG_TIMEOUT).expect("waiting"), "it does not end");
    }

    /// Requests its end (SIGTERM).
    ///
    /// # Panics
    /// If the signal cannot be sent.
    pub fn terminate(&self) {
        process::signal(self.child.id(), Signal::TERM).expect("SIGTERM");
    }

    /// Interrupts it (SIGINT), as Ctrl-C would.
    ///
    /// # Panics
    /// If it cannot be interrupted.
    pub fn interrupt(&self) {
        process::signal(self.child.id(), Signal::INT).expect("SIGINT");
    }

    /// Stops it (SIGSTOP) until [`resume`](Self::resume).
    ///
    /// # Panics
    /// If it cannot be stopped.
    pub fn pause(&self) {
        process::signal(self.child.id(), Signal::STOP).expect("SIGSTOP");
    }

    /// Lets it go on.
    ///
    /// # Panics
    /// If the signal cannot be sent.
    pub fn resume(&self) {
        process::signal(self.child.id(), Signal::CONT).expect("SIGCONT");
    }

    /// Waits until it has ended, for `bound` at most; returns whether it has.
    ///
    /// # Panics
    /// If the system does not let it be awaited.
    pub fn ends_within(&mut self, bound: Duration) -> bool {
        process::wait(&mut self.child, bound).expect("waiting")
    }

    /// Waits until it has ended; returns whether its exit status is success.
    ///
    /// # Panics
    /// If it takes more than [`HANG_TIMEOUT`].
    pub fn exited_successfully(&mut self) -> bool {
        self.exit_code() == Some(0)
    }

    /// Waits until it has ended; returns its exit code, or `None` if a signal ended it.
    ///
    /// # Panics
    /// If it takes more than [`HANG_TIMEOUT`].
    pub fn exit_code(&mut self) -> Option<i32> {
        self.status().code()
    }

    /// Waits until it has ended; returns its exit code, or the signal that ended it.
    ///
    /// # Panics
    /// If it takes more than [`HANG_TIMEOUT`].
    pub fn status(&mut self) -> ExitStatus {
        assert!(process::wait(&mut self.child, HANG_TIMEOUT).expect("waiting"), "it does not end");
        self.child.wait().expect("its status")
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
