//! `#[optimistic_retry]` without a key: the body runs again on a conflict, and on nothing else.

use std::{error::Error as StdError, time::Duration};

use tairlock::{Error, IsConflict, optimistic_retry};

use super::{number, put};
use crate::{LockResult, assert_send, client};

/// Moves one from the number at `key` to the number at `to`. The first `conflicts` runs meet a
/// conflict.
#[optimistic_retry]
async fn move_one(key: &str, to: &str, runs: &mut u32, conflicts: u32) -> LockResult<u64> {
    *runs += 1;
    let from = client().versioned::<u64>(key);
    let to = client().versioned::<u64>(to);
    let seen = from.read().await?.expect("a number");
    if *runs <= conflicts {
        put(key, seen.value + 10).await;
    }
    from.compare_and_set(&(seen.value - 1), seen.version).await?;
    let one_more = |n: &mut u64| {
        *n += 1;
        LockResult::Ok(())
    };
    to.update_or(0, one_more).await?;
    Ok(seen.value - 1)
}

#[tokio::test]
async fn conflict_is_retried() {
    put("rr:from", 5).await;
    let mut runs = 0;
    assert_eq!(assert_send(move_one("rr:from", "rr:to", &mut runs, 3)).await.unwrap(), 34);
    assert_eq!(runs, 4);
    assert_eq!((number("rr:from").await, number("rr:to").await), (34, 1));
}

#[tokio::test]
async fn other_errors_are_not_retried() {
    #[derive(Clone, Debug, PartialEq)]
    enum AppError {
        Moved,
        Other,
    }
    impl IsConflict for AppError {
        fn is_conflict(&self) -> bool {
            *self == Self::Moved
        }
    }
    impl From<Error> for AppError {
        fn from(error: Error) -> Self {
            assert!(matches!(error, Error::Exhausted { key: None, attempts: 4, .. }), "{error}");
            Self::Other
        }
    }
    #[optimistic_retry(max_attempts = 4)]
    async fn body(runs: &mut u32, results: [Option<AppError>; 5]) -> Result<u32, AppError> {
        *runs += 1;
        let result = results.into_iter().nth(*runs as usize - 1).flatten();
        result.map_or(Ok(*runs), Err)
    }
    let moved = || Some(AppError::Moved);
    for (results, expected, times) in [
        ([None, None, None, None, None], Ok(1), 1),
        ([Some(AppError::Other), None, None, None, None], Err(AppError::Other), 1),
        ([moved(), Some(AppError::Other), None, None, None], Err(AppError::Other), 2),
        ([moved(), moved(), moved(), None, None], Ok(4), 4),
        ([moved(), moved(), moved(), moved(), None], Err(AppError::Other), 4),
    ] {
        let mut runs = 0;
        assert_eq!(body(&mut runs, results).await, expected);
        assert_eq!(runs, times);
    }
}

#[tokio::test]
async fn conflict_is_found_among_causes() {
    #[optimistic_retry(timeout = 2)]
    async fn anyhow(runs: &mut u32) -> anyhow::Result<u32> {
        *runs += 1;
        if *runs < 3 {
            let late = client().versioned::<u64>("rr:hidden").compare_and_set(&1, 7).await;
            return Err(anyhow::Error::from(late.unwrap_err()).context("while selling"));
        }
        Ok(*runs)
    }
    #[optimistic_retry]
    async fn boxed(runs: &mut u32) -> Result<(), Box<dyn StdError + Send + Sync>> {
        *runs += 1;
        if *runs < 3 {
            client().versioned::<u64>("rr:hidden").compare_and_set(&1, 7).await?;
        }
        Err("another one".into())
    }
    put("rr:hidden", 5).await;
    assert_eq!(assert_send(anyhow(&mut 0)).await.unwrap(), 3);
    let mut runs = 0;
    assert_eq!(assert_send(boxed(&mut runs)).await.unwrap_err().to_string(), "another one");
    assert_eq!(runs, 3);
}

#[tokio::test]
async fn max_attempts_and_timeout_limit_attempts() {
    #[optimistic_retry(timeout = "60ms", max_attempts = u32::MAX)]
    async fn long(runs: &mut u32) -> LockResult {
        *runs += 1;
        client().versioned::<u64>("rr:budget").create(&1).await.map(drop)
    }
    #[optimistic_retry(max_attempts = attempts, timeout = timeout)]
    async fn given(attempts: u32, timeout: Duration) -> LockResult {
        unreachable!()
    }
    put("rr:budget", 5).await;
    let mut runs = 0;
    let error = long(&mut runs).await.unwrap_err();
    let Error::Exhausted { key, attempts, elapsed } = &error else { panic!("{error}") };
    assert_eq!((key.as_ref().unwrap().as_bytes(), *attempts), (&b"rr:budget"[..], runs));
    assert!(runs > 1 && *elapsed < Duration::from_secs(2), "{error}");
    assert!(!error.is_conflict(), "a loop around this one must not retry it");
    for (attempts, timeout) in [(0, Duration::from_secs(1)), (1, Duration::ZERO)] {
        assert!(matches!(given(attempts, timeout).await, Err(Error::Config(_))));
    }
}

