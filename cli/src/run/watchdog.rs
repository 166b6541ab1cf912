//! The watchdog: the parent of the command, which ends it before its lease ends.
//!
//! `run` can be killed, or stopped as by Ctrl-Z, and then neither renews the lease nor ends the command. So this process
//! does the latter. It has no connection, and is in a session of its own.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{self, Read as _},
    os::{
        fd::AsFd as _,
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::{Command, ExitCode},
    time::Duration,
};

use anyhow::Context as _;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{
        Pid, Signal, WaitOptions, WaitStatus, getpgid, getpid, kill_process, set_child_subreaper,
        set_parent_process_death_signal, setsid, wait,
    },
};
use signal_hook::consts::SIGTSTP;
use tairlock_core::time::{self, Timestamp};

use super::{
    deadlines::Deadlines,
    descriptors::Descriptors,
    processes::{group_of, kill_children, terminate_descendants},
    protocol::{Instruction, Outcome, Report},
    signals::{Flags, child_ended, is_termination},
    witness::Witness,
};
use crate::arguments::WatchdogArguments;

/// The longest time between two looks at the clock. A timer does not count the time that a machine is suspended.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The time between the first two rounds of SIGKILL, which doubles for each further one. A process that waits for a disk, or
/// belongs to another user, does not end at once.
const KILL_PAUSE: Duration = Duration::from_millis(10);

/// How long after the command's end `run` may still report the signal that has caused it.
const SAME_SIGNAL: Duration = Duration::from_secs(1);

/// The number of ended processes that are reported.
const MAX_NAMES: usize = 32;

/// Runs the command, and reports its outcome.
pub(crate) fn watch(arguments: &WatchdogArguments) -> anyhow::Result<ExitCode> {
    // `pkill tairlock` must not find it either.
    _ = fs::write("/proc/self/comm", "lease-watchdog");
    let flags = Flags::register().context("cannot handle signals")?;
    let child_ended = child_ended().context("cannot handle signals")?;
    // Processes that the command leaves behind become children of this one.
    set_child_subreaper(Some(getpid())).context("cannot adopt processes")?;
    // `run` continues a watchdog that was stopped. After its death, the kernel has to.
    set_parent_process_death_signal(Some(Signal::CONT)).context("cannot watch `run`")?;
    let descriptors = Descriptors::receive().context("cannot start the command")?;
    let control = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut instructions = Instructions { control: Some(control), partial: String::new() };
    let group = group_of(getpid());
    let witness = Witness::start().context("cannot start the command")?;
    let received = instructions.read()?;
    let Some(deadlines) = received.iter().rev().find_map(Instruction::deadlines) else {
        anyhow::bail!("`run` has ended");
    };
    // A machine that was suspended since the grant must not start the command beside that of the next holder.
    let is_overdue = time::now() >= deadlines.terminate_at;
    if is_overdue || received.contains(&Instruction::End) {
        Report::Ended(Outcome { is_overdue, ..Outcome::default() }).send(&descriptors.report)?;
        return Ok(ExitCode::SUCCESS);
    }
    let command = launch(arguments, &descriptors).context("cannot start the command")?;
    // The witness saw these, but the command did not exist yet. A Ctrl-Z is left out: if `fg` has followed already, nothing
    // would continue the command.
    let early = flags.take().into_iter().filter(|&signal| signal != SIGTSTP);
    let mut watchdog = Watchdog {
        command,
        group,
        witness,
        outcome: None,
        exited_at: Timestamp::NEVER,
        forwarded: Vec::new(),
        linger: Duration::from_millis(arguments.linger),
        linger_until: Timestamp::NEVER,
        deadlines,
        kill_after: Duration::from_millis(arguments.kill_after),
        kill_at: None,
        kill_pause: KILL_PAUSE,
        is_overdue: false,
        signaled: HashMap::new(),
        instructions,
        child_ended,
    };
    early.for_each(|signal| watchdog.deliver(signal));
    // A signal may arrive together with the first deadlines.
    received.into_iter().for_each(|instruction| watchdog.follow(instruction));
    let outcome = watchdog.run()?;
    // If `run` was killed, nobody is left to tell.
    _ = Report::Ended(outcome).send(&descriptors.report);
    Ok(ExitCode::SUCCESS)
}

