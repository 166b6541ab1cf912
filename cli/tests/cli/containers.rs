//! `tairlock run` where a container or a hardened service restricts it: filtered system calls, process 1, an odd `/proc`.

use std::{env::consts::ARCH, fs, process::Command, thread};

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tairlock_tests::{program::Program, real_time::wait_until};

use crate::fixtures::{Cli, Output, TAIRLOCK, server};

/// The end of a script that waits for a signal. The shell's message about its `sleep` is of no interest.
const IDLE: &str = "while :; do sleep 0.05; done 2> /dev/null";

/// Runs the program under a filter that answers one system call with `errno`.
fn output_without(cli: &Cli, call: i64, errno: i32, arguments: &[&str]) -> Output {
    let refuse = SeccompAction::Errno(errno.cast_unsigned());
    let arch = ARCH.try_into().expect("an architecture with filters");
    let filter = SeccompFilter::new([(call, vec![])].into(), SeccompAction::Allow, refuse, arch);
    let filter = BpfProgram::try_from(filter.expect("a filter")).expect("its program");
    // A filter stays with its thread, and passes to the processes that it starts.
    let run = || {
        seccompiler::apply_filter(&filter).expect("seccomp");
        cli.output(arguments)
    };
    thread::scope(|scope| scope.spawn(run).join().expect("no panic"))
}

/// Runs a script in new namespaces, with the program as `$0`.
fn output_in(cli: &Cli, namespaces: &str, script: &str) -> Output {
    let mut command = Command::new("env");
    command.args(["--default-signal", "TAIRLOCK_TIMEOUT=30s", "timeout", "-s", "KILL", "60"]);
    command.arg("unshare").args(namespaces.split(' ')).args(["sh", "-c", script, TAIRLOCK]);
    cli.output_of(&mut command)
}

#[track_caller]
fn assert_next_call_runs(cli: &Cli) {
    let next =
        cli.output(&["run", "job", "--once", "--keep=1d", "--on-error=retry", "echo", "ran"]);
    assert_eq!((next.code, &*next.stdout), (Some(0), "ran\n"), "{next:?}");
    assert_eq!(cli.output(&["forget", "job"]).code, Some(0));
}

/// The command worked on without its lock, and was then killed without its cleanup.
#[test]
fn lost_lock_sends_sigterm_without_pidfd() {
    let (_server, cli) = server();
    let lose = format!("'{TAIRLOCK}' release -fy job > /dev/null");
    let script = format!("trap 'echo cleaned up; exit' TERM; {lose} & {IDLE}");
    let run = ["run", "job", "--keep-env", "--kill-after", "20s", "-c", &script];
    for call in [libc::SYS_pidfd_open, libc::SYS_pidfd_send_signal] {
        for errno in [libc::ENOSYS, libc::EPERM] {
            let ended = output_without(&cli, call, errno, &run);
            assert_eq!((ended.code, &*ended.stdout), (Some(123), "cleaned up\n"), "{ended:?}");
        }
    }
}

/// `hidepid` hides a process whose program is unreadable or has a file capability. It got no signal.
#[test]
fn lost_lock_sends_sigterm_to_a_hidden_process() {
    let (_server, cli) = server();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let job = format!(
        "trap 'echo cleaned up; exit' TERM; cat /proc/$$/stat || echo hidden\n\
         '{TAIRLOCK}' release -fy job > /dev/null & {IDLE}"
    );
    fs::write(folder.path().join("job"), job).expect("a script");
    let script = format!(
        "cd '{}' && install -m 111 /bin/sh sh && mount -t proc -o hidepid=ptraceable proc /proc && \
         unshare --map-user=1000 --map-group=1000 \"$0\" run job --keep-env --kill-after 20s -c 'trap : TERM; ./sh job; :'",
        folder.path().display()
    );
    let ended = output_in(&cli, "--map-root-user --pid --kill-child --mount", &script);
    assert_eq!((ended.code, &*ended.stdout), (Some(123), "hidden\ncleaned up\n"), "{ended:?}");
}

/// The shell died of its signal first. Its workers then had another parent, and were taken for other processes.
#[test]
fn lost_lock_sends_sigterm_to_the_workers_of_a_shell() {
    const WORKERS: usize = 30;
    let (server, cli) = server();
    let worker = "trap 'echo cleaned up; exit' TERM; sleep 600 & echo ready; wait";
    let script = format!("for _ in $(seq {WORKERS}); do ({worker}) & done; wait");
    let mut run = cli.start(&["run", "job", "--kill-after", "20s", "-c", &script]);
    (0..WORKERS).for_each(|_| assert_eq!(run.line(), "ready"));
    redis::cmd("DEL").arg("job").exec(&mut server.cli()).expect("DEL");
    let lines: Vec<_> = std::iter::from_fn(|| run.next_line()).collect();
    assert_eq!(lines, ["cleaned up"; WORKERS]);
    assert_eq!(run.exit_code(), Some(123));
}

