//! [`Instance`]: one process of the wallet.

use std::{iter, net::SocketAddr};

use serde_json::json;
use tairlock_tests::program::Program;

use crate::http_client::{JSON, get, try_post};

pub(crate) struct Instance {
    pub(super) program: Program,
    pub(crate) addr: SocketAddr,
}

impl Instance {
    pub(crate) fn start(variables: &[(&str, &str)]) -> Self {
        let variables = [variables, &[("LISTEN", "127.0.0.1:0")]].concat();
        let program =
            Program::start_with(env!("CARGO_BIN_EXE_wallet"), &[], &variables).expect("a process");
        let addr = iter::from_fn(|| program.next_line())
            .inspect(|line| assert!(!line.contains("ignores variables"), "{line}"))
            .find_map(|line| line.split_once("listening on ")?.1.parse().ok());
        Self { program, addr: addr.expect("its address") }
    }

    /// Returns the counter behind the alert.
    pub(super) async fn overdue(&self) -> Option<u64> {
        self.metric("payments_overdue_total").await
    }

    pub(super) async fn metric(&self, series: &str) -> Option<u64> {
        let scrape = get(self.addr, "/metrics").await.body;
        scrape.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    /// Sends SIGTERM, and expects a clean exit. The page tells users to alert on any logged error.
    pub(crate) fn stop_without_alert(mut self) {
        self.program.terminate();
        let log = Vec::from_iter(iter::from_fn(|| self.program.next_line())).join("\n");
        assert!(!log.contains("ERROR") && self.program.exited_successfully(), "{log}");
    }
}

/// Pays `CENTS` into the wallet `ada`. Returns the status, or `None` without a response.
pub(super) async fn top_up(addr: SocketAddr, id: u32) -> Option<u16> {
    let id = id.to_string();
    let terms = json!({ "user": "ada", "id": id, "wallet": "ada", "cents": CENTS, "card": "visa" });
    try_post(addr, "/topups", &[JSON], &terms.to_string()).await.ok().map(|it| it.status)
}

pub(super) const CENTS: u32 = 500;
