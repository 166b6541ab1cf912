//! Mistakes that newcomers make. Each message says what to write.

#![allow(unused)]

use tairlock::{Client, Error, distributed_lock, optimistic_retry};

type R<T> = Result<T, Error>;

fn c() -> &'static Client {
    loop {}
}

mod no_args {
    use super::*;
    #[distributed_lock]
    async fn f() -> R<()> { Ok(()) }
}

mod bare_string {
    use super::*;
    #[distributed_lock("order:{id}")]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod paren_style {
    use super::*;
    #[distributed_lock(key("order:{id}"), ttl(5))]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod ttl_string_noquote {
    use super::*;
    #[distributed_lock(key = "order:{id}", ttl = 5s)]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod ttl_ms_const {
    use super::*;
    const TTL: i64 = 5;
    #[distributed_lock(key = "order:{id}", ttl = TTL)]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod format_pad {
    use super::*;
    #[distributed_lock(key = "order:{id:05}")]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod positional {
    use super::*;
    #[distributed_lock(key = "order:{0}")]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod debug {
    use super::*;
    #[distributed_lock(key = "order:{id:?}")]
    async fn f(id: Vec<u8>) -> R<()> { Ok(()) }
}

mod no_display {
    use super::*;
    #[distributed_lock(key = "order:{id}")]
    async fn f(id: Option<u8>) -> R<()> { Ok(()) }
}

mod no_from {
    use super::*;
    #[derive(Debug)] enum My { A }
    #[distributed_lock(key = "order:{id}")]
    async fn f(id: u8) -> Result<u8, My> { Err(My::A) }
}

mod plain_return {
    use super::*;
    #[distributed_lock(key = "order:{id}")]
    async fn f(id: u8) -> u8 { id }
}

mod unit {
    use super::*;
    #[distributed_lock(key = "order:{id}")]
    async fn f(id: u8) { }
}

mod typo {
    use super::*;
    #[distributed_lock(key = "order:{ide}", tll = 5)]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod constfn {
    use super::*;
    #[distributed_lock(key = "order")]
    const fn f(id: u8) -> R<()> { Ok(()) }
}

mod a_struct {
    use super::*;
    #[distributed_lock(key = "order")]
    struct S;
}

mod key_moved {
    use super::*;
    #[distributed_lock(key = id)]
    async fn f(id: String) -> R<usize> { Ok(id.len()) }
}

mod key_moved_unused {
    use super::*;
    #[distributed_lock(key = id)]
    async fn f(id: String) -> R<usize> { Ok(1) }
}

