//! Versioned values on real servers: the commands of an update, and the effects of lost replies, killed
//! connections, restarts and other programs.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::Duration,
};

use tairlock::{BackendErrorKind, CommandSet, Error, Expiry, Snapshot};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, TestClient, Value, ValueOptions},
    proxy::Fault,
    real_time::wait_until,
    server::Builder,
    targets,
};

use crate::{
    HANG_TIMEOUT, client_at,
    commands::{round_trips, sent},
    for_each_driver,
    moved_to_tair::client_with,
};

for_each_driver!(
    update_is_a_read_and_a_write_at_most,
    update_with_expiry_is_a_single_round_trip,
    conflicting_update_retries_without_reading,
    lost_replies_apply_no_update_twice,
    killed_connections_apply_no_update_twice,
    restarts_apply_no_update_twice,
    foreign_hash_is_read_or_refused,
    foreign_tairstring_is_read_or_refused,
    reworded_refusal_is_a_conflict,
    hash_and_tairstring_are_not_mixed,
    flushed_scripts_are_sent_again,
    ten_megabyte_value_is_stored,
);

fn tair() -> Builder {
    targets::tair(Server::redis7())
}

/// Both forms that values have.
pub(crate) fn servers() -> [(&'static str, Builder); 2] {
    [("hash", Server::redis7()), ("TairString", tair())]
}

pub(crate) fn number(bytes: &[u8]) -> u64 {
    std::str::from_utf8(bytes).expect("text").parse().expect("a number")
}

pub(crate) fn add_one(bytes: &mut Vec<u8>) -> Result<(), Error> {
    *bytes = (number(bytes) + 1).to_string().into_bytes();
    Ok(())
}

fn read_existing(value: &dyn Value) -> Snapshot<Vec<u8>> {
    value.read().expect("read").expect("a value is there")
}

/// Returns a value that exists, on a server that knows every script.
fn warmed_up(client: &dyn TestClient) -> Box<dyn Value> {
    let other = client.value(&ValueOptions::new("warm"));
    other.update_or(b"0", &mut add_one).expect("update");
    other.update(&mut add_one).expect("update");
    other.read().expect("read");
    let value = client.value(&ValueOptions::new("k"));
    value.create(b"0").expect("create");
    value
}

/// Whether an update skips its read depends on the time and on the locks of other tests. The test kit's clock pins that.
fn update_is_a_read_and_a_write_at_most(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client = client_at(driver, proxy.url());
        let value = warmed_up(&*client);
        let commands_of = |value: &dyn Value| {
            proxy.clear();
            value.update(&mut add_one).expect("update");
            sent(driver, &proxy).len()
        };
        for _ in 0..21 {
            assert!(commands_of(&*value) <= 2, "{form}: {:?}", proxy.texts());
        }
        let single = client.value(&ValueOptions::new("k").attempts(1));
        assert_eq!(commands_of(&*single), 2, "{form}: {:?}", proxy.texts());

        // After another client's write, a read or a refusal brings the current value.
        let other = client_at(driver, proxy.url()).value(&ValueOptions::new("k"));
        assert_eq!(commands_of(&*other), 2, "{form}: {:?}", proxy.texts());
        assert_eq!(commands_of(&*value), 2, "{form}: {:?}", proxy.texts());
        assert_eq!(number(&read_existing(&*value).value), 24, "{form}");
    }
}

fn update_with_expiry_is_a_single_round_trip(driver: &dyn Driver) {
    let server = tair().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    warmed_up(&*client);
    let minute = ValueOptions::new("k").expire(Expiry::After(Duration::from_secs(60)));
    let (minute, keep) =
        (client.value(&minute), client.value(&ValueOptions::new("k").expire(Expiry::Keep)));
    keep.update(&mut add_one).expect("update");
    // The commands after the body, which are those of the write.
    let add_one = &mut |bytes: &mut Vec<u8>| {
        proxy.clear();
        add_one(bytes)
    };
    minute.update(add_one).expect("update");
    assert_eq!((proxy.count("EVALSHA"), sent(driver, &proxy).len()), (1, 1), "{:?}", proxy.texts());
    let version = read_existing(&*minute).version;
    proxy.clear();
    minute.compare_and_set(b"2", version).expect("compare_and_set");
    assert_eq!((proxy.count("EXSET k"), proxy.count("EXGET k")), (1, 0), "{:?}", proxy.texts());
    assert_eq!(
        (sent(driver, &proxy).len(), round_trips(driver, &proxy)),
        (1, 1),
        "{:?}",
        proxy.texts()
    );
    keep.update(add_one).expect("update");
    assert_eq!(
        (proxy.count("EVALSHA"), round_trips(driver, &proxy)),
        (1, 1),
        "{:?}",
        proxy.texts()
    );
    assert_eq!(number(&read_existing(&*keep).value), 3);
    for text in proxy.texts() {
        assert!(!text.contains("KEEPTTL"), "{text}");
    }
}

