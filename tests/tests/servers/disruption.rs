//! Tests of transient faults while a lock is held: no loss, no leak, no false report.

use std::{
    thread,
    time::{Duration, Instant},
};

use tairlock::{BackendErrorKind, Lease, LeaseState, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions, TestClient, TestGuard},
    real_time::wait_until,
};

use crate::{HANG_TIMEOUT, client_at, for_each_driver, refusal, take};

for_each_driver!(
    server_paused_in_renewal_loses_no_lease,
    server_stopped_below_ttl_loses_no_lease,
    server_stopped_beyond_ttl_loses_the_lease,
    guard_dropped_during_pause_is_released,
    killed_connections_lose_no_lease,
    revoked_permission_restored_loses_no_lease,
    release_without_permission_is_an_error,
    restart_with_the_data_loses_no_lease,
    restart_without_the_data_loses_the_lease,
    restart_without_the_data_gives_a_connected_rival_no_held_lock,
    primary_demoted_for_a_while_loses_no_lease,
    refused_release_is_retried,
    long_script_loses_no_lease,
    evicted_key_loses_the_lease,
    server_error_is_neither_busy_nor_loss,
);

/// Renewed every two seconds, with four to spare.
const TTL_MS: u64 = 6_000;
const RENEWAL: Duration = Duration::from_millis(TTL_MS / 3);

/// Sends a command to the server as an operator would.
fn run_command(server: &Server, words: &str) {
    let words: Vec<&str> = words.split(' ').collect();
    redis::cmd(words[0]).arg(&words[1..]).exec(&mut server.cli()).expect("a command");
}

/// Waits until the lease, which is not lost, has this state.
#[track_caller]
fn wait_for(lease: &Lease, state: LeaseState) {
    let until = Instant::now() + HANG_TIMEOUT;
    while lease.state() != state {
        assert_eq!(lease.wait_lost(Duration::from_millis(10)), None, "not {state:?}");
        assert!(Instant::now() < until, "{:?}, not {state:?}", lease.state());
    }
}

#[track_caller]
fn assert_released(guard: Box<dyn TestGuard>) {
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

/// A server, and a guard that one client has on it.
fn held(driver: &dyn Driver) -> (Server, Box<dyn TestClient>, Box<dyn TestGuard>) {
    let server = Server::redis7().start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(TTL_MS));
    (server, client, guard)
}

fn server_paused_in_renewal_loses_no_lease(driver: &dyn Driver) {
    let (server, _client, guard) = held(driver);
    run_command(&server, "CLIENT PAUSE 2500 ALL");
    assert_eq!(guard.lease().wait_lost(RENEWAL * 4), None);
    wait_for(guard.lease(), LeaseState::Held);
    assert_released(guard);
}

fn server_stopped_below_ttl_loses_no_lease(driver: &dyn Driver) {
    let (server, _client, guard) = held(driver);
    // The first renewal times out when half of the TTL is left.
    server.pause();
    wait_for(guard.lease(), LeaseState::Uncertain);
    assert!(guard.lease().is_held());
    server.resume();
    wait_for(guard.lease(), LeaseState::Held);
    assert_released(guard);
}

fn server_stopped_beyond_ttl_loses_the_lease(driver: &dyn Driver) {
    let (server, client, guard) = held(driver);
    server.pause();
    let lost = guard.lease().wait_lost(HANG_TIMEOUT).expect("by the client's own clock");
    assert!(matches!(lost, LossReason::Unreachable | LossReason::Expired), "{lost:?}");
    assert!(!guard.lease().is_held());
    // The acquire may still be executed, with no caller left to hold the lock.
    let error = refusal(&*client, &LockOptions::new("late").ttl(TTL_MS));
    assert!(error.is_transient(), "{error}");
    server.resume();
    // Renewals that lie in the server's sockets make no key, and the acquire's is taken back.
    let mut cli = server.cli();
    let mut left = || redis::cmd("EXISTS").arg("k").arg("late").query::<u8>(&mut cli).unwrap();
    wait_until("both keys are gone", || left() == 0);
    assert_eq!(guard.lease().wait_lost(Duration::ZERO), Some(lost), "never held again");
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Expired);
    assert_released(take(&*client, &LockOptions::new("k").wait(10_000)));
}

