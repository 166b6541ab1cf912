//! The connection on which a quorum's release is sent.

use futures_util::future::join_all;
use tairlock_offline::world::{now, simulate, sleep, spawn};

use crate::{
    client::Setup,
    ms,
    servers::{Servers, with},
};

/// No socket option ends a grant that a proxy has taken, so its rollback must follow it there.
#[test]
fn grants_that_a_proxy_delivers_late_leave_no_lock_behind() {
    simulate(0, async {
        Servers::start(0, 3, 0);
        let client = Setup::PLAIN.connect(0).await;
        let lock = |nth: u32| client.lock(nth.to_string()).ttl(ms(130_000)).wait(ms(20_000));
        with(|it| it.sockets.iter_mut().for_each(|it| it.held_until = now() + ms(2_500)));
        let mut calls = Vec::new();
        for lock in (0..60).map(lock) {
            calls.push(spawn(async move { drop(lock.acquire().await.unwrap()) }));
            sleep(ms(50)).await;
        }
        join_all(calls).await;
        sleep(ms(10_000)).await;
        for nth in 0..60 {
            assert!(lock(nth).try_acquire().await.unwrap().is_some(), "lock {nth}");
        }
    });
}