fn conflicting_update_retries_without_reading(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let value = warmed_up(&*client_at(driver, proxy.url()));
        let other = client_at(driver, server.url()).value(&ValueOptions::new("k"));
        let mut seen = Vec::new();
        let lose_three_times = &mut |bytes: &mut Vec<u8>| {
            if seen.is_empty() {
                // The first attempt may have begun with a read, or on the copy of the warm-up.
                proxy.clear();
            }
            seen.push(number(bytes));
            if seen.len() <= 3 {
                // On a thread of its own: this one may be a runtime's.
                thread::scope(|scope| scope.spawn(|| other.update(&mut add_one)).join())
                    .expect("a writer")?;
            }
            add_one(bytes)
        };
        value.update(lose_three_times).expect("update");
        assert_eq!(seen, [0, 1, 2, 3], "{form}");
        assert_eq!(sent(driver, &proxy).len(), 4, "{form}: {:?}", proxy.texts());
        assert_eq!(number(&read_existing(&*value).value), 4, "{form}");
    }
}

const FAULTS: [Fault; 4] =
    [Fault::Swallow, Fault::SwallowAndCut, Fault::CutMidFrame, Fault::LoseRequest];

fn lost_replies_apply_no_update_twice(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        for fault in FAULTS {
            let value = warmed_up(&*client_at(driver, proxy.url()));
            let Snapshot { version, .. } = read_existing(&*value);
            // Set in the body, so that it hits the write and not the read.
            let mut unset = Some(fault.clone());
            let outcome = value.update(&mut |bytes| {
                unset.take().into_iter().for_each(|fault| proxy.once("EVALSHA", fault));
                add_one(bytes)
            });
            let after = read_existing(&*value);
            assert_eq!(after.version, version + 1, "{form} {fault:?}: {outcome:?}");
            assert_eq!(after.value, b"1", "{form} {fault:?}: {outcome:?}");
            match outcome {
                Ok(()) => {}
                // A TairString does not store the writer: another client may have added one.
                Err(Error::MaybeCommitted { .. }) => {
                    assert!(
                        form == "TairString" && fault != Fault::LoseRequest,
                        "{form} {fault:?}"
                    );
                }
                Err(error) => panic!("{form} {fault:?}: {error}"),
            }
            value.remove(version + 1).expect("remove");
            let other = client_at(driver, proxy.url()).value(&ValueOptions::new("warm"));
            other.remove(read_existing(&*other).version).expect("remove");
        }
    }
}

/// Several clients add to one value while `disturb` runs. Returns how many updates were committed, and how many
/// are unknown.
fn count_updates(
    clients: &[Box<dyn TestClient>],
    each: u64,
    disturb: impl FnOnce(&AtomicU64, &AtomicBool),
) -> (u64, u64) {
    let (committed, unknown) = (AtomicU64::new(0), AtomicU64::new(0));
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        let writers: Vec<_> = clients
            .iter()
            .map(|client| {
                let (value, committed, unknown) =
                    (client.value(&ValueOptions::new("k")), &committed, &unknown);
                scope.spawn(move || {
                    for _ in 0..each {
                        match value.update(&mut add_one) {
                            Ok(()) => committed.fetch_add(1, Ordering::Relaxed),
                            Err(Error::MaybeCommitted { .. }) => {
                                unknown.fetch_add(1, Ordering::Relaxed)
                            }
                            Err(error) => panic!("{error}"),
                        };
                    }
                })
            })
            .collect();
        scope.spawn({
            let over = &over;
            move || {
                writers.into_iter().for_each(|writer| writer.join().expect("a writer"));
                over.store(true, Ordering::Relaxed);
            }
        });
        disturb(&committed, &over);
    });
    (committed.into_inner(), unknown.into_inner())
}

