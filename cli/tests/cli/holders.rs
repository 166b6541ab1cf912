//! Every kind of lock as an operator sees it, and the release of exactly one holder.

use std::{ffi::OsStr, os::unix::ffi::OsStrExt as _, process::Command};

use serde_json::{Value, json};
use tairlock_tests::{Proxy, server::Server, test_server::Endpoint};

use crate::fixtures::{Cli, TAIRLOCK, patient, server};

/// Returns the lines of `text` without the times of waiting.
fn lines(text: &str) -> Vec<&str> {
    text.lines().map(|line| line.split(" has waited").next().unwrap_or(line)).collect()
}

/// Returns these fields of each object in `list`.
fn fields(list: &Value, names: [&str; 2]) -> Value {
    let objects = list.as_array().expect("a list").iter();
    objects.map(|object| json!(names.map(|name| &object[name]))).collect()
}

fn inspect(cli: &Cli, key: &str) -> Value {
    cli.output(&["inspect", key, "--json"]).json().remove(0)
}

#[test]
fn operator_finds_who_blocks_whom_and_frees_exactly_that_holder() {
    let (_server, cli) = server();
    let mut stuck = cli.hold(&["order:2", "--label", "stuck"]);
    let _billing = cli.hold(&["order:1", "--label", "billing"]);
    let mut upload = cli.hold(&["uploads", "--permits", "3", "--take", "2", "--label", "big"]);
    let _small = cli.hold(&["uploads", "--permits", "3", "--label", "small"]);
    let billing = cli.queue(&["order:2", "--label", "billing"]);
    let _refunds = cli.queue(&["order:1", "--label", "refunds"]);
    let photos = cli.queue(&["uploads", "--permits", "3", "--take", "2", "--label", "photos"]);

    let chains = cli.output(&["ls", "--chains"]);
    let expected = [
        "order:2 is held by stuck",
        "  billing",
        "    order:1 is held by billing",
        "      refunds",
        "uploads is held by big (2 permits), small (1 permit)",
        "  photos (2 permits)",
    ];
    assert_eq!(lines(&chains.stdout), expected, "{chains:?}");
    let listed = json!(cli.output(&["ls", "--json"]).json());
    let kinds = json!([["order:1", "lock"], ["order:2", "lock"], ["uploads", "semaphore"]]);
    assert_eq!(fields(&listed, ["key", "kind"]), kinds);
    let uploads = &listed[2];
    assert_eq!(
        json!([uploads["permits"], uploads["permits_in_use"], uploads["waiters"]]),
        json!([3, 3, 1])
    );
    assert_eq!(
        fields(&uploads["holders"], ["label", "permits"]),
        json!([["big", 2], ["small", 1]])
    );
    assert_eq!(fields(&uploads["queue"], ["label", "permits"]), json!([["photos", 2]]));
    assert!(listed[1]["queue"][0]["waited_ms"].as_u64() > Some(0), "{listed}");
    let line = cli.start(&["watch", "uploads", "--timeout", "30s"]).line();
    assert!(line.contains("small (1 permit), 3 of 3 in use, 1 waiting: photos"), "{line}");

    let release =
        |key, holder| cli.output(&["release", "--force", "-y", key, "--holder", holder]).stdout;
    assert_eq!(release("order:2", "stuck"), "order:2: released, was held by stuck\n");
    assert_eq!((billing.line(), stuck.exit_code()), ("ready".to_owned(), Some(123)));
    let again = release("order:2", "stuck");
    assert_eq!(again, "order:2: nothing was released: that is none of its holders, billing\n");
    let id = uploads["holders"][0]["id"].as_str().expect("an ID");
    assert_eq!(release("uploads", id), "uploads: released, was held by big (2 permits)\n");
    assert_eq!((photos.line(), upload.exit_code()), ("ready".to_owned(), Some(123)));
    let holders = fields(&inspect(&cli, "uploads")["holders"], ["label", "permits"]);
    assert_eq!(holders, json!([["small", 1], ["photos", 2]]));
}

#[test]
fn cycle_of_waiters_is_named() {
    let (_server, cli) = server();
    assert_eq!(cli.output(&["ls", "--chains"]).stdout, "nobody waits\n");
    let pairs = [["b", "x"], ["c", "y"], ["a", "z"]];
    let _holders = pairs.map(|[key, label]| cli.hold(&[key, "--label", label]));
    let pairs = [["b", "y"], ["c", "x"], ["c", "z"], ["a", "w"]];
    let _waiters = pairs.map(|[key, label]| cli.queue(&[key, "--label", label]));
    let expected = [
        "b is held by x",
        "  y",
        "    c is held by y",
        "      x",
        "        b is held by x: a cycle of clients, harmless unless the tasks that hold are those that wait",
        "      z",
        "        a is held by z",
        "          w",
    ];
    assert_eq!(lines(&cli.output(&["ls", "--chains"]).stdout), expected);
}

