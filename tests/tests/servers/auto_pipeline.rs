//! Concurrent callers on the one connection of an async client: their commands share pipelines, and nothing else.

use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::Poll,
    thread,
    time::Duration,
};

use futures_util::future::join_all;
use tairlock::{BackendErrorKind, Client, Error, Holder, LockGuard, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server, proxy::Command, real_time::wait_until, server::Builder,
    targets::tair,
};

use crate::executor::{Executor, for_each_executor, yield_once};

for_each_executor!(
    concurrent_callers_get_their_own_replies,
    concurrent_releases_are_coalesced,
    cancelled_caller_harms_no_other,
    error_fails_only_its_own_command,
    lost_connection_fails_what_was_on_it,
    unpolled_callers_delay_no_other,
    pending_commands_stay_below_tairs_limit,
);

/// The number of concurrent callers: more than one pipeline holds.
const CALLERS: usize = 150;
/// A response timeout that a busy machine does not reach.
const RESPONSE: Duration = Duration::from_secs(10);
/// The command of [`remove`], once the server has its script.
const REMOVE: &str = "EVALSHA";

fn connected(executor: &impl Executor) -> (Server, Client) {
    let server = Server::redis7().start().expect("a server");
    let client = executor.block_on(Client::connect(server.url())).expect("a client");
    (server, client)
}

fn connected_by_proxy(executor: &impl Executor) -> (Server, Proxy, Client) {
    connected_by_proxy_to(executor, Server::redis7())
}

fn connected_by_proxy_to(executor: &impl Executor, server: Builder) -> (Server, Proxy, Client) {
    let server = server.start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let build = Client::builder().url(proxy.url()).response_timeout(RESPONSE).build();
    let client = executor.block_on(build).expect("a client");
    executor.block_on(remove(&client, 0)).expect("a reply");
    (server, proxy, client)
}

/// A request that is not repeated if its reply is lost: that could take the lock from a later holder.
fn remove(
    client: &Client,
    number: usize,
) -> Pin<Box<impl Future<Output = Result<Option<Holder>, Error>>>> {
    Box::pin(client.force_release(format!("{number}")))
}

async fn take(client: &Client, key: &str) -> LockGuard {
    client.lock(key).wait(HANG_TIMEOUT).acquire().await.expect("free, or soon is")
}

async fn release(guard: LockGuard) {
    assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
}

/// Polls `future` once, which sends its command or queues it.
async fn poll_once(mut future: Pin<&mut impl Future>) {
    poll_fn(|cx| {
        _ = future.as_mut().poll(cx);
        Poll::Ready(())
    })
    .await;
}

fn concurrent_callers_get_their_own_replies(executor: &impl Executor) {
    let (server, client) = connected(executor);
    for _ in 0..3 {
        // Every script is then sent in full again, by each caller that needs it.
        redis::cmd("SCRIPT").arg("FLUSH").exec(&mut server.cli()).expect("SCRIPT FLUSH");
        executor.block_on(join_all((0..CALLERS).map(async |number| {
            let value = client.versioned::<String>(format!("value:{number}"));
            value.overwrite(&format!("of {number}")).await.expect("overwrite");
            let guard = take(&client, &format!("lock:{number}")).await;
            let read = value.read().await.expect("read").expect("a value");
            assert_eq!(read.value, format!("of {number}"));
            release(guard).await;
        })));
    }
}

fn concurrent_releases_are_coalesced(executor: &impl Executor) {
    let (server, proxy, client) = connected_by_proxy(executor);
    let pair = async |number| release(take(&client, &format!("lock:{number}")).await).await;
    // Whether two releases meet in a pipeline is up to the executor.
    wait_until("a coalesced call", || {
        executor.block_on(join_all((0..CALLERS).map(pair)));
        proxy.commands().iter().any(|command| command.coalesced() > 1)
    });
    assert_eq!(redis::cmd("DBSIZE").query(&mut server.cli()), Ok(0));
}

