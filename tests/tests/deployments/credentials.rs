//! Passwords that change while clients hold locks.

use std::{
    fs,
    io::{self, Write},
    path::PathBuf,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tairlock::{BackendErrorKind, Confirm, Credentials, Error, LossReason};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Sentinels,
    driver::{Config, Driver, ElectionOptions, LockOptions, TestClient},
    proxy::Fault,
    real_time::{await_renewal, wait_until},
    server::Builder,
    test_server::Endpoint,
};
use tempfile::TempDir;

use crate::{cluster_of, for_either_driver, kind, take};

for_either_driver!(
    lease_and_term_outlast_rotations_on_one_server,
    lease_and_term_outlast_rotations_in_a_cluster,
    lease_and_term_outlast_rotations_under_sentinels,
    lease_outlasts_rotations_on_a_quorum,
    open_connections_log_in_again_before_the_token_ends,
    campaign_outlasts_a_late_token,
    ended_login_fails_no_call,
    rotation_during_two_logins_fails_neither,
    failed_callback_costs_no_lease,
    late_callback_is_no_wrong_password,
    errors_name_the_callback_and_show_no_password,
    rejected_login_is_the_reason_of_the_loss,
);

fn with_user() -> Builder {
    Server::redis7().user("app on >secret-0 ~* &* +@all")
}

fn url(server: &Server) -> String {
    format!("redis://app@{}", server.addr())
}

/// The file with the password of the user `app`.
struct PasswordFile(TempDir);

impl PasswordFile {
    fn new() -> Self {
        let file = Self(TempDir::new().expect("a folder"));
        file.write("secret-0");
        file
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("password")
    }

    fn write(&self, password: &str) {
        let next = self.0.path().join("next");
        fs::write(&next, format!("{password}\n")).expect("a file");
        fs::rename(next, self.path()).expect("a file");
    }

    fn config(&self, at: Endpoint) -> Config {
        let (password_file, connect) = (Some(self.path()), Some(HANG_TIMEOUT));
        Config { password_file, connect, ..Config::at(at) }
    }

    fn client(&self, driver: &dyn Driver, at: Endpoint) -> Result<Box<dyn TestClient>, Error> {
        driver.connect(&self.config(at))
    }
}

fn change_user(servers: &[Server], rule: &str) {
    for server in servers {
        redis::cmd("ACL").arg(&["SETUSER", "app", rule]).exec(&mut server.cli()).expect("ACL");
    }
}

fn cut(servers: &[Server]) {
    for server in servers {
        redis::cmd("CLIENT").arg(&["KILL", "USER", "app"]).exec(&mut server.cli()).expect("KILL");
    }
}

fn outlast_rotations(driver: &dyn Driver, servers: &[Server], at: Endpoint) {
    let (file, has_elections) = (PasswordFile::new(), !matches!(at, Endpoint::Quorum(_)));
    let client = file.client(driver, at).expect("a client");
    let ttl = Duration::from_millis(6_000);
    let guard = take(&*client, &LockOptions { ttl, ..LockOptions::new("k").wait(10_000) });
    let election = ElectionOptions { ttl, ..ElectionOptions::new("leader") };
    let term = has_elections.then(|| client.campaign(&election).expect("a term"));
    for round in 1..=10 {
        change_user(servers, &format!(">secret-{round}"));
        file.write(&format!("secret-{round}"));
        change_user(servers, &format!("<secret-{}", round - 1));
        cut(servers);
        drop(take(&*client, &LockOptions::new(format!("other-{round}")).wait(10_000)));
        // A renewal at once, on a connection that must be opened again.
        _ = guard.extend(ttl);
    }
    let lease = term.as_ref().map_or_else(|| guard.lease(), |term| term.term().lease());
    await_renewal(lease);
    await_renewal(guard.lease());
}

fn lease_and_term_outlast_rotations_on_one_server(driver: &dyn Driver) {
    let servers = [with_user().start().expect("a server")];
    outlast_rotations(driver, &servers, Endpoint::Url(url(&servers[0])));
}

fn lease_and_term_outlast_rotations_in_a_cluster(driver: &dyn Driver) {
    let cluster = cluster_of(with_user);
    let seeds = cluster.nodes().iter().map(url).collect();
    outlast_rotations(driver, cluster.nodes(), Endpoint::Cluster(seeds));
}

fn lease_and_term_outlast_rotations_under_sentinels(driver: &dyn Driver) {
    let sentinels = Sentinels::start(with_user, 1).expect("sentinels");
    let at = Endpoint::Sentinel(format!("redis://app@{}", sentinels.name()), sentinels.urls());
    outlast_rotations(driver, sentinels.servers(), at);
}

