//! `mode` and `permits`: locks that several calls hold at the same time.

use std::sync::Barrier as ThreadBarrier;

use tairlock::{Error, LockKind, distributed_lock};
use tokio::sync::Barrier;

use crate::{LockResult, blocking_client, client};

#[distributed_lock(key = "p:{page}", mode = read, using = client())]
async fn read(page: &str, met: &Barrier) -> LockResult {
    met.wait().await;
    met.wait().await;
    Ok(())
}

#[distributed_lock(key = "p:{page}", mode = write, wait = 0, fence = true, lease = lease, using = client())]
async fn write(page: &str) -> LockResult<Option<u64>> {
    Ok(lease.fence())
}

#[tokio::test]
async fn readers_run_together_and_a_writer_alone() {
    let met = Barrier::new(3);
    let observe = async {
        met.wait().await;
        let busy = write("together").await;
        let plain = client().lock("p:together").acquire().await;
        met.wait().await;
        (busy, plain)
    };
    let (one, two, (busy, plain)) =
        tokio::join!(read("together", &met), read("together", &met), observe);
    assert!(one.is_ok() && two.is_ok());
    assert!(matches!(busy, Err(Error::Busy { kind: LockKind::ReadWrite, .. })), "{busy:?}");
    assert!(matches!(plain, Err(Error::OtherKind { .. })), "{plain:?}");
    assert!(write("together").await.unwrap().is_some(), "the readers have released it");
}

#[tokio::test]
async fn calls_above_the_permits_are_skipped() {
    #[distributed_lock(key = "p:skip", permits = most, when = is_limited, on_busy = skip, using = client(), or_else = |error| panic!("{error}"))]
    async fn call(most: u32, is_limited: bool, met: &Barrier) -> Option<u8> {
        met.wait().await;
        met.wait().await;
        Some(7)
    }
    let (met, alone) = (Barrier::new(3), Barrier::new(1));
    let observe = async {
        met.wait().await;
        let results = (call(2, true, &alone).await, call(2, false, &alone).await);
        met.wait().await;
        results
    };
    let (one, two, (third, unlimited)) =
        tokio::join!(call(2, true, &met), call(2, true, &met), observe);
    assert_eq!((one, two, third, unlimited), (Some(7), Some(7), None, Some(7)));
    assert_eq!(call(2, true, &alone).await, Some(7));
}

#[tokio::test]
async fn call_adopts_the_permits_of_a_semaphore_in_use() {
    #[distributed_lock(key = "p:adopt", permits = 5, adopt_permits = adopts, wait = 0, using = client())]
    async fn call(adopts: bool) -> Result<(), Error> {
        Ok(())
    }
    let semaphore = || client().semaphore("p:adopt", 2);
    let _first = semaphore().acquire().await.unwrap();
    assert!(matches!(call(false).await, Err(Error::OtherKind { .. })));
    call(true).await.unwrap();
    let _second = semaphore().acquire().await.unwrap();
    assert!(matches!(call(true).await, Err(Error::Busy { .. })), "the limit is still 2");
}

#[test]
fn blocking_calls_share_a_lock() {
    use tairlock_sync::{Error, distributed_lock};

    #[distributed_lock(key = "p:{name}", mode = read, using = blocking_client())]
    fn read(name: &str, met: &ThreadBarrier) -> Result<(), Error> {
        met.wait();
        met.wait();
        Ok(())
    }
    #[distributed_lock(key = "p:{name}", mode = write, wait = 0, using = blocking_client())]
    fn write(name: &str) -> Result<(), Error> {
        Ok(())
    }
    #[distributed_lock(key = "p:permits", permits = 2, wait = 0, using = blocking_client())]
    fn call(met: &ThreadBarrier) -> Result<(), Error> {
        met.wait();
        met.wait();
        Ok(())
    }
    let (met, alone) = (ThreadBarrier::new(3), ThreadBarrier::new(1));
    let (third, busy) = std::thread::scope(|scope| {
        let readers = [(); 2].map(|()| scope.spawn(|| read("blocking", &met)));
        met.wait();
        let busy = write("blocking");
        met.wait();
        let callers = readers.map(|reader| {
            reader.join().expect("no panic").expect("readers share the lock");
            scope.spawn(|| call(&met))
        });
        met.wait();
        let third = call(&alone);
        met.wait();
        for caller in callers {
            caller.join().expect("no panic").expect("there are two permits");
        }
        (third, busy)
    });
    assert!(matches!(busy, Err(Error::Busy { .. })), "{busy:?}");
    assert!(matches!(third, Err(Error::Busy { .. })), "{third:?}");
    assert!(write("blocking").is_ok() && call(&alone).is_ok());
}

#[tokio::test]
async fn permits_computed_as_zero_are_rejected() {
    #[distributed_lock(key = "p:zero", permits = most, using = client())]
    async fn call(most: u32) -> LockResult {
        panic!("a body without its permit")
    }
    assert!(matches!(call(0).await, Err(Error::Config(_))));
}

/// Asserts that a nested call for the lock `key` does not wait, and that it shares a lease only if that suffices.
async fn check_nested(key: &str, is_writer: bool) -> LockResult {
    let lock = client().rw_lock(key);
    assert!(matches!(lock.read().await, Err(Error::WouldDeadlock { .. })));
    assert!(matches!(lock.write().await, Err(Error::WouldDeadlock { .. })));
    let lock = lock.reentrant(true);
    drop(lock.read().await?);
    match lock.write().await {
        Ok(writer) => {
            assert!(is_writer, "a reader became a writer");
            drop(writer.downgrade().await?);
            assert_eq!(client().rw_lock(key).holders().await?.len(), 1);
        }
        Err(error) => assert!(!is_writer && matches!(error, Error::WouldDeadlock { .. })),
    }
    // Another kind is an error of its own, which names both.
    assert!(matches!(client().lock(key).acquire().await, Err(Error::OtherKind { .. })));
    Ok(())
}

#[tokio::test]
async fn nested_call_shares_only_a_sufficient_lease() {
    #[distributed_lock(key = "p:nested", mode = read, using = client())]
    async fn reader() -> LockResult {
        check_nested("p:nested", false).await
    }
    #[distributed_lock(key = "p:nested", mode = write, lease = lease, using = client())]
    async fn writer() -> LockResult {
        check_nested("p:nested", true).await?;
        assert!(lease.is_held());
        // The nested downgrade has let nobody in.
        let other = tokio::spawn(async { client().rw_lock("p:nested").try_read().await });
        assert!(other.await.expect("no panic")?.is_none());
        Ok(())
    }
    reader().await.unwrap();
    writer().await.unwrap();
}
