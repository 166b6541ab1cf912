//! The connection on which a quorum's release is sent.

use tairlock_offline::world::{now, simulate, sleep, spawn};

use crate::{
    client::Setup,
    ms,
    servers::{Servers, with},
};

/// No socket option ends a grant that a proxy has taken, so its rollback must follow it there.
#[test]
fn grant_that_a_proxy_delivers_late_leaves_no_lock_behind() {
    // The first call's timeout leads to a check, which breaks the connections after 1,333 ms.
    for delay in (700..1_500).step_by(100) {
        simulate(0, async move {
            Servers::start(0, 3, 0);
            let client = Setup::PLAIN.connect(0).await;
            let lock = |key: &str| client.lock(key).ttl(ms(130_000));
            with(|it| it.sockets.iter_mut().for_each(|it| it.held_until = now() + ms(5_000)));
            let first = lock("first");
            drop(spawn(async move { first.try_acquire().await }));
            sleep(ms(delay)).await;
            drop(lock("second").wait(ms(20_000)).acquire().await.unwrap());
            sleep(ms(10_000)).await;
            for key in ["first", "second"] {
                assert!(lock(key).try_acquire().await.unwrap().is_some(), "{key} at {delay}");
            }
        });
    }
}
