//! The warnings and errors that a test's thread has logged.

use std::{cell::RefCell, io, sync::Once};

thread_local! {
    static LOG: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

struct ThreadLog;

impl io::Write for ThreadLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.with_borrow_mut(|log| log.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the number of alerts since the last call. The first call begins the recording.
pub(super) fn take_alerts() -> usize {
    take_errors().matches("a payment is overdue").count()
}

pub(super) fn take_errors() -> String {
    take_log().split_inclusive('\n').filter(|line| line.contains("ERROR")).collect()
}

pub(crate) fn take_log() -> String {
    // The subscriber is global, because `tracing` caches for all threads whether an event is wanted.
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        tracing_subscriber::fmt()
            .with_max_level(tracing::Level::WARN)
            .with_writer(|| ThreadLog)
            .init();
    });
    String::from_utf8_lossy(&LOG.take()).into_owned()
}