fn lease_outlasts_rotations_on_a_quorum(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| with_user().start().expect("a server"));
    outlast_rotations(driver, &servers, Endpoint::Quorum(servers.iter().map(url).collect()));
}

fn proxied(driver: &dyn Driver, file: &PasswordFile) -> (Server, Proxy, Box<dyn TestClient>) {
    let server = with_user().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let config = Config {
        password_lifetime: Some(Duration::from_millis(500)),
        response: Some(HANG_TIMEOUT),
        polls: true,
        ..file.config(Endpoint::Url(format!("redis://app@{}", proxy.addr())))
    };
    let client = driver.connect(&config).expect("a client");
    (server, proxy, client)
}

fn open_connections_log_in_again_before_the_token_ends(driver: &dyn Driver) {
    let file = PasswordFile::new();
    let (server, proxy, client) = proxied(driver, &file);
    let (guard, ttl) =
        (take(&*client, &LockOptions::new("k").ttl(60_000)), Duration::from_secs(60));
    let use_both_connections = || {
        guard.extend(ttl).expect("a renewal");
        client.inspect(b"k").expect("a reply");
    };
    use_both_connections();
    let opened = proxy.accepted();
    // The server does not know this one yet, and the connections stay logged in.
    file.write("secret-1");
    wait_until("a rejected login", || {
        use_both_connections();
        proxy.count("AUTH app secret-1") > 0
    });
    change_user(std::slice::from_ref(&server), ">secret-2");
    file.write("secret-2");
    wait_until("a login on both", || {
        use_both_connections();
        proxy.count("AUTH app secret-2") == 2
    });
    assert_eq!(proxy.accepted(), opened);
}

fn campaign_outlasts_a_late_token(driver: &dyn Driver) {
    let (servers, file) = ([with_user().start().expect("a server")], PasswordFile::new());
    let client = file.client(driver, Endpoint::Url(url(&servers[0]))).expect("a client");
    change_user(&servers, "resetpass");
    cut(&servers);
    std::thread::scope(|scope| {
        let campaign = scope.spawn(|| client.campaign(&ElectionOptions::new("leader")).map(drop));
        // In this time, the campaign has met the same error.
        let is_rejected = || client.acquire(&LockOptions::new("other")).is_err();
        assert!((0..3).all(|_| is_rejected()));
        change_user(&servers, ">secret-1");
        file.write("secret-1");
        campaign.join().expect("a thread").expect("a term");
    });
}

fn ended_login_fails_no_call(driver: &dyn Driver) {
    let file = PasswordFile::new();
    let (_server, proxy, client) = proxied(driver, &file);
    let ended = Fault::Answer(b"-NOAUTH Authentication required.\r\n".to_vec());
    proxy.once("TIME", ended.clone());
    client.doctor().expect("a report");
    assert!(proxy.wait_for_close("TIME", HANG_TIMEOUT), "the next call logs in again");
    proxy.once("SET", ended);
    drop(take(&*client, &LockOptions::new("k").wait(10_000)));
}

/// The second rejection is of a password that was read before the first one.
fn rotation_during_two_logins_fails_neither(driver: &dyn Driver) {
    let file = PasswordFile::new();
    let (server, proxy, client) = proxied(driver, &file);
    let guard = take(&*client, &LockOptions::new("k").ttl(600_000));
    for rule in ["resetpass", ">secret-1"] {
        change_user(std::slice::from_ref(&server), rule);
    }
    proxy.clear();
    proxy.hold();
    std::thread::scope(|scope| {
        // Renewals and waits for replicas each open a connection of their own.
        scope.spawn(move || guard.extend(HANG_TIMEOUT * 20).expect("a renewal"));
        scope.spawn(|| {
            let confirm = Confirm::replicas(1).timeout(Duration::from_millis(1));
            let refused = client.acquire(&LockOptions::new("l").ttl(600_000).confirm(confirm));
            assert!(matches!(refused, Err(Error::NotReplicated { .. })), "{:?}", refused.err());
        });
        assert!(proxy.wait_for("AUTH app secret-0", 2, HANG_TIMEOUT), "{:?}", proxy.texts());
        file.write("secret-1");
        proxy.release();
    });
}

fn failed_callback_costs_no_lease(driver: &dyn Driver) {
    let (servers, file) = ([with_user().start().expect("a server")], PasswordFile::new());
    let client = file.client(driver, Endpoint::Url(url(&servers[0]))).expect("a client");
    fs::remove_file(file.path()).expect("the file");
    // No new connection can log in, and renewals have none yet.
    change_user(&servers, "resetpass");
    let guard = take(&*client, &LockOptions::new("k").ttl(6_000));
    await_renewal(guard.lease());
    // The last password is good for new connections too.
    change_user(&servers, ">secret-0");
    cut(&servers);
    await_renewal(guard.lease());
}