fn cancelled_caller_harms_no_other(executor: &impl Executor) {
    let (_server, proxy, client) = connected_by_proxy(executor);
    for cancelled in 0..4 {
        proxy.clear();
        proxy.hold();
        executor.block_on(async {
            let mut callers: Vec<_> = (0..4).map(|number| remove(&client, number)).collect();
            for caller in &mut callers {
                poll_once(caller.as_mut()).await;
            }
            while proxy.count(REMOVE) < callers.len() {
                yield_once().await;
            }
            drop(callers.remove(cancelled));
            proxy.release();
            for outcome in join_all(callers).await {
                outcome.expect("a reply");
            }
        });
    }
}

/// Tair's proxy refuses the requests of a connection beyond 1,000 pending ones. Callers and renewals have a connection each.
fn pending_commands_stay_below_tairs_limit(executor: &impl Executor) {
    const KEYS: usize = 1_200;
    // Its renewals are a `CAS` each, which nothing coalesces.
    let (_server, proxy, client) = connected_by_proxy_to(executor, tair(Server::valkey9()));
    let latency = Duration::from_millis(300);
    proxy.delay(latency);
    // No command is answered within `latency`, so those that arrive within that time are pending together.
    let most_pending = |name: &str| {
        let sent: Vec<_> =
            proxy.commands().into_iter().filter(|command| command.is(name)).collect();
        let ends = |first: &Command| sent.partition_point(|later| later.at < first.at + latency);
        sent.iter().enumerate().map(|(nth, first)| ends(first) - nth).max().unwrap_or_default()
    };
    let keys = (0..KEYS).map(|number| format!("lock:{number}"));
    let lock = async |key| client.lock(key).ttl(RESPONSE * 3).acquire().await.expect("a free lock");
    let guards = executor.block_on(join_all(keys.map(lock)));
    assert!((100..1_000).contains(&most_pending("SET")), "{}", most_pending("SET"));
    proxy.clear();
    for extended in
        executor.block_on(join_all(guards.iter().map(|guard| guard.extend(RESPONSE * 6))))
    {
        extended.expect("an extension");
    }
    let pending = most_pending("CAS");
    assert!((1..1_000).contains(&pending), "{pending}");
    proxy.heal();
}

fn error_fails_only_its_own_command(executor: &impl Executor) {
    let (server, client) = connected(executor);
    redis::cmd("RPUSH").arg("value:3").arg("no value").exec(&mut server.cli()).expect("RPUSH");
    let reads = (0..8)
        .map(async |number| client.versioned::<String>(format!("value:{number}")).read().await);
    for (number, read) in executor.block_on(join_all(reads)).into_iter().enumerate() {
        match read {
            Err(error) => assert_eq!(number, 3, "{error}"),
            Ok(value) => assert!(number != 3 && value.is_none(), "{number}"),
        }
    }
}

fn lost_connection_fails_what_was_on_it(executor: &impl Executor) {
    let (_server, proxy, client) = connected_by_proxy(executor);
    proxy.clear();
    proxy.hold();
    let outcomes = thread::scope(|scope| {
        scope.spawn(|| {
            assert!(proxy.wait_for(REMOVE, 8, HANG_TIMEOUT), "all are sent: {:?}", proxy.texts());
            proxy.cut();
            proxy.release();
        });
        executor.block_on(join_all((0..8).map(|number| remove(&client, number))))
    });
    for outcome in outcomes {
        let Err(Error::Backend { error, .. }) = outcome else { panic!("{outcome:?}") };
        assert!(error.is_ambiguous(), "{error}");
        assert_eq!(error.kind(), BackendErrorKind::Unreachable, "{error}");
    }
    executor.block_on(async { release(take(&client, "k").await).await });
}

fn unpolled_callers_delay_no_other(executor: &impl Executor) {
    let (_server, _proxy, client) = connected_by_proxy(executor);
    executor.block_on(async {
        let mut unpolled: Vec<_> = (0..3).map(|number| remove(&client, number)).collect();
        for caller in &mut unpolled {
            poll_once(caller.as_mut()).await;
        }
        for number in 3..6 {
            remove(&client, number).await.expect("a reply");
        }
    });
}
