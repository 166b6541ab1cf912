//! [`ServerClock`]: the time of day of one server, which the nemesis sets.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    process::Command,
};

use tairlock_tests::server::Builder;
use tempfile::TempDir;

/// The distance of a server's clock from the machine's. A restart of the server keeps it.
#[derive(Debug)]
pub(crate) struct ServerClock {
    folder: TempDir,
    file: File,
    nanos: i64,
}

impl ServerClock {
    /// Compiles the library that a server reads this clock with.
    pub(crate) fn new() -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("clock.c"), include_str!("clock.c"))?;
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o", "clock.so", "clock.c"]).current_dir(folder.path());
        if !compiler.status()?.success() {
            return Err(io::Error::other("clock.c does not compile"));
        }
        let file = File::create(folder.path().join("offset"))?;
        let mut clock = Self { folder, file, nanos: 0 };
        clock.step(0)?;
        Ok(clock)
    }

    /// Gives the server this clock.
    pub(crate) fn attach(&self, server: Builder) -> Builder {
        let path = |name| self.folder.path().join(name);
        server.env("LD_PRELOAD", path("clock.so")).env("CLOCK_OFFSET", path("offset"))
    }

    /// Sets the clock forward, or back if `nanos` is negative.
    pub(crate) fn step(&mut self, nanos: i64) -> io::Result<()> {
        self.nanos += nanos;
        self.file.write_all_at(&self.nanos.to_ne_bytes(), 0)
    }
}

#[cfg(test)]
mod tests {
    use tairlock_tests::{Server, real_time::wait_until};

    use super::*;

    #[test]
    fn every_server_follows_its_clock() {
        const DAY: i64 = 86_400;
        for start in [Server::redis62, Server::redis7, Server::redis8, Server::valkey9] {
            let mut clock = ServerClock::new().expect("a clock");
            let server = clock.attach(start()).start().expect("a server");
            let time =
                || redis::cmd("TIME").query::<(i64, i64)>(&mut server.cli()).expect("TIME").0;
            let before = time();
            clock.step(-2 * DAY * 1_000_000_000).expect("a step");
            wait_until("the clock is set back", || time() < before - DAY);
        }
    }
}