fn guard_dropped_during_pause_is_released(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let (kept, dropped) = (
        take(&*client, &LockOptions::new("kept").ttl(TTL_MS)),
        take(&*client, &LockOptions::new("k").ttl(TTL_MS)),
    );
    wait_until("the first renewal is under way", || proxy.script_calls() > 0);
    wait_until("renewed, and the script is known", || kept.lease().remaining() > RENEWAL * 2);
    let renewals = proxy.script_calls();
    run_command(&server, "CLIENT PAUSE 2500 ALL");
    wait_until("the next is under way", || proxy.script_calls() > renewals);
    drop(dropped);
    let next = take(&*client, &LockOptions::new("k").wait(10_000));
    assert_released(next);
    assert_eq!(kept.lease().wait_lost(RENEWAL), None);
    assert_released(kept);
}

fn killed_connections_lose_no_lease(driver: &dyn Driver) {
    let (server, client, guard) = held(driver);
    for _ in 0..3 {
        run_command(&server, "CLIENT KILL TYPE normal SKIPME yes");
        assert_eq!(guard.lease().wait_lost(RENEWAL), None);
    }
    wait_for(guard.lease(), LeaseState::Held);
    run_command(&server, "CLIENT KILL TYPE normal SKIPME yes");
    // That of the commands is found dead by the release itself.
    assert!(matches!(guard.release(), Ok(ReleaseOutcome::Released | ReleaseOutcome::Unknown)));
    assert_released(take(&*client, &LockOptions::new("k").wait(10_000)));
}

const RIGHTS: &str = "+set +get +del +pexpire +evalsha +eval";
const NO_RIGHTS: &str = "-set -get -del -pexpire -evalsha -eval";

fn held_by_restricted_user(
    driver: &dyn Driver,
) -> (Server, Box<dyn TestClient>, Box<dyn TestGuard>) {
    let rules = format!("worker on >secret ~* +hello +ping +client +exists {RIGHTS}");
    let server = Server::redis7().user(&rules).start().expect("a server");
    let url = format!("redis://worker:secret@127.0.0.1:{}/", server.port());
    let client = client_at(driver, url);
    let guard = take(&*client, &LockOptions::new("k").ttl(TTL_MS));
    (server, client, guard)
}

fn revoked_permission_restored_loses_no_lease(driver: &dyn Driver) {
    let (server, client, guard) = held_by_restricted_user(driver);
    run_command(&server, &format!("ACL SETUSER worker {NO_RIGHTS}"));
    let error = refusal(&*client, &LockOptions::new("another"));
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::Permission,
        "{error}"
    );
    wait_for(guard.lease(), LeaseState::Uncertain);
    run_command(&server, &format!("ACL SETUSER worker {RIGHTS}"));
    wait_for(guard.lease(), LeaseState::Held);
    assert_released(guard);
}

fn release_without_permission_is_an_error(driver: &dyn Driver) {
    let (server, _client, guard) = held_by_restricted_user(driver);
    run_command(&server, &format!("ACL SETUSER worker {NO_RIGHTS}"));
    let error = guard.release().expect_err("it may not");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::Permission,
        "{error}"
    );
    // Nothing renews it any more.
    assert_released(take(&*client_at(driver, server.url()), &LockOptions::new("k").wait(10_000)));
}

fn restart_with_the_data_loses_no_lease(driver: &dyn Driver) {
    let server = Server::redis7().config(["appendonly", "yes"]).config(["appendfsync", "always"]);
    let mut server = server.start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(TTL_MS));
    server.kill();
    server.restart().expect("a server");
    assert_eq!(guard.lease().wait_lost(RENEWAL * 4), None);
    wait_for(guard.lease(), LeaseState::Held);
    assert!(matches!(guard.release(), Ok(ReleaseOutcome::Released | ReleaseOutcome::Unknown)));
    assert_released(take(&*client, &LockOptions::new("k").wait(10_000)));
}