fn killed_connections_apply_no_update_twice(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let clients: Vec<_> = (0..4).map(|_| client_at(driver, proxy.url())).collect();
        let value = warmed_up(&*clients[0]);
        let (committed, unknown) = count_updates(&clients, 50, |_, over| {
            let mut cuts = 0;
            while !over.load(Ordering::Relaxed) {
                cuts += 1;
                proxy.clear();
                // Closes all connections while some writes are in flight.
                if proxy.wait_for("EVALSHA", 20, Duration::from_millis(50)) && cuts <= 10 {
                    proxy.cut();
                }
            }
        });
        let sum = number(&read_existing(&*value).value);
        assert_eq!(committed + unknown, 200, "{form}");
        let range = committed..=committed + unknown;
        assert!(range.contains(&sum), "{form}: {sum} is not in {range:?}");
    }
}

fn restarts_apply_no_update_twice(driver: &dyn Driver) {
    for (form, server) in servers() {
        // Every acknowledged write is on disk.
        let server = server.config(["appendonly", "yes"]).config(["appendfsync", "always"]);
        let mut server = server.start().expect("a server");
        let clients: Vec<_> = (0..4).map(|_| client_at(driver, server.url())).collect();
        let value = warmed_up(&*clients[0]);
        let (committed, unknown) = count_updates(&clients, 50, |committed, over| {
            for after in [20, 60, 100] {
                wait_until("updates, or their end", || {
                    committed.load(Ordering::Relaxed) >= after || over.load(Ordering::Relaxed)
                });
                server.kill();
                server.restart().expect("a server");
            }
        });
        let sum = number(&read_existing(&*value).value);
        let range = committed..=committed + unknown;
        assert!(range.contains(&sum), "{form}: {sum} is not in {range:?}");
    }
}

fn foreign_hash_is_read_or_refused(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let mut cli = server.cli();
    let value = client_at(driver, server.url()).value(&ValueOptions::new("k"));
    let mut put = |version: &str| {
        let fields = ["version", version, "value", "5"];
        redis::cmd("DEL").arg("k").exec(&mut cli).expect("DEL");
        redis::cmd("HSET").arg("k").arg(&fields).exec(&mut cli).expect("HSET");
    };
    for (version, next) in [("0", 1), ("7", 8), ("9007199254740993", 9_007_199_254_740_994)] {
        put(version);
        value.update(&mut add_one).expect("update");
        assert_eq!(read_existing(&*value), Snapshot::new(b"6".to_vec(), next));
    }
    for version in ["07", "+7", "-7", "7.0", "", "many", "9223372036854775808"] {
        put(version);
        let error = value.update(&mut add_one).expect_err("no version");
        assert_eq!(
            error.backend_error().expect("a fault").kind(),
            BackendErrorKind::WrongType,
            "{error}"
        );
        assert!(error.to_string().contains(version), "{error}");
    }
}

fn foreign_tairstring_is_read_or_refused(driver: &dyn Driver) {
    let server = tair().start().expect("a server");
    let mut cli = server.cli();
    let client = client_at(driver, server.url());
    let (value, minute) = (
        client.value(&ValueOptions::new("k")),
        client.value(&ValueOptions::new("k").expire(Expiry::After(Duration::from_secs(60)))),
    );
    let mut put = |version: &str| {
        let words = ["k", "5", "ABS", version];
        redis::cmd("EXSET").arg(&words).exec(&mut cli).expect("EXSET");
    };
    // Version 0 is no condition to `EXSET VER`: a stale writer must not get through.
    put("0");
    minute.update(&mut add_one).expect("update");
    assert_eq!(read_existing(&*value), Snapshot::new(b"6".to_vec(), 1));
    put("0");
    assert!(minute.compare_and_set(b"9", 7).expect_err("stale").is_conflict());
    put("5");
    assert!(minute.compare_and_set(b"9", 0).expect_err("stale").is_conflict());
    assert_eq!(read_existing(&*value), Snapshot::new(b"5".to_vec(), 5));

    // One past the last version turns negative, and cannot be named.
    put("9223372036854775807");
    redis::cmd("EXSET").arg("k").arg("5").exec(&mut server.cli()).expect("EXSET");
    let error = value.read().expect_err("no version");
    assert!(error.to_string().contains("-9223372036854775808"), "{error}");
}

