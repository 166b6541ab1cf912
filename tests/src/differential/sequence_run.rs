//! A sequence in progress on the store and on the server.

use std::{
    mem,
    time::{Duration, Instant},
};

use tairlock::Key;
use tairlock_core::memory::{Health, Store};
use tairlock_core::{
    dialect::{Capabilities, Command, OpKind, Reply},
    key::slot::{queue_key, waiters_key},
    op::{Op, QueueMessage, Response},
    time::Timestamp,
};

use super::{
    external_write::{age_permits, expire, on},
    fence::{LastFences, fence_keys},
    in_flight_op::{InFlightOp, refuse_errors},
    op_generator::{KeyedOp, answers_match},
    reach::Reach,
    sequence::{OpStep, Step, keys},
    spec::{Answer, MAX_LATE, invariants},
    stored::StoredState,
    value, waiting,
};

/// The resolution of the server's clock.
const GRAIN: Duration = Duration::from_millis(2);

/// A sequence in progress. [`SequenceRun::commands`] returns the next commands, [`SequenceRun::on_replies`] handles
/// their replies.
pub(super) struct SequenceRun<'a> {
    pub(super) seed: u64,
    capabilities: &'a Capabilities,
    has_tairstring: bool,
    /// Whether values are TairStrings, in this dialect.
    in_tairstrings: bool,
    steps: &'a [Step],
    at: usize,
    /// The operation in progress.
    in_flight: Option<InFlightOp<'a>>,
    /// The hints that the server has published during that operation.
    hints: Vec<QueueMessage>,
    /// The possible states of the store: more than one only after a concurrent write.
    stores: Vec<Store>,
    now: Timestamp,
    clock: Clock,
    fences: LastFences,
    keys: Vec<Key>,
}

/// The clock of the server's scripts.
#[derive(Clone, Copy)]
pub(super) enum Clock {
    /// It has run since this instant, and the store's has not.
    Real(Instant),
    /// It is the sandbox's, and no verdict may depend on the speed of the machine.
    Virtual,
}

/// The commands to send, and whether the server's clock must advance after them.
pub(super) struct NextCommands {
    pub(super) commands: Vec<Command>,
    pub(super) takes_time: bool,
}

impl<'a> SequenceRun<'a> {
    pub(super) fn new(
        seed: u64,
        steps: &'a [Step],
        capabilities: &'a Capabilities,
        has_tairstring: bool,
        clock: Clock,
    ) -> Self {
        let mut store = Store::new();
        store.set_wall_clock(waiting::WALL_CLOCK, Timestamp::default());
        store.subscribe(waiting::channel_called(waiting::CHANNEL));
        Self {
            seed,
            capabilities,
            has_tairstring,
            in_tairstrings: has_tairstring
                && capabilities.encoding(OpKind::Value).name() == "EXCAS",
            steps,
            at: 0,
            in_flight: None,
            hints: Vec::new(),
            stores: vec![store],
            now: Timestamp::default(),
            clock,
            fences: LastFences::default(),
            keys: with_companions(&keys(seed)),
        }
    }

    /// Returns the commands to send next; `None` when the sequence is over and all keys were compared.
    pub(super) fn commands(&mut self) -> Option<NextCommands> {
        if self.at > self.steps.len() {
            return None;
        }
        let step = self.steps.get(self.at);
        let takes_time = matches!((step, self.clock), (Some(Step::Pass(_)), Clock::Real(_)));
        let mut commands = match step {
            None => Vec::new(),
            Some(Step::External(external_write)) => external_write.commands(self.has_tairstring),
            Some(Step::Pass(by)) => self.pass(*by),
            Some(Step::Op(op_step)) => {
                let capabilities = self.capabilities;
                let in_flight =
                    self.in_flight.get_or_insert_with(|| InFlightOp::new(op_step, capabilities));
                in_flight.commands(self.has_tairstring)
            }
        };
        commands.push(StoredState::command(&self.watched()));
        Some(NextCommands { commands, takes_time })
    }

