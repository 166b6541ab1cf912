//! The witness: an idle process beside the command, which tells whether a signal to `run` has reached the command too.
//!
//! A terminal and `timeout` signal the whole process group, and systemd every process of a unit. `kill PID` and Docker
//! signal `run` alone. The kernel does not tell `run` which it was, but the witness receives only the first kind.
//!
//! The watchdog asks with the number of a signal, as one byte. The witness replies with a byte for each: 1 if it has
//! seen that signal, else 0.

use std::{
    collections::{HashMap, VecDeque},
    fs,
    io::{self, ErrorKind, Read as _, Write as _},
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::{net::UnixStream, process::CommandExt as _},
    },
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};

use super::signals::Flags;

/// The process's name. `pkill tairlock` must not find it, because that signal does not reach the command.
const NAME: &str = "signal-witness";

/// How much later than to `run` a signal may come. systemd signals the processes of a unit one by one.
const SPREAD: Duration = Duration::from_millis(100);

/// How long a signal is remembered without a question about it. `run` may be slow, or the signal has missed `run`.
const MEMORY: Duration = Duration::from_secs(10);

/// How long further questions are about the same signal. `timeout` signals `run`, and then its group.
const REPEAT: Duration = Duration::from_secs(1);

/// Answers the watchdog's questions, until it ends.
pub(crate) fn witness() -> io::Result<()> {
    _ = fs::write("/proc/self/comm", NAME);
    let flags = Flags::register()?;
    let mut socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // A signal interrupts a read that has a timeout, so its time is noted at once.
    socket.set_read_timeout(Some(REPEAT))?;
    socket.write_all(&[0])?;
    let (mut seen_until, mut buffer) = (HashMap::new(), [0; 64]);
    loop {
        let count = match socket.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => count,
            Err(error) if is_retryable(&error) => 0,
            Err(error) => return Err(error),
        };
        let asked_at = Instant::now();
        if count > 0 {
            thread::sleep(SPREAD);
        }
        seen_until.extend(flags.take().into_iter().map(|signal| (signal, asked_at + MEMORY)));
        let reply = |signal: &u8| match seen_until.get_mut(&i32::from(*signal)) {
            Some(until) if asked_at < *until => {
                *until = (asked_at + REPEAT).min(*until);
                1
            }
            _ => 0,
        };
        let replies: Vec<u8> = buffer[..count].iter().map(reply).collect();
        socket.write_all(&replies)?;
    }
}

fn is_retryable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// The watchdog's end of the witness. Once the command runs, no call waits, because the watchdog has deadlines.
pub(super) struct Witness {
    id: Pid,
    /// Whether its exit status was read, after which another process may have its ID.
    is_reaped: bool,
    /// The connection; `None` once the witness has ended.
    socket: Option<UnixStream>,
    /// The signals without a reply yet.
    asked: VecDeque<i32>,
}

impl Witness {
    /// Starts the witness in this process group, and returns when it handles signals.
    pub(super) fn start() -> io::Result<Self> {
        let (mut socket, other) = UnixStream::pair()?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).arg("witness").stdin(OwnedFd::from(other));
        let id = Pid::from_child(&command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        // It keeps the other end open.
        drop(command);
        // Without a witness, every signal is passed on.
        let socket = socket.read_exact(&mut [0]).is_ok().then_some(socket);
        socket.iter().try_for_each(|socket| socket.set_nonblocking(true))?;
        Ok(Self { id, is_reaped: false, socket, asked: VecDeque::new() })
    }

    /// Returns its process ID.
    pub(super) const fn id(&self) -> Pid {
        self.id
    }

    /// Returns the stream that is readable when [`Self::unseen`] has news.
    pub(super) const fn socket(&self) -> Option<&UnixStream> {
        self.socket.as_ref()
    }

    /// Asks whether it has seen `signal`. Returns whether a reply will follow.
    pub(super) fn ask(&mut self, signal: i32) -> bool {
        // A stopped witness would hold the signal back.
        self.signal(Signal::CONT);
        let (Some(socket), Ok(byte)) = (&mut self.socket, u8::try_from(signal)) else {
            return false;
        };
        let is_sent = socket.write_all(&[byte]).is_ok();
        self.asked.extend(is_sent.then_some(signal));
        is_sent
    }

    /// Returns those of the signals in question that have turned out to have reached `run` alone.
    pub(super) fn unseen(&mut self) -> Vec<i32> {
        let Some(socket) = &mut self.socket else { return Vec::new() };
        let mut replies = [0; 64];
        match socket.read(&mut replies) {
            Ok(count @ 1..) => {
                let unseen = |reply: &u8| self.asked.pop_front().filter(|_| *reply == 0);
                replies[..count].iter().filter_map(unseen).collect()
            }
            Err(error) if is_retryable(&error) => Vec::new(),
            Ok(_) | Err(_) => {
                self.socket = None;
                self.asked.drain(..).collect()
            }
        }
    }

    /// Ends the witness.
    pub(super) fn dismiss(&self) {
        self.signal(Signal::KILL);
    }

    /// Notes that its exit status was read.
    pub(super) const fn on_reaped(&mut self) {
        self.is_reaped = true;
    }

    fn signal(&self, signal: Signal) {
        if !self.is_reaped {
            _ = kill_process(self.id, signal);
        }
    }
}
