//! The C library's `atexit`, which the standard library does not wrap. It is tairlock's only `unsafe` code.
#![expect(unsafe_code, reason = "nothing else runs at `process::exit` with every C library")]

use std::ffi::c_int;

// SAFETY: ISO C fixes this signature, and POSIX lets any thread call the function. It only stores
// the pointer. The handler is a safe function, and `extern "C"` keeps a panic from unwinding into C.
// A C library that unloads a shared library calls that library's handlers first.
unsafe extern "C" {
    safe fn atexit(handler: extern "C" fn()) -> c_int;
}

/// Has `handler` called when `main` returns, or a thread calls `process::exit`. The other threads
/// still run then. The handler must not exit.
pub(super) fn register(handler: extern "C" fn()) {
    // It fails only without memory. Keys then expire, as they do after a crash.
    _ = atexit(handler);
}
