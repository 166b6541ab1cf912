//! The columns of the table: each event happens to a first caller, and then a caller on another machine repeats the call.

use std::{cell::Cell, collections::BTreeSet, time::Duration};

use tairlock::testing::{self, Fault, TestStore};
use tokio::{spawn, task::JoinHandle, time::sleep};

use crate::{
    body::Body,
    features::{Driver, Feature, Machine},
    outcome::{Caller, Next, Outcome},
};

pub(crate) const CROWD: u32 = 1_000;
const SECOND: Duration = Duration::from_secs(1);
const ROUND_TRIP: Duration = Duration::from_millis(2);
const GROWN_TTL: Duration = Duration::from_secs(130);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Cancellation,
    Panic,
    Shutdown,
    Close,
    LostReply,
    ShortOutage,
    LongOutage,
    /// The replica leaves during the body, and writes pause for a minute.
    Pause,
    Failover {
        confirms: bool,
    },
    /// Only the record that the body has begun keeps the next caller from running it again.
    ConfirmedFailoverThenPanic,
    Crowd,
}

impl Event {
    pub(crate) const fn panics(self) -> bool {
        matches!(self, Self::Panic | Self::ConfirmedFailoverThenPanic)
    }
}

/// Returns the outcomes of `event` at each step at which it can happen.
pub(crate) fn observe(feature: Feature, driver: Driver, event: Event) -> BTreeSet<Outcome> {
    let mut outcomes = BTreeSet::new();
    for step in 0.. {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        match runtime.block_on(async { Scene::new(feature, driver, event).play(event, step).await })
        {
            Some(outcome) => outcomes.insert(outcome),
            None => break,
        };
    }
    outcomes
}

struct Scene {
    feature: Feature,
    store: TestStore,
    first: Machine,
    second: Machine,
    body: Body,
    has_lost_release: Cell<bool>,
}

impl Scene {
    fn new(feature: Feature, driver: Driver, event: Event) -> Self {
        let store = TestStore::with_tokio_time();
        let confirms = event != Event::Failover { confirms: false };
        let [first, second] =
            ["first", "second"].map(|name| Machine::new(&store, name, driver, confirms));
        let mut body = first.body(match event {
            Event::Crowd => Duration::ZERO,
            Event::Cancellation => ROUND_TRIP,
            Event::LongOutage => 15 * SECOND,
            // Long enough for a renewal, and longer than `close` waits.
            _ => 4 * SECOND,
        });
        body.panics = event.panics();
        store.replicate();
        Self { feature, store, first, second, body, has_lost_release: Cell::default() }
    }

    fn call(&self, nth: u32) -> JoinHandle<Caller> {
        spawn(self.first.call(self.feature, &self.body, nth))
    }

    /// Makes the first call, and lets its body start.
    async fn begin(&self) -> JoinHandle<Caller> {
        let call = self.call(0);
        sleep(SECOND / 100).await;
        call
    }

    /// Returns `None` if the event has no such `step`.
    async fn play(&self, event: Event, step: u32) -> Option<Outcome> {
        let store = &self.store;
        let call = match (event, step) {
            (Event::Cancellation, _) => {
                store.inject(Fault::slow(ROUND_TRIP).always());
                let call = self.call(0);
                sleep(step * ROUND_TRIP + ROUND_TRIP / 2).await;
                if call.is_finished() {
                    return None;
                }
                call.abort();
                call
            }
            (Event::LostReply, _) => {
                store.inject(Fault::reply_lost().after(step as usize));
                let call = self.call(0);
                sleep(7 * SECOND).await;
                store
                    .history()
                    .iter()
                    .find(|it| matches!(it.outcome, testing::Outcome::Failed(_)))?;
                call
            }
            (Event::Panic, 0) => self.begin().await,
            (Event::Shutdown | Event::Close, 0) => {
                let call = self.begin().await;
                spawn(self.first.stop((event == Event::Shutdown).then_some(20 * SECOND)));
                call
            }
            (Event::ShortOutage | Event::LongOutage, 0) => {
                let call = self.begin().await;
                store.inject(Fault::outage());
                sleep(if event == Event::ShortOutage { 6 * SECOND } else { 40 * SECOND }).await;
                store.heal();
                sleep(5 * SECOND).await;
                call
            }
            (Event::Pause, 0) => {
                let call = self.begin().await;
                // After the first renewal, from which a lease outlasts a pause.
                sleep(SECOND * 7 / 2).await;
                store.set_replicas(0);
                sleep(70 * SECOND).await;
                store.set_replicas(1);
                call
            }
            // During the body, and after the call.
            (Event::Failover { .. }, 0 | 1) | (Event::ConfirmedFailoverThenPanic, 0) => {
                let call = self.begin().await;
                sleep(step * 5 * SECOND).await;
                store.fail_over();
                self.has_lost_release.set(call.is_finished());
                call
            }
            (Event::Crowd, 0) => return Some(self.crowd().await),
            _ => return None,
        };
        Some(self.conclude(ended(call)).await)
    }

