//! A server goes back to older data, and issues a version again: a client's copy from before replaces no later write.

use std::time::Duration;

use redis::cmd;
use tairlock::Expiry;
use tairlock_tests::{
    Server,
    driver::{Driver, Value, ValueOptions},
};

use crate::{client_at, for_each_driver, values::servers};

for_each_driver!(reissued_version_loses_no_update, reissued_version_removes_no_unseen_value);

/// Lets `stale` write `lost`, takes that write back as a failover does, and lets `other` write `kept` with the same version.
fn reissue_version(
    server: &Server,
    stale: &dyn Value,
    other: &dyn Value,
    [lost, kept]: [&[u8]; 2],
) {
    stale.overwrite(b"first").expect("a write");
    let older: Vec<u8> = cmd("DUMP").arg("k").query(&mut server.cli()).expect("DUMP");
    let version = stale.overwrite(lost).expect("a write");
    let restore = cmd("RESTORE").arg("k").arg(0).arg(older).arg("REPLACE").exec(&mut server.cli());
    restore.expect("RESTORE");
    assert_eq!(other.overwrite(kept).expect("a write"), version);
}

fn reissued_version_loses_no_update(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        for expiry in [Expiry::Persist, Expiry::Keep, Expiry::After(Duration::from_secs(600))] {
            let options = ValueOptions::new("k").expire(expiry);
            let [stale, other] = [(); 2].map(|()| client_at(driver, server.url()).value(&options));
            // Long values are compared by their digests.
            for length in [1, 39, 40, 41, 10_000] {
                let (lost, kept) = (vec![b'l'; length], vec![b'k'; length]);
                reissue_version(&server, &*stale, &*other, [&lost, &kept]);
                let append = &mut |bytes: &mut Vec<u8>| {
                    bytes.push(b'+');
                    Ok(())
                };
                stale.update(append).expect("an update");
                let stored = other.read().expect("a reply").expect("a value").value;
                assert_eq!(stored, [&kept[..], b"+"].concat(), "{form}, {expiry:?}");
            }
        }
    }
}

fn reissued_version_removes_no_unseen_value(driver: &dyn Driver) {
    for (form, server) in servers() {
        let server = server.start().expect("a server");
        let options = ValueOptions::new("k");
        let [stale, other] = [(); 2].map(|()| client_at(driver, server.url()).value(&options));
        reissue_version(&server, &*stale, &*other, [b"lost", b"kept"]);
        let mut taken = None;
        let take = &mut |bytes: &mut Option<Vec<u8>>| {
            taken = bytes.take();
            Ok(())
        };
        stale.update_option(take).expect("an update");
        assert_eq!(taken.as_deref(), Some(&b"kept"[..]), "{form}");
        assert!(other.read().expect("a reply").is_none(), "{form}");
    }
}
