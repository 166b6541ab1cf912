//! Elections whose leader is killed or stopped, and observers of a server that is away.

use std::{thread, time::Duration};

use tairlock::Leadership;
use tairlock_tests::{
    Server,
    driver::{BlockingDriver, Driver, ElectionOptions, TokioDriver},
    program::Program,
};

use crate::client_at;

const DRIVERS: [&str; 2] = ["async", "blocking"];

/// A process that leads, and the number of its term.
fn leader(server: &Server, driver: &str) -> (Program, u64) {
    let leader = Program::start(env!("CARGO_BIN_EXE_holder"), &[&server.url(), driver, "lead"]);
    let leader = leader.expect("a process");
    assert_eq!(leader.line(), "\"connected\"");
    let term = leader.line().parse().expect("a number");
    (leader, term)
}

#[test]
fn killed_leader_is_replaced_after_its_ttl() {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(&BlockingDriver, server.url());
    for driver in DRIVERS {
        let (mut killed, term) = leader(&server, driver);
        thread::scope(|scope| {
            let next = scope.spawn(|| client.campaign(&ElectionOptions::new("k")));
            killed.kill();
            let next = next.join().expect("no panic").expect("elected");
            assert!(next.term().number() > term);
        });
    }
}

#[test]
fn stopped_leader_learns_that_its_term_is_over() {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(&BlockingDriver, server.url());
    for driver in DRIVERS {
        let (mut stopped, term) = leader(&server, driver);
        stopped.pause();
        let next = client.campaign(&ElectionOptions::new("k")).expect("elected");
        assert!(next.term().number() > term, "whoever has seen it rejects the old leader");
        stopped.resume();
        let reason = stopped.line();
        assert!(reason.contains("Expired") || reason.contains("Unreachable"), "{reason}");
        assert_eq!(stopped.line(), "false");
        assert!(stopped.exited_successfully());
        assert!(next.term().is_held(), "the old leader resigned from its own term only");
    }
}

/// Removes the first leader. The body of the next term must run then.
#[test]
fn body_runs_again_in_the_next_term() {
    let client = tairlock_sync::Client::in_memory();
    let mut terms = Vec::new();
    let last = client.election("k").run_while_leader(|term| {
        terms.push(term.number());
        if terms.len() == 1 {
            client.force_release("k").expect("released");
            assert!(!term.is_held());
        }
        term.number()
    });
    assert_eq!(last.expect("elected"), terms[1]);
    assert!(terms.len() == 2 && terms[0] < terms[1], "{terms:?}");

    let body = |waits: bool| async move {
        let client = tairlock::Client::in_memory();
        let mut runs = 0;
        let election = client.election("k");
        let run = election.run_while_leader(|term| {
            runs += 1;
            let (is_first, client) = (runs == 1, client.clone());
            async move {
                if is_first {
                    client.force_release("k").await.expect("released");
                    if waits {
                        // The lost term ends the body here.
                        std::future::pending::<()>().await;
                    }
                }
                term.is_held()
            }
        });
        (run.await, runs)
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    // A task of its own: the future is `Send`.
    for waits in [true, false] {
        let (is_held, runs) = runtime.block_on(runtime.spawn(body(waits))).expect("no panic");
        assert!(is_held.expect("elected") && runs == 2, "the body waits: {waits}");
    }
}

#[test]
fn observer_reports_an_outage_and_the_leader_after_it() {
    let drivers: [&dyn Driver; 2] = [&TokioDriver::default(), &BlockingDriver];
    for driver in drivers {
        let mut server = Server::redis7().config(["appendonly", "yes"]).start().expect("a server");
        let client = client_at(driver, server.url());
        let options = ElectionOptions { ttl: Duration::from_secs(60), ..ElectionOptions::new("k") };
        let mut changes = client.observe(&options).expect("an observer");
        assert!(matches!(changes.next(), Some(Leadership::Vacant)));
        server.kill();
        assert!(matches!(changes.next(), Some(Leadership::Unknown(_))));
        server.restart().expect("a server");
        assert!(matches!(changes.next(), Some(Leadership::Vacant)));
        let guard = client.campaign(&options).expect("elected");
        let change = changes.next().expect("a change");
        assert_eq!(change.leader().expect("a leader").term(), Some(guard.term().number()));
    }
}

/// Each leader resigned during its row, and the next one sent that row again.
#[cfg(feature = "http")]
#[test]
fn leaders_that_get_sigterm_during_a_row_send_each_row_once() {
    use redis::Commands as _;

    let server = Server::redis7().start().expect("a server");
    let url = server.url();
    // With this TTL, a term that is left to expire fails the test.
    let variables = [("TAIRLOCK_URL", &*url), ("TAIRLOCK_TIMEOUT", "30s"), ("TAIRLOCK_TTL", "1h")];
    let start = |_| Program::start_with(env!("CARGO_BIN_EXE_outbox"), &[], &variables);
    let mut instances: Vec<_> = (0..5).map(start).collect::<Result<_, _>>().expect("processes");
    let mut database = server.cli();
    while !instances.is_empty() {
        let (_, sender): (String, u32) = database.blpop("senders", 60.0).expect("a leader");
        for mut leader in instances.extract_if(.., |it| it.id() == sender) {
            leader.terminate();
            assert!(leader.exited_successfully());
        }
    }
    let sent: Vec<u64> = database.lrange("sent", 0, -1).expect("the rows");
    let marked: u64 = database.scard("marked").expect("their number");
    assert_eq!(sent, Vec::from_iter(0..marked));
}
