//! `tairlock run` reports a lock that it leaves behind, and no other.

use tairlock_tests::{Proxy, Server, program::Program, proxy::Fault, test_server::Endpoint};

use crate::fixtures::{Cli, server};

const WARNING: &str = "has not confirmed the release of lock";

/// Starts a command whose lock outlives the test unless it is released.
fn start(cli: &Cli, key: &str, flags: &[&str]) -> Program {
    let command = ["--ttl", "1h", "--wait", "1m", "-c", "echo ready; exec sleep 600"];
    let job = cli.start_with_errors(&[&["run", key], flags, &command].concat());
    while job.line() != "ready" {}
    job
}

/// Ends the command, and returns what `run` then prints.
fn end(mut job: Program) -> String {
    job.terminate();
    assert_eq!(job.exit_code(), Some(143));
    std::iter::from_fn(|| job.next_line()).collect()
}

/// An interrupted command leaves its record as it is, so `--record-wait` has nothing to wait for.
#[test]
fn lock_that_an_outage_leaves_behind_is_reported_without_the_wait_for_records() {
    let (server, direct) = server();
    for (key, flags) in [
        ("plain", &[][..]),
        ("once", &["--once", "--keep=1d", "--on-error=retry", "--record-wait", "forever"]),
    ] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let job = start(&Cli::new(&proxy.url()), key, flags);
        proxy.refuse(true);
        proxy.cut();
        let printed = end(job);
        assert!(printed.contains(WARNING), "{key}: {printed}");
        assert_eq!(direct.output(&["inspect", key, "--json"]).json()[0]["held"], true);
    }
}

#[test]
fn release_that_the_server_refuses_is_reported_and_changes_no_exit_code() {
    let (server, cli) = server();
    let job = start(&cli, "job", &["--timeout", "30s"]);
    let forbid = ["SETUSER", "default", "resetkeys"];
    redis::cmd("ACL").arg(&forbid).exec(&mut server.cli()).expect("ACL");
    let printed = end(job);
    assert!(printed.contains("NOPERM"), "{printed}");
}

#[test]
fn release_that_succeeds_at_a_later_attempt_is_not_reported() {
    let (server, direct) = server();
    for fault in [Fault::LoseRequest, Fault::SwallowAndCut] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let job = start(&Cli::new(&proxy.url()), "job", &["--timeout", "30s"]);
        for _ in 0..2 {
            proxy.once("EVAL", fault.clone());
            proxy.once("EVALSHA", fault.clone());
        }
        assert_eq!(end(job), "", "{fault:?}");
        assert_eq!(direct.output(&["inspect", "job", "--json"]).json()[0]["held"], false);
    }
}

#[test]
fn release_that_only_a_minority_of_a_quorum_misses_is_not_reported() {
    let mut servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let cli = Cli::of(&Endpoint::Quorum(servers.iter().map(Server::url).collect()));
    let job = start(&cli, "job", &["--timeout", "3s"]);
    servers[0].kill();
    assert_eq!(end(job), "");
}