/// `inspect` showed one of three readers, `watch` took turns between them, and `release` named one and removed all.
#[test]
fn every_reader_is_shown_and_named_at_its_release() {
    let (_server, cli) = server();
    let _readers = ["a", "b", "b"].map(|it| cli.hold(&["prices", "--read", "--label", it]));
    let watch = cli.start(&["watch", "prices", "--interval", "20ms"]);
    let readers = "a (reader), b (reader), b (reader)";
    assert!(watch.line().ends_with(&format!(" prices: held by {readers}, 0 waiting")));
    let writer = cli.queue(&["prices", "--write", "--label", "w"]);
    let line = watch.line();
    assert!(line.contains(&format!("{readers}, 1 waiting: w (writer) for ")), "{line}");
    let table = cli.output(&["inspect", "prices"]).stdout;
    assert_eq!(table.lines().filter(|row| row.ends_with("  reader")).count(), 3, "{table}");
    assert_eq!(lines(&table).last(), Some(&"  1. w (writer)"));

    let unclear = cli.output(&["release", "--force", "-y", "prices", "--holder", "b"]);
    assert!(unclear.code == Some(125) && unclear.stderr.contains("these IDs"), "{unclear:?}");
    let released = cli.output(&["release", "--force", "-y", "prices"]);
    assert_eq!(released.stdout, format!("prices: released, was held by {readers}\n"));
    assert_eq!(writer.line(), "ready");
}

#[test]
fn leader_is_shown_with_its_payload_and_a_client_without_a_label_as_such() {
    let (server, cli) = server();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _held = runtime.block_on(async {
        let client = patient(&server).label(None).build().await.expect("a client");
        let leading = client.election("scheduler").payload("10.0.0.7:80").campaign().await;
        (leading.expect("no rival"), client.lock("job").acquire().await.expect("it is free"))
    });
    let released = cli.output(&["release", "-fy", "job"]).stdout;
    assert_eq!(released, "job: released, was held by a client without a label\n");
    let leader = inspect(&cli, "scheduler");
    assert_eq!(json!([leader["kind"], leader["holder"]]), json!(["leader", "payload=10.0.0.7:80"]));
    assert_eq!(fields(&leader["holders"], ["label", "payload"]), json!([[null, "10.0.0.7:80"]]));
    let released =
        cli.output(&["release", "--force", "-y", "scheduler", "--holder", "10.0.0.7:80"]);
    assert_eq!(released.stdout, "scheduler: released, was held by payload=10.0.0.7:80\n");
}

#[test]
fn key_that_ls_printed_names_the_same_lock() {
    let (_server, cli) = server();
    // With its escapes, this one is wider than a formatter can pad.
    let long = [0xff; 20_000];
    let keys: [&[u8]; 6] =
        [b" a", b"bin\xff\xfe", b"dir\\new", b"dir\\new\x1b", "z\u{200b}".as_bytes(), &long];
    for key in keys.iter().rev() {
        let mut run = Command::new(TAIRLOCK);
        run.arg("run").arg(OsStr::from_bytes(key)).args(["--min-hold", "10m", "true"]);
        assert_eq!(cli.output_of(&mut run).code, Some(0));
    }
    let table = cli.output(&["ls"]).stdout;
    let printed: Vec<_> = table.lines().skip(1).filter_map(|row| row.split(' ').next()).collect();
    assert_eq!(
        printed[..5],
        [r"\u{20}a", r"bin\xff\xfe", r"dir\new", r"dir\\new\u{1b}", r"z\u{200b}"]
    );
    for (key, record) in printed.iter().zip(cli.output(&["ls", "--json"]).json()).take(5) {
        let id = &record["holders"][0]["id"];
        assert_eq!(inspect(&cli, key)["holders"][0]["id"], *id, "{key}");
        assert_eq!(inspect(&cli, record["key"].as_str().expect("a key"))["holders"][0]["id"], *id);
        let released = cli.output(&["release", "--force", "-y", key]).stdout;
        assert!(released.starts_with(&format!("{key}: released")), "{released}");
    }
    let pattern = cli.output(&["release", "--force", "-y", "dir*"]);
    assert!(pattern.stderr.contains("no patterns"), "{pattern:?}");
}

