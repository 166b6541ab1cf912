//! What a logger of the crate `log` receives. actix turns on that feature of `tracing`.

use std::{env, process::Command, sync::Mutex};

use tairlock::{LossReason, testing::TestStore};
use tairlock_tests::real_time::wait_until;
use tracing::log::{self, LevelFilter, Log, Metadata, Record};

struct Lines(Mutex<Vec<String>>);

impl Log for Lines {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        self.0.lock().expect("no panic").push(record.args().to_string());
    }

    fn flush(&self) {}
}

#[tokio::test]
async fn free_lock_logs_nothing_and_a_loss_warns() {
    const IS_ALONE: &str = "LOG_TEST_IS_ALONE";
    static LINES: Lines = Lines(Mutex::new(Vec::new()));
    // The other tests install a subscriber, so this one needs a process of its own.
    if env::var_os(IS_ALONE).is_none() {
        let mut child = Command::new(env::current_exe().expect("a path"));
        let output = child.arg("log_crate::").env(IS_ALONE, "1").output().expect("a process");
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
        return;
    }
    log::set_logger(&LINES).expect("the first logger");
    log::set_max_level(LevelFilter::Info);
    let lines = || LINES.0.lock().expect("no panic").join("\n");

    let store = TestStore::new();
    let guard = store.client().lock("free").acquire().await.expect("a free lock");
    assert!(guard.release().await.expect("a reply").was_held());
    let blocking = tairlock_sync::testing::TestStore::new();
    drop(blocking.client().lock("free").acquire().expect("a free lock"));
    assert_eq!(lines(), "");

    let guard = store.client().lock("lost").acquire().await.expect("a free lock");
    store.lose("lost", LossReason::KeyMissing);
    _ = guard.release().await;
    wait_until("the loss is logged", || lines().contains("lease lost"));
}
