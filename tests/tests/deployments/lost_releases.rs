//! A primary without its replica acknowledges releases, and the replica is promoted.

use tairlock::{Confirm, ReleaseOutcome};
use tairlock_tests::{
    driver::{Driver, LockOptions, Part},
    real_time::wait_until,
};

use crate::{degrading::send, for_either_driver, take, troubles::Relayed};

for_either_driver!(busy_owner_frees_its_released_locks_on_the_new_primary);

/// Those locks stayed for their whole TTL.
fn busy_owner_frees_its_released_locks_on_the_new_primary(driver: &dyn Driver) {
    let it = Relayed::start();
    let (client, new) = (it.client(driver, Confirm::replicas(1)), it.servers.replica(0));
    let lock = |key| LockOptions::new(key).ttl(600_000).wait(60_000);
    let reader = lock("shared").part(Part::Read);
    let kept = take(&*client, &reader);
    let locks = [reader, lock("plain"), lock("fenced").fenced(), lock("writer").part(Part::Write)];
    let guards = locks.map(|lock| take(&*client, &lock));
    it.servers.promote(0).expect("promoted");
    for guard in guards {
        assert_eq!(guard.release().expect("a release"), ReleaseOutcome::Released);
    }
    let stored = |keys: &[&str]| -> usize {
        redis::cmd("EXISTS").arg(keys).query(&mut new.cli()).expect("EXISTS")
    };
    let released = ["plain", "fenced", "writer"];
    assert_eq!(stored(&released), 3);

    it.proxy.retarget(new.addr());
    send(it.servers.primary(), &format!("REPLICAOF 127.0.0.1 {}", new.port()));
    it.proxy.cut();
    drop(take(&*client, &lock("other")));
    wait_until("the released locks are free", || stored(&released) == 0);
    assert_eq!(kept.release().expect("a release"), ReleaseOutcome::Released);
    wait_until("no reader is left", || stored(&["shared"]) == 0);
}
