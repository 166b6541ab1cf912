//! The permissions in `docs/reference/servers.md` are enough, each row for what it is about.

use std::{thread, time::Duration};

use tairlock::{BackendError, BackendErrorKind, Confirm, Error, LossReason, ReleaseOutcome};
use tairlock_tests::{
    Server,
    documented::permissions as rules,
    driver::{Config, Driver, LockOptions, Part, TestClient, ValueOptions},
};

use crate::{
    HANG_TIMEOUT, client_at,
    confirm::{await_count, pair},
    contention::{await_tracked, delete},
    fairness::await_queue_length,
    for_each_driver, patient_client_at, refusal, take,
};

for_each_driver!(
    documented_permissions_are_enough,
    replica_needs_only_the_permission_to_wait,
    documented_permissions_notify_a_holder,
    documented_permissions_allow_a_queue,
    documented_permissions_allow_permits,
);

type Check = fn(&dyn TestClient);

fn locks(client: &dyn TestClient) {
    let mut options = LockOptions::new("order:1");
    assert_eq!(take(client, &options).release().expect("release"), ReleaseOutcome::Released);
    // The key is retained by the command of a renewal.
    options.min_hold = Some(Duration::from_secs(10));
    let retained = take(client, &options).release().expect("release");
    assert!(matches!(retained, ReleaseOutcome::Retained { .. }));
}

fn fences(client: &dyn TestClient) {
    let mut options = LockOptions::new("order:2");
    options.fence = true;
    assert!(take(client, &options).fence().is_some());
}

fn confirmation(client: &dyn TestClient) {
    let mut options = LockOptions::new("order:3");
    options.confirm = Some(Confirm::replicas(2).timeout(Duration::from_millis(1)));
    // There are not so many, which the server says only to a user who may ask.
    let error = client.acquire(&options).map(drop).expect_err("too few replicas");
    assert!(matches!(error, Error::NotReplicated { .. }), "{error}");
}

fn inspection(client: &dyn TestClient) {
    assert!(client.inspect(b"order:held").expect("inspect").is_some());
    assert!(client.force_release(b"order:held").expect("force release").is_some());
}

fn versioned(client: &dyn TestClient) {
    let value = client.value(&ValueOptions::new("order:4"));
    let version = value.create(b"1").expect("create");
    let version = value.compare_and_set(b"2", version).expect("compare and set");
    assert!(value.read().expect("read").is_some_and(|it| it.version == version));
    value.update(&mut |_| Ok(())).expect("an update without a change");
    let version = value.overwrite(b"3").expect("overwrite");
    value.remove(version).expect("remove");
    let both = ["order:4", "order:5:other"].map(ValueOptions::new);
    for texts in [[Some(b"1".to_vec()), None], [None, Some(b"1".to_vec())]] {
        let updated = client.update_values(&both, None, &mut |copies| {
            copies.clone_from_slice(&texts);
            Ok(())
        });
        updated.expect("several values");
    }
}

fn fenced(client: &dyn TestClient) {
    client.fenced_set(b"order:5", b"1", 7).expect("set");
    assert!(client.fenced_get(b"order:5").expect("get").is_some());
}

fn documented_permissions_are_enough(driver: &dyn Driver) {
    check_each_row(driver, &Server::redis7().start().expect("a server"), "");
}

fn replica_needs_only_the_permission_to_wait(driver: &dyn Driver) {
    let (deployment, proxy) = pair(Server::redis7);
    let server = deployment.primary();
    let wait = rules("confirmation by replicas");
    assert_eq!(wait, "+wait");
    check_each_row(driver, server, &wait);

    let basis = ["locks", "versioned values"].map(rules).join(" ");
    let url = url_with(server, "sees", &format!("{basis} +info"));
    let error = driver.connect(&Config::patient(url)).map(drop).expect_err("it cannot wait");
    assert_eq!(error.backend_error().map(BackendError::kind), Some(BackendErrorKind::Permission));
    assert!(
        ["+wait", "Confirm::none()"].iter().all(|it| error.to_string().contains(it)),
        "{error}"
    );

    // This user can neither list the replica nor store its number, and still waits for it.
    url_with(server, "waits", &format!("{basis} {wait}"));
    let client = patient_client_at(driver, format!("redis://waits:secret@{}/", proxy.addr()));
    await_count(&*client, &proxy);
    let value =
        client.value(&ValueOptions { timeout: HANG_TIMEOUT, ..ValueOptions::new("order:6") });
    value.create(b"1").expect("create");
    deployment.link(0).stall();
    let error = refusal(&*client, &LockOptions::new("order:7"));
    assert!(matches!(error, Error::NotReplicated { acked: 0, required: 1, .. }), "{error}");
    deployment.link(0).mend();
    value.overwrite(b"2").expect("a write after the pause");
}