#[tokio::test]
async fn or_else_handles_exhaustion() {
    struct Late;
    impl IsConflict for Late {
        fn is_conflict(&self) -> bool {
            true
        }
    }
    #[optimistic_retry(max_attempts = 2, or_else = |_| Ok(()))]
    async fn given_up() -> Result<(), Late> {
        Err(Late)
    }
    assert!(given_up().await.is_ok());
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Transparent(#[from] Error);

#[optimistic_retry]
async fn behind_transparent(first: &Error, runs: &mut u32) -> anyhow::Result<()> {
    *runs += 1;
    if *runs == 1 { Err(Transparent(first.clone()).into()) } else { Ok(()) }
}

#[tokio::test]
async fn conflict_behind_a_transparent_error_is_retried() {
    let key = tairlock::Key::new("transparent").unwrap();
    let conflict = Error::Conflict { key: key.clone(), expected: Some(1), found: Some(2) };
    for (first, expected) in [(conflict, (true, 2)), (Error::NotFound { key }, (false, 1))] {
        let mut runs = 0;
        let is_ok = behind_transparent(&first, &mut runs).await.is_ok();
        assert_eq!((is_ok, runs), expected, "{first}");
    }
}

#[derive(Debug, thiserror::Error)]
enum ShopError {
    #[error("while selling")]
    Value(#[from] Error),
}

fn conflict() -> Error {
    Error::Conflict { key: tairlock::Key::new("stock").unwrap(), expected: Some(1), found: Some(2) }
}

/// Returns how often a function with the error `$ty` runs after a conflict, and after another error.
macro_rules! runs_with {
    ($ty:ty $(, $($option:tt)*)?) => {{
        #[optimistic_retry(timeout = 600 $(, $($option)*)?)]
        async fn awaited(first: &Error, runs: &mut u32) -> Result<(), $ty> {
            *runs += 1;
            if *runs == 1 { Err(first.clone().into()) } else { Ok(()) }
        }
        #[optimistic_retry(timeout = 600 $(, $($option)*)?)]
        fn blocking(first: &Error, runs: &mut u32) -> Result<(), $ty> {
            *runs += 1;
            if *runs == 1 { Err(first.clone().into()) } else { Ok(()) }
        }
        let (mut runs, mut blocking_runs) = ([0, 0], [0, 0]);
        for (nth, first) in [conflict(), Error::Closed].iter().enumerate() {
            _ = awaited(first, &mut runs[nth]).await;
            _ = blocking(first, &mut blocking_runs[nth]);
        }
        assert_eq!(runs, blocking_runs);
        runs
    }};
}

#[tokio::test]
async fn any_error_with_a_conflict_among_its_sources_is_retried() {
    assert_eq!(runs_with!(ShopError), [2, 1]);
    assert_eq!(runs_with!(ShopError, or_else = |_| Ok(())), [2, 1]);
    assert_eq!(runs_with!(Transparent), [2, 1]);
    assert_eq!(runs_with!(Box<dyn StdError>), [2, 1]);
    assert_eq!(runs_with!(Box<Error>), [2, 1]);
}

#[tokio::test]
async fn own_is_conflict_overrules_the_sources() {
    #[derive(Debug, thiserror::Error)]
    #[error("contrary")]
    struct Contrary(#[from] Error);
    impl IsConflict for Contrary {
        fn is_conflict(&self) -> bool {
            !self.0.is_conflict()
        }
    }
    assert_eq!(runs_with!(Contrary), [1, 2]);
}

#[tokio::test]
async fn exhaustion_names_the_key_unless_the_error_hides_it() {
    #[optimistic_retry(max_attempts = 1)]
    async fn generic<E: StdError + From<Error> + 'static>() -> Result<(), E> {
        Err(conflict().into())
    }
    #[optimistic_retry(max_attempts = 1)]
    async fn inferred() -> Result<impl Copy, impl StdError> {
        Err::<(), _>(conflict())
    }
    let ShopError::Value(error) = generic().await.unwrap_err();
    assert!(matches!(error, Error::Exhausted { key: Some(key), .. } if key.as_bytes() == b"stock"));
    let Transparent(error) = generic().await.unwrap_err();
    assert!(matches!(error, Error::Exhausted { key: None, .. }), "{error}");
    assert!(inferred().await.is_err());
}
