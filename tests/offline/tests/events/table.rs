//! What each event does to each feature. A feature does not compile without a row, nor a row without all of its cells.

use crate::{
    features::Feature,
    outcome::{
        Caller::{Closed, Lost, LostByClose, MaybeCommitted, Nothing, Panic, Success, Unreachable},
        Next::{
            FindsItBusy, Overlaps, Reads, Replays, RunsAfterPause, RunsAfterTtl, RunsAlone, Unknown,
        },
        Outcome, Runs,
    },
    scenarios::{CROWD, Event},
};

pub(crate) const NEVER: Runs = Runs { interrupted: 0, completed: 0 };
pub(crate) const INTERRUPTED: Runs = Runs { interrupted: 1, completed: 0 };
pub(crate) const ONCE: Runs = Runs { interrupted: 0, completed: 1 };
pub(crate) const RESTARTED: Runs = Runs { interrupted: 1, completed: 1 };
pub(crate) const EACH: Runs = Runs { interrupted: 0, completed: CROWD };

/// The outcomes of an event, from the earliest step at which it happens to the latest.
type Cell = Vec<Outcome>;

pub(crate) struct Row {
    cancellation: Cell,
    panic: Cell,
    shutdown: Cell,
    close: Cell,
    lost_reply: Cell,
    short_outage: Cell,
    long_outage: Cell,
    pause: Cell,
    failover: Cell,
    confirmed_failover: Cell,
    confirmed_failover_then_panic: Cell,
    crowd: Cell,
}

impl Row {
    pub(crate) fn cells(self) -> [(Event, Cell); 12] {
        [
            (Event::Cancellation, self.cancellation),
            (Event::Panic, self.panic),
            (Event::Shutdown, self.shutdown),
            (Event::Close, self.close),
            (Event::LostReply, self.lost_reply),
            (Event::ShortOutage, self.short_outage),
            (Event::LongOutage, self.long_outage),
            (Event::Pause, self.pause),
            (Event::Failover { confirms: false }, self.failover),
            (Event::Failover { confirms: true }, self.confirmed_failover),
            (Event::ConfirmedFailoverThenPanic, self.confirmed_failover_then_panic),
            (Event::Crowd, self.crowd),
        ]
    }
}

