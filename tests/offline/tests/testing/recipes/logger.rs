//! The logger of `docs/tutorial/running.md`.
//!
//! `fmt::init()` hid every warning if `RUST_LOG` named only the service. With the feature
//! `env-filter`, which any dependency can enable, it also did so without that variable.

use std::{env, process::Command};

use tairlock::{LossReason, testing::TestStore};

use crate::secs;

const PAGE: &str = include_str!("../../../../../docs/tutorial/running.md");
const IS_SERVICE: &str = "LOGGER_IS_SERVICE";

async fn lose_a_lock() {
    tracing_subscriber::fmt().init(); // tairlock logs through `tracing`.
    let store = TestStore::new();
    let _guard = store.run(store.client().lock("lock:job").acquire()).await.unwrap();
    store.lose("lock:job", LossReason::Unreachable);
    store.advance(secs(1)).await;
}

/// A process has only one logger, so the test runs itself again.
#[tokio::test]
async fn lost_lock_is_logged_whatever_rust_log_says() {
    if env::var_os(IS_SERVICE).is_some() {
        return lose_a_lock().await;
    }
    let test = "recipes::logger::lost_lock_is_logged_whatever_rust_log_says";
    for filter in [None, Some("shop=debug")] {
        let mut service = Command::new(env::current_exe().unwrap());
        service.args(["--exact", test, "--nocapture"]).env(IS_SERVICE, "1");
        service.env_remove("RUST_LOG").envs(filter.map(|filter| ("RUST_LOG", filter)));
        let log = String::from_utf8(service.output().unwrap().stdout).unwrap();
        let has_warning = log.lines().any(|it| it.contains("WARN") && it.contains("lock:job"));
        assert!(has_warning, "{filter:?}: {log}");
    }
    // `cargo tidy` compares only excerpts, and the page has a whole program.
    let line = PAGE.lines().find(|line| line.contains("tracing_subscriber")).unwrap();
    assert!(include_str!("logger.rs").contains(line), "the page has another logger: {line}");
}