fn reworded_refusal_is_a_conflict(driver: &dyn Driver) {
    let server = tair().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    warmed_up(&*client);
    // Only with `persist` is the write a plain `EXCAS`.
    let value = client.value(&ValueOptions::new("k").expire(Expiry::Persist));
    let Snapshot { version, .. } = read_existing(&*value);
    let value_and_version = format!("$1\r\n0\r\n:{version}\r\n");
    for word in ["-ERR update version is stale\r\n", "$9\r\nwhatever \r\n", "+CAS_FAILED\r\n"] {
        // The refusal carries the current value.
        let refusal = format!("*3\r\n{word}{value_and_version}");
        proxy.once("EXCAS", Fault::Answer(refusal.into_bytes()));
        let error = value.compare_and_set(b"9", version).expect_err(word);
        assert!(
            matches!(error, Error::Conflict { found: Some(found), .. } if found == version),
            "{word:?}: {error}"
        );
    }
    proxy.once("EXCAS", Fault::Answer(b":-1\r\n".to_vec()));
    let error = value.compare_and_set(b"9", version).expect_err("gone");
    assert!(matches!(error, Error::Conflict { found: None, .. }), "{error}");
    assert_eq!(read_existing(&*value), Snapshot::new(b"0".to_vec(), version));
}

fn hash_and_tairstring_are_not_mixed(driver: &dyn Driver) {
    let server = tair().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    // As through a proxy that does not know the commands yet.
    for command in ["COMMAND", "EXCAS", "EXGET", "EXSET", "EXCAD"] {
        proxy.deny(command);
    }
    let (without, with) =
        (client_at(driver, proxy.url()), client_with(driver, &server, CommandSet::Tair));
    let (hash, native) =
        (without.value(&ValueOptions::new("hash")), with.value(&ValueOptions::new("TairString")));
    hash.create(b"0").expect("create");
    native.create(b"0").expect("create");
    for (value, found, here) in [
        (with.value(&ValueOptions::new("hash")), "hash", "TairString"),
        (without.value(&ValueOptions::new("TairString")), "exstrtype", "hash"),
    ] {
        for refused in
            [value.read().map(drop), value.update(&mut add_one), value.overwrite(b"1").map(drop)]
        {
            let error = refused.expect_err("the other form");
            assert_eq!(
                error.backend_error().expect("a fault").kind(),
                BackendErrorKind::WrongType,
                "{error}"
            );
            let reported = error.to_string();
            assert!(reported.contains(found) && reported.contains(here), "{reported}");
            assert!(reported.contains("`command_set`"), "{reported}");
        }
    }
    assert_eq!(
        (read_existing(&*hash).value, read_existing(&*native).value),
        (b"0".to_vec(), b"0".to_vec())
    );
}

fn flushed_scripts_are_sent_again(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let value = warmed_up(&*client_at(driver, server.url()));
    for _ in 0..3 {
        redis::cmd("SCRIPT").arg("FLUSH").exec(&mut server.cli()).expect("SCRIPT FLUSH");
        value.update(&mut add_one).expect("update");
    }
    assert_eq!(number(&read_existing(&*value).value), 3);
}

fn ten_megabyte_value_is_stored(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let (url, response) = (Some(server.url()), Some(HANG_TIMEOUT));
        let config = Config { url, response, ..Config::default() };
        let client = driver.connect(&config).expect("a client");
        let value = client.value(&ValueOptions::new("k"));
        let large: Vec<u8> = (0..10 << 20).map(|n: u32| (n % 251) as u8).collect();
        let version = value.create(&large).expect("create");
        value
            .update(&mut |copy| {
                copy.push(b'+');
                Ok(())
            })
            .expect("update");
        assert!(value.compare_and_set(&large, version).expect_err("stale").is_conflict(), "{form}");
        let there = read_existing(&*value);
        assert_eq!((there.value.len(), there.version), (large.len() + 1, version + 1), "{form}");
        assert!(there.value.starts_with(&large), "{form}");
    }
}
