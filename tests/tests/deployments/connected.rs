//! `Confirm::connected_of`: the replicas that are connected confirm a write, if the sentinels vouch for the primary.

use std::{thread, time::Duration};

use redis::{Value, cmd};
use tairlock::{Confirm, Error, doctor::Severity};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Replicated, Sentinels, await_acks},
    driver::{Driver, LockOptions, TestClient},
    real_time::wait_until,
    server::Certificates,
    test_server::Endpoint,
};

use crate::{add, for_either_driver, patient, take};

for_either_driver!(
    lost_server_needs_a_majority_of_sentinels,
    one_sentinel_vetoes_until_its_failover_ends,
    all_replicas_are_required_without_sentinels,
    detached_replica_needs_sentinels_that_hear_the_primary,
    sentinel_that_rejects_the_client_has_a_veto,
);

const CONFIRM: Confirm = Confirm::connected_of(2);

/// Returns a primary with two replicas, whose sentinels begin no failover by themselves.
pub(crate) fn deployment() -> Sentinels {
    let deployment = Sentinels::start(Server::redis7, 2).expect("sentinels");
    for sentinel in deployment.sentinels() {
        set(sentinel, "down-after-milliseconds", 600_000);
        set(sentinel, "failover-timeout", 600_000);
    }
    let mut primary = deployment.servers()[0].cli();
    cmd("PUBLISH").arg("in-sync").arg("").exec(&mut primary).expect("PUBLISH");
    await_acks(&mut primary, 2).expect("replicas");
    deployment
}

fn set(sentinel: &Server, option: &str, value: u32) {
    let mut set = cmd("SENTINEL");
    set.arg("SET").arg("main").arg(option).arg(value).exec(&mut sentinel.cli()).expect("SET");
}

pub(crate) fn kill_replica(deployment: &mut Sentinels) {
    deployment.servers_mut()[2].kill();
    await_one_replica(deployment);
}

fn await_one_replica(deployment: &Sentinels) {
    wait_until("the link has closed", || {
        let role = cmd("ROLE").query(&mut deployment.servers()[0].cli());
        let (_, _, replicas): (Value, Value, Vec<Value>) = role.expect("ROLE");
        replicas.len() == 1
    });
}

fn client(driver: &dyn Driver, deployment: &Sentinels) -> Box<dyn TestClient> {
    patient(driver, Endpoint::Sentinel(deployment.name().to_owned(), deployment.urls()))
}

/// Returns a lock whose replicas have time enough on a busy machine.
fn lock(key: &str) -> LockOptions {
    LockOptions::new(key).ttl(600_000).confirm(CONFIRM.timeout(HANG_TIMEOUT))
}

#[track_caller]
fn assert_unconfirmed(client: &dyn TestClient, lock: &LockOptions) {
    let error = client.acquire(lock).map(drop).expect_err("no confirmation");
    assert!(matches!(error, Error::NotReplicated { acked: ..=1, required: 2, .. }), "{error}");
}

fn lost_server_needs_a_majority_of_sentinels(driver: &dyn Driver) {
    let mut deployment = deployment();
    let client = client(driver, &deployment);
    drop(take(&*client, &lock("whole")));
    deployment.servers()[2].pause();
    assert_unconfirmed(
        &*client,
        &lock("silent").confirm(CONFIRM.timeout(Duration::from_millis(50))),
    );
    kill_replica(&mut deployment);
    drop(take(&*client, &lock("one replica")));
    deployment.sentinels_mut()[0].kill();
    drop(take(&*client, &lock("two sentinels")));
    deployment.sentinels_mut()[1].kill();
    assert_unconfirmed(&*client, &lock("one sentinel"));
}

