//! The page on Tair, followed on a stand-in for each kind of instance.

use std::time::Duration;

use tairlock::{BackendErrorKind, Confirm, Error, doctor::Severity};
use tairlock_core::driver::redis::deployment::parse_confirm;
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    tair_instance::{Architecture, TairInstance},
    targets::tair,
};
use tairlock_tidy::tables::tables;

use crate::{for_either_driver, kind, push, take};

for_either_driver!(
    doctor_agrees_with_the_page,
    doctor_gives_one_true_finding_behind_the_proxy,
    failover_loses_no_confirmed_call,
    locks_resume_when_a_new_replica_is_built,
);

const PAGE: &str = include_str!("../../../docs/guide/tair.md");

/// Each stand-in, with its row in the page's tables.
const INSTANCES: [(Architecture, &str); 4] = [
    (Architecture::Standard, "standard"),
    (Architecture::Direct, "direct mode"),
    (Architecture::Proxy, "proxy"),
    (Architecture::OldProxy, "proxy"),
];

/// Returns the cell of the page's table that has this `column`.
fn cell(instance: &str, column: &str) -> &'static str {
    let found = tables(PAGE).into_iter().find_map(|table| {
        let at = table.head.iter().position(|title| title.trim_matches('`') == column)?;
        Some(table.rows.iter().find(|row| row[0].contains(instance))?[at])
    });
    found.unwrap_or_else(|| panic!("the page has no cell for {instance} and {column}"))
}

/// Returns a client with this value of `TAIRLOCK_CONFIRM`, which may be `unset`.
pub(crate) fn confirming(driver: &dyn Driver, url: String, setting: &str) -> Box<dyn TestClient> {
    let confirm = (setting != "unset").then(|| parse_confirm(setting).expect(setting));
    driver.connect(&Config { confirm, ..Config::patient(url) }).expect("a client")
}

fn doctor_agrees_with_the_page(driver: &dyn Driver) {
    for (architecture, row) in INSTANCES {
        let instance = TairInstance::start(architecture, 1);
        let can_confirm = cell(row, "Can confirm") == "yes";
        let report = confirming(driver, instance.url(), "unset").doctor().unwrap();
        let finding = match can_confirm {
            true => "the remembered number of replicas is 1, and",
            false => "no client can prevent that",
        };
        assert!(report.is_sound(), "{architecture:?}: {report}");
        assert!(report.to_string().contains(finding), "{architecture:?}: {report}");
        for setting in ["1", "degrading:1:60s"] {
            let report = confirming(driver, instance.url(), setting).doctor().unwrap();
            let worst = if can_confirm { Severity::Notice } else { Severity::Critical };
            assert_eq!(report.worst(), Some(worst), "{architecture:?} with {setting}: {report}");
        }
    }
}

fn doctor_gives_one_true_finding_behind_the_proxy(driver: &dyn Driver) {
    for (architecture, cause) in
        [(Architecture::Proxy, "a proxy answers WAIT by itself"), (Architecture::OldProxy, "WAIT")]
    {
        let instance = TairInstance::start(architecture, 1);
        for setting in ["1", "degrading:1:60s"] {
            let report = confirming(driver, instance.url(), setting).doctor().unwrap();
            let serious: Vec<_> =
                report.findings.iter().filter(|it| it.severity > Severity::Notice).collect();
            assert!(matches!(serious[..], [it] if it.reason.contains(cause)), "{report}");
            assert!(!report.to_string().contains("cluster"), "{report}");
        }
    }
}

/// Defines a function under each attribute, and a test that calls them.
macro_rules! attributes {
    ($name:ident, $crate_:ident, $test:meta, $($async_:ident)?, $($await_:tt)*) => {
        mod $name {
            use $crate_::{Client, distributed_lock, optimistic_retry, run_once};

            use super::{
                BackendErrorKind, Confirm, Error, HANG_TIMEOUT, INSTANCES, TairInstance, cell, kind,
            };

            #[distributed_lock(key = "lock:order:{id}", using = client, wait = "140s")]
            $($async_)? fn edit_order(client: &Client, id: u64) -> Result<bool, Error> {
                Ok(client.inspect(format!("lock:order:{id}"))$($await_)*?.is_some())
            }

            #[optimistic_retry(key = "balance:{id}", using = client, default = 0, timeout = "90s")]
            $($async_)? fn credit(client: &Client, #[value] cents: &mut u64, id: u64) -> Result<u64, Error> {
                *cents += 5;
                Ok(*cents)
            }

            #[run_once(
                key = "label:{id}",
                keep = "24h",
                on_error = retry,
                using = client,
                wait = "140s"
            )]
            $($async_)? fn print_label(client: Client, id: u64, call: u64) -> Result<u64, Error> {
                Ok(call)
            }

            #[$test]
            $($async_)? fn attributes_work_and_confirm_only_where_the_page_says() {
                for (architecture, row) in INSTANCES {
                    let instance = TairInstance::start(architecture, 1);
                    let builder = || {
                        let builder = Client::builder().url(instance.url());
                        builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT)
                    };
                    if cell(row, "Can confirm") != "yes" {
                        let stated = builder().confirm(Confirm::replicas(1));
                        let client = stated.build()$($await_)*.unwrap();
                        let refusals = [
                            kind(edit_order(&client, 0)$($await_)*),
                            kind(credit(&client, 0)$($await_)*),
                            kind(print_label(client.clone(), 0, 0)$($await_)*),
                        ];
                        assert_eq!(refusals, [BackendErrorKind::Unsupported; 3]);
                    }
                    let client = builder().build()$($await_)*.unwrap();
                    for (id, call) in (0..4).flat_map(|id| [(id, 1), (id, 2)]) {
                        assert!(edit_order(&client, id)$($await_)*.unwrap());
                        assert_eq!(credit(&client, id)$($await_)*.unwrap(), 5 * call);
                        assert_eq!(print_label(client.clone(), id, call)$($await_)*.unwrap(), 1);
                    }
                }
            }
        }
    };
}
attributes!(in_async_code, tairlock, ::tokio::test, async, .await);
attributes!(in_blocking_code, tairlock_sync, test, ,);

