//! Closes the confirming connections that a burst has left, so that they keep no other client out.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use event_listener::EventListener;

use super::Pool;
use crate::driver::{
    io::{Io, timeout},
    lock,
    redis::endpoint::Source,
};

const MAX_UNUSED: Duration = Duration::from_secs(60);

/// Closes each connection of `pool` after [`MAX_UNUSED`], until none is left or the pool has `ended`.
pub(super) async fn close(pool: Weak<Pool>, io: Arc<dyn Io>, mut ended: EventListener) {
    let mut pause = MAX_UNUSED;
    while timeout(&*io, pause, &mut ended).await.is_none() {
        let Some(pool) = pool.upgrade() else { return };
        // While no sentinel replies, nothing could replace the last connection.
        let is_pinned = matches!(pool.endpoint.source, Source::Sentinels(..));
        // Without it: a lease is renewed every two minutes, the server reaches `maxclients`
        // meanwhile, and the renewal gets no connection.
        let now = io.now();
        let kept = usize::from(is_pinned || now < lock(&pool.state).leases_end);
        pause = pool
            .close_idle(now - MAX_UNUSED, kept)
            .map_or(MAX_UNUSED, |it| (it + MAX_UNUSED).since(now));
        let mut state = lock(&pool.state);
        if state.busy == 0 && Arc::strong_count(&pool.open) <= usize::from(is_pinned) + 1 {
            state.closes_idle = false;
            return;
        }
    }
}
