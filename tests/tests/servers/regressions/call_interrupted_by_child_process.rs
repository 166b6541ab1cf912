//! The `SIGCHLD` of a child process interrupted the reads of a blocking client's own threads. Locks
//! failed with "Interrupted system call", and updates of TairStrings ended as `MaybeCommitted`.

use std::{
    collections::BTreeSet,
    env, fs, io,
    process::Command,
    sync::{Mutex, mpsc},
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use tairlock_sync::{Client, ClientBuilder, Confirm, Credentials, Error};
use tairlock_tests::{
    HANG_TIMEOUT, LONG_TIMEOUT, Proxy, Server, deployment::Replicated, real_time::wait_until,
    targets::tair,
};
use tokio::signal::unix::{SignalKind, signal};

/// The interval between two signals, which is a fraction of a round trip through the proxy.
const INTERVAL: Duration = Duration::from_millis(2);

/// Runs `service` with the URL of a primary, in a process of its own. The signals would otherwise
/// reach the proxy and the other tests.
fn in_own_process(test: &str, service: impl FnOnce(&str)) {
    const URL: &str = "CHILD_PROCESS_TEST_URL";
    if let Ok(url) = env::var(URL) {
        // Linux keeps an ignored `SIGCHLD` only while the parent thread starts a further child.
        // With a handler, it delivers each one.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let _handler = runtime.block_on(async { signal(SignalKind::child()) }).expect("a handler");
        return service(&url);
    }
    let servers = Replicated::start(|| tair(Server::redis7()), 1).expect("servers");
    servers.await_sync().expect("in sync");
    let proxy = Proxy::start(servers.primary().addr()).expect("a proxy");
    proxy.delay(INTERVAL * 5);
    let (_, module) = module_path!().split_once("::").expect("a module");
    let mut child = Command::new(env::current_exe().expect("a path"));
    child.args(["--exact", &format!("{module}::{test}")]).env(URL, proxy.url());
    let output = child.output().expect("a process");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("ok. 1 passed"), "{printed}");
}

fn patient() -> ClientBuilder {
    let builder = Client::builder().connect_timeout(LONG_TIMEOUT).response_timeout(LONG_TIMEOUT);
    builder.ttl(HANG_TIMEOUT)
}

/// Returns the threads whose names begin with `prefix`. Linux prefers the thread whose ID a signal
/// was sent to.
fn threads(prefix: &str) -> Vec<Pid> {
    let tasks = fs::read_dir("/proc/self/task").expect("the threads").flatten();
    let named = tasks.filter(|task| {
        fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name.starts_with(prefix))
    });
    named.filter_map(|task| Pid::from_raw(task.file_name().to_str()?.parse().ok()?)).collect()
}

/// Runs `calls` while the client's own threads get one `SIGCHLD` after the other.
fn under_signals(calls: impl FnOnce()) {
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                // A thread may have ended meanwhile.
                threads("tairlock-").into_iter().for_each(|id| _ = kill_process(id, Signal::CHILD));
            }
        });
        calls();
    });
}

fn confirming(url: &str) -> Client {
    let confirm = Confirm::replicas(1).timeout(LONG_TIMEOUT);
    patient().url(url).confirm(confirm).build_lazy().expect("a client")
}

#[test]
fn new_client_connects_and_locks_under_signals() {
    in_own_process("new_client_connects_and_locks_under_signals", |url| {
        let client = confirming(url);
        under_signals(|| {
            for number in 0..10 {
                let guard = client.lock(format!("job:{number}")).try_acquire().expect("a reply");
                assert!(guard.is_some());
            }
        });
    });
}

#[test]
fn confirmed_update_commits_under_signals() {
    in_own_process("confirmed_update_commits_under_signals", |url| {
        let client = confirming(url);
        let count = client.versioned::<u64>("count").timeout(LONG_TIMEOUT);
        let increment = || {
            count.update_or(0, |count| {
                *count += 1;
                Ok::<_, Error>(*count)
            })
        };
        assert_eq!(increment().expect("an update"), 1);
        under_signals(|| (2..10).for_each(|next| assert_eq!(increment().expect("a commit"), next)));
    });
}

#[test]
fn listener_keeps_its_connection_under_signals() {
    in_own_process("listener_keeps_its_connection_under_signals", |url| {
        let holder = patient().url(url).build().expect("a client");
        let waiter = patient().url(url).build().expect("a client");
        let guard = holder.lock("k").acquire().expect("a free lock");
        thread::scope(|scope| {
            let waiting = scope.spawn(|| waiter.lock("k").wait(HANG_TIMEOUT).acquire().map(drop));
            wait_until("a listener", || !threads("tairlock-listen").is_empty());
            drop(guard);
            waiting.join().expect("a thread").expect("the lock");
        });
        let listeners = threads("tairlock-listen");
        assert!(!listeners.is_empty());
        for id in listeners.into_iter().cycle().take(100) {
            kill_process(id, Signal::CHILD).expect("the listener's thread has not ended");
            #[expect(
                clippy::disallowed_methods,
                reason = "no event shows that the thread reads again"
            )]
            thread::sleep(INTERVAL);
        }
    });
}

/// Each kind of the program's code that the client has called, with the signals that were blocked.
static MASKS: Mutex<BTreeSet<(&str, String)>> = Mutex::new(BTreeSet::new());

fn blocked_signals() -> String {
    let status = fs::read_to_string("/proc/thread-self/status").expect("this thread");
    status.lines().find(|line| line.starts_with("SigBlk")).expect("a mask").to_owned()
}

/// Records the mask under which `code` runs, if the client has started this thread.
fn record(code: &'static str) {
    if thread::current().name().is_some_and(|name| name.starts_with("tairlock-")) {
        MASKS.lock().expect("no panic").insert((code, blocked_signals()));
    }
}

#[derive(Debug)]
struct Customizer;

impl r2d2::CustomizeConnection<redis::Connection, redis::RedisError> for Customizer {
    fn on_release(&self, _: redis::Connection) {
        record("customizer");
    }
}

/// A process that such code starts would inherit a changed mask.
#[test]
fn code_of_the_program_keeps_its_signal_mask() {
    in_own_process("code_of_the_program_keeps_its_signal_mask", |url| {
        let before = blocked_signals();
        let log = || {
            record("subscriber");
            io::sink()
        };
        tracing_subscriber::fmt().with_writer(log).init();
        let login = |_: &str| {
            record("login");
            Ok::<_, io::Error>(Credentials::new("any").user("default"))
        };
        let client = patient().url(url).credentials(login).build().expect("a client");
        let pool = r2d2::Pool::builder().max_size(2).test_on_check_out(false);
        let pool = pool.connection_customizer(Box::new(Customizer));
        let pool = pool.build(redis::Client::open(url).expect("a URL")).expect("a pool");
        let pooled = patient().pool(pool).url(url).build().expect("a client");

        let _guard = client.lock("k").ttl(Duration::from_secs(3)).acquire().expect("a free lock");
        pooled.force_release("k").expect("a reply");
        wait_until("the log of the loss", || {
            MASKS.lock().expect("no panic").iter().any(|(code, _)| *code == "subscriber")
        });
        let expected = ["customizer", "login", "subscriber"].map(|code| (code, before.clone()));
        assert_eq!(*MASKS.lock().expect("no panic"), BTreeSet::from(expected));
        assert_eq!(blocked_signals(), before);
    });
}
