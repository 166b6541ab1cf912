//! A host refuses a large request in its own words, and the client sends it until its timeout.

use tairlock::Error;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, ValueOptions},
    proxy::Fault,
};

use crate::{for_each_driver, patient_client_at};

for_each_driver!(only_a_small_update_outlasts_unknown_replies);

fn only_a_small_update_outlasts_unknown_replies(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let values = ["a", "b"].map(ValueOptions::new);
    for (size, is_multi_key) in [(1_000, false), (1_000, true), (300_000, false), (300_000, true)] {
        proxy.heal();
        values.iter().for_each(|it| _ = client.value(it).overwrite(b"").expect("a value"));
        let refused_value = || {
            proxy.heal();
            proxy.clear();
            let refusal = Fault::Answer(b"-ERR max request size exceeded\r\n".into());
            (0..4).for_each(|_| proxy.once("EVALSHA", refusal.clone()));
            vec![b'x'; size]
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
        if size == 1_000 {
            updated.expect("the fifth attempt");
        } else {
            assert!(matches!(updated, Err(Error::MaybeCommitted { .. })), "{updated:?}");
            assert_eq!(proxy.count("EVALSHA"), 2);
        }
    }
}
