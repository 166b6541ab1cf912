//! The reader of the output has gone, as `head` does.

use std::{
    fs::{self, File},
    io,
    process::{Child, Command, Stdio},
};

use tairlock_tests::real_time::wait_until;

use crate::fixtures::{Cli, TAIRLOCK, server};

/// Starts the program with a closed pipe as both of its outputs.
fn start_unread(cli: &Cli, line: &str) -> Child {
    start_with(cli, line, closed_pipe(), closed_pipe())
}

fn start_with(cli: &Cli, line: &str, stdout: Stdio, stderr: Stdio) -> Child {
    let mut command = Command::new(TAIRLOCK);
    command.args(["--timeout", "30"]).args(line.split(' ')).stdout(stdout).stderr(stderr);
    cli.prepare(&mut command).spawn().expect("the program runs")
}

fn closed_pipe() -> Stdio {
    io::pipe().expect("a pipe").1.into()
}

fn exit_code(mut child: Child) -> Option<i32> {
    wait_until("the program ends", || child.try_wait().expect("its state").is_some());
    child.wait().expect("its status").code()
}

/// Each of them exited with 0.
#[test]
fn closed_pipe_changes_no_exit_code() {
    let (_server, cli) = server();
    for (line, code) in [
        ("doctor", 1),
        ("doctor --json", 1),
        ("resolve missing null", 1),
        ("get missing --json", 1),
        ("run job --json false", 1),
        ("run job /no/such/program", 127),
        ("ls", 0),
        ("watch job", 0),
        ("completions bash", 0),
    ] {
        assert_eq!(exit_code(start_unread(&cli, line)), Some(code), "{line}");
    }
}

/// Each command ended at its first line of output.
#[test]
fn closed_pipe_ends_no_work() {
    let (_server, cli) = server();
    for key in ["a", "b", "c"] {
        assert_eq!(
            cli.output(&["run", key, "--once", "--keep=1d", "--on-error=retry", "true"]).code,
            Some(0)
        );
    }
    assert_eq!(exit_code(start_unread(&cli, "forget a b c")), Some(0));
    assert_eq!(cli.output(&["ls", "--once", "--json"]).stdout, "");

    let _holders = ["a", "b"].map(|key| cli.hold(&[key]));
    assert_eq!(exit_code(start_unread(&cli, "release -fy a b")), Some(0));
    assert_eq!(cli.output(&["ls", "--json"]).stdout, "");

    let chart = tempfile::NamedTempFile::new().expect("a file");
    let bench = format!("bench --time 10ms --svg {}", chart.path().display());
    assert_eq!(exit_code(start_unread(&cli, &bench)), Some(0));
    assert!(fs::read_to_string(chart).expect("the chart").contains("</svg>"));
}

/// A script that had made its payment failed at its next line of output, and the next call paid again.
#[test]
fn failure_behind_a_closed_pipe_is_an_unknown_outcome() {
    let (_server, cli) = server();
    let output = |is_closed| if is_closed { closed_pipe() } else { Stdio::null() };
    for (key, command, closes_stdout, closes_stderr, code, next) in [
        ("both", "false", true, true, 1, 122),
        ("stdout", "false", true, false, 1, 122),
        ("stderr", "false", false, true, 1, 122),
        ("neither", "false", false, false, 1, 9),
        ("success", "true", true, true, 0, 0),
        ("unstarted", "/no/such/program", true, true, 127, 9),
    ] {
        let run = ["run", "--once", "--keep=1d", "--on-error=retry", key];
        let line = format!("{} {command}", run.join(" "));
        let first = start_with(&cli, &line, output(closes_stdout), output(closes_stderr));
        assert_eq!(exit_code(first), Some(code), "{key}");
        assert_eq!(cli.output(&[&run[..], &["-c", "exit 9"]].concat()).code, Some(next), "{key}");
    }
}

#[test]
fn closed_pipe_is_no_free_lock() {
    let (server, cli) = server();
    let holder = cli.hold(&["job"]);
    let (mut connection, mut own) = (server.cli(), 0);
    let mut commands = || {
        let info: redis::InfoDict = redis::cmd("INFO").query(&mut connection).expect("INFO");
        own += 1;
        info.get::<i64>("total_commands_processed").expect("a count") - own
    };
    let mut watch = start_unread(&cli, "watch job --until-free --interval 10ms");
    // Far more than it needs to connect, and for its first line.
    let enough = commands() + 200;
    wait_until("it has asked many times", || {
        assert_eq!(watch.try_wait().expect("its state"), None, "the lock is held");
        commands() > enough
    });
    holder.terminate();
    assert_eq!(exit_code(watch), Some(0));
}

#[test]
fn full_disk_is_an_error() {
    let (_server, cli) = server();
    let full = File::options().write(true).open("/dev/full").expect("/dev/full");
    let failed = cli.output_of(Command::new(TAIRLOCK).args(["completions", "bash"]).stdout(full));
    assert!(failed.code == Some(125) && failed.stderr.contains("No space"), "{failed:?}");
}
