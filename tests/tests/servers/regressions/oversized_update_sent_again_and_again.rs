//! A host refuses a large request in its own words, and the client sends it until its timeout.

use std::time::Duration;

use tairlock::Error;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, ValueOptions},
    proxy::{Command, Fault},
};

use crate::{for_each_driver, patient_client_at};

for_each_driver!(large_update_is_given_up_only_while_reads_succeed);

fn large_update_is_given_up_only_while_reads_succeed(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let values = ["a", "b"].map(ValueOptions::new);
    for (serves_reads, is_multi_key) in [(false, false), (false, true), (true, false), (true, true)]
    {
        proxy.heal();
        values.iter().for_each(|it| _ = client.value(it).overwrite(b"").expect("a value"));
        let refused_value = || {
            proxy.heal();
            proxy.clear();
            let refusal = Fault::Answer(b"-ERR max request size exceeded\r\n".into());
            let read = if serves_reads { Fault::Delay(Duration::ZERO) } else { refusal.clone() };
            for fault in [&refusal, &read, &refusal, &read] {
                proxy.once("EVALSHA", fault.clone());
            }
            vec![b'x'; 300_000]
        };
        let updated = if is_multi_key {
            client.update_values(&values, None, &mut |all| {
                all[1] = Some(refused_value());
                Ok(())
            })
        } else {
            client.value(&values[0]).update(&mut |value| {
                *value = refused_value();
                Ok(())
            })
        };
        match (serves_reads, updated) {
            (true, Err(Error::MaybeCommitted { .. })) | (false, Ok(())) => {}
            other => panic!("{other:?}"),
        }
        let is_copy = |it: &Command| it.is("EVALSHA") && it.words.concat().len() > 300_000;
        assert_eq!(proxy.commands().into_iter().filter(is_copy).count(), 2);
    }
}
