//! A crate that is hard on attributes: every lint denied, no prelude, and its own `std`, `core`,
//! `tairlock` and `Result`.
//!
//! The crate is checked in editions 2021 and 2024, with both crates renamed. Some functions are on one line
//! on purpose, because rustc looks for unnecessary braces there.

#![deny(warnings, unused, missing_docs, unreachable_pub, unused_qualifications, unknown_lints)]
#![deny(let_underscore_drop, single_use_lifetimes, unsafe_op_in_unsafe_fn)]
#![no_implicit_prelude]
// The lints of `clippy::restriction` that the code of this crate trips…
#![allow(clippy::blanket_clippy_restriction_lints, clippy::absolute_paths, clippy::min_ident_chars)]
#![allow(clippy::arbitrary_source_item_ordering, clippy::arithmetic_side_effects, clippy::string_add)]
#![allow(clippy::exhaustive_enums, clippy::missing_docs_in_private_items, clippy::inline_modules)]
#![allow(clippy::missing_inline_in_public_items, clippy::std_instead_of_alloc)]
#![allow(clippy::std_instead_of_core, clippy::allow_attributes_without_reason)]
// …and those that an expansion cannot avoid: a body ends in a value, and its arguments are bound again.
#![allow(clippy::implicit_return, clippy::shadow_same, clippy::shadow_reuse)]

use ::core::result::Result::Ok;
use ::locks::{distributed_lock, optimistic_retry};
use ::std::{cell::RefCell, string::String, sync::OnceLock, vec::Vec};

mod core {}
mod std {}
mod tairlock {}
mod tairlock_sync {}

/// A type that shadows the `Result` of the standard library.
pub enum Result {}

type LockResult<T> = ::core::result::Result<T, ::locks::Error>;

fn client() -> &'static ::locks::Client {
    static CLIENT: OnceLock<::locks::Client> = OnceLock::new();
    CLIENT.get_or_init(::locks::Client::in_memory)
}

fn blocking() -> &'static ::blocking_locks::Client {
    static CLIENT: OnceLock<::blocking_locks::Client> = OnceLock::new();
    CLIENT.get_or_init(::blocking_locks::Client::in_memory)
}

/// Names that an expansion might want for itself.
///
/// # Errors
/// As the lock.
#[distributed_lock(key = "names:{key}", ttl = 5, wait = "1s", renew = true)]
pub async fn names(key: u8, ttl: u8, guard: u8, lease: u8, client: u8, result: u8) -> LockResult<u8> {
    Ok(ttl + guard + lease + client + result)
}

/// Each kind of argument.
///
/// # Errors
/// As the lock.
#[distributed_lock(key = "arguments:{key}", using = client(), lease = lease)]
pub async fn arguments(
    key: &str,
    _unused: u8,
    mut changed: u8,
    (first, second): (u8, u8),
    _: u8,
) -> LockResult<u8> {
    changed += 1;
    if lease.is_held() {
        return Ok(changed + first);
    }
    Ok(second)
}

/// Each kind of argument, on one line.
///
/// # Errors
/// As the lock.
#[distributed_lock(key = "arguments:{key}", ttl = 0.5, wait = 0, renew = false, using = blocking())]
pub fn arguments_blocking(key: &str, _unused: u8, mut a: u8, (b, c): (u8, u8), _: u8) -> LockResult<u8> { a += 1; Ok(a + b + c) }

/// A function that returns `()`.
#[distributed_lock(key = "nothing", or_else = |_| ())]
pub async fn nothing() {}

/// A function that returns `()`.
#[distributed_lock(key = "nothing", or_else = |_| ())]
pub fn nothing_blocking(_a: u8) { nothing_at_all() }

fn nothing_at_all() {}

/// Every other option, with names that an expansion might want for itself.
///
/// # Errors
/// As the lock.
#[distributed_lock(
    keys = ["a:{key}", keys], lease = result, when = when, reentrant = true, on_lost = finish, name = "all",
    using = client()
)]
pub async fn others(key: u8, keys: &str, when: bool, lock: u8, output: u8) -> LockResult<u8> {
    if result.is_some() {
        return Ok(lock);
    }
    Ok(output)
}

/// The same.
#[distributed_lock(keys = keys, on_busy = skip, when = key > 1, using = blocking(), or_else = |_error| ::core::option::Option::None)]
#[must_use]
pub fn others_blocking(key: u8, keys: Vec<String>, lock: usize) -> ::core::option::Option<usize> {
    ::core::option::Option::Some(keys.len() + lock)
}

/// Skipped, on one line.
#[distributed_lock(key = "skipped", on_busy = skip, or_else = |_error| nothing_at_all())]
pub async fn skipped() { nothing_at_all(); }

/// A function on one line, with one expression.
///
/// # Errors
/// As the lock.
#[distributed_lock(key = "one-line")]
pub async fn one_line() -> LockResult<u8> { Ok(1) }

/// A function on one line, with one expression.
#[distributed_lock(key = "one-line", or_else = |_| 5)]
#[must_use]
pub fn one_line_blocking(x: u8) -> u8 { x.wrapping_add(1) }

