//! [`LinePosition`]: the position of one update among its client's [turns](crate::proto::value::turns).

use std::{fmt, future::poll_fn, sync::Arc, task::Poll};

use crate::{
    Key,
    client::state::ClientState,
    driver::{client::ClientCore, tracked::Tracked},
    proto::value::{
        cache::ValueCache,
        turns::{Turns, Usage},
    },
    time::{Clock, Sleep, Timestamp},
    value::Change,
};

/// The position of an update in the lines of its keys. Dropped, it lets the next update begin.
pub(super) struct LinePosition {
    values: Arc<ValueCache>,
    clock: Clock,
    id: u64,
    keys: Arc<[Key]>,
    /// Whether the update has a single attempt.
    must_win: bool,
}

/// The end of the wait for a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waited {
    /// The update got its turn at once.
    No,
    /// Other updates came first, or the client was closed.
    Yes,
    /// The deadline came first.
    InVain,
}

impl LinePosition {
    pub(super) fn new(state: &ClientState, keys: Arc<[Key]>, must_win: bool) -> Self {
        let id = state.values.with_turns(Turns::next_id);
        Self { values: Arc::clone(&state.values), clock: state.clock.clone(), id, keys, must_win }
    }

    /// Waits for the turn of the next attempt, until `deadline`.
    pub(super) async fn wait(&self, client: &ClientCore, deadline: Timestamp) -> Waited {
        let now = self.clock.now();
        self.values.with_turns(|turns| {
            // The first update leaves a value unchanged, all others begin together, and several of them write it. That costs the
            // others an attempt, and this one its call.
            if self.must_win {
                turns.forbid_sharing(&self.keys);
            }
            turns.enqueue(self.id, &self.keys, now);
        });
        let (mut waited, mut sleep) = (Waited::No, None::<Sleep>);
        let waiting = poll_fn(|cx| {
            loop {
                let now = self.clock.now();
                let turn = self
                    .values
                    .with_turns(|turns| turns.poll(self.id, &self.keys, now, cx.waker()));
                let check_at = match turn {
                    Ok(()) => return Poll::Ready(waited),
                    Err(_) if client.state.is_closed() => return Poll::Ready(Waited::Yes),
                    Err(_) if now >= deadline => return Poll::Ready(Waited::InVain),
                    Err(interval) => deadline.min(now + interval),
                };
                waited = Waited::Yes;
                let timer =
                    sleep.get_or_insert_with(|| client.io.sleep_until_on(&self.clock, check_at));
                std::task::ready!(timer.as_mut().poll(cx));
                sleep = None;
            }
        });
        Tracked::new(&self.clock, waiting).await
    }

    /// Lets the others wait for this update `until` then.
    pub(super) fn extend(&self, until: Timestamp) {
        self.values.with_turns(|turns| turns.extend(self.id, until));
    }

    /// Records which of its values the update changes.
    pub(super) fn record(&self, changes: &[Change]) {
        let now = self.clock.now();
        self.values.with_turns(|turns| {
            for (key, change) in self.keys.iter().zip(changes) {
                let usage =
                    if *change == Change::Nothing { Usage::Compared } else { Usage::Written };
                turns.record(key, usage, now);
            }
        });
    }
}

impl Drop for LinePosition {
    fn drop(&mut self) {
        let now = self.clock.now();
        self.values.with_turns(|turns| turns.leave(self.id, now));
    }
}

impl fmt::Debug for LinePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LinePosition").field("id", &self.id).finish_non_exhaustive()
    }
}
