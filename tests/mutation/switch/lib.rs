//! The switch that the rewritten core asks which mutant is active, and tells which code has run.

// The intrinsic lets a `const fn` ask too, and stay `const`.
#![feature(const_eval_select, core_intrinsics)]
#![allow(internal_features)]

use std::{
    env,
    fs::File,
    intrinsics::const_eval_select,
    io::Write,
    sync::{
        LazyLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// Returns the id of the active mutant: 0 for none, and at compile time.
#[inline(never)]
pub const fn active() -> u32 {
    const fn at_compile_time() -> u32 {
        0
    }
    fn at_run_time() -> u32 {
        static ID: LazyLock<u32> =
            LazyLock::new(|| env::var("MUTANT").map_or(0, |id| id.parse().expect("an id")));
        *ID
    }
    const_eval_select((), at_compile_time, at_run_time)
}

/// Appends `probe` to the file that `MUTANT_PROBES` names, once a process.
#[inline(never)]
pub const fn reach(probe: u32) {
    const fn at_compile_time(_: u32) {}
    fn at_run_time(probe: u32) {
        static REACHED: [AtomicBool; 1 << 24] = [const { AtomicBool::new(false) }; 1 << 24];
        static LOG: LazyLock<Option<File>> =
            LazyLock::new(|| File::options().append(true).open(env::var_os("MUTANT_PROBES")?).ok());
        if let Some(mut log) = LOG.as_ref()
            && !REACHED[probe as usize].load(Relaxed)
        {
            REACHED[probe as usize].store(true, Relaxed);
            _ = log.write_all(&probe.to_le_bytes());
        }
    }
    const_eval_select((probe,), at_compile_time, at_run_time)
}
