//! `#[optimistic_retry]` on real servers, alone and by many at once: no update is lost, and few commands are sent.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use tairlock::Error;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server, jobs::Jobs as _, program::Program, proxy::Fault,
    real_time::wait_until, server::Builder, targets::tair,
};

/// Both formats of values.
fn servers() -> [(&'static str, Builder); 2] {
    [("hash", Server::redis7()), ("TairString", tair(Server::redis7()))]
}

/// Runs the programs concurrently on a new server. Returns the number of updates and the stored value.
fn count(server: Builder, kinds: &[&str], many: u64, often: u64) -> io::Result<(u64, u64)> {
    let server = server.start().expect("a server");
    let url = server.url();
    let client = tairlock_sync::Client::connect(&*url).expect("a client");
    for key in ["programs", "n"] {
        client.versioned::<u64>(key).create(&0).expect("created");
    }
    let [programs, many, often] = [kinds.len() as u64, many, often].map(|n| n.to_string());
    let start = |kind: &&str| {
        let arguments = [&*url, kind, &programs, &many, &often];
        Program::start(env!("CARGO_BIN_EXE_counter"), &arguments)
    };
    let mut started = kinds.iter().map(start).collect::<io::Result<Vec<_>>>()?;
    let added = started.iter().map(|program| program.line().parse::<u64>().expect("a number"));
    let added = added.sum();
    assert!(started.iter_mut().all(Program::exited_successfully));
    Ok((added, client.versioned::<u64>("n").read().expect("read").expect("a number").value))
}

#[test]
fn tasks_with_64_000_updates_lose_nothing() {
    let counted = count(Server::redis7(), &["tasks"], 64, 1_000).expect("a program");
    assert_eq!(counted, (64_000, 64_000));
}

#[test]
fn updates_of_two_processes_lose_no_increment() {
    let counted = count(Server::redis7(), &["tasks", "tasks"], 64, 500).expect("programs");
    assert_eq!(counted, (64_000, 64_000));
}

#[test]
fn two_processes_of_tasks_and_threads_lose_nothing() {
    for (form, server) in servers() {
        let counted = count(server, &["tasks", "threads"], 64, 100).expect("programs");
        assert_eq!(counted, (12_800, 12_800), "{form}");
    }
}

mod asynchronous {
    use tairlock::{Client, Error, optimistic_retry};

    #[optimistic_retry(key = "{key}", using = client)]
    pub(super) async fn add(
        client: &Client,
        key: &str,
        #[value] n: &mut u64,
    ) -> Result<u64, Error> {
        *n += 1;
        Ok(*n)
    }

    #[optimistic_retry(key = "n", using = client)]
    pub(super) async fn add_after(
        client: &Client,
        hook: &dyn Fn(),
        #[value] n: &mut u64,
    ) -> Result<u64, Error> {
        hook();
        *n += 1;
        Ok(*n)
    }
}

mod blocking {
    use tairlock_sync::{Client, Error, optimistic_retry};

    #[optimistic_retry(key = "{key}", using = client)]
    pub(super) fn add(client: &Client, key: &str, #[value] n: &mut u64) -> Result<u64, Error> {
        *n += 1;
        Ok(*n)
    }

    #[optimistic_retry(key = "n", using = client)]
    pub(super) fn add_after(
        client: &Client,
        hook: &dyn Fn(),
        #[value] n: &mut u64,
    ) -> Result<u64, Error> {
        hook();
        *n += 1;
        Ok(*n)
    }
}

/// Asserts that a loop of updates comes to one that sends its write alone. A copy serves for 2 ms, which a busy machine often
/// misses; `macros/optimistic_retry/two_clients.rs` has the exact count, on a clock that stands still.
fn loop_skips_reads(form: &str, proxy: &Proxy, mut add: impl FnMut(&str) -> Result<u64, Error>) {
    // Every script is loaded, and the value exists.
    for key in ["warm", "warm", "n"] {
        add(key).expect("added");
    }
    let mut expected = 1;
    wait_until(&format!("{form}: an update without a read"), || {
        // The copy from the last try has aged during the pause between tries.
        add("n").expect("added");
        proxy.clear();
        expected += 2;
        assert_eq!(add("n").expect("added"), expected, "{form}");
        // An async connection may send a PING after 50 ms without a reply, and a frequent writer looks for claims.
        let is_of_update = |text: &String| text != "PING" && !text.contains(":tairlock:claim:");
        let texts: Vec<_> = proxy.texts().into_iter().filter(is_of_update).collect();
        assert!(matches!(texts.len(), 1 | 2), "{form}: {texts:?}");
        texts.len() == 1
    });
}

#[test]
fn updates_in_a_loop_skip_their_reads() {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let url = proxy.url();
        let client = tairlock_sync::Client::connect(&*url).expect("a client");
        for key in ["warm", "n"] {
            client.versioned::<u64>(key).create(&0).expect("created");
        }
        loop_skips_reads(form, &proxy, |key| blocking::add(&client, key));

        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = runtime.block_on(tairlock::Client::connect(&*url)).expect("a client");
        for key in ["warm", "n"] {
            runtime.block_on(client.versioned::<u64>(key).overwrite(&0)).expect("written");
        }
        loop_skips_reads(form, &proxy, |key| runtime.block_on(asynchronous::add(&client, key)));
    }
}

