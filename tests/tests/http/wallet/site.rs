//! [`Site`]: the tutorial's sentinels, and a provider whose own server no failover touches.

use std::{collections::BTreeSet, fs, time::Duration};

use redis::{Commands as _, cmd};
use tairlock_tests::{
    Proxy, Server, deployment::Sentinels, proxy::Fault, real_time::wait_until, server::Builder,
};
use tokio::task::JoinHandle;

use super::instance::{CENTS, Instance, top_up};
use crate::{http_client::get, start_server, with_timeout};

pub(super) const PASSWORD: &str = "change-me";

pub(super) struct Site {
    pub(super) sentinels: Sentinels,
    bank: Server,
    to_bank: Proxy,
}

impl Site {
    pub(super) fn start(server: impl Fn() -> Builder) -> Self {
        let bank = start_server();
        let to_bank = Proxy::start(bank.addr()).expect("a proxy");
        Self { sentinels: Sentinels::of_the_tutorial(server).expect("sentinels"), bank, to_bank }
    }

    pub(super) fn primary(&self) -> &Server {
        &self.sentinels.servers()[self.sentinels.primary().expect("a primary")]
    }

    pub(super) fn instance(&self) -> Instance {
        let hosts = self.sentinels.sentinels().iter().map(|server| server.addr().to_string());
        let url =
            format!("redis-sentinel://:{PASSWORD}@{}/0#main", Vec::from_iter(hosts).join(","));
        let bank = self.to_bank.url();
        let file = self.bank.config_file().with_file_name("password");
        if !file.exists() {
            fs::write(&file, PASSWORD).expect("a file");
        }
        Instance::start(&[
            ("TAIRLOCK_URL", &*url),
            ("TAIRLOCK_SENTINEL_PASSWORD_FILE", file.to_str().expect("text")),
            ("BANK_URL", &bank),
        ])
    }

    pub(super) fn charged(&self) -> BTreeSet<u32> {
        ids(&self.bank, "bank:*", ":")
    }

    pub(super) fn credited(&self) -> BTreeSet<u32> {
        ids(self.primary(), "{ada}:credited:*", "%3A")
    }

    /// Completes payment 0, and begins payment 1, whose charge then waits for `resume_bank`.
    pub(super) async fn begin_slow_payment(&self, instance: &Instance) -> JoinHandle<Option<u16>> {
        with_timeout(async { while top_up(instance.addr, 0).await != Some(200) {} }).await;
        cmd("CLIENT").arg(("PAUSE", 600_000, "WRITE")).exec(&mut self.bank.cli()).expect("PAUSE");
        let payment = tokio::spawn(top_up(instance.addr, 1));
        wait_until("the provider has the charge", || {
            let clients = cmd("INFO").arg("clients").query::<String>(&mut self.bank.cli());
            !clients.expect("INFO").contains("\nblocked_clients:0")
        });
        payment
    }

    /// Completes payment 0, and lets the provider charge payment 1 without a reply.
    pub(super) async fn begin_unanswered_payment(
        &self,
        instance: &Instance,
    ) -> JoinHandle<Option<u16>> {
        with_timeout(async { while top_up(instance.addr, 0).await != Some(200) {} }).await;
        // The provider first reads whether it knows the key.
        self.to_bank.once("EVALSHA", Fault::Delay(Duration::ZERO));
        self.to_bank.once("EVALSHA", Fault::Swallow);
        let payment = tokio::spawn(top_up(instance.addr, 1));
        wait_until("the card is charged", || self.charged().contains(&1));
        payment
    }

    pub(super) fn resume_bank(&self) {
        cmd("CLIENT").arg("UNPAUSE").exec(&mut self.bank.cli()).expect("UNPAUSE");
    }

    /// Checks that the sweep of a new instance finishes payment 1, before its customer returns.
    pub(super) async fn assert_sweep_credits(&self) {
        self.resume_bank();
        wait_until("the payment's lock is free", || {
            self.primary().cli().exists("topup:ada:1") == Ok(false)
        });
        assert_eq!(self.credited(), [0].into());
        // This skips the five minutes of `min_hold`.
        self.primary().cli().del::<_, ()>("sweep:topups").expect("DEL");
        let instance = self.instance();
        wait_until("the sweep credits the payment", || self.credited().contains(&1));
        assert_eq!(top_up(instance.addr, 1).await, Some(200));
        self.assert_paid_once(&instance, 2).await;
        instance.stop_without_alert();
    }

    /// Checks that exactly the first `count` payments are charged and credited, each once.
    pub(super) async fn assert_paid_once(&self, instance: &Instance, count: u32) {
        assert_eq!(self.charged(), (0..count).collect());
        let lost = &self.charged() - &self.credited();
        assert!(lost.is_empty(), "{} of {count} payments are lost: {lost:?}", lost.len());
        assert_eq!(get(instance.addr, "/wallets/ada").await.body, (count * CENTS).to_string());
        assert_eq!(instance.overdue().await, Some(0));
    }
}

/// Returns the ids with which the matching keys end. No id may have two keys.
fn ids(server: &Server, pattern: &str, separator: &str) -> BTreeSet<u32> {
    let keys: Vec<String> = server.cli().keys(pattern).expect("KEYS");
    let ids = keys.iter().filter_map(|key| key.rsplit_once(separator)?.1.parse().ok());
    let ids = BTreeSet::from_iter(ids);
    assert_eq!(ids.len(), keys.len(), "{keys:?}");
    ids
}
