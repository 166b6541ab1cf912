//! The client on smol in unusual setups: its global executor blocked, another executor, an
//! executor that goes away. The full run has this with smol alone too: with tokio compiled in, the lease
//! worker runs on tokio.

use std::{
    sync::{Mutex, MutexGuard, PoisonError, mpsc},
    time::Duration,
};

use tairlock::{
    Client, LockGuard, LossReason, ReleaseOutcome, distributed_lock,
    testing::{Outcome, TestStore},
};
use tairlock_tests::Server;

/// Long enough for several renewals of [`TTL`], and for its end without them.
const RENEWALS: Duration = Duration::from_secs(4);
const TTL: Duration = Duration::from_millis(2_400);

/// There is one global executor, and a test here blocks it: one test at a time.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn connected() -> (Server, Client) {
    let server = Server::redis7().start().expect("a server");
    let client = smol::block_on(Client::connect(server.url())).expect("a client");
    (server, client)
}

async fn take(client: &Client, key: &str) -> LockGuard {
    client.lock(key).ttl(TTL).acquire().await.expect("a free lock")
}

/// Blocks every thread of smol's global executor until dropped.
struct Blocked {
    _unblock: Vec<mpsc::Sender<()>>,
}

fn block_global_executor() -> Blocked {
    let threads = std::env::var("SMOL_THREADS").ok().and_then(|n| n.parse().ok()).unwrap_or(1);
    let block = |_| {
        let (blocks, blocked) = mpsc::channel();
        let (unblock, unblocked) = mpsc::channel::<()>();
        smol::spawn(async move {
            blocks.send(()).expect("the test waits");
            _ = unblocked.recv();
        })
        .detach();
        blocked.recv().expect("blocked");
        unblock
    };
    Blocked { _unblock: (0..threads).map(block).collect() }
}

#[test]
fn blocked_global_executor_stops_no_renewal_or_drop() {
    let _alone = alone();
    for unix in [false, true] {
        let server = Server::redis7().unix_socket().start().expect("a server");
        let url = if unix { server.unix_url() } else { server.url() };
        let client = smol::block_on(Client::connect(url)).expect("a client");
        let (kept, dropped) =
            smol::block_on(async { (take(&client, "kept").await, take(&client, "dropped").await) });
        let blocked = block_global_executor();
        assert_eq!(kept.lease().wait_lost(RENEWALS), None, "unix: {unix}");
        drop(dropped);
        // The release goes ahead of the next renewal, on the same connection.
        assert_eq!(kept.lease().wait_lost(TTL), None);
        let left: u64 = redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE");
        assert_eq!(left, 1, "unix: {unix}");
        drop(blocked);
        let released = smol::block_on(kept.release()).expect("release");
        assert_eq!(released, ReleaseOutcome::Released, "unix: {unix}");
    }
}

#[test]
fn foreign_executor_works() {
    let _alone = alone();
    let (_server, client) = connected();
    // A parked thread, with no reactor and no timers of its own.
    let guard = smol::future::block_on(take(&client, "k"));
    assert_eq!(guard.lease().wait_lost(RENEWALS), None);
    let released = smol::future::block_on(guard.release()).expect("release");
    assert_eq!(released, ReleaseOutcome::Released);
}

#[test]
fn dropped_executor_releases_held_locks() {
    let _alone = alone();
    let (server, client) = connected();
    let executor = smol::Executor::new();
    let (holds, held) = mpsc::channel();
    let there = client.clone();
    let task = executor.spawn(async move {
        let _guard = take(&there, "k").await;
        holds.send(()).expect("the test waits");
        std::future::pending::<()>().await;
    });
    while held.try_recv().is_err() {
        smol::block_on(executor.tick());
    }
    drop(executor);
    drop(task);
    assert!(smol::block_on(client.close()), "released");
    let left: u64 = redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE");
    assert_eq!(left, 0);
}

#[test]
fn attribute_works_on_smol() {
    #[distributed_lock(key = "order:{id}", ttl = 5, using = client, lease = lease)]
    async fn settle(client: &Client, id: u64) -> Result<u64, tairlock::Error> {
        assert!(lease.is_held());
        assert!(client.lock(format!("order:{id}")).try_acquire().await?.is_none());
        Ok(id)
    }
    let _alone = alone();
    let (_server, client) = connected();
    let both = smol::future::zip(settle(&client, 7), settle(&client, 7));
    let (one, other) = smol::block_on(both);
    assert_eq!((one.expect("granted"), other.expect("granted")), (7, 7));
}

#[test]
fn clock_drives_clients_on_smol() {
    smol::block_on(async {
        let store = TestStore::new();
        let lock = store.client().lock("k").ttl(Duration::from_secs(10)).renew(false);
        let guard = lock.acquire().await.unwrap();
        store.advance(Duration::from_secs(11)).await;
        assert_eq!(guard.lost().await, LossReason::Expired);
        assert_eq!(store.history()[0].outcome, Outcome::Granted);
    });
}

/// smol's tasks have no id, and share their thread.
#[test]
fn orphan_keeps_only_the_guard_of_its_own_task() {
    #[tairlock::run_once(key = "run", keep = "1h", on_error = retry, using = client)]
    async fn run(
        client: Client,
        begun: Sender<()>,
        end: Receiver<()>,
    ) -> Result<(), tairlock::Error> {
        begun.send(()).await.expect("a caller");
        _ = end.recv().await;
        Ok(())
    }
    use smol::channel::{Receiver, Sender, bounded};
    let _alone = alone();
    let ((_server, client), executor) = (connected(), smol::LocalExecutor::new());
    let ((begun, has_begun), (end, ends)) = (bounded(1), bounded(1));
    smol::block_on(executor.run(async {
        let unrelated = take(&client, "unrelated").await;
        let own = client.clone();
        let caller = executor.spawn(async move {
            let guard = take(&own, "account").await;
            let hang_up = async { has_begun.recv().await.map_err(|_| tairlock::Error::Closed) };
            smol::future::or(run(own, begun, ends), hang_up).await.expect("the run has begun");
            guard.release().await
        });
        assert_eq!(caller.await.expect("an outcome"), ReleaseOutcome::StillHeld);
        assert_eq!(unrelated.release().await.expect("an outcome"), ReleaseOutcome::Released);
        drop(end);
        let next = client.lock("account").wait(tairlock_tests::HANG_TIMEOUT);
        drop(next.acquire().await.expect("the run has ended"));
    }));
}