/// A lost reply to a write: the value is written once, and the update reports success or an unknown outcome.
fn one_is_lost(
    form: &str,
    proxy: &Proxy,
    before: u64,
    add_after: impl Fn(&dyn Fn()) -> Result<u64, Error>,
) {
    // Set in the body, so that it hits the write and not the read.
    match (form, add_after(&|| proxy.once("EVALSHA", Fault::SwallowAndCut))) {
        (_, Ok(n)) => assert_eq!(n, before + 1, "{form}"),
        // A TairString does not store the writer: another client may have added one.
        ("TairString", Err(Error::MaybeCommitted { .. })) => {}
        (_, Err(error)) => panic!("{form}: {error}"),
    }
    assert_eq!(
        add_after(&|| ()).expect("added"),
        before + 2,
        "{form}: the lost one was written once"
    );
}

#[test]
fn lost_reply_is_resolved_or_reported() {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let url = proxy.url();
        let client = tairlock_sync::Client::connect(&*url).expect("a client");
        client.versioned::<u64>("n").create(&0).expect("created");
        blocking::add(&client, "n").expect("added");
        one_is_lost(form, &proxy, 1, |hook| blocking::add_after(&client, hook));

        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = runtime.block_on(tairlock::Client::connect(&*url)).expect("a client");
        runtime.block_on(asynchronous::add(&client, "n")).expect("added");
        one_is_lost(form, &proxy, 4, |hook| {
            runtime.block_on(asynchronous::add_after(&client, hook))
        });
    }
}

#[test]
fn concurrent_updates_share_writes() {
    #[tairlock::optimistic_retry(key = "n", timeout = HANG_TIMEOUT, using = client)]
    async fn add(client: tairlock::Client, #[value] n: &mut u64) -> Result<u64, Error> {
        *n += 1;
        Ok(*n)
    }
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let client = tairlock::Client::builder().url(proxy.url());
            let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
            let client = client.build().await.expect("a client");
            let value = client.versioned::<u64>("n");
            value.create(&0).await.expect("created");
            add(client.clone()).await.expect("added");
            proxy.clear();
            let tasks: Vec<_> = (0..640).map(|_| tokio::spawn(add(client.clone()))).collect();
            let mut results = Vec::new();
            for task in tasks {
                results.push(task.await.expect("a task").expect("added"));
            }
            results.sort_unstable();
            assert_eq!(results, Vec::from_iter(2..642), "{form}: each has its own result");
            assert_eq!(value.read().await.expect("read").expect("a number").value, 641);
        });
        let writes = proxy.texts().iter().filter(|text| text.starts_with("EVALSHA")).count();
        assert!(writes < 320, "{form}: {writes} writes of 640 updates");
    }
}