/// The replica refuses its promotion, so the failover stays at the step at which only its leader knows of it.
fn one_sentinel_vetoes_until_its_failover_ends(driver: &dyn Driver) {
    let mut deployment = deployment();
    let client = client(driver, &deployment);
    kill_replica(&mut deployment);
    drop(take(&*client, &lock("before")));
    let updater = tairlock_sync::Client::builder().sentinel("main", deployment.urls());
    let updater = updater.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let counter = updater.build().expect("a client").versioned::<u64>("n");
    counter.clone().timeout(HANG_TIMEOUT).create(&0).expect("created");
    let (primary, leader) = (&deployment.servers()[0], &deployment.sentinels()[2]);
    let refuse = ["SETUSER", "default", "-slaveof", "-replicaof"];
    cmd("ACL").arg(&refuse).exec(&mut deployment.servers()[1].cli()).expect("ACL");
    wait_until("a failover begins", || {
        cmd("SENTINEL").arg("FAILOVER").arg("main").exec(&mut leader.cli()).is_ok()
    });

    assert_unconfirmed(&*client, &lock("during"));
    assert_eq!(cmd("EXISTS").arg("during").query(&mut primary.cli()), Ok(false));
    let updated = counter.clone().confirm(CONFIRM.timeout(HANG_TIMEOUT)).update(add);
    // The client's watch of the dead replica may have met the veto first, which holds updates back.
    let stored = match &updated {
        Err(Error::MaybeCommitted { .. }) => 1,
        Err(error) if error.to_string().contains("nothing was written") => 0,
        other => panic!("{other:?}"),
    };
    assert_eq!(counter.read().expect("read").map(|it| it.value), Some(stored));

    let waits = || {
        let stats: String =
            cmd("INFO").arg("commandstats").query(&mut primary.cli()).expect("INFO");
        let calls = stats.split_once("cmdstat_wait:calls=").and_then(|it| it.1.split_once(','));
        calls.expect("earlier calls").0.parse::<u64>().expect("a number")
    };
    let before = waits();
    thread::scope(|scope| {
        let waiters = ["a", "a", "b"].map(|key| {
            let client = client.another();
            scope.spawn(move || take(&*client, &lock(key).wait(600_000)).release())
        });
        wait_until("the callers try again", || waits() > before + 6);
        // After that miss, a write with time to spare is held back until the veto ends.
        let patient = counter.clone().confirm(CONFIRM).timeout(HANG_TIMEOUT * 2);
        scope.spawn(move || patient.update(add).expect("a confirmed update"));
        let before = waits();
        wait_until("the write waits too", || waits() > before + 12);
        assert_eq!(counter.read().expect("read").map(|it| it.value), Some(stored));
        assert!(!waiters.iter().any(|waiter| waiter.is_finished()));
        set(leader, "failover-timeout", 1);
    });
    assert_eq!(counter.read().expect("read").map(|it| it.value), Some(stored + 1));
}

/// The lock was granted, because a sentinel that had failed was taken for a dead one.
fn sentinel_that_rejects_the_client_has_a_veto(driver: &dyn Driver) {
    let mut deployment = deployment();
    kill_replica(&mut deployment);
    let client_with = |third: &str| {
        let mut urls = deployment.urls();
        third.clone_into(&mut urls[2]);
        patient(driver, Endpoint::Sentinel(deployment.name().to_owned(), urls))
    };
    let is_vetoed = |client: &dyn TestClient, key: &str| {
        let acquired = client.try_acquire(&lock(key));
        acquired.is_err_and(|error| {
            matches!(error, Error::NotReplicated { .. })
                && error.to_string().contains("does not tell the state")
        })
    };
    let stranger = |url: String| url.replace("redis://", "redis://nobody:wrong@");

    let distant = Proxy::start(deployment.sentinels()[2].addr()).expect("a proxy");
    let client = client_with(&stranger(distant.url()));
    // The client has recorded the first rejection, and the next one follows the others' answers.
    assert!(distant.wait_for("AUTH", 2, HANG_TIMEOUT));
    distant.delay(Duration::from_secs(1));
    let mut vetoes = vec![("login", is_vetoed(&*client, "login"))];

    // A plain server refuses a connection as a sentinel does.
    let certificates = Certificates::create().expect("certificates");
    let full = Server::redis7().tls(&certificates).start().expect("a server");
    let is_untrusted_vetoed = is_vetoed(&*client_with(&full.tls_url()), "certificate");
    vetoes.push(("certificate", is_untrusted_vetoed));
    let mut only_client = full.cli();
    cmd("CONFIG").arg(&["SET", "maxclients", "1"]).exec(&mut only_client).expect("CONFIG");
    for (case, url) in [("full", full.url()), ("full at the login", stranger(full.url()))] {
        vetoes.push((case, is_vetoed(&*client_with(&url), case)));
    }
    assert!(vetoes.iter().all(|(_, is_vetoed)| *is_vetoed), "{vetoes:?}");

    // A proxy whose sentinel is dead only closes its connections.
    distant.refuse(true);
    drop(take(&*client_with(&distant.url()), &lock("closed")));
}

/// The primary rejects the sentinels' `PING`, as if they were cut off. They would flag it only after ten minutes.
fn detached_replica_needs_sentinels_that_hear_the_primary(driver: &dyn Driver) {
    let deployment = deployment();
    let client = client(driver, &deployment);
    let [primary, _, detached] = deployment.servers() else { panic!("three servers") };
    let permit = |rule| cmd("ACL").arg(&["SETUSER", "default", rule]).exec(&mut primary.cli());
    permit("-ping").expect("ACL");
    cmd("CONFIG").arg(&["SET", "masterauth", "wrong"]).exec(&mut detached.cli()).expect("CONFIG");
    cmd("CLIENT").arg(&["KILL", "TYPE", "master"]).exec(&mut detached.cli()).expect("KILL");
    await_one_replica(&deployment);
    // Each reply has a third of the TTL, and so have the sentinels.
    let hasty = lock("cut off").ttl(6_000).confirm(CONFIRM.timeout(Duration::from_millis(50)));
    assert_unconfirmed(&*client, &hasty);
    permit("+ping").expect("ACL");
    drop(take(&*client, &lock("heard")));
}

