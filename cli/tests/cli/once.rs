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

/// The command exited with a code of its own, which counted as "nothing was done".
#[test]
fn command_that_catches_its_signal_is_not_repeated() {
    let (_server, cli) = server();
    for (code, next) in [("1", 122), ("0", 0)] {
        let line = format!("trap 'exit {code}' TERM; echo ready; while :; do sleep 0.05; done");
        let mut first = cli.start(&["run", code, "--once", "-c", &line]);
        assert_eq!(first.line(), "ready");
        first.terminate();
        assert_eq!(first.exit_code(), code.parse().ok());
        let second = cli.output(&["run", code, "--once", "echo", "ran"]);
        assert_eq!((second.code, &*second.stdout), (Some(next), ""));
    }
}

#[test]
fn result_and_unknown_outcome_are_forgotten_but_no_run_in_progress() {
    let (_server, cli) = server();
    let run = |key| cli.output(&["run", key, "--once", "--keep", "forever", "echo", "ran"]).stdout;
    assert_eq!([run("done\n"), run("done\n")], ["ran\n", ""]);
    let mut running = cli.hold(&["job", "--once"]);
    let busy = cli.output(&["forget", "job", r"done\n", "other"]);
    assert_eq!(busy.stdout, "done\\n: forgotten\nother: nothing was stored\n");
    assert!(busy.code == Some(124) && busy.stderr.contains("in progress"), "{busy:?}");
    assert_eq!(run("done\n"), "ran\n");

    running.terminate();
    assert_eq!((running.exit_code(), &*run("job")), (Some(143), ""));
    let forgotten = cli.output(&["forget", "job", "--json"]);
    assert_eq!(forgotten.json(), [serde_json::json!({ "key": "job", "forgotten": true })]);
    assert_eq!((forgotten.code, &*run("job")), (Some(0), "ran\n"));
}

#[test]
fn success_that_the_server_refuses_is_reported() {
    let (server, cli) = server();
    let line = "trap 'exit 0' TERM; echo ready; while :; do sleep 0.05; done";
    let mut job = cli.start_with_errors(&["run", "job", "--once", "-c", line]);
    assert_eq!(job.line(), "ready");
    redis::cmd("CONFIG").arg(&["SET", "maxmemory", "1"]).exec(&mut server.cli()).expect("CONFIG");
    job.terminate();
    assert!(job.line().contains("has not confirmed the success"));
    assert_eq!(job.exit_code(), Some(0));
}