/// Among many updates of one value, every fourth fails, every fourth panics, and every fourth is dropped.
#[test]
fn ended_updates_do_not_affect_those_they_share_writes_with() {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let (committed, stored) = runtime.block_on(async {
            let client = tairlock::Client::connect(server.url()).await.expect("a client");
            let value = client.versioned::<Vec<usize>>("list").default(Vec::new());
            let update = |number: usize| {
                let value = value.clone();
                async move {
                    let change = |list: &mut Vec<usize>| {
                        list.push(number);
                        match number % 4 {
                            0 => Err(Error::NoDefaultClient),
                            1 => panic!("on purpose"),
                            _ => Ok(()),
                        }
                    };
                    value.update(change).await
                }
            };
            let tasks: Vec<_> = (0..400)
                .map(|number| {
                    let task = tokio::spawn(update(number));
                    let abort = task.abort_handle();
                    if number % 4 == 2 {
                        tokio::spawn(async move { abort.abort() });
                    }
                    task
                })
                .collect();
            let mut committed = Vec::new();
            for (number, task) in tasks.into_iter().enumerate() {
                match (number % 4, task.await) {
                    (0, outcome) => {
                        assert!(matches!(outcome, Ok(Err(Error::NoDefaultClient))), "{outcome:?}");
                    }
                    (1, outcome) => assert!(outcome.is_err_and(|error| error.is_panic())),
                    (2, Err(_)) => {}
                    (_, outcome) => {
                        outcome.expect("a task").expect("an update");
                        committed.push(number);
                    }
                }
            }
            (committed, value.read().await.expect("read").expect("a list").value)
        });
        for number in committed {
            assert!(stored.contains(&number), "{form}: {number} is lost");
        }
        for (at, number) in stored.iter().enumerate() {
            assert!(number % 4 > 1, "{form}: {number} left a trace");
            assert!(!stored[..at].contains(number), "{form}: {number} was written twice");
        }
    }
}

/// Tasks and threads update one value through two clients, while connections are cut after a write.
#[test]
fn shared_write_with_a_lost_reply_counts_once() {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let url = proxy.url();
        let blocking_client = tairlock_sync::Client::connect(&*url).expect("a client");
        blocking_client.versioned::<u64>("n").create(&0).expect("created");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let client = runtime.block_on(tairlock::Client::connect(&*url)).expect("a client");
        let (added, unknown) = (AtomicU64::new(0), AtomicU64::new(0));
        let count = |outcome: Result<u64, Error>| match outcome {
            Ok(_) => added.fetch_add(1, Ordering::Relaxed),
            Err(Error::MaybeCommitted { .. }) => unknown.fetch_add(1, Ordering::Relaxed),
            Err(error) => panic!("{form}: {error}"),
        };
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    (0..40).for_each(|_| _ = count(blocking::add(&blocking_client, "n")))
                });
                scope.spawn(|| {
                    for _ in 0..40 {
                        let adding = (0..8).map(|_| asynchronous::add(&client, "n"));
                        let outcomes = runtime.block_on(futures_util::future::join_all(adding));
                        outcomes.into_iter().for_each(|outcome| _ = count(outcome));
                    }
                });
            }
            for cut in 1..=8 {
                assert!(proxy.wait_for("EVALSHA", cut * 8, Duration::from_secs(30)));
                proxy.once("EVALSHA", Fault::SwallowAndCut);
            }
        });
        let (added, unknown) = (added.into_inner(), unknown.into_inner());
        // The outcome is unknown if the other client has written since.
        assert_eq!(added + unknown, 8 * 40 * 9);
        let direct = tairlock_sync::Client::connect(server.url()).expect("a client");
        let stored = direct.versioned::<u64>("n").read().expect("read").expect("a number").value;
        assert!(
            (added..=added + unknown).contains(&stored),
            "{form}: {stored}, {added}, {unknown}"
        );
    }
}

/// Runtimes end while their tasks update a value of one client.
#[test]
fn updates_continue_after_the_end_of_a_runtime() {
    const TASKS: u64 = 16;
    const RUNTIMES: u64 = 12;
    let server = Server::redis7().start().expect("a server");
    let last = tokio::runtime::Runtime::new().expect("a runtime");
    let client = last.block_on(tairlock::Client::connect(server.url())).expect("a client");
    let value = client.versioned::<u64>("n");
    last.block_on(value.create(&0)).expect("created");
    let added = Arc::new(AtomicU64::new(0));
    for _ in 0..RUNTIMES {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let (send, receive) = std::sync::mpsc::channel();
        for _ in 0..TASKS {
            let (client, added, send) = (client.clone(), Arc::clone(&added), send.clone());
            runtime.spawn(async move {
                loop {
                    asynchronous::add(&client, "n").await.expect("added");
                    added.fetch_add(1, Ordering::Relaxed);
                    _ = send.send(());
                }
            });
        }
        assert_eq!(receive.iter().take(100).count(), 100);
        drop(runtime);
        last.block_on(asynchronous::add(&client, "n")).expect("added");
        added.fetch_add(1, Ordering::Relaxed);
    }
    let added = added.load(Ordering::Relaxed);
    let stored = last.block_on(value.read()).expect("read").expect("a number").value;
    assert!((added..=added + TASKS * RUNTIMES).contains(&stored), "{stored} of {added}");
}

