//! One version of a program stores a value, and another version updates it.
//!
//! These tests are a program of their own, because they need the process's subscriber.

mod properties;
mod table;
mod warning;

use std::{
    io,
    sync::{Mutex, Once},
};

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Installs the subscriber. Every test calls it first, or `tracing` may remember that nobody listens.
fn listen() {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(|| {
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(|| Log);
        subscriber.with_max_level(tracing::Level::WARN).init();
    });
}

/// Returns the warnings about erased data that name the type `T`.
fn warnings<T>() -> Vec<String> {
    let field = format!("value_type={:?}", std::any::type_name::<T>());
    let log = String::from_utf8(LOG.lock().unwrap().clone()).unwrap();
    let lines = log.lines().filter(|line| line.contains("an update erases"));
    lines.filter(|line| line.ends_with(&field)).map(str::to_owned).collect()
}