pub(crate) fn row(feature: Feature) -> Row {
    match feature {
        Feature::LockedBody => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, RunsAlone),
                Outcome(Nothing, INTERRUPTED, RunsAfterPause),
                Outcome(Nothing, ONCE, RunsAlone),
            ],
            panic: vec![Outcome(Panic, INTERRUPTED, RunsAlone)],
            shutdown: vec![Outcome(Success, ONCE, RunsAlone)],
            close: vec![Outcome(LostByClose, INTERRUPTED, RunsAlone)],
            lost_reply: vec![Outcome(Success, ONCE, RunsAlone)],
            short_outage: vec![Outcome(Success, ONCE, RunsAlone)],
            long_outage: vec![Outcome(Lost, INTERRUPTED, RunsAlone)],
            pause: vec![Outcome(Success, ONCE, RunsAlone)],
            failover: vec![Outcome(Lost, INTERRUPTED, Overlaps), Outcome(Success, ONCE, RunsAlone)],
            confirmed_failover: vec![
                Outcome(Success, ONCE, RunsAlone),
                Outcome(Success, ONCE, FindsItBusy),
            ],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, RunsAlone)],
            crowd: vec![Outcome(Success, EACH, RunsAlone)],
        },
        Feature::Election => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, RunsAlone),
                Outcome(Nothing, INTERRUPTED, RunsAlone),
                Outcome(Nothing, ONCE, RunsAlone),
            ],
            panic: vec![Outcome(Panic, INTERRUPTED, RunsAlone)],
            shutdown: vec![Outcome(Closed, INTERRUPTED, RunsAlone)],
            close: vec![Outcome(Closed, INTERRUPTED, RunsAlone)],
            lost_reply: vec![Outcome(Success, ONCE, RunsAlone)],
            short_outage: vec![Outcome(Success, ONCE, RunsAlone)],
            long_outage: vec![Outcome(Success, RESTARTED, RunsAlone)],
            pause: vec![Outcome(Success, ONCE, RunsAlone)],
            failover: vec![
                Outcome(Success, RESTARTED, Overlaps),
                Outcome(Success, ONCE, RunsAlone),
            ],
            confirmed_failover: vec![
                Outcome(Success, ONCE, RunsAlone),
                Outcome(Success, ONCE, RunsAfterTtl),
            ],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, RunsAlone)],
            crowd: vec![Outcome(Success, EACH, RunsAlone)],
        },
        Feature::Update | Feature::MultiKeyUpdate => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, Reads(0)),
                Outcome(Nothing, INTERRUPTED, Reads(0)),
                Outcome(Nothing, ONCE, Reads(1)),
            ],
            panic: vec![Outcome(Panic, INTERRUPTED, Reads(0))],
            shutdown: vec![Outcome(Success, ONCE, Reads(1))],
            close: vec![Outcome(Closed, ONCE, Reads(0))],
            lost_reply: vec![Outcome(Success, ONCE, Reads(1))],
            short_outage: vec![Outcome(Success, ONCE, Reads(1))],
            long_outage: vec![Outcome(Unreachable, ONCE, Reads(0))],
            pause: vec![Outcome(MaybeCommitted, ONCE, Reads(1))],
            failover: vec![Outcome(Success, ONCE, Reads(1)), Outcome(Success, ONCE, Reads(0))],
            confirmed_failover: vec![Outcome(Success, ONCE, Reads(1))],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, Reads(0))],
            crowd: vec![Outcome(Success, EACH, Reads(CROWD))],
        },
        Feature::GuardedUpdate => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, Reads(0)),
                Outcome(Nothing, INTERRUPTED, Reads(0)),
                Outcome(Nothing, ONCE, Reads(1)),
            ],
            panic: vec![Outcome(Panic, INTERRUPTED, Reads(0))],
            shutdown: vec![Outcome(Success, ONCE, Reads(1))],
            close: vec![Outcome(LostByClose, INTERRUPTED, Reads(0))],
            lost_reply: vec![Outcome(Success, ONCE, Reads(1))],
            short_outage: vec![Outcome(Success, ONCE, Reads(1))],
            long_outage: vec![Outcome(Lost, INTERRUPTED, Reads(0))],
            pause: vec![Outcome(MaybeCommitted, ONCE, Reads(1))],
            failover: vec![Outcome(Lost, INTERRUPTED, Reads(0)), Outcome(Success, ONCE, Reads(0))],
            confirmed_failover: vec![Outcome(Success, ONCE, Reads(1))],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, Reads(0))],
            crowd: vec![Outcome(Success, EACH, Reads(CROWD))],
        },
        Feature::Once => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, RunsAlone),
                Outcome(Nothing, INTERRUPTED, Unknown),
                Outcome(Nothing, ONCE, Replays),
            ],
            panic: vec![Outcome(Panic, INTERRUPTED, Unknown)],
            shutdown: vec![Outcome(Success, ONCE, Replays)],
            close: vec![Outcome(Success, ONCE, Replays)],
            lost_reply: vec![Outcome(Success, ONCE, Replays)],
            short_outage: vec![Outcome(Success, ONCE, Replays)],
            long_outage: vec![Outcome(Success, ONCE, Replays)],
            pause: vec![Outcome(Success, ONCE, Replays)],
            failover: vec![Outcome(Lost, ONCE, Overlaps), Outcome(Success, ONCE, RunsAlone)],
            confirmed_failover: vec![Outcome(Success, ONCE, Replays)],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, Unknown)],
            crowd: vec![Outcome(Success, ONCE, Replays)],
        },
        Feature::RunUnderLock => Row {
            cancellation: vec![
                Outcome(Nothing, NEVER, RunsAlone),
                Outcome(Nothing, NEVER, RunsAfterPause),
                Outcome(Nothing, ONCE, Replays),
            ],
            close: vec![Outcome(LostByClose, INTERRUPTED, Unknown)],
            long_outage: vec![Outcome(Lost, INTERRUPTED, Unknown)],
            failover: vec![Outcome(Lost, INTERRUPTED, Overlaps), Outcome(Success, ONCE, RunsAlone)],
            ..row(Feature::RunUnderGuard)
        },
        Feature::RunUnderGuard => Row {
            cancellation: vec![Outcome(Nothing, NEVER, RunsAlone), Outcome(Nothing, ONCE, Replays)],
            confirmed_failover: vec![
                Outcome(Success, ONCE, Replays),
                Outcome(Success, ONCE, FindsItBusy),
            ],
            ..row(Feature::Once)
        },
        Feature::Request => Row {
            cancellation: vec![Outcome(Nothing, NEVER, RunsAlone), Outcome(Nothing, ONCE, Replays)],
            panic: vec![Outcome(Panic, INTERRUPTED, Unknown)],
            shutdown: vec![Outcome(Success, ONCE, Replays)],
            close: vec![Outcome(Success, ONCE, Replays)],
            lost_reply: vec![Outcome(Success, ONCE, Replays)],
            short_outage: vec![Outcome(Success, ONCE, Replays)],
            long_outage: vec![Outcome(Success, ONCE, Replays)],
            pause: vec![Outcome(Success, ONCE, Replays)],
            failover: vec![Outcome(Lost, ONCE, Overlaps), Outcome(Success, ONCE, RunsAlone)],
            confirmed_failover: vec![Outcome(Success, ONCE, Replays)],
            confirmed_failover_then_panic: vec![Outcome(Panic, INTERRUPTED, Unknown)],
            crowd: vec![Outcome(Success, ONCE, Replays)],
        },
    }
}