/// Each kind of argument of a body that runs again, and the names that its loop might want.
///
/// # Errors
/// As the update.
#[optimistic_retry(key = "retry:{key}", max_attempts = attempts, default = output, using = client())]
pub async fn retried(
    key: &str,
    #[value] value: &mut u32,
    _unused: u8,
    mut copy: String,
    (policy, update_loop): (u32, u32),
    _: u8,
    attempts: u32,
    output: u32,
) -> LockResult<u32> {
    copy.push('x');
    if *value > policy {
        return Ok(update_loop);
    }
    *value += 1;
    Ok(*value)
}

/// The same, on one line.
///
/// # Errors
/// As the update.
#[optimistic_retry(key = "retry:{key}", expire = keep, timeout = 0.5, using = blocking())]
pub fn retried_blocking(key: &str, #[value] value: &mut ::core::option::Option<u8>, mut a: u8, _b: u8) -> LockResult<u8> { a += 1; *value = ::core::option::Option::Some(a); Ok(a) }

/// A function that returns `()`.
#[optimistic_retry(key = "retry", codec = integer, or_else = ::core::mem::drop)]
pub async fn retried_nothing(#[value] value: &mut i64) { *value += 1; }

/// A function without a value.
///
/// # Errors
/// As the body.
#[optimistic_retry]
pub async fn retried_alone(error: u8, policy: u8) -> LockResult<u8> { Ok(error + policy) }

/// A function without a value.
///
/// # Errors
/// As the body.
#[optimistic_retry(max_attempts = 3)]
pub fn retried_alone_blocking(retry_loop: u8) -> LockResult<u8> { Ok(retry_loop) }

/// Under a lock, and a lock under it.
///
/// # Errors
/// As the lock and the update.
#[distributed_lock(key = "outer:{key}", using = client())]
#[optimistic_retry(key = "retry:{key}", default = 0, using = client())]
#[distributed_lock(key = "inner:{key}", lease = lease, using = client())]
pub async fn retried_locked(key: String, #[value] value: &mut u8) -> LockResult<usize> {
    *value += 1;
    if lease.is_held() {
        return Ok(key.len());
    }
    Ok(0)
}

/// A type with methods.
#[derive(Debug)]
pub struct Service {
    locks: ::locks::Client,
    name: String,
}

impl Service {
    /// Borrowed for a while.
    ///
    /// # Errors
    /// As the lock.
    #[distributed_lock(key = "service:{self.name}", using = self.locks)]
    pub async fn exclusive(&mut self) -> LockResult<&mut String> {
        self.name.push('a');
        Ok(&mut self.name)
    }

    /// Taken apart.
    ///
    /// # Errors
    /// As the lock.
    #[distributed_lock(key = "service:{self.name}", using = self.locks)]
    pub async fn parts(self, text: String) -> LockResult<String> {
        Ok(text + &self.name)
    }

    /// Two locks.
    ///
    /// # Errors
    /// As the locks.
    #[distributed_lock(key = "service:{self.name}", using = &self.locks)]
    #[distributed_lock(key = "other:{self.name}", using = &self.locks)]
    pub async fn returned(mut self) -> LockResult<Self> {
        self.name.push('x');
        Ok(self)
    }

    /// The same.
    ///
    /// # Errors
    /// As the lock.
    #[distributed_lock(key = "service:{self.name}", using = blocking())]
    pub fn returned_blocking(mut self) -> LockResult<Self> {
        self.name.push('x');
        Ok(self)
    }

    /// Reads what `pointer` points to.
    ///
    /// # Safety
    /// `pointer` must be valid.
    ///
    /// # Errors
    /// As the lock.
    #[distributed_lock(key = "service:{self.name}", using = blocking())]
    pub unsafe fn dangerous(&self, pointer: *const u8) -> LockResult<u8> {
        // SAFETY: the caller guarantees that `pointer` is valid.
        Ok(unsafe { *pointer })
    }

    /// A temporary in the last expression.
    ///
    /// # Errors
    /// As the lock.
    #[distributed_lock(key = "service", using = client())]
    pub async fn temporary(&self, cell: RefCell<Vec<u8>>) -> LockResult<usize> {
        Ok(cell.borrow().len())
    }

    /// A body that runs again, borrowed for a while.
    ///
    /// # Errors
    /// As the update.
    #[optimistic_retry(key = "again:{self.name}", default = String::new(), using = self.locks)]
    pub async fn retried(&mut self, #[value] name: &mut String) -> LockResult<usize> {
        self.name.push('a');
        ::std::clone::Clone::clone_from(name, &self.name);
        Ok(name.len())
    }

    /// The same, of something owned.
    ///
    /// # Errors
    /// As the update.
    #[optimistic_retry(key = "again:{self.name}", default = 1, using = blocking())]
    pub fn retried_blocking(mut self, #[value] length: &mut usize) -> LockResult<usize> {
        self.name.push('x');
        *length += self.name.len();
        Ok(*length)
    }
}