    /// Handles the replies and the hints of a round trip, and compares the states.
    pub(super) fn on_replies(
        &mut self,
        mut replies: Vec<Reply>,
        hints: &[QueueMessage],
        reach: &mut Reach,
    ) -> Result<(), String> {
        self.hints.extend(hints.iter().filter(|hint| self.keys.contains(&hint.key)).cloned());
        let states = replies.pop().ok_or("replies are missing")?;
        let mut grant = None;
        match self.steps.get(self.at) {
            None => {}
            Some(Step::Op(op_step)) => {
                let Some(mut in_flight) = self.in_flight.take() else {
                    return Err("no operation is in progress".into());
                };
                let Some(answer) = in_flight.on_replies(replies, reach)? else {
                    self.in_flight = Some(in_flight);
                    return Ok(());
                };
                let key = &op_step.op.keys[0];
                // A waiter that is served behind the caller stores a later fence.
                let has_queue = self.stores[0].expires(&queue_key(key), self.now).is_some();
                self.check_answer(op_step, &in_flight, &answer)?;
                if in_flight.concurrent_write_sent().is_some() {
                    // That write may have replaced the record of a fence between two comparisons.
                    self.fences = LastFences::default();
                } else if let Ok(Response::GrantedFenced { fence, .. }) = answer
                    && !has_queue
                {
                    grant = Some((key, fence));
                }
            }
            Some(Step::External(external_write)) => {
                refuse_errors(&replies)?;
                let play = |store| external_write.play(store, self.now, self.in_tairstrings);
                self.stores.iter_mut().for_each(play);
            }
            Some(Step::Pass(_)) => refuse_errors(&replies)?,
        }
        self.compare(&states)?;
        if let Some((key, fence)) = grant {
            self.fences.check_grant(key, fence)?;
        }
        self.at += 1;
        Ok(())
    }

    /// Describes the current step for a failure's message.
    pub(super) fn position(&self) -> String {
        let step = self.steps.get(self.at).map(|_| format!("step {}", self.at + 1));
        step.unwrap_or_else(|| "in the end".to_owned())
    }

    /// The keys to compare after this step; all keys at the end.
    fn watched(&self) -> Vec<Key> {
        let mut watched = match self.steps.get(self.at) {
            None => self.keys.clone(),
            // Keys that expire have not yet expired when the commands arrive.
            Some(Step::Pass(_)) => Vec::new(),
            Some(Step::External(external_write)) => vec![external_write.key().clone()],
            Some(Step::Op(op_step)) => {
                let others = op_step
                    .concurrent_write
                    .iter()
                    .map(|external_write| external_write.key().clone());
                with_companions(&op_step.op.keys).into_iter().chain(others).collect()
            }
        };
        watched.sort_by(|a, b| a.as_bytes().cmp(b.as_bytes()));
        watched.dedup();
        watched
    }

    /// Advances the store's clock, and gives the server's keys the same time to live.
    fn pass(&mut self, by: Duration) -> Vec<Command> {
        let then = self.now + by;
        let mut commands = Vec::new();
        for key in keys(self.seed) {
            commands.push(match self.stores[0].expires(&queue_key(&key), then) {
                Some(_) => waiting::age_queue(&key, by),
                // The records of the waiters expire with their queue.
                None => on("DEL", &waiters_key(&key)),
            });
        }
        let last_moment = match self.clock {
            // Expired, not deleted: the server must hide an expired key that is still in memory.
            Clock::Real(_) => Duration::from_millis(1),
            Clock::Virtual => Duration::ZERO,
        };
        for key in &self.keys {
            if self.stores[0].expires(key, self.now).is_none() {
                continue;
            }
            let before = StoredState::in_store(&self.stores[0], key, self.now).time_left();
            commands.push(age_permits(key, by));
            for store in &mut self.stores {
                // Removes a lock with permits whose leases have all ended, as the command above does.
                _ = store.apply(&Op::Inspect(key.clone()), then);
            }
            let store = &self.stores[0];
            let after = StoredState::in_store(store, key, then).time_left();
            match (before, after) {
                (_, Some(left)) => commands.push(expire(key, left)),
                (Some(_), None) => commands.push(expire(key, last_moment)),
                (None, None) => {}
            }
        }
        self.now = then;
        commands
    }

