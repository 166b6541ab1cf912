//! Tests of detection: its results if a server refuses information, and the commands that are then sent.

use tairlock::{BackendError, BackendErrorKind, CommandSet, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions, TestClient},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
    targets::tair,
};

use crate::{HANG_TIMEOUT, for_each_driver, patient_client_at, take};

for_each_driver!(
    detection_leaves_no_key,
    detection_works_without_the_command_command,
    detection_works_with_malformed_command_replies,
    detection_works_without_hello,
    detection_works_behind_a_minimal_proxy,
    detection_works_behind_a_proxy_like_tairs,
    probe_refused_by_acl_is_inconclusive,
    lock_that_cannot_be_released_is_refused,
    downgraded_server_is_detected_again,
    unsupported_option_is_replaced_after_detection,
    non_utf8_error_reply_is_reported,
    detection_works_behind_a_proxy_that_closes_connections,
    command_set_is_used_without_probes,
);

/// The commands of a renewal and a release, beside `SET` for the acquire.
type NativeCommands = &'static [&'static str];

const VALKEY: NativeCommands = &["DELIFEQ", "EVALSHA"];
const REDIS8: NativeCommands = &["DELEX", "EVALSHA"];
const TAIR: NativeCommands = &["CAD", "CAS"];
const SCRIPTS: NativeCommands = &["EVALSHA"];
/// Without `CLIENT ID`, the release is the queue's script.
const VALKEY_BEHIND_PROXY: NativeCommands = SCRIPTS;
const TAIR_BEHIND_PROXY: NativeCommands = &["CAS"];

fn behind_proxy(server: Builder) -> (Server, Proxy) {
    let server = server.start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (server, proxy)
}

/// Takes, renews and releases a lock, and looks at what was sent for that.
#[track_caller]
fn assert_sends(client: &dyn TestClient, proxy: &Proxy, expected: NativeCommands) {
    assert_all_send(&[client], proxy, expected);
}