/// A process that was started after the search for processes worked on until it was killed.
#[test]
fn lost_lock_sends_sigterm_to_a_late_orphan_but_not_to_a_cleanup() {
    let (server, cli) = server();
    let orphan = "trap 'echo ended; exit' TERM; sleep 600 & kill -KILL $$; wait";
    // The end of the first orphan wakes the watchdog, while the cleanup runs.
    let cleanup = "(sleep 0.1 &); sleep 1.5 && echo cleaned up";
    let script =
        format!("stop() {{ {cleanup}; ({orphan}) & wait; }}; trap stop TERM; echo ready; {IDLE}");
    let mut run =
        cli.start(&["run", "job", "--kill-after", "25s", "--linger", "forever", "-c", &script]);
    assert_eq!(run.line(), "ready");
    redis::cmd("DEL").arg("job").exec(&mut server.cli()).expect("DEL");
    assert_eq!([run.line(), run.line()], ["cleaned up", "ended"]);
    assert_eq!(run.exit_code(), Some(123));
}

/// The container was killed after its grace period, and the lock stayed for its TTL.
#[test]
fn stop_signals_of_images_reach_the_command() {
    let (_server, cli) = server();
    let container = "--map-root-user --pid --kill-child --mount-proc";
    // Without `exec`, process 1 is a shell, which stands for the one of `docker run --init`.
    for (signal, exec, run) in [("WINCH", "exec", 1), ("TSTP", "exec", 1), ("WINCH", "", 2)] {
        let job = format!("trap 'exit 5' {signal}; kill -{signal} {run}; {IDLE}");
        let ended =
            output_in(&cli, container, &format!("{exec} \"$0\" run job -c \"{job}\"; exit"));
        assert_eq!(ended.code, Some(5), "{signal} to process {run}: {ended:?}");
    }
}

/// `run` panicked, and left an unknown outcome. `nsenter` and sandboxes keep the process group of their caller too.
#[test]
fn process_group_outside_of_the_namespace_is_kept() {
    let (_server, cli) = server();
    let script = r#""$0" run job --once --keep=1d --on-error=retry -- cut -d ' ' -f 5 /proc/self/stat; exit"#;
    let ended = output_in(&cli, "--map-root-user --pid --kill-child --mount-proc", script);
    assert_eq!((ended.code, &*ended.stdout, &*ended.stderr), (Some(0), "0\n", ""));
}

#[test]
fn resized_terminal_ends_no_wait() {
    let (_server, cli) = server();
    let holder = cli.hold(&["job"]);
    let waiter = cli.queue(&["job"]);
    let resize = Command::new("kill").args(["-WINCH", &waiter.id().to_string()]).status();
    assert!(resize.expect("kill").success());
    holder.terminate();
    assert_eq!(waiter.line(), "ready");
}

/// The kernel hides `/proc/PID/fd` of such a program, as it does for one with a file capability.
#[test]
fn unreadable_program_runs_its_command_with_its_input() {
    let (_server, cli) = server();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let copy = folder.path().join("tairlock");
    let script = format!(
        "install -m 111 \"$0\" '{0}' && echo input | '{0}' run --once --keep=1d --on-error=retry job cat",
        copy.display()
    );
    // Root could read it anyway.
    let ended = output_in(&cli, "--map-user=1000 --map-group=1000", &script);
    assert_eq!((ended.code, &*ended.stdout, &*ended.stderr), (Some(0), "input\n", ""));
}

#[test]
fn command_inherits_only_the_descriptors_of_its_caller() {
    let (_server, cli) = server();
    let list = |wrapper: &str| {
        let script = format!("{wrapper} ls /proc/self/fd 7< /dev/null");
        cli.output_of(Command::new("sh").args(["-c", &script, TAIRLOCK])).stdout
    };
    assert!(list("").contains("7\n"));
    assert_eq!(list("\"$0\" --timeout 30 run job --"), list(""));
}