mod type_kw {
    use super::*;
    #[distributed_lock(key = "order:{type}")]
    async fn f(r#type: u8) -> R<usize> { Ok(1) }
}

mod key_int {
    use super::*;
    #[distributed_lock(key = 5)]
    async fn f() -> R<usize> { Ok(1) }
}

mod key_intvar {
    use super::*;
    #[distributed_lock(key = id)]
    async fn f(id: u64) -> R<usize> { Ok(1) }
}

mod using_wrong {
    use super::*;
    #[distributed_lock(key = "a", using = Client)]
    async fn f(id: u64) -> R<usize> { Ok(1) }
}

mod using_str {
    use super::*;
    #[distributed_lock(key = "a", using = "redis://localhost")]
    async fn f(id: u64) -> R<usize> { Ok(1) }
}

mod fail_fast_true {
    use super::*;
    #[distributed_lock(key = "a", renew, wait = false, on_busy = "skip", blocking = true)]
    async fn f(id: u64) -> R<usize> { Ok(1) }
}

mod value_missing_amp {
    use super::*;
    #[optimistic_retry(key = "a")]
    async fn f(#[value] v: u32) -> R<u32> { Ok(v) }
}

mod value_without_marker {
    use super::*;
    #[optimistic_retry(key = "a")]
    async fn f(v: &mut u32) -> R<u32> { Ok(*v) }
}

mod value_noserde {
    use super::*;
    #[derive(Clone, Default)] struct Stock { n: u32 }
    #[optimistic_retry(key = "a")]
    async fn f(#[value] v: &mut Stock) -> R<u32> { Ok(v.n) }
}

mod retries {
    use super::*;
    #[optimistic_retry(retries = 3)]
    async fn f() -> R<u32> { Ok(1) }
}

mod retry_noconflict {
    use super::*;
    #[derive(Debug)] struct My; impl From<Error> for My { fn from(_: Error) -> Self { My } }
    #[optimistic_retry]
    async fn f() -> Result<u32, My> { Ok(1) }
}

mod closure {
    use super::*;
    fn g() { let f = #[distributed_lock(key = "a")] async |x: u8| -> R<u8> { Ok(x) }; }
}

mod an_impl {
    use super::*;
    struct S;
    #[distributed_lock(key = "a")]
    impl S { async fn f(&self) -> R<()> { Ok(()) } }
}

mod two_errors {
    use super::*;
    #[distributed_lock(key = "order:{id", ttl = 0, wat = 1)]
    const fn f(id: u8) -> u8 { let x: u8 = "a"; id }
}

mod comma {
    use super::*;
    #[distributed_lock(key = "order:{id}" ttl = 5)]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod colon {
    use super::*;
    #[distributed_lock(key: "order:{id}", ttl: 5)]
    async fn f(id: u8) -> R<()> { Ok(()) }
}

mod opt_result {
    use super::*;
    #[distributed_lock(key = "a", on_busy = skip)]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod ttl_expr_bad {
    use super::*;
    #[distributed_lock(key = "a", ttl = 5 * 60)]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod self_in_free {
    use super::*;
    #[distributed_lock(key = "a:{self.id}")]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod gen_noclone {
    use super::*;
    #[optimistic_retry(key = "a", default = 0)]
    async fn f<T>(#[value] n: &mut u8, id: T) -> R<u8> { drop(id); Ok(1) }
}

mod field_private_call {
    use super::*;
    #[distributed_lock(key = "a:{id.to_string().len()}:{id.max(1)}")]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod concat {
    use super::*;
    #[distributed_lock(key = concat!("a:", "{id}"))]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod format_key {
    use super::*;
    #[distributed_lock(key = format_args!("a:{id}"))]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod await_in_key {
    use super::*;
    async fn k(id: u8) -> String { id.to_string() }
    #[distributed_lock(key = k(id).await)]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod q_in_key {
    use super::*;
    fn k(id: u8) -> R<String> { Ok(id.to_string()) }
    #[distributed_lock(key = k(id)?)]
    async fn f(id: u8) -> R<u8> { Ok(1) }
}

mod return_value_ref {
    use super::*;
    #[optimistic_retry(key = "a", default = 0)]
    async fn f(#[value] n: &mut u8) -> R<&mut u8> { Ok(n) }
}

mod renamed_below {
    use tairlock::distributed_lock as locked;

    use super::*;
    #[distributed_lock(key = "a")]
    #[locked(key = "b")]
    async fn f() -> R<()> { Ok(()) }
}

mod bytes_with_placeholder {
    use super::*;
    #[distributed_lock(keys = [b"order:{id}", "a:{id.0}".as_bytes()])]
    async fn f(id: (u8, u8)) -> R<()> { Ok(()) }
}

mod track_caller {
    #[tairlock_sync::distributed_lock(key = "a")]
    #[track_caller]
    fn f() -> super::R<()> { Ok(()) }
}

mod future_in_result {
    use std::pin::Pin;
    type Later<T> = Pin<Box<dyn Future<Output = T>>>;
    #[tairlock_sync::distributed_lock(key = "a")]
    fn written() -> super::R<Pin<Box<dyn Future<Output = u8>>>> { Ok(Box::pin(async move { 1 })) }
    #[tairlock_sync::distributed_lock(key = "a")]
    fn alias() -> super::R<Later<u8>> { Ok(Box::pin(async move { 1 })) }
    #[tairlock_sync::optimistic_retry]
    fn retried() -> super::R<Later<u8>> { Ok(Box::pin(async move { 1 })) }
}

fn main() {}
