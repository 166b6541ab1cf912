//! The start of a service: one address for each deployment, the environment, and a server that is still down.

use std::{env, fs, process::Command, thread};

use tairlock::{BackendErrorKind, Error};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, LockOptions, TestClient},
    real_time::wait_until,
};

use crate::{for_either_driver, kind, take};

for_either_driver!(
    sentinel_address_has_two_logins_and_a_database,
    lazy_client_waits_for_each_kind_of_deployment,
    lazy_client_rejects_a_bad_configuration_at_once,
);

fn client(driver: &dyn Driver, url: &str, is_lazy: bool) -> Result<Box<dyn TestClient>, Error> {
    driver.connect(&Config { is_lazy, ..Config::patient(url.to_owned()) })
}

/// Starts a primary with the password `data`, and its sentinel with the password `watch`.
fn primary_and_sentinel() -> (Server, Server) {
    let primary = Server::redis7().password("data").start().expect("a server");
    let monitor = ["sentinel", "monitor", "Main", "127.0.0.1", &primary.port().to_string(), "1"];
    let sentinel = Server::redis7().password("watch").sentinel().config(monitor);
    let sentinel = sentinel.config(["sentinel", "auth-pass", "Main", "data"]);
    (primary, sentinel.start().expect("a sentinel"))
}

fn sentinel_address_has_two_logins_and_a_database(driver: &dyn Driver) {
    let (primary, sentinel) = primary_and_sentinel();
    let direct =
        client(driver, &format!("redis://:data@{}/3", primary.addr()), false).expect("a client");
    let _held = take(&*direct, &LockOptions { ttl: HANG_TIMEOUT * 4, ..LockOptions::new("k") });
    let at = sentinel.addr();
    for url in [
        format!("redis-sentinel://data@{at}/3?sentinelPassword=watch#Main"),
        format!(
            "redis-sentinel://default:data@{at}/3?sentinelServiceName=Main&sentinelUsername=default&sentinelPassword=watch"
        ),
    ] {
        let client = client(driver, &url, false).expect(&url);
        assert!(client.inspect(b"k").expect("a reply").is_some(), "{url}");
    }
    for (login, options, remedy) in [
        ("data", "", "the sentinels have a login of their own"),
        ("data", "sentinelPassword=wrong", "the sentinels have a login of their own"),
        ("", "sentinelPassword=watch", "the primary has a login of its own"),
        ("wrong", "sentinelPassword=watch", "the primary has a login of its own"),
    ] {
        let url = format!("redis-sentinel://{login}@{at}?{options}#Main");
        let text = client(driver, &url, false).map(drop).expect_err(&url).to_string();
        assert!(text.contains(remedy) && !text.contains("wrong"), "{url}: {text}");
    }
    let plain = client(driver, &sentinel.url(), false).map(drop);
    let text = plain.clone().expect_err("a sentinel has no locks").to_string();
    assert!(text.contains("a sentinel; write `redis-sentinel://"), "{text}");
    assert_eq!(kind(plain), BackendErrorKind::Config);
}

fn lazy_client_waits_for_each_kind_of_deployment(driver: &dyn Driver) {
    let node = Server::redis7()
        .cluster()
        .config(["cluster-announce-ip", "127.0.0.1"])
        .start()
        .expect("a node");
    let slots: Vec<u16> = (0..16_384).collect();
    redis::cmd("CLUSTER").arg("ADDSLOTS").arg(slots).exec(&mut node.cli()).expect("ADDSLOTS");
    let (primary, sentinel) = primary_and_sentinel();
    for (server, form) in [
        (&primary, "redis://:data@HOST"),
        (&sentinel, "redis-sentinel://:data@HOST?sentinelPassword=watch#Main"),
        (&node, "redis-cluster://HOST"),
    ] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        proxy.refuse(true);
        let client =
            client(driver, &form.replace("HOST", &proxy.addr().to_string()), true).expect(form);
        let error = client.check_health(HANG_TIMEOUT).expect_err(form);
        assert!(error.is_transient(), "{form}: {error}");
        thread::scope(|scope| {
            let refused = proxy.refused();
            for _ in 0..4 {
                let lock = LockOptions { wait: HANG_TIMEOUT, ..LockOptions::new(form) };
                let client = &*client;
                scope.spawn(move || drop(take(client, &lock)));
            }
            wait_until("a caller has tried to connect", || proxy.refused() > refused);
            proxy.refuse(false);
        });
        client.check_health(HANG_TIMEOUT).expect(form);
    }
}

fn lazy_client_rejects_a_bad_configuration_at_once(driver: &dyn Driver) {
    let server = Server::redis7().password("data").start().expect("a server");
    let at = server.addr();
    for url in [format!("redis://{at}?db=3"), format!("redis-sentinel://{at}"), at.to_string()] {
        assert!(matches!(client(driver, &url, true), Err(Error::Config(_))), "{url}");
    }
    assert!(client(driver, &server.url(), true).expect("a client").close());
    let wrong = client(driver, &format!("redis://:wrong@{at}"), true).expect("a client");
    assert_eq!(kind(wrong.check_health(HANG_TIMEOUT)), BackendErrorKind::Auth);
}

/// A process cannot safely set its own variables, so the test runs itself again as the service.
#[test]
fn variables_configure_both_clients() {
    const IS_SERVICE: &str = "STARTUP_TEST_IS_SERVICE";
    if env::var_os(IS_SERVICE).is_some() {
        let blocking = tairlock_sync::Client::builder().prefix("default:").env().label("code");
        for builder in [format!("{blocking:?}"), format!("{:?}", tairlock::Client::builder().env())]
        {
            assert!(builder.contains("confirm_writes: Some(true)"), "{builder}");
            assert!(builder.contains("command_set: Scripts"), "{builder}");
        }
        let lock = blocking.build_lazy().expect("a client").lock("blocking").ttl(HANG_TIMEOUT * 4);
        std::mem::forget(lock.acquire().expect("a free lock"));
        return ::tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
            let client = tairlock::Client::from_env().await.expect("a client");
            let guard = client.lock("async").ttl(HANG_TIMEOUT * 4).acquire().await;
            std::mem::forget(guard.expect("a free lock"));
        });
    }
    let (primary, sentinel) = primary_and_sentinel();
    let folder = tempfile::tempdir().expect("a folder");
    let mut service = Command::new(env::current_exe().expect("a path"));
    service.args(["--exact", "startup::variables_configure_both_clients"]).env_clear();
    for (name, password) in
        [("TAIRLOCK_PASSWORD_FILE", "data\n"), ("TAIRLOCK_SENTINEL_PASSWORD_FILE", "watch\n")]
    {
        fs::write(folder.path().join(name), password).expect("a file");
        service.env(name, folder.path().join(name));
    }
    service.env("TAIRLOCK_URL", format!("redis-sentinel://default@{}#Main", sentinel.addr()));
    service.envs([
        (IS_SERVICE, "1"),
        ("TAIRLOCK_PREFIX", "shop:"),
        ("TAIRLOCK_LABEL", "web-1"),
        ("TAIRLOCK_TIMEOUT", "30s"),
        ("TAIRLOCK_CONFIRM_WRITES", "1"),
        ("TAIRLOCK_COMMAND_SET", "scripts"),
    ]);
    let output = service.output().expect("a process");
    assert!(output.status.success(), "{output:?}");
    for (key, label) in [("shop:blocking", "code"), ("shop:async", "web-1")] {
        let token: String = redis::cmd("GET").arg(key).query(&mut primary.cli()).expect(key);
        assert!(token.contains(label), "{token}");
    }
}