/// Starts the command in the process group of `run`, as the terminal expects it, and then leaves the session.
///
/// With its parent in another group of that session, the command's end could orphan its group. The kernel then sends
/// SIGHUP to the whole group if a member is stopped (POSIX, `_exit`).
fn launch(arguments: &WatchdogArguments, descriptors: &Descriptors) -> anyhow::Result<Pid> {
    let own = getpid().as_raw_nonzero().to_string();
    let mut launcher = Command::new("/proc/self/exe");
    launcher.arg0("tairlock").args(["launch", "--parent", &own, "--"]).args(&arguments.command);
    descriptors.send(&mut launcher)?;
    let child = launcher.spawn()?;
    setsid()?;
    Ok(Pid::from_child(&child))
}

struct Watchdog {
    command: Pid,
    /// The process group of `run`, in which the command began; `None` if it has no number in this PID namespace.
    group: Option<Pid>,
    witness: Witness,
    /// The end of the command itself, once it has ended.
    outcome: Option<Outcome>,
    exited_at: Timestamp,
    /// The signals that the command alone has received.
    forwarded: Vec<i32>,
    linger: Duration,
    /// The time of SIGTERM to the processes that the command has left behind.
    linger_until: Timestamp,
    deadlines: Deadlines,
    kill_after: Duration,
    /// The time of SIGKILL, once the command has to end.
    kill_at: Option<Timestamp>,
    is_overdue: bool,
    /// The time until the next round of SIGKILL.
    kill_pause: Duration,
    /// The processes that received SIGTERM, with their names.
    signaled: HashMap<Pid, String>,
    instructions: Instructions,
    child_ended: UnixStream,
}

impl Watchdog {
    /// Returns when every process has ended that the command has started.
    fn run(mut self) -> io::Result<Outcome> {
        while !self.reap()? {
            self.enforce(time::now());
            self.wait()?;
        }
        self.signaled.remove(&self.command);
        self.signaled.remove(&self.witness.id());
        // `run` reads the report after this process has ended, so it must fit into the pipe.
        let mut ended: Vec<_> = self.signaled.into_values().take(MAX_NAMES).collect();
        ended.sort();
        Ok(Outcome { is_overdue: self.is_overdue, ended, ..self.outcome.unwrap_or_default() })
    }

