//! Types of which JSON would read a `Some` back as `None`.
#![allow(unused)]

use std::collections::HashMap;

use tairlock::{Codec, Error, distributed_lock, optimistic_retry, run_once};

type Outcome<T = ()> = Result<T, Error>;

#[run_once(key = "k", on_busy = skip, keep = "24h", on_error = retry)]
async fn unit() -> Result<Option<()>, Error> { Ok(Some(())) }

#[run_once(key = "k", codec = json, keep = "24h", on_error = retry)]
fn nested() -> Outcome<std::option::Option<Option<u8>>> { Ok(Some(None)) }

#[run_once(key = "k", keep = "24h", on_error = retry)]
fn in_a_block() -> impl Future<Output = Outcome<(u8, Vec<Option<()>>)>> { async { panic!() } }

#[optimistic_retry(key = "k", codec = Codec::JSON)]
async fn in_a_value(#[value] seen: &mut HashMap<String, Option<()>>) -> Outcome { Ok(()) }

#[optimistic_retry(keys = ["a", "b"], codec = own())]
fn second_value(
    #[value] own: &mut Vec<Option<()>>,
    #[value(codec = json)] json: &mut Option<Option<Option<u8>>>,
) -> Outcome { Ok(()) }

// The rest is correct, and gets no error.

fn own<T>() -> Codec<T> { panic!() }

#[run_once(key = "k", codec = own(), keep = "24h", on_error = retry)]
async fn own_codec() -> Outcome<Option<()>> { Ok(Some(())) }

#[optimistic_retry(key = "k")]
async fn own_codec_of_a_value(#[value(codec = own())] seen: &mut Vec<Option<()>>) -> Outcome { Ok(()) }

#[optimistic_retry(keys = ["a", "b"])]
async fn absent_is_no_null(#[value] a: &mut Option<()>, #[value] b: &mut Option<Option<u8>>) -> Outcome { Ok(()) }

#[run_once(key = "k", keep = "24h", on_error = retry)]
async fn null_is_inside() -> Outcome<Option<Vec<Option<bool>>>> { Ok(None) }

#[run_once(key = "k", or_else = |_| Err(None), keep = "24h", on_error = retry)]
async fn error_is_not_stored() -> Result<u8, Option<()>> { Ok(1) }

#[distributed_lock(key = "lock", on_busy = skip)]
#[optimistic_retry(key = "k")]
async fn result_is_not_stored(#[value] n: &mut u8) -> Outcome<Option<()>> { Ok(Some(())) }

fn main() {}
