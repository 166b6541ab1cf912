//! A client keeps confirming a stored result for as long as its deployment may pause.

use std::time::Duration;

use tairlock::{Confirm, Error};
use tairlock_offline::world::{Machine, server, simulate, sleep_until};

use crate::jobs::Jobs as _;

/// Returns whether a shutdown is clean after the replica has frozen during a run. Times are seconds.
fn is_shutdown_clean(confirm: Confirm, ttl: u64, pause: u64) -> bool {
    let [ttl, pause, margin] = [ttl, pause, 10].map(Duration::from_secs);
    simulate(0, async move {
        server(0, |it| it.replicate());
        let machine = Machine::with("owner", |it| it.confirm(confirm));
        let body = |_| async {
            server(0, |it| it.replica_paused_until = pause);
            Ok::<_, Error>(7)
        };
        assert_eq!(machine.client.job::<u32>("pay").ttl(ttl).run(body).await.unwrap(), 7);
        sleep_until(pause + margin).await;
        machine.client.shutdown(margin).await
    })
}

/// The result was given up after a minute, so that a much later shutdown returned `false`.
#[test]
fn stored_result_outlasts_the_ttl_or_the_grace_period_up_to_five_minutes() {
    let plain = Confirm::replicas(1);
    let degrading = |grace| Confirm::degrading_after(1, Duration::from_secs(grace));
    for (confirm, ttl, limit) in [
        (plain, 10, 60),
        (plain, 130, 130),
        (plain, 3_600, 300),
        (degrading(60), 10, 120),
        (degrading(280), 10, 300),
    ] {
        let clean = [limit - 1, limit + 10].map(|pause| is_shutdown_clean(confirm, ttl, pause));
        assert_eq!(clean, [true, false], "{confirm:?} with a TTL of {ttl} s");
    }
}