/// Checks each row by a user that has only its rules, and these `further` ones.
fn check_each_row(driver: &dyn Driver, server: &Server, further: &str) {
    let _held = take(&*client_at(driver, server.url()), &LockOptions::new("order:held"));
    let basis = rules("locks");
    let checks: [(&str, Check); 6] = [
        ("locks", locks),
        ("fences", fences),
        ("confirmation by replicas", confirmation),
        ("`inspect` and `force_release`", inspection),
        ("versioned values", versioned),
        ("fenced values", fenced),
    ];
    for (nth, (purpose, check)) in checks.into_iter().enumerate() {
        // A lock is released by the permissions for locks, whatever it was taken with.
        let needs_locks = ["fences", "confirmation by replicas"].contains(&purpose);
        let rules =
            format!("{} {} {further}", rules(purpose), if needs_locks { &basis } else { "" });
        check(&*patient_client_at(driver, url_with(server, &format!("user{nth}"), &rules)));
    }
}

/// Creates a user with these rules, and returns the URL for it.
fn url_with(server: &Server, user: &str, rules: &str) -> String {
    let mut command = redis::cmd("ACL");
    command.arg("SETUSER").arg(user);
    command.arg(&["reset", "on", ">secret", "resetchannels", "~order:*"]);
    command.arg(rules.split_whitespace().collect::<Vec<_>>());
    command.exec(&mut server.cli()).expect("ACL SETUSER");
    format!("redis://{user}:secret@127.0.0.1:{}/", server.port())
}

fn documented_permissions_notify_a_holder(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let rules = ["locks", "notifications, to waiters and to holders"].map(rules).join(" ");
    let holder = client_at(driver, url_with(&server, "holds", &rules));
    // The next renewal is later than this test waits.
    let guard = take(&*holder, &LockOptions::new("order:1").ttl(600_000));
    await_tracked(&server, 1);
    delete(&server, "order:1");
    assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::KeyMissing));
}

fn documented_permissions_allow_permits(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let rules = [
        "locks",
        "notifications, to waiters and to holders",
        "a queue of waiters, instead of competition",
        "read/write locks and semaphores, in addition",
    ]
    .map(rules)
    .join(" ");
    let url = url_with(&server, "shares", &rules);
    let (holder, waiter) = (client_at(driver, url.clone()), client_at(driver, url));
    let options = LockOptions::new("order:1").part(Part::Permits { of: 1, count: 1 });
    let guard = take(&*holder, &options.clone().ttl(60_000).fenced());
    assert_eq!(waiter.holders(&options).expect("holders").len(), 1);
    thread::scope(|scope| {
        let served = scope.spawn(|| waiter.acquire(&options.clone().wait(30_000)).expect("served"));
        await_queue_length(&server, 1);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        let next = served.join().expect("the waiter");
        assert_eq!(next.release().expect("release"), ReleaseOutcome::Released);
    });
}

fn documented_permissions_allow_a_queue(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let rules = [
        "locks",
        "notifications, to waiters and to holders",
        "a queue of waiters, instead of competition",
    ]
    .map(rules)
    .join(" ");
    let url = url_with(&server, "waits", &rules);
    let (holder, waiter) = (client_at(driver, url.clone()), client_at(driver, url));
    let guard = take(&*holder, &LockOptions::new("order:1").ttl(60_000));
    thread::scope(|scope| {
        let served = scope.spawn(|| {
            waiter.acquire(&LockOptions::new("order:1").wait(30_000)).expect("served").release()
        });
        await_queue_length(&server, 1);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
        let released = served.join().expect("the waiter");
        assert_eq!(released.expect("release"), ReleaseOutcome::Released);
    });
}
