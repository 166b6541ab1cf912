//! Handshakes that a server refuses for a moment, and callbacks that are slow.

use std::{
    fs,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tairlock::{BackendErrorKind, Credentials};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Sentinels,
    driver::{Config, Driver},
    for_each_driver,
    proxy::Fault,
};

use super::{connect, error_reply, lock, patient, server};

for_each_driver!(
    busy_handshake_is_retried_within_the_wait,
    unknown_refusal_is_no_wrong_password_and_shows_none,
    hanging_callback_delays_no_reconnect,
);

fn with_password() -> (Server, Proxy) {
    let server = Server::redis7().password("s3cret").start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (server, proxy)
}

fn busy_handshake_is_retried_within_the_wait(driver: &dyn Driver) {
    let (_server, proxy) = with_password();
    for (command, line, query) in [
        (
            "AUTH",
            "ERR (ERR_IAM_EXHAUSTED) Memorystore IAM authentication backend quota exceeded.",
            "",
        ),
        ("HELLO", "ERR service is not available", "?protocol=resp3"),
        ("SELECT", "ERR max number of clients reached", ""),
        ("SELECT", "BUSY Redis is busy running a script.", ""),
    ] {
        let url = format!("redis://:s3cret@{}/1{query}", proxy.addr());
        let client = connect(driver, url.clone()).expect("a client");
        (0..3).for_each(|_| proxy.once(command, Fault::Answer(error_reply(line))));
        let error = connect(driver, url).err().expect(line);
        assert!(error.is_transient() && error.to_string().contains(line), "{error}");
        proxy.cut();
        _ = client.acquire(&lock("k")).expect(line).release().expect("a release");
    }
}

fn unknown_refusal_is_no_wrong_password_and_shows_none(driver: &dyn Driver) {
    let (_server, proxy) = with_password();
    for (line, shown) in [("ERR new", "ERR new"), ("ERR what is s3cret", "repeats the password")] {
        proxy.answer("AUTH", &error_reply(line));
        let error = connect(driver, format!("redis://:s3cret@{}", proxy.addr())).err().expect(line);
        let (text, found) = (error.to_string(), error.backend_error().expect("a fault"));
        assert_eq!((found.kind(), found.is_ambiguous()), (BackendErrorKind::Server, false));
        assert!(text.contains(shown) && !text.contains("s3cret"), "{text}");
    }
}

#[test]
fn hanging_callback_delays_no_reconnect_to_a_sentinel() {
    let primary = server();
    let sentinel = Sentinels::lone(Server::redis7().password("s3cret"), &primary);
    let sentinel = sentinel.expect("a sentinel");
    let proxy = Proxy::start(sentinel.addr()).expect("a proxy");
    let has_returned = AtomicBool::new(false);
    let callback = move |_: &str| {
        while has_returned.swap(true, Ordering::Relaxed) {
            std::thread::park();
        }
        Ok::<_, std::io::Error>(Credentials::new("s3cret").expires_in(HANG_TIMEOUT * 20))
    };
    let builder = tairlock_sync::Client::builder().sentinel("main", [proxy.url()]);
    let client = builder.sentinel_credentials(callback).connect_timeout(HANG_TIMEOUT).build();
    // The second login is that of the subscription.
    assert!(client.is_ok() && proxy.wait_for("AUTH", 2, HANG_TIMEOUT));
    proxy.cut();
    assert!(proxy.wait_for("AUTH", 3, HANG_TIMEOUT));
}

/// A valid token is used at once, whatever the timeouts. A password without a lifetime waits for half a response timeout.
fn hanging_callback_delays_no_reconnect(driver: &dyn Driver) {
    let ((_server, proxy), hour) = (with_password(), Duration::from_secs(3_600));
    for (key, password_lifetime, response) in [("a", Some(hour), Some(hour)), ("b", None, None)] {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("token");
        fs::write(&file, "s3cret").expect("a file");
        let (url, password_file, connect) = (Some(proxy.url()), Some(file.clone()), Some(hour));
        let config =
            Config { url, password_file, password_lifetime, response, connect, ..patient() };
        let client = driver.connect(&config).expect("a client");
        // A named pipe keeps the callback waiting until the test writes to it.
        fs::remove_file(&file).expect("the file");
        assert!(Command::new("mkfifo").arg(&file).status().expect("mkfifo").success());
        proxy.cut();
        let guard = client.acquire(&lock(key)).expect("the lock");
        if password_lifetime.is_some() {
            guard.extend(HANG_TIMEOUT).expect("a renewal");
        }
        fs::write(&file, "s3cret").expect("a refresh in the background");
    }
}
