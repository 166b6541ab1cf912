//! Versioned values that a real replica confirms.

use tairlock_sync::{Client, Confirm, Error, Values, Versioned};
use tairlock_tests::{
    HANG_TIMEOUT, Server, deployment::Replicated, server::Builder, targets::tair,
};

const PATIENT: Confirm = Confirm::replicas(1).timeout(HANG_TIMEOUT);
/// The time limit for a replica that is cut off.
const BRIEF: std::time::Duration = std::time::Duration::from_millis(1);

fn number_at(server: &Server) -> Versioned<i64> {
    let builder = Client::builder().url(server.url()).response_timeout(HANG_TIMEOUT);
    builder.build().expect("a client").versioned("n").default(0)
}

/// Adds `amount` by a single update and by a transaction, each on a new `value`.
fn add_twice(value: impl Fn() -> Versioned<i64>, amount: i64) -> [Result<i64, Error>; 2] {
    let add = |n: &mut i64| {
        *n += amount;
        Ok(*n)
    };
    [value().update(add), Values::new(&value()).update(add)]
}

fn replica_has_every_result(server: fn() -> Builder) {
    let deployment = Replicated::start(server, 1).expect("a replica");
    let patient = || number_at(deployment.primary()).confirm(PATIENT);
    assert_eq!(add_twice(patient, 1).map(Result::unwrap), [1, 2]);
    assert_eq!(add_twice(patient, 0).map(Result::unwrap), [2, 2]);
    let mut keys: Vec<String> =
        redis::cmd("KEYS").arg("*").query(&mut deployment.primary().cli()).unwrap();
    keys.sort();
    assert_eq!(keys, ["n", "tairlock:replicas"], "a barrier that stays can abort a resharding");

    deployment.link(0).stall();
    let hasty = || number_at(deployment.primary()).confirm(PATIENT.timeout(BRIEF)).timeout(BRIEF);
    // Only a client that knows of no miss writes before it waits, and the record tells of the last one.
    let unaware = || {
        let forgotten =
            redis::cmd("DEL").arg("tairlock:replicas").exec(&mut deployment.primary().cli());
        forgotten.expect("DEL");
        hasty()
    };
    for outcome in add_twice(unaware, 1) {
        assert!(matches!(outcome, Err(Error::MaybeCommitted { .. })), "{outcome:?}");
    }
    // The connections of a new client have written nothing, which a Valkey would confirm at once.
    for outcome in add_twice(hasty, 0) {
        let Err(Error::Backend { error, .. }) = outcome else { panic!("{outcome:?}") };
        assert!(error.to_string().contains("0 of 1 copies"), "{error}");
    }
    deployment.promote(0).expect("a new primary");
    assert_eq!(number_at(deployment.replica(0)).read().unwrap().unwrap().value, 2);
}

#[test]
fn replica_has_every_result_on_hashes() {
    replica_has_every_result(Server::valkey9);
}

#[test]
fn replica_has_every_result_on_tair_strings() {
    replica_has_every_result(|| tair(Server::redis7()));
}

#[test]
fn refused_wait_is_not_reported_as_unwritten() {
    // Without `appendonly`, the server executes the write and then refuses `WAITAOF`.
    let server = Server::valkey9().start().expect("a server");
    for outcome in add_twice(|| number_at(&server).confirm(Confirm::aof(0)), 1) {
        assert!(matches!(outcome, Err(Error::MaybeCommitted { .. })), "{outcome:?}");
    }
    assert_eq!(number_at(&server).read().unwrap().unwrap().value, 2);
}