    /// Applies the operation to the store, and keeps the states that agree with the server's answer
    /// and hints.
    fn check_answer(
        &mut self,
        op_step: &OpStep,
        in_flight: &InFlightOp<'_>,
        answer: &Answer,
    ) -> Result<(), String> {
        if !self.in_tairstrings && value::lacks_write_id(answer) {
            return Err(format!("the server answers {answer:?} without a write id"));
        }
        let (now, external_write) = (self.now, in_flight.concurrent_write_sent());
        let hints = mem::take(&mut self.hints);
        let mut possible = Vec::new();
        let mut answers = Vec::new();
        // Concurrent operations happen in one order or the other.
        for write_first in
            [false, true].into_iter().take(if external_write.is_some() { 2 } else { 1 })
        {
            let mut store = self.stores[0].clone();
            if let Some(external_write) = external_write.filter(|_| write_first) {
                external_write.play(&mut store, now, self.in_tairstrings);
            }
            let before = store.clone();
            store.set_condition(op_step.condition);
            let spec = store.apply(&op_step.op.op, now);
            store.set_condition(Health::Ok);
            invariants(&op_step.op, &spec, &before, &store, now)?;
            let KeyedOp { op, keys } = &op_step.op;
            let mut alternatives = value::alternatives(op, &before, op_step.condition, now);
            alternatives.extend(waiting::alternative(op, &before, op_step.condition, now));
            let has_queue = keys.iter().any(|key| before.expires(&queue_key(key), now).is_some());
            for (spec, mut store) in [(spec, store)].into_iter().chain(alternatives) {
                if let Some(external_write) = external_write.filter(|_| !write_first) {
                    external_write.play(&mut store, now, self.in_tairstrings);
                }
                let sent = Vec::from_iter(store.take_messages().into_iter().map(|(_, hint)| hint));
                let is_same =
                    answers_match(&spec, answer, op_step.condition, external_write.is_some())
                        || waiting::answers_match(op, &spec, answer, has_queue);
                // A script whose removal of an entry is refused goes on, and may send its hint.
                if is_same && (sent == hints || op_step.condition == Health::ReadOnly) {
                    possible.push(store);
                }
                answers.push((spec, sent));
            }
        }
        if possible.is_empty() {
            return Err(format!(
                "the server answers {answer:?} and hints {hints:?}, the store {answers:?}"
            ));
        }
        self.stores = possible;
        Ok(())
    }

    /// Checks that the server's keys equal the store's.
    fn compare(&mut self, states: &Reply) -> Result<(), String> {
        let late = match self.clock {
            Clock::Real(began) => began.elapsed() + GRAIN,
            Clock::Virtual => MAX_LATE,
        };
        let watched = self.watched();
        let server = StoredState::on_reply(states, self.in_tairstrings)?;
        let mut refuted = Vec::new();
        for store in mem::take(&mut self.stores) {
            let stored = |key| StoredState::in_store(&store, key, self.now);
            let spec: Vec<_> = watched.iter().map(stored).collect();
            if spec.iter().zip(&server).all(|(ours, theirs)| ours.matches(theirs, late)) {
                for (key, (ours, theirs)) in watched.iter().zip(spec.iter().zip(&server)) {
                    self.fences.follow(key, ours.last_fence().zip(theirs.last_fence()))?;
                }
                self.stores = vec![store];
                return Ok(());
            }
            refuted.push(spec);
        }
        Err(format!("at {watched:?} the server has {server:?}, the store {refuted:?} (± {late:?})"))
    }
}

/// Returns `keys`, and those of their fences and queues.
fn with_companions(keys: &[Key]) -> Vec<Key> {
    keys.iter().cloned().chain(fence_keys(keys)).chain(keys.iter().map(queue_key)).collect()
}
