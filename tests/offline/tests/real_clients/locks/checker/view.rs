//! [`View`]: a lock as a server has it.

use std::time::Duration;

use tairlock::{Key, Token};
use tairlock_core::op::{KeyState, Op, QueueEntry, Renewal, Response};
use tairlock_offline::world::Server;

#[derive(Debug)]
pub(crate) struct View {
    /// The tokens that hold it or are offered it, with their remaining times.
    pub(crate) holders: Vec<(Token, Duration)>,
    /// The live waiters in their order, with the times since their arrivals.
    pub(crate) waiters: Vec<(Token, Duration)>,
}

impl View {
    pub(crate) fn of(server: &mut Server, key: &Key) -> Self {
        let holder = |it: KeyState| (it.token, it.ttl.unwrap_or(Duration::MAX));
        let holders = match server.store.apply(&Op::Inspect(key.clone()), server.clock.now()) {
            Ok(Response::Holder(state)) => vec![holder(state)],
            Ok(Response::Holders(all)) => {
                all.holders.into_iter().map(|it| holder(it.state)).collect()
            }
            _ => Vec::new(),
        };
        Self { holders, waiters: Vec::new() }
    }

    /// Returns the view with the lock's queue if `has_queue`. That takes twice as long.
    pub(super) fn with_queue(server: &mut Server, key: &Key, has_queue: bool) -> Self {
        let list = has_queue
            .then(|| server.store.apply(&Op::ListWaiters(key.clone()), server.clock.now()));
        let listed = if let Some(Ok(Response::WaiterList { listed, .. })) = list {
            listed
        } else {
            Vec::new()
        };
        Self {
            waiters: listed.into_iter().map(|it| (it.token, it.waited)).collect(),
            ..Self::of(server, key)
        }
    }

    /// Returns the time for which `token` still holds the lock.
    pub(crate) fn ttl(&self, token: &Token) -> Option<Duration> {
        self.holders.iter().find(|(it, _)| it == token).map(|(_, ttl)| *ttl)
    }

    pub(super) fn waited(&self, token: &Token) -> Option<Duration> {
        self.waiters.iter().find(|(it, _)| it == token).map(|(_, waited)| *waited)
    }
}

/// Returns the tokens that `op` stores, renews or releases, with their keys.
pub(crate) fn tokens_of(op: &Op) -> Vec<(&Key, &Token)> {
    match op {
        Op::Confirmed(confirmed) => tokens_of(&confirmed.op),
        Op::RenewBatch(renewals) => renewals.iter().map(|it| (&it.key, &it.token)).collect(),
        Op::ReleaseBatch(releases) => releases.iter().flat_map(tokens_of).collect(),
        Op::Acquire { key, token, .. }
        | Op::AcquireFenced { key, token, .. }
        | Op::Enter(QueueEntry { key, token, .. })
        | Op::Leave { key, token, .. }
        | Op::Release { key, token }
        | Op::Resume { key, token, .. }
        | Op::Retain(Renewal { key, token, .. }) => vec![(key, token)],
        _ => Vec::new(),
    }
}