/// Takes, renews and releases a lock of each client, and looks at what was sent for that.
#[track_caller]
fn assert_all_send(clients: &[&dyn TestClient], proxy: &Proxy, expected: NativeCommands) {
    proxy.clear();
    let key = |nth| format!("k{nth}");
    let other = |nth| format!("other{nth}");
    for (nth, client) in clients.iter().enumerate() {
        let guard = take(*client, &LockOptions::new(key(nth)).wait(5_000));
        // The first renewal may meet a connection that the test has cut.
        wait_until("a renewal", || guard.extend(HANG_TIMEOUT).is_ok());
        // A release in the background could arrive among the commands of the next client.
        drop(guard.release());
    }
    for (nth, client) in clients.iter().enumerate() {
        let guard = take(*client, &LockOptions::new(other(nth)).wait(5_000));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    for nth in 0..clients.len() {
        let commands = proxy.commands();
        let keys = [key(nth).into_bytes(), other(nth).into_bytes()];
        let about = |words: &[Vec<u8>]| words.iter().any(|word| keys.contains(word));
        let is_of_queue = |command: &&tairlock_tests::proxy::Command| {
            expected != SCRIPTS && command.to_string().contains("tairlock:queue:")
        };
        // After a plain `SET NX`, the holder of a busy lock is read by a script without arguments.
        let is_read = |command: &&tairlock_tests::proxy::Command| {
            command.is("EVALSHA") && command.words.len() == 4
        };
        let about = commands
            .iter()
            .filter(|command| about(&command.words) && !is_of_queue(command) && !is_read(command));
        let mut names: Vec<String> = about.map(tairlock_tests::proxy::Command::name).collect();
        names.sort();
        names.dedup();
        // A script is sent whole where the server has not seen it, and a lock that was not renewed in
        // time is looked for. The key of a held lock is read.
        names.retain(|name| !["SET", "EVAL", "EXISTS", "GET", "PTTL"].contains(&name.as_str()));
        assert_eq!(names, expected, "{:?}", proxy.texts());
    }
}

fn as_refs(clients: &[Box<dyn TestClient>]) -> Vec<&dyn TestClient> {
    clients.iter().map(|client| &**client).collect()
}

fn detection_leaves_no_key(driver: &dyn Driver) {
    for server in [
        Server::redis7(),
        Server::redis62(),
        Server::redis8(),
        Server::valkey9(),
        tair(Server::valkey9()),
    ] {
        let (server, proxy) = behind_proxy(server);
        let _client = patient_client_at(driver, proxy.url());
        assert!(proxy.count("SET") > 0, "probed: {:?}", proxy.texts());
        // The blocking driver may still be opening further connections.
        let mut cli = server.cli();
        wait_until("no key", || redis::cmd("DBSIZE").query::<u64>(&mut cli).expect("DBSIZE") == 0);
        let info: String = redis::cmd("INFO").arg("stats").query(&mut cli).expect("INFO");
        assert!(info.contains("expired_keys:0\r\n"), "deleted, and not left to expire: {info}");
    }
}

fn detection_works_without_the_command_command(driver: &dyn Driver) {
    for (server, expected) in [
        (Server::redis7(), SCRIPTS),
        (Server::redis62(), SCRIPTS),
        (Server::redis8(), REDIS8),
        (Server::valkey9(), VALKEY),
        (tair(Server::redis7()), TAIR),
    ] {
        let (_server, proxy) = behind_proxy(server.user("worker on >secret ~* +@all -command"));
        let client = patient_client_at(driver, format!("redis://worker:secret@{}/", proxy.addr()));
        assert!(proxy.count("COMMAND") > 0, "asked all the same");
        assert_sends(&*client, &proxy, expected);
    }
}

fn detection_works_with_malformed_command_replies(driver: &dyn Driver) {
    let (_server, proxy) = behind_proxy(Server::valkey9());
    let answers = [
        "*0\r\n",
        "*-1\r\n",
        "+OK\r\n",
        "*4\r\n*-1\r\n*-1\r\n*-1\r\n*-1\r\n",
        "-ERR command 'command' not support for your account\r\n",
        "-ERR unknown command 'COMMAND', with args beginning with: 'INFO' \r\n",
    ];
    let clients = answers.map(|answer| {
        proxy.answer("COMMAND", answer.as_bytes());
        patient_client_at(driver, proxy.url())
    });
    assert_all_send(&as_refs(&clients), &proxy, VALKEY);
}

fn detection_works_without_hello(driver: &dyn Driver) {
    let (_server, proxy) = behind_proxy(Server::valkey9());
    let answers = [
        "-ERR unknown command 'HELLO', with args beginning with: '3' \r\n",
        "-ERR command 'hello' not support for your account\r\n",
        "-NOPROTO unsupported protocol version\r\n",
        "-NOPERM User default has no permissions to run the 'hello' command\r\n",
    ];
    let clients = answers.map(|answer| {
        proxy.clear();
        proxy.answer("HELLO", answer.as_bytes());
        let client = patient_client_at(driver, format!("{}?protocol=resp3", proxy.url()));
        assert!(proxy.count("HELLO") > 0);
        client
    });
    assert_all_send(&as_refs(&clients), &proxy, VALKEY);
    let (_server, proxy) = behind_proxy(Server::redis7().user("worker on >secret ~* +@all -hello"));
    let url = format!("redis://worker:secret@{}/?protocol=resp3", proxy.addr());
    assert_sends(&*patient_client_at(driver, url), &proxy, SCRIPTS);
}

fn detection_works_behind_a_minimal_proxy(driver: &dyn Driver) {
    let (_server, proxy) = behind_proxy(Server::valkey9());
    for unknown in ["WAIT", "WAITAOF", "CLIENT", "HELLO", "COMMAND", "MODULE", "CONFIG", "INFO"] {
        proxy.deny(unknown);
    }
    assert_sends(&*patient_client_at(driver, proxy.url()), &proxy, VALKEY_BEHIND_PROXY);
    assert_eq!(proxy.count("EXISTS"), 0, "it may reach a replica: {:?}", proxy.texts());
    proxy.allow("CLIENT");
    assert_sends(&*patient_client_at(driver, proxy.url()), &proxy, VALKEY);
    proxy.deny("DELIFEQ");
    proxy.clear();
    let client = patient_client_at(driver, proxy.url());
    proxy.clear();
    let guard = take(&*client, &LockOptions::new("k"));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    assert_eq!(proxy.count("DELIFEQ"), 0, "known to be missing: {:?}", proxy.texts());
}

fn detection_works_behind_a_proxy_like_tairs(driver: &dyn Driver) {
    let refused = |name: &str| format!("-ERR command '{name}' not support for your account\r\n");
    let (_server, proxy) = behind_proxy(tair(Server::redis7()));
    for name in ["hello", "client", "module", "acl", "wait"] {
        proxy.answer(name, refused(name).as_bytes());
    }
    for protocol in ["", "?protocol=resp3"] {
        let client = patient_client_at(driver, format!("{}{protocol}", proxy.url()));
        assert_sends(&*client, &proxy, TAIR_BEHIND_PROXY);
    }
    // An account, or a proxy not updated yet, without Tair's own commands.
    for name in ["cas", "cad"] {
        proxy.answer(name, refused(name).as_bytes());
    }
    for command_too in [false, true] {
        if command_too {
            proxy.answer("command", refused("command").as_bytes());
        }
        let client = patient_client_at(driver, proxy.url());
        assert_sends(&*client, &proxy, SCRIPTS);
        // Such proxies refuse a script without a key, and any key that is not named as one. A script of the queue has five.
        for script in proxy.commands().iter().filter(|command| command.name().starts_with("EVAL")) {
            let is_probed = script.words[3].starts_with(b"tairlock:probe:");
            assert!([b"1", b"5"].contains(&&script.words[2][..].try_into().expect("a digit")));
            assert!([b"k0".as_slice(), b"other0"].contains(&&*script.words[3]) || is_probed);
        }
    }
}

fn probe_refused_by_acl_is_inconclusive(driver: &dyn Driver) {
    for (server, expected) in [(Server::valkey9(), VALKEY), (tair(Server::redis7()), TAIR)] {
        let (_server, proxy) = behind_proxy(server);
        let mut clients = Vec::new();
        for refusal in [
            "-READONLY You can't write against a read only replica.\r\n",
            "-ERR READONLY you can't write against a read only instance\r\n",
            "-OOM command not allowed when used memory > 'maxmemory'.\r\n",
            "-NOPERM No permissions to access a key\r\n",
            "-LOADING Redis is loading the dataset in memory\r\n",
            "-MOVED 866 127.0.0.1:7001\r\n",
            "-CLUSTERDOWN Hash slot not served\r\n",
            "-NOREPLICAS Not enough good replicas to write.\r\n",
            "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.\r\n",
        ] {
            for command_too in [false, true] {
                for name in ["SET", "CAS", "CAD", "DELEX", "DELIFEQ"] {
                    // What the server has no word for stays unknown.
                    if expected == VALKEY || !name.starts_with("DEL") {
                        proxy.answer(name, refusal.as_bytes());
                    }
                }
                if expected == VALKEY {
                    for name in ["CAS", "CAD", "DELEX"] {
                        proxy.deny(name);
                    }
                }
                if command_too {
                    proxy.answer("COMMAND", refusal.as_bytes());
                }
                clients.push(patient_client_at(driver, proxy.url()));
                proxy.heal();
            }
        }
        assert_all_send(&as_refs(&clients), &proxy, expected);
    }
}

fn lock_that_cannot_be_released_is_refused(driver: &dyn Driver) {
    let without = |server: Builder, command: &str| server.config(["rename-command", command, ""]);
    let server = without(without(Server::redis7(), "EVAL"), "EVALSHA").start().expect("a server");
    let confined = Server::redis7().start().expect("a server");
    let mut user = redis::cmd("ACL");
    user.arg(&["SETUSER", "confined", "on", ">secret", "~*", "+set", "+get", "+del", "+ping"]);
    user.exec(&mut confined.cli()).expect("ACL SETUSER");
    let user = format!("redis://confined:secret@127.0.0.1:{}/", confined.port());
    let cases = [
        (&server, server.url(), BackendErrorKind::Unsupported),
        (&confined, user, BackendErrorKind::Permission),
    ];
    for (server, url, kind) in cases {
        let error = crate::refusal(&*patient_client_at(driver, url), &LockOptions::new("k"));
        assert_eq!(error.backend_error().map(BackendError::kind), Some(kind), "{error}");
        assert!(error.to_string().contains("permit EVALSHA"), "{error}");
        let keys: u64 = redis::cmd("DBSIZE").query(&mut server.cli()).expect("DBSIZE");
        assert_eq!(keys, 0, "nothing was granted");
    }
}

fn downgraded_server_is_detected_again(driver: &dyn Driver) {
    let (valkey, proxy) = behind_proxy(Server::valkey9());
    let redis = Server::redis7().start().expect("a server");
    let client = patient_client_at(driver, proxy.url());
    assert_sends(&*client, &proxy, VALKEY);
    for (now, expected) in [(&redis, SCRIPTS), (&valkey, VALKEY), (&redis, SCRIPTS)] {
        let guard = take(&*client, &LockOptions::new("left behind").ttl(60_000).wait(5_000));
        proxy.retarget(now.addr());
        proxy.cut();
        // The other server never had the lock: no more is claimed of it, and it is no error.
        let release = guard.release().expect("release");
        assert!(
            matches!(release, ReleaseOutcome::Expired | ReleaseOutcome::Unknown),
            "{release:?}"
        );
        drop(take(&*client, &LockOptions::new("warm").wait(5_000)));
        assert_sends(&*client, &proxy, expected);
        valkey.flush();
        redis.flush();
    }
}

fn unsupported_option_is_replaced_after_detection(driver: &dyn Driver) {
    let (_server, proxy) = behind_proxy(tair(Server::redis7()));
    let client = patient_client_at(driver, proxy.url());
    assert_sends(&*client, &proxy, TAIR);
    let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
    // As by a proxy that moves to an older server and keeps its clients' connections.
    proxy.answer("CAS k", b"-ERR syntax error\r\n");
    proxy.clear();
    assert!(proxy.wait_for("EVALSHA", 2, HANG_TIMEOUT), "renewed: {:?}", proxy.texts());
    assert_eq!(proxy.count("CAS k"), 1, "learnt: {:?}", proxy.texts());
    assert!(guard.lease().is_held());
    proxy.heal();
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

fn non_utf8_error_reply_is_reported(driver: &dyn Driver) {
    let (_server, proxy) = behind_proxy(Server::valkey9());
    let client = patient_client_at(driver, proxy.url());
    let guard = take(&*client, &LockOptions::new(b"\xff"));
    // redis-rs gives the connection up when it meets such an error.
    let unknown = b"-ERR unknown command 'DELIFEQ', with args beginning with: '\xff' 'x' \r\n";
    proxy.once("DELIFEQ", Fault::Answer(unknown.to_vec()));
    let release = guard.release().expect("release");
    assert!(matches!(release, ReleaseOutcome::Released | ReleaseOutcome::Unknown), "{release:?}");
    let guard = take(&*client, &LockOptions::new(b"\xff").wait(5_000));
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

/// Some proxies close the connection at a command that they do not know, without a reply.
fn detection_works_behind_a_proxy_that_closes_connections(driver: &dyn Driver) {
    let probed = ["CAS", "CAD", "DELEX", "DELIFEQ", "EXCAS", "EXGET", "WAITAOF"];
    for closes_at_list in [false, true] {
        let (_server, proxy) = behind_proxy(Server::redis7());
        for name in probed.into_iter().chain(["CLIENT", "HELLO"]) {
            proxy.always(name, Fault::LoseRequest);
        }
        if closes_at_list {
            proxy.always("COMMAND", Fault::LoseRequest);
        }
        let (url, connect) = (Some(proxy.url()), Some(HANG_TIMEOUT));
        let config = Config { url, connect, ..Config::default() };
        let client = driver.connect(&config).expect("a client");
        let opened = proxy.accepted();
        // The ordinary and the confirming one open side by side, so both can meet each probe.
        // The second also asks twice for its peer.
        assert!(opened <= 5 + 5 + 2, "{opened} connections");
        assert_sends(&*client, &proxy, SCRIPTS);
        // What ended a connection is not sent on the next one.
        assert!(probed.iter().all(|name| proxy.count(name) == 0), "{:?}", proxy.texts());
    }
}

fn command_set_is_used_without_probes(driver: &dyn Driver) {
    for (server, command_set, expected) in [
        (Server::redis7(), CommandSet::Scripts, SCRIPTS),
        (Server::redis8(), CommandSet::Redis, REDIS8),
        (Server::valkey9(), CommandSet::Valkey, VALKEY),
        (tair(Server::redis7()), CommandSet::Tair, TAIR),
    ] {
        let (_server, proxy) = behind_proxy(server);
        let config = Config { command_set, ..Config::at(proxy.url()) };
        let client = driver.connect(&config).expect("a client");
        let texts = proxy.texts();
        if command_set == CommandSet::Scripts {
            // This set is for proxies, which may hang up at `INFO`. So `WAIT` counts the replicas.
            let is_of_count = |it: &String| {
                it.starts_with("WAIT ")
                    || [" 1 tairlock:replicas ", ":tairlock:barrier:"]
                        .iter()
                        .any(|key| it.contains(key))
            };
            assert!(texts.iter().all(|it| it == "PING" || is_of_count(it)), "{texts:?}");
        } else {
            assert_eq!(texts, ["PING", "PING", "INFO replication"], "{command_set:?}");
        }
        assert_sends(&*client, &proxy, expected);
    }
}

/// A connection that the caller passed in cannot be replaced when a probe has ended it.
#[cfg(feature = "tokio")]
#[test]
fn command_set_spares_the_callers_connection() {
    let runtime = ::tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let (_server, proxy) = behind_proxy(Server::redis7());
        proxy.always("CAS", Fault::LoseRequest);
        let redis = redis::Client::open(proxy.url()).expect("an address");
        let own = async || redis.get_multiplexed_async_connection().await.expect("a connection");
        let detected = tairlock::Client::builder().connection(own().await).build().await;
        let error = detected.map(drop).expect_err("a broken connection");
        assert!(error.to_string().contains("set `command_set`"), "{error}");
        let builder = tairlock::Client::builder().connection(own().await);
        let client = builder.command_set(CommandSet::Scripts).build().await.expect("a client");
        let guard = client.lock("k").acquire().await.expect("a free lock");
        assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
    });
}