/// The dynamic loader of each process waits at the pipe in `LD_PRELOAD` until the test closes it.
#[test]
fn watchdog_that_hangs_beyond_the_lease_starts_no_command() {
    let is_in = |state: &str, id: &str| {
        fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|it| it.contains(state))
    };
    for wakes_up in [true, false] {
        let (mut server, cli) = server();
        let folder = tempfile::tempdir().expect("a folder");
        let pipe = format!("{}/pipe", folder.path().display());
        assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo").success());
        let preload = format!("LD_PRELOAD={pipe}");
        let line = [&preload, TAIRLOCK, "run", "job", "--ttl", "3s", "--wait", "1h", "echo", "ran"];
        let mut run = cli.start_program("env", &line);
        let id = run.id().to_string();
        drop(fs::File::create(&pipe).expect("the start of `run`"));
        let children = || fs::read_to_string(format!("/proc/{id}/task/{id}/children"));
        wait_until("a watchdog", || children().is_ok_and(|it| !it.is_empty()));
        let gate = fs::File::create(&pipe).expect("the start of the watchdog");
        fs::remove_file(&pipe).expect("no further process waits");
        if wakes_up {
            wait_until("`run` has sent its deadlines", || is_in(") S ", &id));
            run.pause();
            assert_eq!(cli.output(&["run", "job", "--wait", "1h", "true"]).code, Some(0));
            drop(gate);
            let watchdog = children().expect("its child");
            wait_until("the watchdog ends", || is_in(") Z ", watchdog.trim()));
            run.resume();
        } else {
            server.kill();
        }
        assert_eq!((run.exit_code(), run.next_line()), (Some(123), None), "{wakes_up}");
    }
}

/// The next call exited with 122 in each of these cases.
#[test]
fn command_that_never_started_leaves_no_unknown_outcome() {
    let (_server, cli) = server();
    for (program, code) in [("/no/such/program", 127), ("/etc/passwd", 126)] {
        let ended = cli.output(&[
            "run",
            "job",
            "--once",
            "--keep=1d",
            "--on-error=retry",
            "--unknown-codes",
            "126,127",
            program,
        ]);
        assert!(ended.code == Some(code) && ended.stderr.contains("cannot run"), "{ended:?}");
        assert_next_call_runs(&cli);
    }
    // `run` needs the first call to start the watchdog, which needs the second one.
    // The third one tells the launcher that its watchdog is gone.
    for (call, errno) in
        [(libc::SYS_sendmsg, libc::EPERM), (libc::SYS_recvmsg, libc::EPERM), (libc::SYS_getppid, 0)]
    {
        let ended = output_without(
            &cli,
            call,
            errno,
            &["run", "job", "--once", "--keep=1d", "--on-error=retry", "echo"],
        );
        assert_eq!((ended.code, &*ended.stdout), (Some(125), ""), "{ended:?}");
        assert_next_call_runs(&cli);
    }
    let run = "\"$0\" run job --once --keep=1d --on-error=retry echo";
    for (namespaces, before, cause) in [
        ("--map-root-user", r#"$(ldd "$0" | grep -o '/[^ ]*/ld[^ ]*')"#, "dynamic loader"),
        ("--map-root-user --mount", "mount -t tmpfs none /proc &&", "/proc is missing"),
        ("--map-root-user --pid --kill-child", "", "another PID namespace"),
    ] {
        let ended = output_in(&cli, namespaces, &format!("{before} {run}"));
        assert!(ended.code == Some(125) && ended.stderr.contains(cause), "{ended:?}");
        assert_next_call_runs(&cli);
    }
}

#[test]
fn command_that_dies_with_its_watchdog_leaves_an_unknown_outcome() {
    let (_server, cli) = server();
    let ended = cli.output(&[
        "run",
        "job",
        "--once",
        "--keep=1d",
        "--on-error=retry",
        "-c",
        "kill -KILL $PPID; exec sleep 600",
    ]);
    assert!(ended.code == Some(137) && ended.stderr.contains("was killed"), "{ended:?}");
    assert_eq!(
        cli.output(&["run", "job", "--once", "--keep=1d", "--on-error=retry", "true"]).code,
        Some(122)
    );
}

/// Starts the program as process 1. Its lines include those of its standard error.
fn start_container(cli: &Cli, arguments: &str) -> Program {
    let script = format!("exec \"$0\" {arguments} 2>&1");
    let namespaces = ["--map-root-user", "--pid", "--kill-child", "--mount-proc"];
    cli.start_program("unshare", &[&namespaces[..], &["sh", "-c", &script, TAIRLOCK]].concat())
}

/// The kernel drops a signal for which process 1 has no handler.
#[test]
fn watch_as_process_one_ends_at_a_signal() {
    let (_server, cli) = server();
    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        let mut watch = start_container(&cli, "watch job");
        assert!(watch.line().contains("job: free"));
        let kill = format!("kill -{signal} $(cat /proc/{0}/task/{0}/children)", watch.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().expect("a shell").success());
        assert_eq!(watch.exit_code(), Some(code));
    }
}

/// Both containers have the same host name and pid, so the second one took the holder for itself.
#[test]
fn restarted_container_is_told_that_its_predecessor_holds_the_lock() {
    let (_server, cli) = server();
    let mut killed = start_container(&cli, "run job --ttl 1h -c 'echo ready; exec sleep 600'");
    assert_eq!(killed.line(), "ready");
    killed.kill();
    for (wait, expected) in [("0", "is busy: held by "), ("forever", "\"job\", held by ")] {
        let message = start_container(&cli, &format!("run job --wait {wait} true")).line();
        assert!(message.contains(expected), "{message}");
    }
}
