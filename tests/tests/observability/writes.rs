//! Tests of the warnings about writes that do less than the program may expect.

use std::time::Duration;

use tairlock_sync::{BackendErrorKind, Client, Confirm, Error, Values};
use tairlock_tests::{HANG_TIMEOUT, Server, deployment::Replicated, jobs::Jobs as _};

use crate::recorder;

fn add_one(n: &mut i64) -> Result<i64, Error> {
    *n += 1;
    Ok(*n)
}

#[test]
fn user_without_the_barrier_keeps_working_inside_a_run() {
    recorder::listen();
    let servers = Replicated::start(Server::redis7, 1).expect("a replica");
    let allow = |rules: &[&str]| {
        let mut command = redis::cmd("ACL");
        command.arg(&["SETUSER", "shop"]).arg(rules).exec(&mut servers.primary().cli()).unwrap();
    };
    allow(&["on", ">secret", "+@all", "~order:*", "~tairlock:probe:*"]);
    let builder =
        Client::builder().url(format!("redis://shop:secret@{}", servers.primary().addr()));
    let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let confirm = Confirm::replicas(1).timeout(HANG_TIMEOUT);
    let client = builder.confirm(confirm).confirm_writes(true).build().expect("a client");
    let wallet = client.versioned::<i64>("order:wallet").default(0).timeout(HANG_TIMEOUT);
    let look = |n: &mut i64| Ok::<_, Error>(*n);

    let seen = client.job("order:1").ttl(Duration::from_secs(3_600)).run(|_| {
        wallet.update(add_one)?;
        Ok::<_, Error>([wallet.update(look)?, Values::new(&wallet).update(look)?])
    });
    assert_eq!(seen.unwrap(), [1, 1]);
    let names_the_right = |it: &&recorder::Recorded| {
        it.fields.get("message").is_some_and(|text| text.ends_with("`~{*}:tairlock:barrier:*`"))
    };
    assert_eq!(recorder::store().events.iter().filter(names_the_right).count(), 1);

    let error = wallet.update(look).expect_err("the switch needs the right");
    assert_eq!(error.backend_error().unwrap().kind(), BackendErrorKind::Permission);
    assert!(error.to_string().contains("tairlock:barrier"), "{error}");
    allow(&["~{*}:tairlock:barrier:*"]);
    assert_eq!(wallet.update(look).unwrap(), 1);

    // An undo that finds no record writes nothing, so only a barrier could confirm it.
    allow(&["resetkeys", "~order:*", "~tairlock:probe:*"]);
    let declined = client.job::<i64>("order:2").ttl(Duration::from_secs(3_600)).run(|_| {
        let removed = redis::cmd("DEL")
            .arg("order:2:tairlock:once")
            .query::<u32>(&mut servers.primary().cli());
        assert_eq!(removed.unwrap(), 1);
        Err(Error::NoDefaultClient)
    });
    assert!(matches!(declined, Err(Error::NoDefaultClient)), "{declined:?}");
    assert!(client.shutdown(HANG_TIMEOUT), "no record was given up");
}
