//! Connecting: addresses, users, databases, sockets, and servers that refuse introspection.

use tairlock::{Error, ReleaseOutcome};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Driver, LockOptions},
};

use crate::{client_at, for_each_driver, take, try_client_at};

for_each_driver!(
    invalid_address_is_refused_without_secrets,
    databases_are_separate,
    unix_sockets_work,
    users_and_passwords_work,
    refused_login_or_database_names_its_remedy,
    client_works_without_hello,
    client_works_without_the_command_command,
    resp3_behaves_like_resp2,
);

/// Long enough for a lease of 1.2 s to end, unless it is renewed.
const RENEWED: std::time::Duration = std::time::Duration::from_millis(1_500);

const CANARY: &str = "c4n4ryp4ssw0rd";

fn invalid_address_is_refused_without_secrets(driver: &dyn Driver) {
    for (url, says) in [
        (format!("http://user:{CANARY}@localhost/"), "scheme `http`"),
        (format!("user:{CANARY}@localhost"), "redis://"),
        (CANARY.to_owned(), "redis://"),
        (String::new(), "redis://"),
        (format!("redis://user:{CANARY}@localhost:port/"), "address"),
        (format!("redis://user:{CANARY}@localhost/database"), "address"),
        (format!("redis://127.0.0.1:1#{CANARY}@127.0.0.1:1"), "percent-encode"),
        ("redis://127.0.0.1:1?db=3".to_owned(), "does not select the database"),
        ("redis://127.0.0.1:1?keyPrefix=app:".to_owned(), "does not set the prefix"),
    ] {
        let Err(error) = try_client_at(driver, url.clone()) else { panic!("connected to {url}") };
        assert!(matches!(error, Error::Config(_)), "{error:?}");
        let shown = format!("{error} {error:?}");
        assert!(shown.contains(says), "{url}: {shown}");
        assert!(!shown.contains(CANARY), "{shown}");
    }
}

fn databases_are_separate(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let zero = client_at(driver, server.url());
    let three = client_at(driver, format!("redis://127.0.0.1:{}/3", server.port()));
    let guards = [take(&*zero, &LockOptions::new("k")), take(&*three, &LockOptions::new("k"))];
    for guard in guards {
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
}

fn unix_sockets_work(driver: &dyn Driver) {
    let server = Server::redis7().unix_socket().start().expect("a server");
    let client = client_at(driver, server.unix_url());
    let guard = take(&*client, &LockOptions::new("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn users_and_passwords_work(driver: &dyn Driver) {
    let server = Server::redis7().password("s3cret").user("alice on >w0nder ~* +@all");
    let server = server.start().expect("a server");
    for who in [":s3cret", "default:s3cret", "alice:w0nder"] {
        let client = client_at(driver, format!("redis://{who}@127.0.0.1:{}/", server.port()));
        let guard = take(&*client, &LockOptions::new("k"));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released, "{who}");
    }
}

fn refused_login_or_database_names_its_remedy(driver: &dyn Driver) {
    let server = Server::redis7().user("alice on >w0nder ~* +@all").start().expect("a server");
    for (who, database, remedy) in [
        (":w0nder@", 0, "has no password; remove it from the URL, the password file or the"),
        ("alice:w%30%30nder@", 0, "with each `%` written `%25`"),
        ("", 99, "name a database that the server has"),
    ] {
        let url = format!("redis://{who}127.0.0.1:{}/{database}", server.port());
        let Err(error) = try_client_at(driver, url) else { panic!("connected as {who}") };
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn setting_that_cannot_apply_names_its_remedy() {
    let server = Server::redis7().start().expect("a server");
    let open = |database| redis::Client::open(format!("redis://{}/{database}", server.addr()));
    let pool = r2d2::Pool::builder().max_size(1).build_unchecked(open(0).expect("a URL"));
    let login = |_: &str| Ok::<_, std::io::Error>(tairlock::Credentials::new(CANARY));
    let builder = || tairlock_sync::Client::builder().connect_timeout(HANG_TIMEOUT);
    for (builder, remedy) in [
        (builder().redis_client(open(-1).expect("a URL")), "no database -1; name one from 0 up"),
        (builder().pool(pool).credentials(login), "a pool of the caller's; call `url`"),
        (builder().url(server.url()).tls_name("db"), "an address with TLS; write `rediss://`"),
    ] {
        let text = builder.build().expect_err(remedy).to_string();
        assert!(text.contains(remedy), "{text}");
    }
}

fn client_works_without_hello(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.deny("HELLO");
    let client = client_at(driver, format!("{}?protocol=resp3", proxy.url()));
    let guard = take(&*client, &LockOptions::new("k").ttl(1_200));
    assert_eq!(guard.lease().wait_lost(RENEWED), None);
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn client_works_without_the_command_command(driver: &dyn Driver) {
    for server in [Server::redis7(), Server::valkey9()] {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        proxy
            .answer("COMMAND", b"-NOPERM User has no permissions to run the 'command' command\r\n");
        let client = client_at(driver, proxy.url());
        let guard = take(&*client, &LockOptions::new("k").ttl(1_200));
        assert_eq!(guard.lease().wait_lost(RENEWED), None);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
}

/// The newer protocol's replies have other shapes.
fn resp3_behaves_like_resp2(driver: &dyn Driver) {
    for server in [Server::redis7(), Server::valkey9()] {
        let server = server.start().expect("a server");
        let client = client_at(driver, format!("{}?protocol=resp3", server.url()));
        let guard = take(&*client, &LockOptions::new("k").ttl(1_200));
        assert!(client.try_acquire(&LockOptions::new("k")).expect("no fault").is_none());
        assert_eq!(guard.lease().wait_lost(RENEWED), None);
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
}

#[cfg(feature = "tokio")]
#[test]
fn queued_command_on_the_callers_connection_is_no_holder() {
    let runtime = ::tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(queued_command_is_no_holder());
}

#[cfg(feature = "tokio")]
async fn queued_command_is_no_holder() {
    let server = Server::redis7().start().expect("a server");
    let redis = redis::Client::open(server.url()).expect("an address");
    let mut own = redis.get_multiplexed_async_connection().await.expect("a connection");
    let build = tairlock::Client::builder().connection(own.clone()).build();
    let client = build.await.expect("a client");
    redis::cmd("MULTI").exec_async(&mut own).await.expect("MULTI");
    for key in ["k", "l"] {
        let error = client.lock(key).try_acquire().await.expect_err("not busy");
        assert!(error.to_string().contains("MULTI"), "{error}");
    }
    client.force_release("k").await.expect_err("no holder is called QUEUED");
    _ = redis::cmd("EXEC").exec_async(&mut own).await;
    // What was queued is taken back.
    let wait = std::time::Duration::from_secs(5);
    let guard = client.lock("k").wait(wait).acquire().await.expect("free again");
    assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
}

/// The rest of these bounds is in `send_bounds.rs` of the offline tests, which cannot connect.
#[allow(dead_code, reason = "it is only compiled")]
fn connect_is_send_with_a_url_that_is_not_sync(url: impl AsRef<str> + Send) -> impl Send {
    tairlock::Client::connect(url)
}