    async fn crowd(&self) -> Outcome {
        self.store.inject(Fault::slow(ROUND_TRIP).always());
        let mut worst = Caller::Success;
        for call in Vec::from_iter((0..CROWD).map(|nth| self.call(nth))) {
            worst = worst.max(ended(call).await);
        }
        self.conclude(async { worst }).await
    }

    /// Lets the next caller come: at once if the feature has to keep it out, and after the `first` call if that is an update.
    async fn conclude(&self, first: impl Future<Output = Caller>) -> Outcome {
        let (caller, next) = match self.feature {
            Feature::Update | Feature::MultiKeyUpdate | Feature::GuardedUpdate => {
                (first.await, self.read().await)
            }
            _ => self.repeat(first).await,
        };
        // Only a release that the failover has lost may take as long as a grown TTL.
        sleep(if self.has_lost_release.get() { GROWN_TTL } else { 15 * SECOND }).await;
        self.store.assert_all_released();
        Outcome(caller, self.body.count(), next)
    }

    async fn read(&self) -> Next {
        // A write that is still under way arrives first.
        sleep(SECOND).await;
        self.store.heal();
        let read = async |key: String| {
            self.store.client().versioned::<u32>(key).read().await.unwrap().map_or(0, |it| it.value)
        };
        let (total, part) = (read("total".into()).await, read("part:0".into()).await);
        if self.feature == Feature::MultiKeyUpdate && part != total.min(1) {
            return Next::Other("only one of the values has changed".into());
        }
        Next::Reads(total)
    }

    async fn repeat(&self, first: impl Future<Output = Caller>) -> (Caller, Next) {
        let body = self.second.body(SECOND);
        let asked = body.clock.now();
        let second = ended(spawn(self.second.call(self.feature, &body, 0))).await;
        let (first, earlier) = (first.await, self.body.runs());
        let free = earlier.iter().map(|run| run.ended).fold(asked, Ord::max);
        let next = match (second, &body.runs()[..]) {
            (Caller::Success, []) => Next::Replays,
            (Caller::OutcomeUnknown, []) => Next::Unknown,
            (Caller::Busy, []) => Next::FindsItBusy,
            (Caller::Success, [run])
                if earlier.iter().any(|it| it.began < run.ended && run.began < it.ended) =>
            {
                Next::Overlaps
            }
            (Caller::Success, [run]) if run.began < free + SECOND => Next::RunsAlone,
            (Caller::Success, [run])
                if first == Caller::Nothing && run.began < free + 3 * SECOND =>
            {
                Next::RunsAfterPause
            }
            (Caller::Success, [_]) => Next::RunsAfterTtl,
            (other, runs) => Next::Other(format!("{other:?} after {} runs", runs.len())),
        };
        (first, next)
    }
}

async fn ended(call: JoinHandle<Caller>) -> Caller {
    call.await
        .unwrap_or_else(|error| if error.is_panic() { Caller::Panic } else { Caller::Nothing })
}
