//! Cases of read/write locks and semaphores.

use std::{
    sync::{
        atomic::{AtomicU32, Ordering},
        mpsc,
    },
    thread::{self, ScopedJoinHandle},
    time::Duration,
};

use tairlock::{ConfigError, Error, LockKind, LossReason, ReleaseOutcome};

use super::{Context, assert_busy, take};
use crate::{
    driver::{LockOptions, Part, TestClient},
    real_time::wait_until,
};

const SOON: Duration = Duration::from_secs(30);

pub(super) const fn permits(of: u32, count: u32) -> Part {
    Part::Permits { of, count }
}

/// Waits until so many callers stand in the server's queue.
pub(super) fn await_waiters(client: &dyn TestClient, options: &LockOptions, count: u64) {
    wait_until("all callers stand in the queue", || {
        client.holders(options).expect("holders").waiting() >= count
    });
}

pub(super) fn readers_exclude_writers_and_no_readers(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let (read, write) =
        (context.options("k").part(Part::Read), context.options("k").part(Part::Write));
    let readers = [take(&*one, &read), take(&*one, &read), take(&*two, &read)];
    assert_busy(&*one, &write);
    assert_busy(&*two, &write);
    for reader in readers {
        assert_eq!(reader.release().expect("release"), ReleaseOutcome::Released);
    }
    assert!(!context.test_server.exists(&context.key("k")), "nothing remains");
    let writer = take(&*two, &write);
    assert_busy(&*one, &read);
    assert_busy(&*two, &write);
    drop(writer);
    drop(take(&*one, &read.wait(30_000)));
}

/// Readers that wait next to each other receive the lock together, behind the writer that came first.
pub(super) fn waiting_writer_is_not_passed_by_readers(context: Context<'_>) {
    let clients = [context.client(), context.client()];
    let read = context.options("k").part(Part::Read).wait(60_000);
    let write = context.options("k").part(Part::Write).wait(60_000);
    let first = take(&*clients[0], &read);
    let (is_written, readers) = (AtomicU32::new(0), AtomicU32::new(0));
    let (together, met) = mpsc::channel();
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let guard = clients[1].acquire(&write).expect("the writer's turn");
            assert_eq!(readers.load(Ordering::SeqCst), 0, "a reader passed the writer");
            is_written.store(1, Ordering::SeqCst);
            guard.release().expect("release")
        });
        await_waiters(&*clients[0], &read, 1);
        assert_busy(&*clients[0], &context.options("k").part(Part::Read));
        let threads = clients.each_ref().map(|client| {
            let (together, readers, is_written, read) =
                (together.clone(), &readers, &is_written, &read);
            scope.spawn(move || {
                let guard = client.acquire(read).expect("a reader's turn");
                assert_eq!(is_written.load(Ordering::SeqCst), 1);
                readers.fetch_add(1, Ordering::SeqCst);
                together.send(()).expect("the test receives");
                // The other one must arrive while this one holds the lock.
                wait_until("a second reader", || readers.load(Ordering::SeqCst) == 2);
                drop(guard);
            })
        });
        // A reader that has passed the writer never waits. Its panic then fails the case at once.
        wait_until("all callers stand in the queue", || {
            threads.iter().any(ScopedJoinHandle::is_finished)
                || clients[0].holders(&read).expect("holders").waiting() >= 3
        });
        assert_eq!(first.release().expect("release"), ReleaseOutcome::Released);
        assert_eq!(writer.join().expect("the writer"), ReleaseOutcome::Released);
        for _ in 0..2 {
            met.recv_timeout(SOON).expect("both readers hold the lock");
        }
    });
}

