//! Signals to `run`, most of which are for the command.

use std::{
    fs, io,
    os::unix::net::UnixStream,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use rustix::process::getpid;
use signal_hook::{
    consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH},
    flag, iterator,
    low_level::pipe,
};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// The signals that are passed on. SIGWINCH is the stop signal of Apache's images, and SIGTSTP quiets job workers.
const FORWARDED: [i32; 8] = [SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH, SIGTSTP];

/// Returns whether `signal` asks a process to end.
pub(super) const fn is_termination(signal: i32) -> bool {
    matches!(signal, SIGHUP | SIGINT | SIGQUIT | SIGTERM)
}

/// The signals that `run` receives, in order.
pub(super) struct Signals {
    receiver: UnboundedReceiver<i32>,
    received: Flags,
}

impl Signals {
    /// Handles the signals that are passed on.
    pub(super) fn listen() -> io::Result<Self> {
        let mut handled = forwarded();
        // Ctrl-Z must stop `run` too, or its shell would wait for ever. The kernel never stops process 1 for that signal.
        handled.retain(|&signal| signal != SIGTSTP || getpid().is_init());
        let mut signals = iterator::Signals::new(&handled)?;
        let received = Flags::of(handled)?;
        let (sender, receiver) = unbounded_channel();
        thread::Builder::new().name("signals".to_owned()).spawn(move || {
            // The receiver is gone when `run` is about to end.
            signals.forever().for_each(|signal| _ = sender.send(signal));
        })?;
        Ok(Self { receiver, received })
    }

    /// Waits for the next signal.
    pub(super) async fn next(&mut self) -> i32 {
        match self.receiver.recv().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }

    /// Waits for a signal that ends a wait. A terminal sends the others when it is resized, and for Ctrl-Z.
    pub(super) async fn interruption(&mut self) -> i32 {
        loop {
            let signal = self.next().await;
            if !matches!(signal, SIGWINCH | SIGTSTP) {
                return signal;
            }
        }
    }

    /// Returns whether `signal` has ever arrived, even if [`Self::next`] has not returned it yet.
    pub(super) fn has_received(&self, signal: i32) -> bool {
        self.received.0.iter().any(|(it, flag)| *it == signal && flag.load(Ordering::SeqCst))
    }

    /// Returns whether a signal has arrived that asks the command to end.
    pub(super) fn has_termination(&self) -> bool {
        FORWARDED.into_iter().any(|signal| is_termination(signal) && self.has_received(signal))
    }
}

/// Handlers that only note the signals that are passed on.
///
/// Unlike an ignored signal, a handled one is back to its default in the command.
pub(super) struct Flags(Vec<(i32, Arc<AtomicBool>)>);

impl Flags {
    /// Registers the handlers, for the life of the process.
    pub(super) fn register() -> io::Result<Self> {
        Self::of(forwarded())
    }

    fn of(signals: Vec<i32>) -> io::Result<Self> {
        let register = |signal| {
            let flag = Arc::new(AtomicBool::new(false));
            flag::register(signal, Arc::clone(&flag)).map(|_| (signal, flag))
        };
        signals.into_iter().map(register).collect::<io::Result<_>>().map(Self)
    }

    /// Returns the signals that have arrived since the last call.
    pub(super) fn take(&self) -> Vec<i32> {
        let raised = self.0.iter().filter(|(_, flag)| flag.swap(false, Ordering::SeqCst));
        raised.map(|(signal, _)| *signal).collect()
    }
}

/// Returns a stream that is readable when a child has ended.
pub(super) fn child_ended() -> io::Result<UnixStream> {
    let (reader, writer) = UnixStream::pair()?;
    reader.set_nonblocking(true)?;
    pipe::register(SIGCHLD, writer)?;
    Ok(reader)
}

/// Returns the signals that this process does not ignore. `nohup` ignores SIGHUP, also for the command.
fn forwarded() -> Vec<i32> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    let is_ignored = |signal: &i32| ignored.unwrap_or_default() >> (signal - 1) & 1 == 1;
    FORWARDED.into_iter().filter(|signal| !is_ignored(signal)).collect()
}
