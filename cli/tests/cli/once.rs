//! `tairlock run --once`: a command that succeeds once for its key.

use crate::fixtures::server;

#[test]
fn command_runs_until_it_succeeds() {
    let (server, cli) = server();
    let run = |line| {
        let ended = cli.output(&["run", "job", "--once", "--keep", "2h", "-c", line]);
        (ended.code, ended.stdout, ended.stderr)
    };
    assert_eq!(run("echo first; exit 7"), (Some(7), "first\n".into(), String::new()));
    assert_eq!(run("echo second"), (Some(0), "second\n".into(), String::new()));
    assert_eq!(run("echo third"), (Some(0), String::new(), String::new()));
    let done = cli.output(&["run", "job", "--once", "--json", "true"]);
    assert!(done.stderr.contains(r#""outcome":"done""#), "{done:?}");
    let left: u64 =
        redis::cmd("TTL").arg("job:tairlock:once").query(&mut server.cli()).expect("TTL");
    assert!((3_600..=7_200).contains(&left), "{left}");
    for wrong in [&["--keep", "1h"][..], &["--once", "--keep", "0"], &["--once", "--permits", "2"]]
    {
        let refused = cli.output(&[&["run", "other"], wrong, &["true"]].concat());
        assert_eq!(refused.code, Some(125), "{refused:?}");
    }
}

#[test]
fn command_that_was_ended_is_reported_and_not_repeated() {
    let (_server, cli) = server();
    let mut first = cli.hold(&["job", "--once"]);
    let second = |flag| cli.output(&["run", "job", "--once", flag, "echo", "ran"]);
    let skipped = second("--skip");
    assert_eq!((skipped.code, &*skipped.stdout), (Some(0), ""));
    first.terminate();
    assert_eq!(first.exit_code(), Some(143));
    let unknown = second("--skip");
    assert_eq!((unknown.code, &*unknown.stdout), (Some(122), ""));
    assert!(unknown.stderr.contains("--rerun-unknown"), "{unknown:?}");
    assert_eq!(second("--rerun-unknown").stdout, "ran\n");
}
