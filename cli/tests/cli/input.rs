//! Times, keys and other text as people type them, and as other programs store them.

use std::process::Command;

use crate::fixtures::{TAIRLOCK, server};

const UUID: &str = "6d2705e7-cb6f-40f4-bab3-723327937a36";

#[test]
fn time_that_was_probably_meant_otherwise_is_explained() {
    let (_server, cli) = server();
    for (time, warning) in [
        (
            "5M",
            "tairlock: \"5M\" is read as 5months: `M` means months; write `m` for minutes, or `months`\n",
        ),
        (
            "1 5s",
            "tairlock: \"1 5s\" is read as 15s: digits with a space between are one number; give each its unit\n",
        ),
        ("1m30s", ""),
    ] {
        let ran = cli.output(&["run", "job", "--wait", time, "true"]);
        assert_eq!((ran.code, &*ran.stderr), (Some(0), warning));
    }
    let endless = ["--wait", "--kill-after", "--timeout", "--max-hold"].map(|it| [it, "forever"]);
    let ran = cli.output(&[&["run", "job"], endless.as_flattened(), &["true"]].concat());
    assert_eq!((ran.code, &*ran.stderr), (Some(0), ""));
}

#[test]
fn doubtful_time_in_a_variable_is_explained_once() {
    let (_server, cli) = server();
    for name in ["TAIRLOCK_TTL", "TAIRLOCK_TIMEOUT"] {
        let mut command = Command::new("env");
        let command = command.args([&format!("{name}=1 30s"), TAIRLOCK, "run", "job", "true"]);
        let ran = cli.output_of(command);
        assert_eq!(ran.stderr.matches("give each its unit").count(), 1, "{name}: {ran:?}");
    }
}

#[test]
fn long_timeout_without_a_unit_is_explained_once() {
    let (_server, cli) = server();
    let mut command = Command::new("env");
    let ran = cli.output_of(command.args(["TAIRLOCK_TIMEOUT=500", TAIRLOCK, "run", "job", "true"]));
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert_eq!(ran.stderr.matches("without a unit means seconds").count(), 1, "{ran:?}");
}

#[test]
fn doubtful_timeout_is_named_only_where_it_applies() {
    let (_server, cli) = server();
    for (arguments, subjects) in [
        ("run job true", &["tairlock: TAIRLOCK_TIMEOUT"][..]),
        ("run job --timeout 30s true", &[]),
        ("--timeout 30s run job true", &[]),
        ("run job --timeout 600 true", &["tairlock: \"600\""]),
    ] {
        let mut command = Command::new("env");
        command.args(["TAIRLOCK_TIMEOUT=500", TAIRLOCK]).args(arguments.split(' '));
        let ran = cli.output_of(&mut command);
        let found = ran.stderr.lines().filter_map(|line| line.split(" is read as ").next());
        assert_eq!(Vec::from_iter(found), subjects, "{arguments}");
    }
}

#[test]
fn messages_name_flags() {
    let (_server, cli) = server();
    let _holder = cli.hold(&["busy"]);
    for (arguments, message) in [
        ("job --ttl 1ms", "--ttl is out of range: 1ms; pass 10ms to 24days"),
        ("job --max-hold 2 --ttl 30", "--max-hold is shorter than --ttl: 2s and 30s"),
        ("job --min-hold 25d", "--min-hold is too long: 25days"),
        ("job --timeout 0", "--timeout is zero"),
        ("job --once --keep 0 --on-error=retry", "--keep is out of range: 0s"),
        ("job --confirm 0", "--confirm is 0"),
        (
            "job --confirm 1 --confirm-timeout 11",
            "--confirm-timeout is out of range: 11s; pass 1ms to 10s",
        ),
        ("job --permits 0", "--permits is 0"),
        ("job --permits 2 --take 3", "--take is out of range: 3"),
        ("job --fence-env A=B", "write the name of a variable"),
        ("busy --wait 0", "lock \"busy\" is busy: held by "),
        ("busy --wait 50ms", "; pass a longer --wait"),
    ] {
        let arguments: Vec<_> = arguments.split(' ').collect();
        let failed = cli.output(&[&["run"], &arguments[..], &["true"]].concat());
        assert!(failed.stderr.contains(message), "{arguments:?}: {failed:?}");
    }
}

#[test]
fn foreign_text_is_escaped_in_one_way() {
    let (server, cli) = server();
    let (text, escaped) =
        ("a\u{1b}]0;x\u{7}\n\u{202e}\u{200b}", r"a\u{1b}]0;x\u{7}\n\u{202e}\u{200b}");
    let token = format!("web\u{202e}1@1790000000000/{UUID}");
    redis::cmd("PSETEX").arg(text).arg(600_000).arg(token).exec(&mut server.cli()).expect("SET");
    for arguments in [
        &["ls"][..],
        &["inspect", text],
        &["run", text, "-n", "true"],
        &["run", text, "--read", "true"],
        &["run", "job", "--", text],
        &["run", "job", "--ttl", text, "true"],
        &[text],
        &["release", "--force", text],
        &["release", "--force", "--yes", text],
    ] {
        let output = cli.output(arguments);
        let all = output.stdout + &output.stderr;
        assert!(all.contains(escaped), "{arguments:?}: {all:?}");
        assert!(
            !all.contains(['\u{1b}', '\u{7}', '\u{202e}', '\u{200b}']),
            "{arguments:?}: {all:?}"
        );
    }
    // JSON has escapes of its own, which keep the value.
    let inspected = cli.output(&["inspect", "a\u{202e}", "--json"]);
    assert!(inspected.stdout.is_ascii() && inspected.json()[0]["key"] == "a\u{202e}");
}

/// A time in microseconds lies beyond the year 9999, and ended `ls` for the whole server.
#[test]
fn absurd_time_in_a_token_panics_nothing() {
    let (server, cli) = server();
    for time in [1_798_273_799_565_000, u64::MAX] {
        let token = format!("h@{time}/{UUID}");
        redis::cmd("PSETEX")
            .arg("odd")
            .arg(600_000)
            .arg(token)
            .exec(&mut server.cli())
            .expect("SET");
        assert_eq!(cli.output(&["run", "odd", "-n", "true"]).code, Some(124));
        for arguments in [&["ls"][..], &["inspect", "odd"], &["release", "--force", "-y", "odd"]] {
            let record = &cli.output(&[arguments, &["--json"]].concat()).json()[0];
            assert!(record["holder"] == "h" && record["since"].is_null(), "{record}");
        }
    }
}