/// While the callback is busy, the client tries the last password. Its rejection says nothing about the next one.
fn late_callback_is_no_wrong_password(driver: &dyn Driver) {
    let (servers, file) = ([with_user().start().expect("a server")], PasswordFile::new());
    let config = Config {
        connect: Some(Duration::from_secs(4)),
        response: Some(HANG_TIMEOUT),
        ..file.config(Endpoint::Url(url(&servers[0])))
    };
    let client = driver.connect(&config).expect("a client");
    // A named pipe keeps the callback waiting until the test writes to it.
    fs::remove_file(file.path()).expect("the file");
    assert!(Command::new("mkfifo").arg(file.path()).status().expect("mkfifo").success());
    change_user(&servers, ">secret-1");
    change_user(&servers, "<secret-0");
    cut(&servers);
    wait_until("an error that names the callback", || {
        let error = client.inspect(b"k").expect_err("no login");
        assert!(error.is_transient(), "{error}");
        error.to_string().contains(
            "rejected the last password, and the callback `credentials` did not return in time",
        )
    });
    let mut pipe = fs::File::create(file.path()).expect("the pipe");
    file.write("secret-1");
    // This call began before the rotation.
    pipe.write_all(b"secret-0").expect("a reader");
    drop(pipe);
    drop(take(&*client, &LockOptions::new("k").wait(10_000)));
}

/// Each call may take a good part of a lease.
#[test]
fn rotation_during_a_login_costs_one_further_call() {
    let (server, calls) = (with_user().start().expect("a server"), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&calls);
    let callback = move |_: &str| {
        let is_first = counted.fetch_add(1, Ordering::SeqCst) == 0;
        Ok::<_, io::Error>(Credentials::new(if is_first { "outdated" } else { "secret-0" }))
    };
    let builder = tairlock_sync::Client::builder().url(url(&server)).connect_timeout(HANG_TIMEOUT);
    let _client = builder.credentials(callback).build().expect("a client");
    // A start opens two connections, which may share a call.
    assert!((2..=3).contains(&calls.load(Ordering::SeqCst)), "{calls:?}");
}

#[test]
fn connection_stays_in_use_while_the_callback_has_no_newer_token() {
    let server = with_user().start().expect("a server");
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let callback = move |_: &str| match counted.fetch_add(1, Ordering::SeqCst) {
        0 => Ok(Credentials::new("secret-0").expires_in(Duration::from_millis(100))),
        _ => Err("the vault is down"),
    };
    let builder = tairlock_sync::Client::builder().url(url(&server)).credentials(callback);
    let client = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
    let client = client.expect("a client");
    change_user(std::slice::from_ref(&server), "resetpass");
    wait_until("two attempts to renew the token", || {
        client.inspect("k").expect("a reply");
        calls.load(Ordering::SeqCst) > 2
    });
}

fn errors_name_the_callback_and_show_no_password(driver: &dyn Driver) {
    let (server, file) = (with_user().start().expect("a server"), PasswordFile::new());
    let check = |expected: &str| {
        let error = file.client(driver, Endpoint::Url(url(&server))).err().expect("no client");
        let text = error.to_string();
        assert!(text.contains(expected) && !text.contains("secret"), "{text}");
        assert!(!text.contains("URL"), "the callback overrides it: {text}");
        assert!(text.matches(&server.addr().to_string()).count() <= 1, "{text}");
        assert_eq!(kind(Err::<(), _>(error)), BackendErrorKind::Auth);
    };
    file.write("secret-1");
    check("rejected the user name or the password from the password file or the callback");
    fs::remove_file(file.path()).expect("the file");
    check("the callback `credentials` failed: No such file");
}

fn rejected_login_is_the_reason_of_the_loss(driver: &dyn Driver) {
    let (servers, file) =
        ([(); 3].map(|()| with_user().start().expect("a server")), PasswordFile::new());
    let one = Endpoint::Url(url(&servers[0]));
    let quorum = Endpoint::Quorum(servers.iter().map(url).collect());
    let held = [("one", one), ("quorum", quorum)].map(|(key, at)| {
        let client = file.client(driver, at).expect("a client");
        (key, take(&*client, &LockOptions::new(key).ttl(6_000).wait(10_000)), client)
    });
    change_user(&servers, "resetpass");
    cut(&servers);
    for (key, guard, _) in &held {
        assert_eq!(guard.lease().wait_lost(HANG_TIMEOUT), Some(LossReason::LoginRejected), "{key}");
    }
}
