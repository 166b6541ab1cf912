//! The same records in blocking code.

use std::{
    panic::{self, AssertUnwindSafe},
    sync::Barrier,
    thread,
};

use tairlock_sync::{
    Client, Confirm, LossReason, OnceStatus, Operation, distributed_lock, run_once,
    testing::{Fault, TestStore},
};

use crate::{Outcome, Runs, assert_unknown, jobs::Jobs as _, ms, secs};

fn next_caller(store: &TestStore) -> Outcome {
    store.machine("next").job("k").run(|_| Ok(99))
}

#[test]
fn end_during_an_outage_is_recorded_when_the_server_is_back() {
    let store = TestStore::new();
    let body = |_| {
        store.inject(Fault::outage());
        Outcome::Ok(7)
    };
    assert_eq!(store.run(|| store.client().job("k").run(body)).unwrap(), 7);
    store.advance(secs(20));
    store.heal();
    store.advance(ms(250));
    assert_eq!(next_caller(&store).unwrap(), 7);
}

/// The first run's end is written in the background, between the rerun's read and its write.
#[test]
fn rerun_that_a_late_result_overtakes_returns_it() {
    let store = TestStore::new();
    let body = |_| {
        store.inject(Fault::outage());
        Outcome::Ok(7)
    };
    assert_eq!(store.run(|| store.client().job("k").run(body)).unwrap(), 7);
    store.lose("k", LossReason::KeyMissing);
    store.heal();
    store.inject(Fault::slow(ms(500)).from_machine("b").during(Operation::Read).after(1));
    let rerun = store.machine("b").job("k").rerun_unknown(true);
    let outcome: Outcome = store.run(|| rerun.run(|_| panic!("it runs twice")));
    assert_eq!(outcome.unwrap(), 7);
}

#[test]
fn unknown_outcome_is_not_skipped() {
    #[run_once(key = "k", keep = "24h", on_error = retry, on_busy = skip, using = client)]
    fn pay(client: &Client) -> Outcome<Option<u32>> {
        panic!("the process dies")
    }
    let store = TestStore::new();
    let client = store.client();
    assert!(panic::catch_unwind(AssertUnwindSafe(|| pay(&client))).is_err());
    assert_unknown(pay(&client));
    assert_unknown(client.job("k").try_run(|_| Outcome::Ok(7)));
}

#[test]
fn confirmed_result_is_stored_after_close_and_survives_a_failover() {
    let store = TestStore::new();
    store.replicate();
    let once = store.client().job("k").confirm(Confirm::replicas(1));
    let body = |_| {
        assert!(!store.client().close());
        Outcome::Ok(7)
    };
    assert_eq!(store.run(|| once.run(body)).unwrap(), 7);
    store.fail_over();
    assert_eq!(next_caller(&store).unwrap(), 7);
}

#[test]
fn skipped_body_runs_later_and_its_partial_work_is_resolved() {
    #[run_once(key = "k", keep = "24h", on_error = retry, fingerprint = "{cents}", using = client)]
    #[distributed_lock(key = "account", on_busy = skip, using = client)]
    fn pay(client: &Client, cents: u32) -> Outcome<Option<u32>> {
        client.versioned("debit").create(&cents)?;
        client.lock("ledger").wait(secs(0)).acquire().map(|_| Some(cents))
    }
    let store = TestStore::new();
    let (client, account, _ledger) = (store.client(), store.hold("account"), store.hold("ledger"));
    assert_eq!(pay(&client, 30).unwrap(), None);
    drop(account);
    assert!(pay(&client, 30).unwrap_err().is_busy());
    assert_unknown(pay(&client, 30));
    let once = client.job::<u32>("k");
    let Ok(OnceStatus::Unknown { run, .. }) = once.status() else { panic!("not unknown") };
    assert_eq!(run.name(), Some("pay"));
    assert!(once.resolve_run(&run, &30).unwrap());
    assert_eq!(pay(&client, 30).unwrap(), Some(30));
}

#[test]
fn waiter_gets_the_result_without_another_read() {
    let (store, runs, begun) = (TestStore::new(), Runs::default(), Barrier::new(2));
    let once = store.client().job("k");
    thread::scope(|scope| {
        let waiter = scope.spawn(|| {
            begun.wait();
            once.run(|_| Outcome::Ok(runs.add()))
        });
        let first = once.run(|_| {
            begun.wait();
            store.wait_for_waiter("k");
            store.advance(ms(1));
            store.inject(Fault::outage().during(Operation::Read));
            Outcome::Ok(runs.add())
        });
        assert_eq!([first.unwrap(), waiter.join().unwrap().unwrap()], [1, 1]);
    });
}

#[test]
fn failure_before_a_commit_is_unknown_and_its_run_is_settled_by_name() {
    let store = TestStore::new();
    let client = store.client();
    let once = store.client().job::<u32>("k");
    let body = |_| {
        let reserved = client.versioned::<u32>("sold out").update(|left| Outcome::Ok(*left));
        client.versioned("balance").overwrite(&-30).and(reserved)
    };
    once.run(body).unwrap_err();
    let OnceStatus::Unknown { run, .. } = once.status().unwrap() else { panic!("not unknown") };
    assert!(once.forget_run(&run).unwrap());
    once.run(body).unwrap_err();
    assert!(!once.forget_run(&run).unwrap());
    assert_unknown(next_caller(&store));
}
