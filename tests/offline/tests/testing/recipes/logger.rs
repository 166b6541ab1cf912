//! The logger of `docs/tutorial/service.md`.
//!
//! `fmt::init()` hid every warning if `RUST_LOG` named only the service. With the feature
//! `env-filter`, which any dependency can enable, it also did so without that variable.
//! `fmt().init()` wrote on the lease thread, so locks expired while nobody read the log.

use std::{env, future::pending, process::Command, sync::mpsc, thread, time::Duration};

use tairlock::{Client, LossReason, distributed_lock, testing::TestStore};
use tokio::sync::oneshot;
use tracing_appender::non_blocking::WorkerGuard;

use crate::secs;

const PAGE: &str = include_str!("../../../../../docs/tutorial/service.md");
const IS_SERVICE: &str = "LOGGER_IS_SERVICE";

fn main() -> anyhow::Result<()> {
    let (log, guard) = tracing_appender::non_blocking(std::io::stdout());
    tracing_subscriber::fmt().with_writer(log).init();
    let _flush = Flush(Some(guard));
    serve()
}

/// Waits up to 2 s for the last lines. The guard alone can wait forever if nobody reads the log.
struct Flush(Option<WorkerGuard>);

impl Drop for Flush {
    fn drop(&mut self) {
        let guard = self.0.take();
        let (done, flushed) = mpsc::channel::<()>();
        thread::spawn(move || drop((guard, done)));
        _ = flushed.recv_timeout(Duration::from_secs(2));
    }
}

/// Loses one lock while the output is blocked, and ends while a body holds another.
#[tokio::main(flavor = "current_thread")]
async fn serve() -> anyhow::Result<()> {
    let (blocked, is_blocked) = oneshot::channel();
    let (unblock, is_unblocked) = mpsc::channel();
    thread::spawn(move || {
        let _output = std::io::stdout().lock();
        _ = blocked.send(());
        _ = is_unblocked.recv_timeout(secs(60));
        // The receiver goes first, so that a call which has waited for the output finds it gone.
        drop(is_unblocked);
    });
    is_blocked.await?;
    let store = TestStore::new();
    let _guard = store.run(store.client().lock("lock:job").acquire()).await?;
    store.lose("lock:job", LossReason::Unreachable);
    store.advance(secs(1)).await;
    unblock.send(()).expect("the warning does not wait for the output");

    let (begun, has_begun) = oneshot::channel();
    tokio::spawn(hang(Client::in_memory(), begun));
    Ok(has_begun.await?)
}

#[distributed_lock(key = "lock:cut-off", using = client, on_cancel = finish)]
async fn hang(client: Client, begun: oneshot::Sender<()>) -> anyhow::Result<()> {
    _ = begun.send(());
    pending().await
}

/// A process has only one logger, so the test runs itself again.
#[test]
fn warnings_are_logged_without_blocking_and_to_the_end_whatever_rust_log_says() {
    if env::var_os(IS_SERVICE).is_some() {
        return main().unwrap();
    }
    let test = "warnings_are_logged_without_blocking_and_to_the_end_whatever_rust_log_says";
    for filter in [None, Some("shop=debug")] {
        let mut service = Command::new(env::current_exe().unwrap());
        service.args([test, "--nocapture"]).env(IS_SERVICE, "1");
        service.env_remove("RUST_LOG").envs(filter.map(|filter| ("RUST_LOG", filter)));
        let output = service.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let log = String::from_utf8(output.stdout).unwrap();
        for warning in ["lease lost", "the end of a runtime cut off a body"] {
            let is_logged = log.lines().any(|it| it.contains("WARN") && it.contains(warning));
            assert!(is_logged, "{filter:?}: {warning}: {log}");
        }
    }
    // `cargo tidy` compares only excerpts, and the page has a whole program.
    let start = PAGE.find("\nfn main()").expect("a `main` outside of the runtime");
    let logger: String = PAGE[start..].split_inclusive("\n}\n").take(2).collect();
    assert!(include_str!("logger.rs").contains(&logger), "the page has another logger");
}

/// With a full queue, the appender's guard printed to the blocked output, and never returned.
#[test]
fn process_exits_although_nobody_reads_its_log() {
    if env::var_os(IS_SERVICE).is_some() {
        let (blocked, is_blocked) = mpsc::channel();
        thread::spawn(move || {
            std::mem::forget(std::io::stdout().lock());
            _ = blocked.send(());
            loop {
                thread::park();
            }
        });
        is_blocked.recv().unwrap();
        let (mut log, guard) = tracing_appender::non_blocking(std::io::stdout());
        while log.error_counter().dropped_lines() < 10_000 {
            std::io::Write::write_all(&mut log, b"a line\n").unwrap();
        }
        drop(Flush(Some(guard)));
        std::process::exit(7);
    }
    let mut service = Command::new(env::current_exe().unwrap());
    service.args(["process_exits_although_nobody_reads_its_log", "--nocapture"]);
    assert_eq!(service.env(IS_SERVICE, "1").output().unwrap().status.code(), Some(7));
}
