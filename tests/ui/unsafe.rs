//! The body of an `unsafe fn` stays an unsafe context under the attribute.

#![allow(unsafe_op_in_unsafe_fn)]

use tairlock::{Error, distributed_lock};

#[distributed_lock(key = "a")]
async unsafe fn read(x: &u8) -> Result<u8, Error> {
    let x: *const u8 = x;
    Ok(*x)
}

#[distributed_lock(key = "b", or_else = |_| 0)]
unsafe extern "C" fn read_blocking(x: *const u8) -> u8 {
    *x
}
