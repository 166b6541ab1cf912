//! Times, keys and other text as people type them, and as other programs store them.

use crate::fixtures::server;

const UUID: &str = "6d2705e7-cb6f-40f4-bab3-723327937a36";

#[test]
fn forever_is_a_time() {
    let (_server, cli) = server();
    let endless = ["--wait", "--kill-after", "--timeout", "--max-hold"].map(|it| [it, "forever"]);
    let ran = cli.output(&[&["run", "job"], endless.as_flattened(), &["true"]].concat());
    assert_eq!((ran.code, &*ran.stderr), (Some(0), ""));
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
