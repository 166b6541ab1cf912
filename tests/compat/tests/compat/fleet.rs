//! The last release and this tree on one server, each as a process of `src/main.rs`.

use std::{collections::BTreeMap, path::Path, process::Command, thread, time::Duration};

use tairlock_sync::{After, Error};
use tairlock_tests::{HANG_TIMEOUT, Server, deployment::Replicated};

use crate::{
    raw, redis,
    released::{self, output},
    tair,
};

const TURNS: usize = 25;

/// The program of one revision, at one server.
#[derive(Clone, Copy, Debug)]
struct Member<'a> {
    program: &'a Path,
    url: &'a str,
    /// The value of `TAIRLOCK_CONFIRM`.
    confirm: Option<&'a str>,
}

impl Member<'_> {
    #[track_caller]
    fn run(self, arguments: &[&str]) -> String {
        let mut command = Command::new(self.program);
        command.env_clear();
        if let Some(confirm) = self.confirm {
            command.envs([("TAIRLOCK_URL", self.url), ("TAIRLOCK_CONFIRM", confirm)]);
        }
        output(command.arg(self.url).args(arguments))
    }

    /// Returns the number that the result begins with, and the rest.
    #[track_caller]
    fn numbered(self, arguments: &[&str]) -> (u64, String) {
        let result = self.run(arguments);
        let (number, rest) = result.split_once(' ').unwrap_or((&result, ""));
        (number.parse().unwrap_or_else(|_| panic!("{arguments:?}: {result}")), rest.to_owned())
    }
}

#[test]
fn release_and_tree_share_a_server() {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../last-release");
    let released = released::build(&output(&mut Command::new(script)), "fleet-member");
    let tree = Path::new(env!("CARGO_BIN_EXE_fleet-member"));
    for server in [redis, tair].into_iter().map(|start| start()) {
        let url = server.url();
        let [old, new] =
            [&released, tree].map(|program| Member { program, url: &url, confirm: None });
        share(&server, old, new);
    }

    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let primary = servers.primary();
    let url = servers.primary().url();
    let new = Member { program: tree, url: &url, confirm: None };
    let plain = Member { program: &released, ..new };
    let stated = Member { confirm: Some("degrading:1:60s"), ..plain };
    for old in [plain, stated] {
        primary.flush();
        share(primary, old, new);
    }
    // All three at once, and a new client with the stated setting.
    let members = [plain, stated, new, Member { program: tree, ..stated }];
    contend("all", &members.map(|member| (member, "fenced")));
    assert_exclusive(primary, "all");
    let record: BTreeMap<String, String> = raw(primary, &["HGETALL", "tairlock:replicas"]);
    for field in ["needed", "needed:1:60"] {
        assert!(record[field].starts_with("1 "), "{record:?}");
    }
}

fn share(server: &Server, old: Member<'_>, new: Member<'_>) {
    for (first, second) in [(old, new), (new, old)] {
        values_pass(first, second);
        transfers_pass(first, second);
        once_records_pass(first, second);
        described_runs_pass(first, second);
        leases_pass(first, second);
        leaders_pass(first, second);
        requests_pass(first, second);
        server.flush();
    }
    expiries_pass(server, old);
    holders_exclude_each_other(server, old, new);
    contend("bank", &[old, new, old, new].map(|member| (member, "transfer")));
    for member in [old, new] {
        assert_eq!(member.run(&["balances", "bank"]), format!("-{0} {0}", 4 * TURNS));
    }
    contend("jobs", &[old, new, old, new].map(|member| (member, "once")));
    let runs: Vec<usize> = raw(server, &["LRANGE", "log:jobs", "0", "-1"]);
    assert_eq!(runs, Vec::from_iter(0..TURNS), "each job runs once");
    contend("counter", &[old, new, old, new].map(|member| (member, "counter")));
    assert_eq!([old, new].map(|it| it.numbered(&["count", "counter"]).0), [4 * TURNS as u64; 2]);
}

