//! `#[optimistic_retry]` on a plain `fn`: reads, writes, results, every option.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    thread,
    time::Duration,
};

use tairlock_sync::{
    Client, Codec, Error, Expiry, IsConflict, optimistic_retry, testing::TestStore,
};

use super::{number_blocking as number, put_blocking as put};
use crate::{LockResult, blocking_client as client};

#[derive(Debug, PartialEq)]
enum AppError {
    SoldOut,
    Value(String),
}

impl From<Error> for AppError {
    fn from(error: Error) -> Self {
        Self::Value(error.to_string())
    }
}

#[optimistic_retry(key = "rb:stock:{sku}", using = client())]
fn reserve(sku: &str, #[value] stock: &mut u64, quantity: u64) -> Result<u64, AppError> {
    *stock = stock.checked_sub(quantity).ok_or(AppError::SoldOut)?;
    Ok(*stock)
}

#[test]
fn value_is_read_and_written_back() {
    put("rb:stock:a", 10);
    assert_eq!(reserve("a", 3), Ok(7));
    assert_eq!(reserve("a", 5), Ok(2));
    assert_eq!(reserve("a", 5), Err(AppError::SoldOut));
    assert_eq!(number("rb:stock:a"), 2);
    let AppError::Value(absent) = reserve("b", 1).unwrap_err() else { panic!("sold out") };
    assert!(absent.contains("`rb:stock:b` does not exist"), "{absent}");
}

#[test]
fn conflicted_attempt_reruns_on_current_value() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    #[optimistic_retry(key = "rb:again", using = client())]
    fn body(#[value] n: &mut u64, add: u64) -> LockResult<u64> {
        if RUNS.fetch_add(1, Ordering::Relaxed) < 3 {
            put("rb:again", *n + 100);
        }
        *n += add;
        Ok(*n)
    }
    put("rb:again", 1);
    assert_eq!(body(5).unwrap(), 306);
    assert_eq!((RUNS.load(Ordering::Relaxed), number("rb:again")), (4, 306));
}

#[test]
fn concurrent_increments_are_not_lost() {
    #[optimistic_retry(key = "rb:sum", using = client())]
    fn add(#[value] n: &mut u64) -> LockResult {
        let seen = *n;
        thread::yield_now();
        *n = seen + 1;
        Ok(())
    }
    put("rb:sum", 0);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..100).for_each(|_| add().unwrap()));
        }
    });
    assert_eq!(number("rb:sum"), 800);
}

#[test]
fn own_error_is_returned_only_for_current_value() {
    #[optimistic_retry(key = "n", using = client)]
    fn take(#[value] n: &mut u64, client: &Client) -> Result<u64, AppError> {
        n.checked_sub(1).ok_or(AppError::SoldOut)
    }
    let store = TestStore::new();
    let (first, second) = (store.machine("a"), store.machine("b"));
    let cached = first.versioned::<u64>("n");
    cached.create(&0).unwrap();
    assert_eq!(take(&first), Err(AppError::SoldOut));
    second.versioned::<u64>("n").overwrite(&8).unwrap(); // restocked
    assert_eq!(take(&first), Ok(7));
}

#[test]
fn changes_of_failed_body_are_not_written() {
    #[optimistic_retry(key = "rb:failed", using = client())]
    fn error(#[value] n: &mut u64) -> Result<(), AppError> {
        *n += 1;
        Err(AppError::SoldOut)
    }
    #[optimistic_retry(key = "rb:failed", using = client(), or_else = |error| panic!("{error}"))]
    fn none(#[value] n: &mut Option<u64>) -> Option<()> {
        *n = None;
        None
    }
    put("rb:failed", 5);
    assert_eq!(error(), Err(AppError::SoldOut));
    assert_eq!(none(), None);
    assert_eq!(number("rb:failed"), 5);
}

#[test]
fn max_attempts_limits_attempts() {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    #[optimistic_retry(key = "rb:budget", max_attempts = 3, timeout = "4s", using = client())]
    fn often(#[value] n: &mut u64) -> LockResult {
        RUNS.fetch_add(1, Ordering::Relaxed);
        put("rb:budget", *n + 1);
        *n = 0;
        Ok(())
    }
    put("rb:budget", 1);
    let error = often().unwrap_err();
    assert!(matches!(error, Error::Exhausted { attempts: 3, .. }), "{error}");
    assert_eq!((RUNS.load(Ordering::Relaxed), number("rb:budget")), (3, 4));
}