pub(super) fn semaphore_grants_all_its_permits(context: Context<'_>) {
    const CALLERS: usize = 8;
    let clients = [context.client(), context.client()];
    let held = AtomicU32::new(0);
    thread::scope(|scope| {
        for caller in 0..CALLERS {
            let (client, held) = (clients[caller % 2].another(), &held);
            let count = if caller == 0 { 3 } else { 1 };
            let options = context.options("k").part(permits(3, count)).wait(60_000);
            scope.spawn(move || {
                for _ in 0..5 {
                    let guard = client.acquire(&options).expect("a permit");
                    let others = held.fetch_add(count, Ordering::SeqCst);
                    assert!(others + count <= 3, "{} permits are held", others + count);
                    held.fetch_sub(count, Ordering::SeqCst);
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                }
            });
        }
    });
    assert!(!context.test_server.exists(&context.key("k")), "nothing remains");
    let all = take(&*clients[0], &context.options("k").part(permits(3, 3)));
    assert_busy(&*clients[1], &context.options("k").part(permits(3, 1)));
    drop(all);
    for (of, count) in [(3, 0), (3, 4), (0, 1), (0, 0)] {
        let error = clients[0].acquire(&context.options("k").part(permits(of, count))).err();
        let Some(Error::Config(ConfigError::PermitsOutOfRange { wanted, permits })) = error else {
            panic!("{count} of {of}: {error:?}")
        };
        assert_eq!((wanted, permits), (count.into(), of));
    }
}

pub(super) fn permits_of_the_dead_are_free_after_their_ttl(context: Context<'_>) {
    let (dead, alive) = (context.client(), context.client());
    let ttl = context.ttl(600);
    // Renewed by nobody, as after a crash.
    let lost = take(&*dead, &context.options("k").part(permits(2, 2)).ttl(ttl).fixed());
    let guard = take(&*alive, &context.options("k").part(permits(2, 1)).wait(60_000));
    assert!(!lost.lease().is_held(), "granted before the lease had ended");
    assert_eq!(lost.release().expect("release"), ReleaseOutcome::Expired);
    assert!(guard.lease().is_held());
    // A guard that lives keeps its permit for longer than its TTL.
    let kept = take(&*dead, &context.options("k").part(permits(2, 1)).ttl(ttl));
    assert_eq!(kept.lease().wait_lost(Duration::from_millis(ttl * 2)), None);
    assert_busy(&*alive, &context.options("k").part(permits(2, 1)));
}

