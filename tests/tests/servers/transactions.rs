//! Updates of several values on real servers: their round trips, lost messages, and servers that refuse a part of a commit.

use std::sync::atomic::{AtomicU32, Ordering};

use tairlock::{BackendError, BackendErrorKind, ConfigError, Error};
use tairlock_tests::{
    Proxy, Server,
    driver::{Config, Driver, LockOptions, OnceOptions, TestClient, ValueOptions},
    proxy::Fault,
    test_server::Endpoint,
};

use crate::{
    client_at, for_each_driver, polling_client_at, take,
    values::{add_one, number, servers},
};

for_each_driver!(
    update_is_two_commands_and_a_stored_result_one,
    lost_message_applies_no_update_twice,
    lost_reply_creates_no_consumed_value_again,
    refused_command_changes_no_value,
    lease_of_a_quorum_is_no_guard,
);

fn both() -> [ValueOptions; 2] {
    ["a", "b"].map(ValueOptions::new)
}

#[expect(clippy::ptr_arg, reason = "it is the body of an update of a list")]
pub(crate) fn add_one_to_each(copies: &mut Vec<Option<Vec<u8>>>) -> Result<(), Error> {
    copies.iter_mut().try_for_each(|copy| add_one(copy.get_or_insert(b"0".into())))
}

fn numbers(client: &dyn TestClient) -> Vec<Option<u64>> {
    let read = client.read_values(&both()).expect("a read").into_iter();
    read.map(|it| it.map(|it| number(&it.value))).collect()
}

/// Runs `call` on a thread of its own, because a body runs inside its driver's executor.
fn elsewhere(call: impl FnOnce() + Send) {
    std::thread::scope(|scope| _ = scope.spawn(call));
}

/// A client whose replies are never late, however busy the machine is.
fn patient_client(driver: &dyn Driver, url: String) -> Box<dyn TestClient> {
    let config = Config { polls: true, ..Config::patient(url) };
    driver.connect(&config).expect("a client")
}

fn update_is_two_commands_and_a_stored_result_one(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let (client, other) =
            (patient_client(driver, proxy.url()), client_at(driver, server.url()));
        let commands_of = |call: &mut dyn FnMut()| {
            proxy.clear();
            call();
            proxy.commands().len() - proxy.count("PING")
        };
        let mut update = || client.update_values(&both(), None, &mut add_one_to_each).expect(form);
        update();
        assert_eq!(commands_of(&mut update), 2, "{form}");
        // A conflict brings the current values.
        let runs = AtomicU32::new(0);
        let mut conflicting = |copies: &mut _| {
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                elsewhere(|| other.value(&both()[1]).update(&mut add_one).expect(form));
            }
            add_one_to_each(copies)
        };
        let mut update = || client.update_values(&both(), None, &mut conflicting).expect(form);
        assert_eq!(commands_of(&mut update), 3, "{form}");
        assert_eq!(numbers(&*client), [Some(3), Some(4)], "{form}");

        let mut once =
            || drop(client.once(&OnceOptions::new("k"), &mut |_| Ok(vec![1])).expect(form));
        once();
        assert_eq!(commands_of(&mut once), 1, "{form}");
    }
}

fn lost_message_applies_no_update_twice(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let client = patient_client(driver, proxy.url());
        client.update_values(&both(), None, &mut add_one_to_each).expect(form);
        for (fault, sum) in
            [Fault::LoseRequest, Fault::SwallowAndCut, Fault::CutMidFrame].iter().zip(2..)
        {
            let mut runs = 0;
            let updated = client.update_values(&both(), None, &mut |copies| {
                runs += 1;
                proxy.once("EVALSHA", fault.clone());
                add_one_to_each(copies)
            });
            // A TairString has no mark that would tell whose write it was.
            if form == "hash" || *fault == Fault::LoseRequest {
                updated.expect(form);
            } else {
                assert!(matches!(updated, Err(Error::MaybeCommitted { .. })), "{updated:?}");
            }
            assert_eq!((runs, numbers(&*client)), (1, vec![Some(sum); 2]), "{form}, {fault:?}");
        }
    }
}

/// The reply is held back until another client has consumed the values, and is lost then.
fn lost_reply_creates_no_consumed_value_again(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let (client, other) = (patient_client(driver, proxy.url()), client_at(driver, server.url()));
    let created = std::thread::scope(|scope| {
        let creating = scope.spawn(|| {
            client.update_values(&both(), None, &mut |copies| {
                proxy.once("EVALSHA", Fault::Swallow);
                add_one_to_each(copies)
            })
        });
        while numbers(&*other) != [Some(1); 2] {
            assert!(!creating.is_finished());
        }
        let consumed = other.update_values(&both(), None, &mut |copies| {
            copies.fill(None);
            Ok(())
        });
        consumed.expect("consumed");
        proxy.cut();
        creating.join().expect("no panic")
    });
    assert!(matches!(created, Err(Error::MaybeCommitted { .. })), "{created:?}");
    assert_eq!(numbers(&*other), [None; 2]);
}

/// A commit writes one value and removes the other, and the server refuses one of the two commands.
fn refused_command_changes_no_value(driver: &dyn Driver) {
    use BackendErrorKind::{OutOfMemory, Permission};

    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let client = polling_client_at(driver, server.url());
        client.update_values(&both(), None, &mut add_one_to_each).expect(form);
        let deny_write = if form == "hash" { "-hset" } else { "-exset" };
        for (words, kind) in [
            (["ACL", "SETUSER", "default", "-del"], Permission),
            (["ACL", "SETUSER", "default", deny_write], Permission),
            (["CONFIG", "SET", "maxmemory", "1"], OutOfMemory),
        ] {
            let execute = |words: [&str; 4]| {
                redis::cmd(words[0]).arg(&words[1..]).exec(&mut server.cli()).expect(words[3]);
            };
            execute(words);
            for removed in [0, 1] {
                let refused = client.update_values(&both(), None, &mut |copies| {
                    add_one_to_each(copies)?;
                    copies[removed] = None;
                    Ok(())
                });
                let error = refused.expect_err(words[3]);
                assert_eq!(error.backend_error().map(BackendError::kind), Some(kind), "{error}");
                assert_eq!(numbers(&*client), [Some(1); 2], "{form}, {words:?}");
            }
            execute(["ACL", "SETUSER", "default", "+@all"]);
        }
    }
}

/// The server of the values is a member, and has the token. That says nothing about the majority.
fn lease_of_a_quorum_is_no_guard(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| Server::redis7().start().expect("a server"));
    let endpoint = Some(Endpoint::Quorum(servers.iter().map(Server::url).collect()));
    let quorum = driver.connect(&Config { endpoint, ..Config::default() });
    let guard = take(&*quorum.expect("a client"), &LockOptions::new("lock").wait(60_000));
    let client = client_at(driver, servers[0].url());
    let refused = client.update_values(&both(), Some(guard.lease()), &mut add_one_to_each);
    assert!(matches!(refused, Err(Error::Config(ConfigError::UnfitGuard { .. }))), "{refused:?}");
}