fn all_replicas_are_required_without_sentinels(driver: &dyn Driver) {
    let servers = Replicated::start(Server::redis7, 2).expect("servers");
    let client = patient(driver, Endpoint::Url(servers.primary().url()));
    drop(take(&*client, &lock("whole")));
    servers.link(1).cut();
    assert_unconfirmed(&*client, &lock("cut").confirm(CONFIRM.timeout(Duration::from_millis(200))));
}

#[test]
fn doctor_reports_unequal_priorities_and_a_missing_replica() {
    let mut deployment = deployment();
    let client = tairlock_sync::Client::builder().sentinel("main", deployment.urls());
    let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let client = client.confirm(CONFIRM).build().expect("a client");
    let severity = |text| {
        let findings = client.doctor().expect("a report").findings;
        findings.iter().find(|it| it.reason.contains(text)).map(|it| it.severity)
    };
    assert_eq!(severity("replica-priority"), None);
    let prefer = ["SET", "replica-priority", "1"];
    cmd("CONFIG").arg(&prefer).exec(&mut deployment.servers()[1].cli()).expect("CONFIG");
    // The sentinel would otherwise read the new priority within 10 s.
    let refresh = ["DEBUG", "info-period", "100"];
    cmd("SENTINEL").arg(&refresh).exec(&mut deployment.sentinels()[0].cli()).expect("DEBUG");
    wait_until("the doctor notices", || severity("replica-priority") == Some(Severity::Critical));
    kill_replica(&mut deployment);
    assert_eq!(severity("1 of 2 replicas are connected"), Some(Severity::Warning));
    deployment.sentinels_mut()[2].kill();
    assert_eq!(severity("does not tell the state"), None, "a dead sentinel has no veto");
}

/// Such a sentinel could lead a planned failover, of which the others know nothing at first.
#[test]
fn sentinel_that_cannot_be_asked_makes_all_replicas_necessary() {
    let mut deployment = deployment();
    let (all, one) = (deployment.urls(), deployment.urls()[..1].to_vec());
    kill_replica(&mut deployment);
    let assert_vetoed = |urls: Vec<String>, cause: &str, remedy: &str| {
        let client = tairlock_sync::Client::builder().sentinel("main", urls);
        let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        let client = client.confirm(CONFIRM).build().expect("a client");
        let error = client.lock(cause).try_acquire().map(drop).expect_err("no confirmation");
        assert!(matches!(error, Error::NotReplicated { required: 2, .. }), "{error}");
        assert!(error.to_string().contains(remedy), "{error}");
        let findings = client.doctor().expect("a report").findings;
        assert!(findings.iter().any(|it| it.reason.contains(cause)), "{findings:?}");
    };
    assert_vetoed(one, "knows 3 sentinels", "name each sentinel");
    let stranger = all[2].replace("redis://", "redis://nobody:wrong@");
    assert_vetoed([&all[..2], &[stranger]].concat(), "not tell the state", "+sentinel|replicas");
    let plain = Server::redis7().start().expect("a server");
    let named = format!("the sentinel {} does not tell the state", plain.addr());
    assert_vetoed([&all[..2], &[plain.url()]].concat(), &named, &named);
    let deny = ["SETUSER", "default", "-sentinel|replicas"];
    cmd("ACL").arg(&deny).exec(&mut deployment.sentinels()[2].cli()).expect("ACL");
    assert_vetoed(all, "does not tell the state", "+sentinel|replicas");
}

/// Sentinels never forget one that was replaced, which stopped all locks when a replica was lost.
#[test]
fn replaced_sentinel_and_another_spelling_stop_nothing_and_are_reported() {
    let mut deployment = Sentinels::in_production(Server::redis7, 2).expect("sentinels");
    deployment.replace_sentinel(1).expect("a new sentinel");
    kill_replica(&mut deployment);
    let client = tairlock_sync::Client::builder().sentinel("main", deployment.urls());
    let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let client = client.confirm(CONFIRM).build().expect("a client");
    let is_reported = |text| {
        client.doctor().expect("a report").findings.iter().any(|it| it.reason.contains(text))
    };
    drop(client.lock("replaced").wait(HANG_TIMEOUT).acquire().expect("a lock"));
    assert!(is_reported("still count 1 dead sentinel that") && !is_reported("lists a replica as"));
    // Otherwise a sentinel may list the replica a second time, under its new address.
    let rarely = ["DEBUG", "info-period", "600000"];
    cmd("SENTINEL").arg(&rarely).exec(&mut deployment.sentinels()[0].cli()).expect("DEBUG");
    let mut replica = deployment.servers()[1].cli();
    cmd("CONFIG")
        .arg(&["SET", "replica-announce-ip", "127.0.0.1"])
        .exec(&mut replica)
        .expect("SET");
    cmd("CLIENT").arg(&["KILL", "TYPE", "master"]).exec(&mut replica).expect("KILL");
    drop(client.lock("spelling").wait(HANG_TIMEOUT).acquire().expect("a lock"));
    assert!(is_reported("lists a replica as 127.0.0.1"));
}