pub(super) fn key_is_one_kind_of_lock(context: Context<'_>) {
    let client = context.client();
    let semaphore = |permits| LockKind::Semaphore { permits };
    let parts = [
        (Part::Whole, LockKind::Exclusive),
        (Part::Read, LockKind::ReadWrite),
        (permits(2, 1), semaphore(2)),
        (permits(3, 1), semaphore(3)),
    ];
    for (part, kind) in parts {
        let guard = take(&*client, &context.options("k").part(part));
        for (other, other_kind) in parts.into_iter().filter(|(_, other)| *other != kind) {
            for wait in [0, 60_000] {
                let options = context.options("k").part(other).wait(wait);
                let Some(Error::OtherKind { wanted, found, .. }) = client.acquire(&options).err()
                else {
                    panic!("{other:?} beside {part:?}")
                };
                assert_eq!((wanted, found), (other_kind, kind));
            }
        }
        assert!(guard.lease().is_held());
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    context.test_server.put_foreign(&context.key("k"));
    let error = client.acquire(&context.options("k").part(Part::Read)).err();
    let kind = error.as_ref().and_then(Error::backend_error).map(tairlock::BackendError::kind);
    assert_eq!(kind, Some(tairlock::BackendErrorKind::WrongType), "{error:?}");
}

/// The attribute reports the loss only if the release has an outcome.
pub(super) fn release_finds_another_kind_of_lock(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let (plain, read) = (context.options("k"), context.options("k").part(Part::Read));
    for (first, second) in [(&plain, &read), (&read, &plain)] {
        let lost = take(&*one, first);
        two.force_release(&first.key).expect("a forced release").expect("a holder");
        let next = take(&*two, second);
        assert_eq!(lost.release().expect("an outcome"), ReleaseOutcome::HeldByOther);
        assert_eq!(next.release().expect("release"), ReleaseOutcome::Released);
    }
}

pub(super) fn writer_becomes_a_reader_without_a_gap(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let read = context.options("k").part(Part::Read);
    let write = context.options("k").part(Part::Write);
    let writer = take(&*one, &write);
    let extended = writer.extend(Duration::from_secs(600)).expect("extended");
    thread::scope(|scope| {
        // A reader that waits is served by the downgrade.
        let waiter = scope.spawn(|| two.acquire(&read.clone().wait(60_000)).expect("a reader"));
        await_waiters(&*one, &read, 1);
        let reader = writer.downgrade().expect("a reader");
        let other = waiter.join().expect("the waiter");
        assert!(reader.lease().is_held() && other.lease().is_held());
        // The server keeps the lock for as long as the guard claims it.
        let holders = two.holders(&read).expect("holders");
        let longest = holders.iter().filter_map(tairlock::Holder::remaining).max();
        assert!(longest.is_some_and(|left| left > extended - Duration::from_secs(60)));
        assert_busy(&*two, &write);
        assert_eq!(reader.release().expect("release"), ReleaseOutcome::Released);
        drop(other);
    });
    let lost = take(&*one, &write.wait(60_000));
    context.test_server.delete(&context.key("k"));
    assert!(matches!(lost.downgrade().err(), Some(Error::Lost { .. })));
    assert!(!context.test_server.exists(&context.key("k")), "it is not acquired again");
    // The lease ends a moment before its key.
    let short = context.options("short").part(Part::Write).ttl(context.ttl(300));
    let expired = take(&*one, &short.wait(60_000).fixed());
    assert_eq!(expired.lease().wait_lost(crate::HANG_TIMEOUT), Some(LossReason::Expired));
    let error = expired.downgrade().err();
    assert!(matches!(error, Some(Error::Lost { reason: LossReason::Expired, .. })), "{error:?}");
}

pub(super) fn resized_semaphore_hands_its_permits_over(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let old = context.options("k").part(permits(1, 1));
    let new = context.options("k").part(permits(2, 1));
    let holder = take(&*one, &old);
    thread::scope(|scope| {
        let waiter = scope.spawn(|| two.acquire(&old.clone().wait(60_000)).expect("a permit"));
        await_waiters(&*one, &old, 1);
        one.resize(&old, 2).expect("resized");
        drop(waiter.join().expect("the waiter"));
    });
    let second = take(&*two, &new.clone().wait(60_000));
    assert!(matches!(one.acquire(&old).err(), Some(Error::OtherKind { .. })));
    one.resize(&new, 1).expect("resized");
    assert!(holder.lease().is_held() && second.lease().is_held(), "nobody is evicted");
    drop((holder, second));
}

pub(super) fn permits_have_holders_fences_and_hold_limits(context: Context<'_>) {
    let (one, two) = (context.client(), context.client());
    let options = context.options("k").part(permits(2, 1)).fenced();
    let (first, second) = (take(&*one, &options), take(&*two, &options));
    assert!(first.fence() < second.fence() && first.fence().is_some());
    let holders = one.holders(&options).expect("holders");
    assert_eq!((holders.len(), holders.waiting()), (2, 0));
    assert_eq!(holders.iter().filter(|holder| holder.is_own()).count(), 1);
    assert!(holders.iter().all(|holder| holder.permits() == 1 && holder.label().is_some()));
    assert!(one.inspect(&context.key("k")).expect("inspect").is_some());

    assert!(one.force_release(&context.key("k")).expect("force release").is_some());
    assert!(!first.lease().is_held(), "a guard of this client learns it at once");
    assert_eq!(second.release().expect("release"), ReleaseOutcome::Expired);

    let retained = take(&*one, &context.options("k").part(Part::Write).min_hold(context.ttl(400)));
    assert!(matches!(retained.release(), Ok(ReleaseOutcome::Retained { .. })));
    assert_busy(&*two, &context.options("k").part(Part::Read));
    drop(take(&*two, &context.options("k").part(Part::Read).wait(60_000)));
}