fn values_pass(first: Member<'_>, second: Member<'_>) {
    first.run(&["insert", "map", "a", "é\n"]);
    let (created, value) = second.numbered(&["read", "map"]);
    assert_eq!(value, r#"{"a": "é\n"}"#);
    second.run(&["insert", "map", "b", "2"]);
    let (updated, value) = first.numbered(&["read", "map"]);
    assert_eq!((updated, value.as_str()), (created + 1, r#"{"a": "é\n", "b": "2"}"#));
    assert_eq!(first.run(&["remove", "map", &created.to_string()]), "conflict");
    assert_eq!(first.run(&["remove", "map", &updated.to_string()]), "removed");
    assert_eq!(second.run(&["read", "map"]), "none");

    assert_eq!(first.run(&["set-fenced", "report", "first", "7"]), "set");
    assert_eq!(second.run(&["set-fenced", "report", "late", "6"]), "stale 7");
    assert_eq!(second.run(&["get-fenced", "report"]), "7 first");
}

/// The release reads and keeps what each choice of `after` has written.
fn expiries_pass(server: &Server, old: Member<'_>) {
    let hours = |count: u64| Duration::from_secs(count * 3_600);
    let client = tairlock_sync::Client::connect(server.url()).expect("a client");
    let map = client.versioned::<BTreeMap<String, String>>("window").default(BTreeMap::new());
    let choices = [
        After::Creation(hours(1)),
        After::Creation(hours(2)),
        After::Change(hours(3)),
        After::Access(hours(4)),
    ];
    for (after, expected) in choices.into_iter().zip([1, 1, 3, 4]) {
        let insert = |map: &mut BTreeMap<_, _>| Ok::<_, Error>(map.insert("a".into(), "1".into()));
        map.clone().expire(after).timeout(HANG_TIMEOUT).update(insert).expect("an update");
        assert_eq!(old.run(&["clear-and-keep", "window"]), "1");
        let left = map.read().expect("a read").and_then(|it| it.remaining).expect("an expiry");
        assert!((hours(expected - 1)..=hours(expected)).contains(&left), "{after:?}: {left:?}");
    }
}

fn transfers_pass(first: Member<'_>, second: Member<'_>) {
    first.run(&["transfer", "accounts", "30"]);
    assert_eq!(second.run(&["balances", "accounts"]), "-30 30");
    second.run(&["transfer", "accounts", "12"]);
    assert_eq!(first.run(&["balances", "accounts"]), "-42 42");
    assert_eq!(first.run(&["count", "{accounts}:to"]), "42");
}

fn once_records_pass(first: Member<'_>, second: Member<'_>) {
    assert_eq!(first.run(&["once", "done", "é 1"]), "é 1");
    assert_eq!(second.run(&["once", "done", "2"]), "é 1");
    assert_eq!(second.run(&["forget", "done"]), "true");
    assert_eq!(first.run(&["once", "done", "3"]), "3");

    assert_eq!(first.run(&["once", "failed", "fail"]), "failed");
    assert_eq!(second.run(&["once", "failed", "2"]), "2");

    first.run(&["once", "crashed", "crash"]);
    assert_eq!(second.run(&["once", "crashed", "2"]), "running");
    assert_eq!(second.run(&["force", "crashed"]), "true");
    assert_eq!(second.run(&["once", "crashed", "2"]), "unknown");
    assert_eq!(second.run(&["rerun", "crashed", "2"]), "2");
    assert_eq!(first.run(&["once", "crashed", "3"]), "2");
}

/// The name, the holder and the fingerprint of a run reach the other release, and outlast its reconciliation.
fn described_runs_pass(first: Member<'_>, second: Member<'_>) {
    // `printf '30 EUR' | sha256sum`
    const SHA256: &str = "37498d2e36653e67c935034c0ba30126377a8076601f21846701b20be7a41fbf";
    let charge = |member: Member<'_>, key, label, amount, result| {
        member.run(&["charge", key, label, amount, result])
    };
    let status = |member: Member<'_>, key| member.run(&["status", key]);
    let run = format!("shop::charge é|web 1%|{SHA256}");
    let crash = |key| {
        charge(first, key, "web 1%", "30 EUR", "crash");
        assert_eq!(status(second, key), format!("running {run}|-"));
        assert_eq!(second.run(&["force", key]), "true");
        assert_eq!(status(second, key), format!("unknown {run}|-"));
    };

    assert_eq!(charge(first, "paid", "web 1%", "30 EUR", "r1"), "r1");
    assert_eq!(status(second, "paid"), format!("done r1 {run}|-"));
    assert_eq!(charge(second, "paid", "web-2", "30 EUR", "r2"), "r1");
    assert_eq!(charge(second, "paid", "web-2", "31 EUR", "r2"), "mismatch");
    assert_eq!(second.run(&["forget-unknown", "paid"]), "false");

    crash("resolved");
    assert_eq!(second.run(&["resolve", "resolved", "ops=1", "r3"]), "true");
    assert_eq!(status(first, "resolved"), format!("done r3 {run}|ops=1"));
    assert_eq!(charge(first, "resolved", "web-2", "30 EUR", "r4"), "r3");
    assert_eq!(charge(first, "resolved", "web-2", "31 EUR", "r4"), "mismatch");

    crash("forgotten");
    assert_eq!(second.run(&["forget-unknown", "forgotten"]), "true");
    assert_eq!(charge(first, "forgotten", "web-2", "31 EUR", "r5"), "r5");
}

/// A lease of `first` excludes `second`, which then resumes and releases it. The next fence is higher.
fn leases_pass(first: Member<'_>, second: Member<'_>) {
    for (kind, rival) in [
        ("lock", "lock"),
        ("reader", "writer"),
        ("writer", "reader"),
        ("two-of-three", "two-of-three"),
    ] {
        let (fence, lease) = first.numbered(&["take", kind, kind]);
        assert_eq!(second.run(&["take", kind, rival]), "busy", "{kind}");
        assert_eq!(
            second.numbered(&["resume", kind, &lease]),
            (fence, "Released".into()),
            "{kind}"
        );
        assert!(second.numbered(&["take", kind, rival]).0 > fence, "{kind}");
    }
    // The third permit is left, and no fourth.
    assert_ne!(first.run(&["take", "two-of-three", "one-of-three"]), "busy");
    assert_eq!(second.run(&["take", "two-of-three", "one-of-three"]), "busy");
}

fn leaders_pass(first: Member<'_>, second: Member<'_>) {
    let (term, _) = first.numbered(&["lead", "election", "node@1/a"]);
    assert_eq!(second.numbered(&["leader", "election"]), (term, "node@1/a".into()));
    assert_eq!(second.run(&["force", "election"]), "true");
    assert!(second.numbered(&["lead", "election", "node@2/b"]).0 > term);
}

fn requests_pass(first: Member<'_>, second: Member<'_>) {
    for scope in [&[][..], &["acme"]] {
        let pay = |member: Member<'_>, body, payer| {
            member.run(&[&["pay", "pay:1", body, payer], scope].concat())
        };
        assert_eq!(pay(first, "10", "first"), "paid by first");
        assert_eq!(pay(second, "10", "second"), "paid by first");
        assert_eq!(pay(second, "11", "second"), "422");
    }
}

/// Lets each member take its turns at `key`, as the kind of caller that stands beside it, all at the same time.
fn contend(key: &str, members: &[(Member<'_>, &str)]) {
    let (turns, count) = (&TURNS.to_string(), &members.len().to_string());
    thread::scope(|scope| {
        for &(member, kind) in members {
            scope.spawn(move || assert_eq!(member.run(&["work", key, kind, turns, count]), "done"));
        }
    });
}

fn holders_exclude_each_other(server: &Server, old: Member<'_>, new: Member<'_>) {
    for (one, other) in [
        ("lock", "lock"),
        ("fenced", "fenced"),
        ("election", "election"),
        ("reader", "writer"),
        ("one-of-three", "two-of-three"),
    ] {
        let key = format!("contended-{one}");
        contend(&key, &[(old, one), (new, one), (old, other), (new, other)]);
        assert_exclusive(server, &key);
    }
}

/// Checks the log of four members that have taken their turns at `key`.
fn assert_exclusive(server: &Server, key: &str) {
    let log: Vec<String> = raw(server, &["LRANGE", &format!("log:{key}"), "0", "-1"]);
    assert_eq!(log.len(), 4 * TURNS * 2, "{key}");
    // In sixths of the lock.
    let mut inside = 0;
    let mut last_fence = 0;
    for (at, line) in log.iter().enumerate() {
        let [event, kind, fence] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let share = match kind {
            "reader" | "one-of-three" => 2,
            "two-of-three" => 4,
            _ => 6,
        };
        inside += if event == "enter" { share } else { -share };
        assert!(inside <= 6, "{key}: too many holders after {:?}", &log[..=at]);
        if event == "enter" && ["fenced", "election"].contains(&kind) {
            let fence: u64 = fence.parse().expect("a fence");
            assert!(fence > last_fence, "{key}: {fence} follows {last_fence}");
            last_fence = fence;
        }
    }
}