fn restart_without_the_data_loses_the_lease(driver: &dyn Driver) {
    let (mut server, _client, guard) = held(driver);
    server.kill();
    server.restart().expect("a server");
    let next = take(&*client_at(driver, server.url()), &LockOptions::new("k").wait(10_000));
    drop(next);
    let lost = guard.lease().wait_lost(HANG_TIMEOUT).expect("lost");
    assert!(matches!(lost, LossReason::KeyMissing | LossReason::HeldByOther), "{lost:?}");
    assert!(!guard.lease().is_held());
    assert!(!matches!(guard.release(), Ok(ReleaseOutcome::Released)));
}

/// The rival got the lock at once, and the holder worked on until its next renewal.
fn restart_without_the_data_gives_a_connected_rival_no_held_lock(driver: &dyn Driver) {
    let mut server = Server::redis7().start().expect("a server");
    let [holder, rival] = [(); 2].map(|()| client_at(driver, server.url()));
    let lock = LockOptions::new("k").ttl(TTL_MS);
    let guard = take(&*holder, &lock);
    // The server counts its uptime in seconds, so it must be that much older than its successor.
    assert_eq!(guard.lease().wait_lost(Duration::from_millis(2_500)), None);
    server.restart_empty().expect("a server");
    let long = LockOptions::new("long").ttl(600_000);
    let error = rival.try_acquire(&long).map(drop).expect_err("it may have a holder");
    assert!(error.is_transient() && error.to_string().contains("has restarted"), "{error}");
    let next = take(&*rival, &lock.wait(60_000));
    assert!(!guard.lease().is_held(), "two holders");
    assert_released(next);
    assert_released(take(&*client_at(driver, server.url()), &long));
}

/// A replica without a primary: it keeps its data, and takes no writes.
const DEMOTE: &str = "REPLICAOF 127.0.0.1 1";
const PROMOTE: &str = "REPLICAOF NO ONE";

fn primary_demoted_for_a_while_loses_no_lease(driver: &dyn Driver) {
    let (server, client, guard) = held(driver);
    run_command(&server, DEMOTE);
    let error = refusal(&*client, &LockOptions::new("another"));
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::ReadOnly,
        "{error}"
    );
    wait_for(guard.lease(), LeaseState::Uncertain);
    run_command(&server, PROMOTE);
    wait_for(guard.lease(), LeaseState::Held);
    assert_released(guard);
}

fn refused_release_is_retried(driver: &dyn Driver) {
    for (refuse, allow) in [
        (DEMOTE, PROMOTE),
        ("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"),
    ] {
        let server = Server::redis7().start().expect("a server");
        let client = client_at(driver, server.url());
        let guard = take(&*client, &LockOptions::new("k").ttl(60_000));
        let dropped = take(&*client, &LockOptions::new("dropped").ttl(60_000));
        run_command(&server, refuse);
        assert_eq!(guard.release().expect("no error"), ReleaseOutcome::Unknown, "{refuse}");
        drop(dropped);
        run_command(&server, allow);
        assert_released(take(&*client, &LockOptions::new("k").wait(10_000)));
        assert_released(take(&*client, &LockOptions::new("dropped").wait(10_000)));
    }
}

fn long_script_loses_no_lease(driver: &dyn Driver) {
    let server = Server::redis7().config(["lua-time-limit", "50"]).start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(TTL_MS));
    let (mut runs, mut kills) = (server.cli(), server.cli());
    let script = thread::spawn(move || {
        let script = redis::cmd("EVAL").arg("while true do end").arg(0).exec(&mut runs);
        script.expect_err("killed");
    });
    wait_for(guard.lease(), LeaseState::Uncertain);
    let error = refusal(&*client, &LockOptions::new("another"));
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::NotReady,
        "{error}"
    );
    redis::cmd("SCRIPT").arg("KILL").exec(&mut kills).expect("SCRIPT KILL");
    script.join().expect("no panic");
    wait_for(guard.lease(), LeaseState::Held);
    assert_released(guard);
}