/// A `buffered` stream leaves its futures unpolled while its consumer works. The consumer's update of the same value waited
/// for a timeout, and the first one ended with `MaybeCommitted` on TairString.
#[tokio::test]
async fn unpolled_update_delays_no_other() {
    for (format, server) in servers() {
        let server = server.start().expect("a server");
        let client = tairlock::Client::builder().url(server.url());
        let client = client.response_timeout(Duration::from_secs(60)).build();
        let client = client.await.expect("a client");
        let counter = client.versioned::<u64>("n").default(0).timeout(Duration::from_secs(60));
        let add = || {
            counter.update(|n| {
                *n += 1;
                Ok::<_, Error>(*n)
            })
        };
        assert_eq!(add().await.expect("an update"), 1);
        let mut unpolled = std::pin::pin!(add());
        std::future::poll_fn(|cx| std::task::Poll::Ready(_ = unpolled.as_mut().poll(cx))).await;
        let other = tokio::time::timeout(HANG_TIMEOUT, add()).await;
        let mut counts = [other.expect(format), unpolled.await].map(|count| count.expect(format));
        counts.sort_unstable();
        assert_eq!(counts, [2, 3], "{format}");
    }
}

#[test]
fn three_processes_beside_a_failing_one_run_each_tick_once() {
    let server = Server::redis7().start().expect("a server");
    let url = server.url();
    let start = |(kind, late)| {
        Program::start(env!("CARGO_BIN_EXE_counter"), &[&url, kind, "4", late, "100"]).expect(kind)
    };
    let mut started =
        [("failing-ticks", "0"), ("ticks", "0"), ("ticks", "7"), ("ticks", "300")].map(start);
    let runs = started.each_ref().map(|program| program.line().parse::<u64>().expect("a number"));
    assert!(started.iter_mut().all(Program::exited_successfully));
    assert!(runs[0] > 0 && runs[1..].iter().sum::<u64>() == 100, "{runs:?}");
    let client = tairlock_sync::Client::connect(&*url).expect("a client");
    for tick in 0..100 {
        let runs = client.versioned::<u64>(format!("runs:{tick}")).read().expect("read");
        assert_eq!(runs.map(|runs| runs.value), Some(1), "tick {tick}");
    }
}

#[tokio::test]
async fn thousand_callers_of_a_cold_key_compute_it_once() {
    let server = Server::redis7().start().expect("a server");
    let (runs, mut tasks) = (Arc::new(AtomicU64::new(0)), tokio::task::JoinSet::new());
    for _ in 0..4 {
        let client = tairlock::Client::builder().url(server.url()).response_timeout(HANG_TIMEOUT);
        // The callers of the earlier clients keep the runtime busy.
        let client = client.connect_timeout(HANG_TIMEOUT);
        let once = client.build().await.expect("a client").job("report").wait(HANG_TIMEOUT);
        for _ in 0..250 {
            let (once, runs) = (once.clone(), Arc::clone(&runs));
            tasks.spawn(async move {
                once.run(|_| async { Ok::<_, Error>(runs.fetch_add(1, Ordering::SeqCst)) }).await
            });
        }
    }
    let results: Result<Vec<_>, _> = tasks.join_all().await.into_iter().collect();
    assert_eq!((results.expect("results"), runs.load(Ordering::SeqCst)), (vec![0; 1_000], 1));
}

/// A program may end as soon as it has the result, and the next waiter would then wait for the TTL.
#[test]
fn waiter_for_a_result_has_released_the_lock_when_it_returns() {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let connect = |url: String| {
        let builder = tairlock::Client::builder().url(url).response_timeout(HANG_TIMEOUT);
        runtime.block_on(builder.build()).expect("a client")
    };
    let (worker, waiter) = (connect(server.url()), connect(proxy.url()));
    proxy.delay(Duration::from_millis(30));
    let work = worker.job::<u32>("k");
    let latecomer = waiter.job::<u32>("k").wait(HANG_TIMEOUT);
    let mut waiting = None;
    let first = work.run(|_| async {
        let wait = async move { latecomer.run(|_| async { Ok::<_, Error>(2) }).await };
        waiting = Some(runtime.spawn(wait));
        while worker.waiters("k").await? == 0 {}
        Ok::<_, Error>(1)
    });
    assert_eq!(runtime.block_on(first).expect("a result"), 1);
    let second = runtime.block_on(waiting.expect("a task")).expect("no panic");
    assert_eq!(second.expect("a result"), 1);
    assert_eq!(redis::cmd("EXISTS").arg("k").query(&mut server.cli()), Ok(0));
}
