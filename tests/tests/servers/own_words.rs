//! Optional commands that a server refuses in words of its own.

use std::time::Duration;

use tairlock::{CommandSet, Error, ReleaseOutcome};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    hosted::Hosted,
    proxy::{Fault, Profile},
    targets::tair,
};

use crate::{HANG_TIMEOUT, for_each_driver, patient_client_at, take};

for_each_driver!(
    everything_works_whatever_the_words_are,
    scripts_replace_commands_that_only_a_proxy_refuses,
    user_without_scripts_keeps_the_commands,
    release_of_a_lost_lock_comes_to_an_end,
    brief_error_stores_no_hash_on_tair,
    executed_write_with_an_unknown_reply_is_not_repeated,
);

const BRIEF: &[u8] = b"-ERR one moment\r\n";
const TEAPOT: Profile = Profile::OwnWords("TEAPOT % is off the menu");

fn use_everything(client: &dyn TestClient) {
    let guard = take(client, &LockOptions::new("k").ttl(600_000));
    guard.extend(Duration::from_secs(900)).expect("a renewal");
    assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);

    let value = client.value(&plain_value());
    let version = value.create(b"1").expect("a value");
    let version = value.compare_and_set(b"2", version).expect("a write");
    assert_eq!(value.read().expect("a read").expect("a value").value, b"2");
    value.remove(version).expect("a removal");

    for result in ["first", "second"] {
        let stored = client.once(&OnceOptions::new("run"), &mut |_| Ok(result.into()));
        assert_eq!(stored.expect("a run").expect("a result"), b"first");
    }
    client.check_health(HANG_TIMEOUT).expect("health");
}

fn type_of(server: &Server, key: &str) -> String {
    redis::cmd("TYPE").arg(key).query(&mut server.cli()).expect("TYPE")
}

fn everything_works_whatever_the_words_are(driver: &dyn Driver) {
    for profile in [Profile::UPSTASH, Profile::OwnWords("ERR Command disallowed"), TEAPOT] {
        for command_set in [CommandSet::Detect, CommandSet::Valkey] {
            let hosted = Hosted::start(Server::redis7(), profile);
            let config = Config { command_set, ..Config::patient(hosted.url()) };
            use_everything(&*driver.connect(&config).expect("a client"));
        }
        let hosted = Hosted::start(Server::redis7(), profile);
        let blinking = Proxy::start(hosted.proxy().addr()).expect("a proxy");
        blinking.answer("EXCAS", BRIEF);
        use_everything(&*patient_client_at(driver, blinking.url()));
    }
}

fn scripts_replace_commands_that_only_a_proxy_refuses(driver: &dyn Driver) {
    let hosted = Hosted::start(tair(Server::redis7()), TEAPOT);
    use_everything(&*patient_client_at(driver, hosted.url()));
    assert_eq!(type_of(hosted.primary(), "run:tairlock:once"), "exstrtype");

    for command in ["CAS", "CAD", "EXCAS", "EXCAD"] {
        let proxy = Proxy::start(hosted.primary().addr()).expect("a proxy");
        let client = patient_client_at(driver, proxy.url());
        proxy.answer(command, b"-ERR this command was switched off\r\n");
        use_everything(&*client);
    }
}

/// Returns the options with which `compare_and_set` needs no script on Tair.
fn plain_value() -> ValueOptions {
    ValueOptions::new("v").expire(tairlock::Expiry::Persist)
}

fn user_without_scripts_keeps_the_commands(driver: &dyn Driver) {
    let server = tair(Server::redis7()).user("app on >pw ~* +@all -@scripting");
    let server = server.start().expect("a server");
    let value = plain_value();
    let version = patient_client_at(driver, server.url()).value(&value).create(b"1").unwrap();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (0..2).for_each(|_| proxy.once("EXCAS", Fault::Answer(BRIEF.into())));
    let client = patient_client_at(driver, format!("redis://app:pw@{}", proxy.addr()));
    client.value(&value).compare_and_set(b"2", version).expect("the second attempt");
    assert_eq!(take(&*client, &LockOptions::new("k")).release().unwrap(), ReleaseOutcome::Released);
}

/// The script finds no key, and the command before it might have been the reason, each time.
fn release_of_a_lost_lock_comes_to_an_end(driver: &dyn Driver) {
    let hosted = Hosted::start(Server::redis7(), TEAPOT);
    let config = Config { polls: true, ..Config::patient(hosted.url()) };
    let client = driver.connect(&config).expect("a client");
    let guard = take(&*client, &LockOptions::new("k").ttl(600_000));
    hosted.primary().flush();
    assert!(!matches!(guard.release(), Ok(ReleaseOutcome::Released)));
    assert!(client.close(), "no release is left");
}

fn brief_error_stores_no_hash_on_tair(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    for errors in 0..4 {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        ["COMMAND", "EXCAS", "CAS", "CAD"].into_iter().for_each(|it| proxy.answer(it, BRIEF));
        let client = patient_client_at(driver, proxy.url());
        proxy.heal();
        (0..errors).for_each(|_| proxy.once("EVALSHA", Fault::Answer(BRIEF.into())));
        let value = client.value(&ValueOptions::new("v"));
        assert!(value.read().expect("a read").is_none());
        let version = value.create(b"1").expect("a value");
        assert_eq!(type_of(&server, "v"), "exstrtype");

        value.remove(version).expect("a removal");
        proxy.once("CAD k", Fault::Answer(BRIEF.into()));
        for _ in 0..2 {
            let released = take(&*client, &LockOptions::new("k")).release();
            assert_eq!(released.expect("a release"), ReleaseOutcome::Released);
        }
        assert_eq!((proxy.count("EXCAD v"), proxy.count("CAD k")), (1, 2));
    }
}

fn executed_write_with_an_unknown_reply_is_not_repeated(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    let direct = patient_client_at(driver, server.url());
    let direct = direct.value(&ValueOptions::new("v"));
    let refusal = |text: &str| Some(Fault::Answer(format!("-{text}\r\n").into()));
    for next in
        [None, refusal("ERR unknown command"), refusal("NOPERM no"), Some(Fault::LoseRequest)]
    {
        let version = direct.overwrite(b"1").expect("a value");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        ["COMMAND", "EXCAS"].into_iter().for_each(|it| proxy.answer(it, BRIEF));
        let client = patient_client_at(driver, proxy.url());
        proxy.once("EVALSHA", Fault::Replace(BRIEF.into()));
        next.into_iter().for_each(|fault| proxy.once("EVALSHA", fault));
        let written = client.value(&ValueOptions::new("v")).overwrite(b"2");
        assert!(matches!(written, Err(Error::MaybeCommitted { .. })), "{written:?}");
        assert_eq!(direct.read().expect("a read").expect("a value").version, version + 1);
    }
}
