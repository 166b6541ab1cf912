//! Sizes at their limits are accepted, and larger ones are refused before anything is sent.

use std::{fmt::Debug, iter};

use tairlock::{ConfigError, Error};
use tairlock_tests::jobs::Jobs as _;

#[track_caller]
fn assert_over<T: Debug>(result: Result<T, Error>, text: &str) {
    let Err(Error::Config(error @ ConfigError::OverLimit { .. })) = result else {
        panic!("{result:?}")
    };
    assert_eq!(error.to_string(), text);
}

#[cfg(feature = "tokio")]
fn block_on<F: Future>(future: F) -> F::Output {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(future)
}

#[test]
fn endless_list_of_locks_is_refused() {
    let text = "too many locks in one call; pass at most 1000000";
    assert_over(tairlock_sync::Client::in_memory().lock_all(iter::repeat("k")).acquire(), text);
    #[cfg(feature = "tokio")]
    assert_over(
        block_on(tairlock::Client::in_memory().lock_all(iter::repeat("k")).acquire()),
        text,
    );
}

#[test]
fn huge_quorum_is_refused() {
    let text = "too many servers in the quorum; pass at most 1000";
    let folder = std::env::temp_dir().join("tairlock-no-such-folder");
    let urls = || (0..=1_000).map(|n| format!("unix://{}/{n}", folder.display()));
    assert_over(tairlock_sync::Client::builder().quorum(urls()).build(), text);
    #[cfg(feature = "tokio")]
    assert_over(block_on(tairlock::Client::builder().quorum(urls()).build()), text);
    assert_eq!(tairlock_core::proto::Quorum::new(1_000, None).expect("a quorum").needed(), 501);
}

#[test]
fn huge_pool_is_refused() {
    let server = tairlock_tests::Server::redis7().start().expect("a server");
    let build = |size| tairlock_sync::Client::builder().url(server.url()).pool_size(size).build();
    assert_over(build(u32::MAX), "too many connections in `pool_size`; pass at most 1000000");
    let client = build(1_000_000).expect("a client");
    assert!(client.lock("k").acquire().expect("free").is_held());
}

#[test]
fn longest_key_of_once_and_largest_semaphore_work() {
    let server = tairlock_tests::Server::redis7().start().expect("a server");
    let builder = tairlock_sync::Client::builder().url(server.url());
    let timeout = tairlock_tests::HANG_TIMEOUT;
    let client = builder.connect_timeout(timeout).response_timeout(timeout).build();
    let client = client.expect("a client");

    let run = |len| client.job("k".repeat(len)).run(|_| Ok::<_, Error>(7_u8));
    assert_eq!(run(65_522).expect("the key fits"), 7);
    let refused = run(65_523);
    let expected = ConfigError::KeyTooLong { len: 65_523, max: 65_522 };
    assert!(matches!(&refused, Err(Error::Config(it)) if *it == expected), "{refused:?}");

    let largest = client.semaphore("permits", u32::MAX);
    let _most = largest.acquire_many(u32::MAX - 1).expect("they are free");
    let _last = largest.acquire().expect("one is left");
    assert!(largest.try_acquire().expect("the server answers").is_none());
}
