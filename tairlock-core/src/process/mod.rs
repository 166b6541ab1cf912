//! The life of the process: its forks, and its end.

#[cfg(unix)]
mod at_exit;
pub(crate) mod exit;

use forkguard::Guard;

/// The process that created this value, as opposed to those that were forked from it later.
///
/// On Unix, a handler of `pthread_atfork` counts the forks: a request for the process ID would be a system call.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForkDetector(Guard);

impl ForkDetector {
    /// Returns whether this process was forked from the one that created the detector.
    pub(crate) fn is_forked(&self) -> bool {
        // The guard tells of each fork once.
        self.0.clone().detected_fork()
    }
}