/// Makes a call of each kind before the replicas are cut off, and again afterwards. Returns how
/// many have succeeded, and how many of those a failover then loses.
fn served_and_lost(driver: &dyn Driver, architecture: Architecture, confirm: &str) -> (u8, u8) {
    let instance = TairInstance::start(architecture, 1);
    let client = confirming(driver, instance.url(), confirm);
    // Both rounds use the same shards, because nobody misses a hidden replica that was never seen.
    let calls = |name: &str, wait: Duration| {
        let lock =
            LockOptions { wait, ..LockOptions::new(format!("{{lock}}:{name}")).ttl(600_000) };
        let value =
            ValueOptions { timeout: wait, ..ValueOptions::new(format!("{{value}}:{name}")) };
        let run = OnceOptions { wait, ..OnceOptions::new(format!("{{run}}:{name}")) };
        (
            client.acquire(&lock).map(|guard| (guard, lock)),
            client.value(&value).update_or(b"", &mut push).map(|()| value),
            client.once(&run, &mut |_| Ok(b"first".into())).map(|_| run),
        )
    };
    let before = calls("before", HANG_TIMEOUT);
    for shard in &instance.shards {
        shard.servers.await_sync().expect("in sync");
        shard.servers.link(0).cut();
    }
    let goes_on = confirm == "none" || architecture == Architecture::Proxy;
    let after = calls("after", if goes_on { HANG_TIMEOUT } else { Duration::from_secs(1) });
    instance.fail_over();

    let other = confirming(driver, instance.url(), "none");
    let mut are_lost = Vec::new();
    for (lock, value, run) in [before, after] {
        are_lost.extend(lock.map(|(_guard, it)| other.try_acquire(&it).unwrap().is_some()));
        are_lost.extend(value.map(|it| other.value(&it).read().unwrap().is_none()));
        let rerun = |it| other.once(&it, &mut |_| Ok(b"second".into())).unwrap();
        are_lost.extend(run.map(|it| rerun(it).unwrap() == b"second"));
    }
    are_lost.iter().fold((0, 0), |(served, lost), it| (served + 1, lost + u8::from(*it)))
}

fn failover_loses_no_confirmed_call(driver: &dyn Driver) {
    for (architecture, confirm, expected) in [
        (Architecture::Standard, "none", (6, 3)),
        (Architecture::Standard, "unset", (3, 0)),
        (Architecture::Standard, "1", (3, 0)),
        (Architecture::Direct, "none", (6, 3)),
        (Architecture::Direct, "unset", (3, 0)),
        (Architecture::Direct, "1", (3, 0)),
        (Architecture::Direct, "degrading:1", (3, 0)),
        (Architecture::Proxy, "unset", (6, 3)),
        (Architecture::Proxy, "1", (0, 0)),
    ] {
        let found = served_and_lost(driver, architecture, confirm);
        assert_eq!(found, expected, "{architecture:?} with {confirm}");
    }
}

fn locks_resume_when_a_new_replica_is_built(driver: &dyn Driver) {
    let instance = TairInstance::start(Architecture::Standard, 1);
    let client = confirming(driver, instance.url(), "unset");
    let held = take(&*client, &LockOptions::new("held").ttl(130_000).wait(140_000));
    instance.fail_over();
    let stopped = client.acquire(&LockOptions::new("k").wait(3_000)).map(drop);
    assert!(matches!(stopped, Err(Error::NotReplicated { .. })), "{stopped:?}");

    let promoted = instance.shards[0].servers.replica(0);
    let _replica = tair(Server::redis7()).replica_of(promoted).start().expect("a server");
    take(&*client, &LockOptions::new("k").wait(140_000));
    assert!(held.lease().is_held());
}
