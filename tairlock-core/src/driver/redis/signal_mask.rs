//! The signal mask of a thread of the client while it reads a blocking socket.

/// Runs `read`, and leaves `SIGCHLD` to the other threads meanwhile.
///
/// The kernel restarts no read that has a timeout, even if the program ignores the signal. Nor can
/// the client repeat the read: redis-rs would skip the reply, and pair later ones with the wrong
/// commands.
///
/// `read` must be a call of redis-rs alone. The threads and processes that other code starts would
/// inherit the mask. The thread must be the client's own: while a thread of the program blocks the
/// signal, the end of its children would interrupt the program's other threads.
pub fn without_sigchld<T>(read: impl FnOnce() -> T) -> T {
    #[cfg(all(unix, feature = "signal-mask"))]
    let _blocked = unix::Blocked::sigchld();
    read()
}

#[cfg(all(unix, feature = "signal-mask"))]
mod unix {
    use nix::sys::signal::{SigSet, SigmaskHow, Signal};

    /// The thread's former mask, which the drop restores, also after a panic.
    pub(super) struct Blocked(SigSet);

    impl Blocked {
        pub(super) fn sigchld() -> Option<Self> {
            SigSet::from(Signal::SIGCHLD).thread_swap_mask(SigmaskHow::SIG_BLOCK).ok().map(Self)
        }
    }

    impl Drop for Blocked {
        fn drop(&mut self) {
            _ = self.0.thread_set_mask();
        }
    }
}