fn evicted_key_loses_the_lease(driver: &dyn Driver) {
    let server = Server::redis7().maxmemory("3mb").config(["maxmemory-policy", "volatile-ttl"]);
    let server = server.start().expect("a server");
    let client = client_at(driver, server.url());
    let guard = take(&*client, &LockOptions::new("k").ttl(TTL_MS));
    let mut cli = server.cli();
    let mut fill = (0..).map(|at| {
        redis::cmd("SET").arg(format!("cache:{at}")).arg(vec![b'x'; 50_000]).exec(&mut cli)
    });
    assert!(fill.by_ref().take(1_000).any(|filled| filled.is_err()), "full, and nothing to evict");
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Expired);
}

fn server_error_is_neither_busy_nor_loss(driver: &dyn Driver) {
    const ERRORS: [(&str, BackendErrorKind); 14] = [
        ("LOADING Redis is loading the dataset in memory", BackendErrorKind::NotReady),
        ("BUSY Redis is busy running a script.", BackendErrorKind::NotReady),
        ("MASTERDOWN Link with MASTER is down", BackendErrorKind::NotReady),
        ("ERR redis temporary failure", BackendErrorKind::NotReady),
        ("READONLY You can't write against a read only replica.", BackendErrorKind::ReadOnly),
        ("NOREPLICAS Not enough good replicas to write.", BackendErrorKind::ReadOnly),
        ("MISCONF Redis is configured to save RDB snapshots", BackendErrorKind::ReadOnly),
        ("OOM command not allowed when used memory > 'maxmemory'.", BackendErrorKind::OutOfMemory),
        ("NOPERM this user has no permissions to run the command", BackendErrorKind::Permission),
        ("NOAUTH Authentication required.", BackendErrorKind::Auth),
        ("CLUSTERDOWN The cluster is down", BackendErrorKind::Cluster),
        ("TRYAGAIN Multiple keys request during rehashing", BackendErrorKind::Cluster),
        ("ERR max number of clients reached", BackendErrorKind::Unreachable),
        ("ERR something new", BackendErrorKind::Server),
    ];
    let server = Server::redis7().start().expect("a server");
    // All at once, as each takes a renewal's time.
    let cases = ERRORS.map(|(error, kind)| {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client = client_at(driver, proxy.url());
        let guard = take(&*client, &LockOptions::new(error).ttl(TTL_MS));
        (error, kind, proxy, client, guard)
    });
    for (error, kind, proxy, client, _) in &cases {
        proxy.answer("", format!("-{error}\r\n").as_bytes());
        let refused = refusal(&**client, &LockOptions::new(format!("another:{error}")));
        assert_eq!(refused.backend_error().expect("a fault").kind(), *kind, "{error}: {refused}");
    }
    for (.., proxy, _, guard) in &cases {
        wait_for(guard.lease(), LeaseState::Uncertain);
        proxy.heal();
    }
    for (error, kind, proxy, client, guard) in cases {
        wait_for(guard.lease(), LeaseState::Held);
        proxy.answer("", format!("-{error}\r\n").as_bytes());
        match guard.release() {
            Ok(ReleaseOutcome::Unknown) => assert!(is_passing(kind), "{error}"),
            Err(refused) => {
                assert!(!is_passing(kind), "{error}");
                assert_eq!(refused.backend_error().expect("a fault").kind(), kind, "{error}");
            }
            Ok(other) => panic!("{other:?} to {error}"),
        }
        proxy.heal();
        // Released in the background, or expired.
        assert_released(take(&*client, &LockOptions::new(error).wait(10_000)));
    }
}

fn is_passing(kind: BackendErrorKind) -> bool {
    use BackendErrorKind::{Cluster, NotReady, ReadOnly, Unreachable};
    matches!(kind, Cluster | NotReady | ReadOnly | Unreachable)
}
