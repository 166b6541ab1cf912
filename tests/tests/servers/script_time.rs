//! Servers whose scripts may not call `TIME`.

use std::{fs, path::Path, thread};

use tairlock::{BackendErrorKind, Error, Key, ReleaseOutcome, Token};
use tairlock_core::{
    FenceRetention, Permits, Ttl,
    doctor::Severity,
    op::{EnterMode, Op, QueueEntry, Renewal},
};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    driver::{BlockingDriver, Driver, ElectionOptions, LockOptions, Part, ValueOptions},
    exchange::send,
    hosted::Hosted,
    proxy::Profile,
    targets::tair,
};

use crate::{for_each_driver, patient_client_at, refusal, take};

for_each_driver!(plain_locks_work_and_other_calls_name_time);

fn assert_names_time(error: &Error) {
    let cause = error.backend_error().expect("an error of the server");
    assert_eq!(
        (cause.kind(), cause.is_ambiguous()),
        (BackendErrorKind::Unsupported, false),
        "{error}"
    );
    assert!(error.to_string().contains("may call TIME"), "{error}");
}

fn plain_locks_work_and_other_calls_name_time(driver: &dyn Driver) {
    for is_proxy in [false, true] {
        let hosted = Hosted::start(Server::redis7(), Profile::NoTime);
        if is_proxy {
            hosted.proxy().deny("CLIENT ID");
        }
        let clients = [(); 2].map(|()| patient_client_at(driver, hosted.url()));
        let lock = LockOptions { wait: HANG_TIMEOUT, ..LockOptions::new("k").ttl(600_000) };
        let (guard, client) = (take(&*clients[0], &lock), &*clients[1]);
        hosted.proxy().clear();
        thread::scope(|scope| {
            let waiter = scope.spawn(|| take(client, &lock).release());
            assert!(hosted.proxy().wait_for("EVAL", 1, HANG_TIMEOUT), "it asks for a place");
            for released in [guard.release(), waiter.join().expect("no panic")] {
                assert_eq!(released.expect("a release"), ReleaseOutcome::Released);
            }
        });

        assert_names_time(&refusal(client, &LockOptions::new("f").fenced()));
        assert_names_time(&refusal(client, &LockOptions::new("r").part(Part::Read)));
        assert_names_time(&client.campaign(&ElectionOptions::new("e")).err().expect("no term"));
        assert_names_time(
            &client.value(&ValueOptions::new("v")).create(b"0").expect_err("no value"),
        );

        // Only behind a proxy does a release begin with the queue's script.
        let health = client.check_health(HANG_TIMEOUT).inspect_err(assert_names_time);
        assert_eq!(health.is_err(), is_proxy);
        let report = client.doctor().expect("a report");
        let mut findings = report.about("features").chain(report.about("locks"));
        assert!(
            findings.any(|it| it.severity >= Severity::Warning && it.remedy.contains("TIME")),
            "{report:?}"
        );
    }
}

/// The refusal of `TIME` counts as "not executed", and a server undoes nothing when a script fails.
#[test]
fn time_precedes_every_write() {
    for server in [Server::redis7(), tair(Server::redis7())] {
        let server = server.start().expect("a server");
        let (client, mut cli) = (patient_client_at(&BlockingDriver, server.url()), server.cli());
        let values = ["{t}changed", "{t}removed", "{t}new"].map(ValueOptions::new);
        for options in &values[..2] {
            client.value(options).create(b"0").expect("a new value");
        }
        let (setup, refused) = operations_on_locks();
        for op in setup {
            send(&mut cli, &op).expect("a grant or a place");
        }
        redis::cmd("ACL").arg(&["SETUSER", "default", "-time"]).exec(&mut cli).expect("ACL");
        let count = |section: &str, field: &str| {
            let info: String =
                redis::cmd("INFO").arg(section).query(&mut server.cli()).expect("INFO");
            info.lines().find(|line| line.starts_with(field)).map(str::to_owned)
        };
        let writes = || count("persistence", "rdb_changes_since_last_save").expect("a count");
        let before = writes();
        let assert_no_write = |what: &str, call: &mut dyn FnMut()| {
            let calls = count("commandstats", "cmdstat_time:");
            call();
            assert_ne!(count("commandstats", "cmdstat_time:"), calls, "{what} calls TIME");
            assert_eq!(writes(), before, "{what}");
        };
        for op in refused {
            assert_no_write(&format!("{op:?}"), &mut || _ = send(&mut cli, &op));
        }
        assert_no_write("create", &mut || _ = client.value(&values[2]).create(b"0"));
        assert_no_write("overwrite", &mut || _ = client.value(&values[2]).overwrite(b"0"));
        assert_no_write("several values", &mut || {
            _ = client.update_values(&values, None, &mut |copies| {
                (copies[0], copies[1], copies[2]) = (Some(vec![1]), None, Some(vec![1]));
                Ok(())
            });
        });
    }
}

/// Returns the operations that give two locks a holder and a waiter, and those that then need the time.
fn operations_on_locks() -> (Vec<Op>, Vec<Op>) {
    let (ttl, retention) = (Ttl::new(HANG_TIMEOUT * 5).expect("a TTL"), FenceRetention::DEFAULT);
    let (mut setup, mut refused) = (Vec::new(), Vec::new());
    for (name, permits) in [("plain", None), ("permits", Some(Permits::WRITE))] {
        let key = || Key::new(name).expect("a key");
        let token = |name: &str| Token::from_bytes(name).for_permits(permits);
        let enter = |name, fence| {
            let entry = QueueEntry::without_queue(&key(), &token(name), ttl, fence);
            Op::Enter(QueueEntry { mode: EnterMode::Join(None), ..entry })
        };
        setup.extend([enter("holder", None), enter("waiter", None)]);
        refused.extend([
            enter("holder", Some(retention)),
            enter("another", None),
            Op::Leave { key: key(), token: token("waiter"), retain: None },
            Op::AcquireFenced {
                key: Key::new("free").expect("a key"),
                token: token("another"),
                ttl,
                retention,
            },
        ]);
        if permits.is_some() {
            refused.extend([
                Op::RenewBatch(vec![Renewal {
                    key: key(),
                    token: token("holder"),
                    ttl,
                    lease: None,
                }]),
                Op::Resume { key: key(), detached: token("holder"), token: token("another"), ttl },
                Op::Release { key: key(), token: token("holder") },
                Op::Resize { key: key(), permits: 2 },
                Op::ForceRelease(key()),
            ]);
        }
    }
    (setup, refused)
}

#[test]
fn no_further_script_depends_on_time() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tairlock-core/src/dialect/lua");
    let calls = fs::read_dir(folder).expect("the scripts").map(|file| {
        let text = fs::read_to_string(file.expect("a file").path()).expect("a script");
        text.matches("redis.call('TIME')").count()
    });
    assert_eq!(calls.sum::<usize>(), 9, "give a new call its case in `time_precedes_every_write`");
}