    /// Collects the children that have ended. Returns whether none is left.
    fn reap(&mut self) -> io::Result<bool> {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((child, status))) if child == self.command => self.on_exit(status),
                Ok(Some((child, _))) if child == self.witness.id() => self.witness.on_reaped(),
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) => return Ok(false),
                Err(Errno::CHILD) => return Ok(true),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Gives the rest of the command's processes their time: a filter such as `gzip` may still be writing its output.
    fn on_exit(&mut self, status: WaitStatus) {
        let signal = status.terminating_signal();
        let code = status.exit_status().and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX);
        self.outcome =
            Some(signal.map_or(Outcome { code, ..Outcome::default() }, Outcome::of_signal));
        // A shell that dies of a signal leaves its children at work, and nobody has told them.
        let is_abandoned = signal.is_some_and(|signal| self.forwarded.contains(&signal));
        let linger = if is_abandoned { Duration::ZERO } else { self.linger };
        self.exited_at = time::now();
        self.linger_until = self.exited_at + linger;
        self.witness.dismiss();
    }

    /// Sends the signals that are due.
    fn enforce(&mut self, now: Timestamp) {
        if self.kill_at.is_none() && now >= self.deadlines.terminate_at {
            self.is_overdue = true;
            self.end();
        } else if self.kill_at.is_some() || now >= self.linger_until {
            // The lock covers everything that the command has started, also what has begun since the last round.
            self.end();
        }
        if self.kill_at.is_some_and(|at| now >= at.min(self.deadlines.kill_at)) {
            kill_children(&[]);
            self.kill_pause = (self.kill_pause * 2).min(MAX_PAUSE);
        }
    }

    /// Asks all processes to end.
    fn end(&mut self) {
        terminate_descendants(&mut self.signaled);
        self.kill_at.get_or_insert(time::now() + self.kill_after);
    }

    /// Waits for an instruction, the end of a child, or the next deadline.
    fn wait(&mut self) -> io::Result<()> {
        let now = time::now();
        let terminate_at = self.deadlines.terminate_at.min(self.linger_until);
        let next = self.kill_at.map_or(terminate_at, |at| at.min(self.deadlines.kill_at));
        let pause = if next > now { next.since(now).min(MAX_PAUSE) } else { self.kill_pause };
        let pause = Timespec::try_from(pause).map_err(io::Error::other)?;
        let mut events = vec![PollFd::new(&self.child_ended, PollFlags::IN)];
        events
            .extend(self.instructions.control.iter().map(|file| PollFd::new(file, PollFlags::IN)));
        events.extend(self.witness.socket().map(|socket| PollFd::new(socket, PollFlags::IN)));
        match poll(&mut events, Some(&pause)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let has_instructions =
            self.instructions.control.is_some() && !events[1].revents().is_empty();
        // The next call of `reap` finds out which child it was.
        while matches!((&self.child_ended).read(&mut [0; 64]), Ok(1..)) {}
        if has_instructions {
            for instruction in self.instructions.read()? {
                self.follow(instruction);
            }
            if self.instructions.control.is_none() {
                // `run` was killed.
                self.end();
            }
        }
        self.witness.unseen().into_iter().for_each(|signal| self.deliver(signal));
        Ok(())
    }

    fn follow(&mut self, instruction: Instruction) {
        match instruction {
            Instruction::Renew(deadlines) => self.deadlines = deadlines,
            Instruction::End => self.end(),
            Instruction::Forward(signal) if self.outcome.is_some() => {
                if is_termination(signal) {
                    // The signal that has just ended the command has reached its other processes too, and they clean up.
                    let is_same = time::now() < self.exited_at + SAME_SIGNAL;
                    let grace = if is_same { self.kill_after } else { Duration::ZERO };
                    self.linger_until = self.linger_until.min(time::now() + grace);
                }
            }
            // A command that has left the group, as `timeout` does, gets none of its signals.
            Instruction::Forward(signal) => {
                if !self.is_command_in_group() || !self.witness.ask(signal) {
                    self.deliver(signal);
                }
            }
        }
    }

    fn is_command_in_group(&self) -> bool {
        match self.group {
            // Unlike `/proc`, this call also sees a hidden process.
            Some(group) => getpgid(Some(self.command)) == Ok(group),
            None => group_of(self.command).is_none(),
        }
    }

    /// Sends `number` to the command.
    fn deliver(&mut self, number: i32) {
        // Before its exit code is read, no other process has its ID.
        if let Some(signal) = Signal::from_named_raw(number).filter(|_| self.outcome.is_none()) {
            _ = kill_process(self.command, signal);
            if !self.forwarded.contains(&number) {
                self.forwarded.push(number);
            }
        }
    }
}

/// The instructions of `run`.
struct Instructions {
    /// The socket; `None` once `run` has ended.
    control: Option<File>,
    /// The beginning of a line whose end was not read yet.
    partial: String,
}

impl Instructions {
    /// Waits for instructions, and returns those that have arrived.
    fn read(&mut self) -> io::Result<Vec<Instruction>> {
        let Some(control) = &mut self.control else { return Ok(Vec::new()) };
        let mut buffer = [0; 4096];
        let count = control.read(&mut buffer)?;
        if count == 0 {
            self.control = None;
        }
        self.partial.push_str(&String::from_utf8_lossy(&buffer[..count]));
        let end = self.partial.rfind('\n').map_or(0, |end| end + 1);
        let lines: String = self.partial.drain(..end).collect();
        Ok(lines.lines().filter_map(Instruction::parse).collect())
    }
}
