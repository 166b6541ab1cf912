//! A host refuses a large request in its own words, and the client sends it until its timeout. Or
//! the client sends its last copy at once, and gives up during a brief refusal of writes.

use std::time::{Duration, Instant};

use tairlock::Error;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, ValueOptions},
    proxy::{Command, Fault},
};

use crate::{for_each_driver, patient_client_at};

for_each_driver!(
    large_update_is_given_up_only_while_reads_succeed,
    last_copy_of_a_large_update_outlasts_400_ms_of_refusals,
);

const SIZE: usize = 300_000;

fn refusal() -> Fault {
    Fault::Answer(b"-ERR max request size exceeded\r\n".into())
}

/// Makes a large update of one value, and one of two. Each begins its `trouble` before the write.
/// Returns their results, and the times at which the proxy has got their copies.
fn large_updates(
    driver: &dyn Driver,
    trouble: impl Fn(&Proxy),
) -> [(Result<(), Error>, Vec<Instant>); 2] {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = patient_client_at(driver, proxy.url());
    let values = ["a", "b"].map(ValueOptions::new);
    let update = |is_multi_key, new: &dyn Fn() -> Vec<u8>| {
        if is_multi_key {
            client.update_values(&values, None, &mut |all| {
                all[1] = Some(new());
                Ok(())
            })
        } else {
            client.value(&values[0]).update(&mut |value| {
                *value = new();
                Ok(())
            })
        }
    };
    [false, true].map(|is_multi_key| {
        proxy.heal();
        values.iter().for_each(|it| _ = client.value(it).overwrite(b"").expect("a value"));
        update(is_multi_key, &|| b"small".to_vec()).expect("the scripts are loaded");
        let updated = update(is_multi_key, &|| {
            proxy.heal();
            proxy.clear();
            trouble(&proxy);
            vec![b'x'; SIZE]
        });
        let is_copy = |it: &Command| it.words.concat().len() > SIZE;
        (updated, proxy.commands().into_iter().filter(is_copy).map(|it| it.at).collect())
    })
}

fn large_update_is_given_up_only_while_reads_succeed(driver: &dyn Driver) {
    for (updated, copies) in large_updates(driver, |proxy| proxy.above(SIZE, refusal())) {
        assert!(matches!(updated, Err(Error::MaybeCommitted { .. })), "{updated:?}");
        assert_eq!(copies.len(), 2);
    }
    let refuse_reads_too = |proxy: &Proxy| (0..4).for_each(|_| proxy.once("EVALSHA", refusal()));
    for (updated, copies) in large_updates(driver, refuse_reads_too) {
        updated.expect("the trouble has passed");
        assert_eq!(copies.len(), 2);
    }
}

/// A busy machine can only lengthen the pause.
fn last_copy_of_a_large_update_outlasts_400_ms_of_refusals(driver: &dyn Driver) {
    for (updated, copies) in large_updates(driver, |proxy| proxy.once("EVALSHA", refusal())) {
        updated.expect("the last copy is accepted");
        let [first, last] = copies[..] else { panic!("{} copies", copies.len()) };
        assert!(last - first > Duration::from_millis(400), "{:?}", last - first);
    }
}