#[test]
fn every_option_is_supported() {
    const HEX: Codec<u32> = Codec::new(
        "hex",
        |n| Ok(format!("{n:x}").into_bytes()),
        |bytes| Ok(u32::from_str_radix(std::str::from_utf8(bytes)?, 16)?),
    );
    #[optimistic_retry(key = "rb:hex", codec = HEX, default = start, expire = persist, after = change, using = client())]
    fn hex(#[value] n: &mut u32, start: u32) -> LockResult<u32> {
        *n += 1;
        Ok(*n)
    }
    #[optimistic_retry(
        key = format!("rb:text:{}", "a"), codec = text, expire = Expiry::After(Duration::from_secs(9)), after = change,
        max_attempts = 2 + 1, timeout = Duration::from_secs(1), using = client(), or_else = |_| None,
        crate = ::tairlock_sync,
    )]
    fn text(#[value] text: &mut Option<String>) -> Option<usize> {
        text.get_or_insert_default().push('!');
        text.as_ref().map(String::len)
    }
    assert_eq!((hex(254).unwrap(), hex(7).unwrap()), (255, 256));
    assert_eq!((text(), text()), (Some(1), Some(2)));
    let raw = client().versioned::<()>("rb:hex").bytes().read().unwrap().unwrap();
    assert_eq!(raw.value, b"100");
}

#[test]
fn panic_writes_nothing_and_frees_queue() {
    #[optimistic_retry(key = "rb:panic", using = client())]
    fn body(#[value] n: &mut u64, panics: bool) -> LockResult {
        *n += 1;
        assert!(!panics, "a requested panic");
        Ok(())
    }
    put("rb:panic", 0);
    thread::spawn(|| body(true)).join().unwrap_err();
    body(false).unwrap();
    assert_eq!(number("rb:panic"), 1);
}

#[test]
fn body_does_not_run_without_default_client() {
    #[optimistic_retry(key = "rb:no_client")]
    fn no_client(#[value] _n: &mut u64) -> LockResult {
        unreachable!()
    }
    assert!(matches!(no_client(), Err(Error::NoDefaultClient)));
}

#[test]
fn keyless_body_reruns_on_conflict_only() {
    #[derive(Debug)]
    struct Moved(bool);
    impl From<Error> for Moved {
        fn from(_: Error) -> Self {
            Self(false)
        }
    }
    impl IsConflict for Moved {
        fn is_conflict(&self) -> bool {
            self.0
        }
    }
    #[optimistic_retry]
    fn body(runs: &mut u32, conflicts: u32, then: bool) -> Result<u32, Moved> {
        *runs += 1;
        if *runs <= conflicts {
            return Err(Moved(true));
        }
        if then { Ok(*runs) } else { Err(Moved(false)) }
    }
    #[optimistic_retry(max_attempts = 3)]
    fn stubborn(runs: &mut u32) -> LockResult {
        *runs += 1;
        let value = client().versioned::<u64>("rb:stubborn");
        value.compare_and_set(&1, 7).map(drop)
    }
    let (mut conflicted, mut failed, mut exhausted) = (0, 0, 0);
    assert_eq!(body(&mut conflicted, 2, true).unwrap(), 3);
    assert!(!body(&mut failed, 0, false).unwrap_err().is_conflict());
    assert_eq!((conflicted, failed), (3, 1));
    put("rb:stubborn", 5);
    let error = stubborn(&mut exhausted).unwrap_err();
    let Error::Exhausted { key, attempts: 3, .. } = &error else { panic!("{error}") };
    assert_eq!((key.as_ref().unwrap().as_bytes(), exhausted), (&b"rb:stubborn"[..], 3));
}

#[test]
fn results_are_coerced() {
    type DebugResult = Box<dyn std::fmt::Display>;
    #[optimistic_retry(key = "rb:m08", default = 0, using = client())]
    fn body(#[value] n: &mut u64, early: bool) -> LockResult<DebugResult> {
        *n += 1;
        if early {
            return Ok(Box::new(*n));
        }
        Ok(Box::new("two"))
    }
    assert_eq!(format!("{}{}", body(true).unwrap(), body(false).unwrap()), "1two");
}

#[test]
fn impl_trait_can_be_returned() {
    #[optimistic_retry(key = "rb:m09", default = 1, using = client())]
    fn body(
        #[value] n: &mut u64,
        add: impl Fn(u64) -> u64 + Clone,
    ) -> LockResult<impl Fn() -> u64> {
        *n = add(*n);
        let now = *n;
        Ok(move || now + 1)
    }
    assert_eq!(body(|n| n + 4).unwrap()(), 6);
}