#[test]
fn part_of_a_label_releases_nobody_and_gets_a_hint() {
    let (_server, cli) = server();
    let _holder = cli.hold(&["job", "--label", "vm:6144"]);
    let released = cli.output(&["release", "-fy", "job", "--holder", "6144"]);
    assert!(released.stderr.contains("did you mean \"vm:6144\"?"), "{released:?}");
    assert_eq!((released.code, &inspect(&cli, "job")["held"]), (Some(0), &json!(true)));
}

#[test]
fn named_holder_releases_nobody_if_the_holders_cannot_be_read() {
    let server = Server::redis7().user("ops on >example ~* &* +@all -@scripting -pttl");
    let server = server.start().expect("a server");
    let cli = Cli::new(&server.url());
    let _holder = cli.hold(&["job", "--label", "web-1"]);
    let operator = Cli::new(&format!("redis://ops:example@{}", server.addr()));
    let refused = operator.output(&["release", "-fy", "job", "--holder", "web-2"]);
    assert!(refused.code == Some(125) && refused.stderr.contains("NOPERM"), "{refused:?}");
    assert_eq!(inspect(&cli, "job")["held"], true);
}

/// It listed no lock, and exited with 0.
#[test]
fn list_names_a_denied_command_and_passes_over_denied_keys() {
    let server =
        Server::redis7().user("ops on >example ~job* ~{*}:tairlock:* ~tairlock:* +@all -getrange");
    let server = server.start().expect("a server");
    let cli = Cli::new(&server.url());
    let _holders = ["job", "other"].map(|key| cli.hold(&[key]));
    let operator = Cli::new(&format!("redis://ops:example@{}", server.addr()));
    let refused = operator.output(&["ls"]);
    assert!(refused.code == Some(125) && refused.stderr.contains("+getrange"), "{refused:?}");
    redis::cmd("ACL").arg(("SETUSER", "ops", "+getrange")).exec(&mut server.cli()).expect("ACL");
    let listed = operator.output(&["ls"]);
    assert!(listed.code == Some(0) && listed.stdout.contains("\njob "), "{listed:?}");
}

#[test]
fn watch_outlasts_an_outage() {
    let (mut server, cli) = server();
    let watch = cli.start_with_errors(&["watch", "job", "--interval", "20ms"]);
    assert!(watch.line().ends_with("job: free, 0 waiting"));
    server.kill();
    assert!(watch.line().ends_with("still watching"));
    server.restart().expect("the server again");
    assert!(watch.line().ends_with("job: free, 0 waiting"));
}

#[test]
fn watch_outlasts_unknown_replies_unless_it_begins_with_one() {
    let (server, _) = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let cli = Cli::new(&proxy.url());
    let watch = cli.start_with_errors(&["watch", "job", "--interval", "20ms", "--timeout", "30s"]);
    assert!(watch.line().ends_with("job: free, 0 waiting"));
    proxy.answer("", b"-ERR something new\r\n");
    assert!(watch.line().ends_with("still watching"));
    let late = cli.output(&["watch", "job", "--timeout", "30s"]);
    assert!(late.code == Some(125) && late.stderr.contains("something new"), "{late:?}");
    proxy.heal();
    // A query asks for the waiters and then for the holders, and the errors can end between them.
    let line = watch.line();
    let line = if line.ends_with("job: free, - waiting") { watch.line() } else { line };
    assert!(line.ends_with("job: free, 0 waiting"), "{line}");
}

/// `ls` failed while any server was down, and `watch` took the only one left for the whole quorum.
#[test]
fn quorum_in_an_outage_is_listed_but_no_minority_shows_a_free_lock() {
    let mut servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let cli = Cli::of(&Endpoint::Quorum(servers.iter().map(Server::url).collect()));
    servers[1].kill();
    assert_eq!(cli.output(&["run", "held", "--min-hold", "10m", "true"]).code, Some(0));
    let listed = cli.output(&["ls", "--json"]);
    let reached = [0, 2].map(|at| json!(["held", servers[at].addr()]));
    assert_eq!(fields(&json!(listed.json()), ["key", "server"]), json!(reached));
    assert_eq!(listed.stderr.matches("cannot connect").count(), 1, "{listed:?}");
    servers[2].kill();
    for command in [&["watch", "job", "--until-free"][..], &["ls"]] {
        let refused = cli.output(command);
        assert!(
            refused.code == Some(125) && refused.stderr.contains("most servers"),
            "{refused:?}"
        );
    }
    servers[0].kill();
    let none = cli.output(&["ls"]);
    assert!(none.code == Some(125) && none.stderr.contains("no server of the quorum"), "{none:?}");
}
