//! [`LeaderWatch`]: reads the leader of an election whenever it may have changed, and reports each change.

use std::{sync::Arc, time::Duration};

use super::{
    Channel, Event, RequestId, StateMachine, Step, key_watch::KeyWatch, throttle::Throttle,
};
use crate::{
    BackendError, BackendErrorKind, Token, election::LeaderState, proto::callers::KeyObserver,
    time::Timestamp,
};

/// The interval of the reads without invalidations.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest time between two reads. A listener may be lost without a sign.
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// The shortest time between two reads, whatever the server reports.
const MIN_INTERVAL: Duration = Duration::from_millis(5);
/// The margin after which a server's key has certainly expired, because the server's clock is coarse.
const EXPIRY_SLACK: Duration = Duration::from_millis(1);
/// The longest pause after a failed read.
const MAX_ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The state machine of one observer. It is never finished before the client is closed: after each output, the driver runs
/// it again for the next one.
#[derive(Debug)]
pub struct LeaderWatch {
    observer: Arc<KeyObserver>,
    limit: Duration,
    state: State,
    read_at: Timestamp,
    /// Counts the reads since the last output. Only reads that find no change delay later ones.
    throttle: Throttle,
    /// Whether the key may have changed since the read in flight was sent.
    has_changed: bool,
    /// After an error, it says when the tracking connection is tried again.
    tracking: KeyWatch,
    mismatches: u32,
    errors: u32,
    reported: Option<Reported>,
    output: Option<Observation>,
    next_id: u64,
}

/// The leader's state, or the error of the server.
type Observation = Result<Option<LeaderState>, BackendError>;

#[derive(Clone, Copy, Debug)]
enum State {
    ReadAt(Timestamp),
    InFlight(RequestId, Channel),
}

/// The last output, without what changes during a term.
#[derive(Debug, PartialEq, Eq)]
enum Reported {
    Vacant,
    Leader(Token, Option<u64>),
    Error,
}

impl LeaderWatch {
    /// Creates the state machine; `limit` is the client's response timeout.
    #[must_use]
    pub fn new(observer: Arc<KeyObserver>, limit: Duration) -> Self {
        Self {
            observer,
            limit,
            state: State::ReadAt(Timestamp::default()),
            read_at: Timestamp::default(),
            throttle: Throttle::default(),
            has_changed: false,
            tracking: KeyWatch::default(),
            mismatches: 0,
            errors: 0,
            reported: None,
            output: None,
            next_id: 0,
        }
    }

    fn on_read(&mut self, leader: Option<LeaderState>, channel: Channel, now: Timestamp) {
        self.errors = 0;
        let reads = self.mismatches + 1;
        if leader.as_ref().is_some_and(|leader| !leader.is_certain(reads)) {
            self.mismatches = reads;
            self.state = State::ReadAt(now + MIN_INTERVAL);
            return;
        }
        self.mismatches = 0;
        let expiry = leader.as_ref().and_then(|leader| leader.lock.ttl);
        let longest = if channel == Channel::Tracking { MAX_INTERVAL } else { POLL_INTERVAL };
        let pause = expiry.map_or(longest, |ttl| longest.min(ttl + EXPIRY_SLACK));
        self.state = State::ReadAt(now + pause.max(MIN_INTERVAL));
        if std::mem::take(&mut self.has_changed) {
            self.read_soon(now);
        }
        let reported = leader.as_ref().map_or(Reported::Vacant, |leader| {
            Reported::Leader(leader.lock.token.clone(), leader.term)
        });
        self.report(reported, Ok(leader));
    }

    fn on_error(&mut self, error: BackendError, channel: Channel, now: Timestamp) {
        if channel == Channel::Tracking && error.kind() != BackendErrorKind::WrongType {
            self.tracking.on_read(RequestId(self.next_id), Some(&error), now);
            self.state = State::ReadAt(now);
            return;
        }
        self.errors += 1;
        let pause = POLL_INTERVAL.saturating_mul(self.errors).min(MAX_ERROR_PAUSE);
        self.state = State::ReadAt(now + pause);
        // A connection that died while idle is no outage.
        if self.errors > 1 || !error.is_transient() {
            self.report(Reported::Error, Err(error));
        }
    }

    fn report(&mut self, reported: Reported, output: Observation) {
        if self.reported.as_ref() != Some(&reported) {
            self.reported = Some(reported);
            self.output = Some(output);
            self.throttle = Throttle::default();
        }
    }

    fn read_soon(&mut self, now: Timestamp) {
        if let State::ReadAt(at) = &mut self.state {
            let allowed_at = now + self.throttle.delay(now);
            *at = (*at).min(allowed_at.max(self.read_at + MIN_INTERVAL));
        }
    }
}

impl StateMachine for LeaderWatch {
    /// The next change; `None` once the client is closed.
    type Output = Option<Observation>;
    type Channel = Channel;

    fn poll(&mut self, now: Timestamp) -> Step<Self::Output, Channel> {
        if self.observer.is_closed() {
            return Step::Done(None);
        }
        if let Some(output) = self.output.take() {
            return Step::Done(Some(output));
        }
        match self.state {
            State::ReadAt(at) if now < at => Step::Wait(at),
            State::ReadAt(_) => {
                let is_tracked = !self.tracking.has_failed() || self.tracking.needs_read(now);
                let channel = if is_tracked { Channel::Tracking } else { Channel::Command };
                self.throttle.try_take(now);
                self.next_id += 1;
                let id = RequestId(self.next_id);
                (self.state, self.read_at) = (State::InFlight(id, channel), now);
                if is_tracked {
                    self.tracking.on_sent(id);
                }
                let request =
                    if is_tracked { LeaderState::direct_request } else { LeaderState::request };
                let op = request(self.observer.key());
                Step::Send { id, channel, op, timeout: self.limit }
            }
            State::InFlight(..) => Step::Wait(Timestamp::NEVER),
        }
    }

    fn handle(&mut self, event: Event, now: Timestamp) {
        match (event, self.state) {
            (Event::KeyChanged, State::InFlight(..)) => self.has_changed = true,
            (Event::KeyChanged, State::ReadAt(_)) => {
                // The listener may have connected, or reports a change.
                self.tracking.on_invalidation(now);
                self.read_soon(now);
            }
            (Event::Reply(id, reply), State::InFlight(request, channel)) if id == request => {
                match LeaderState::from_reply(reply) {
                    Ok(leader) => self.on_read(leader, channel, now),
                    Err(error) => self.on_error(error, channel, now),
                }
            }
            _ => {}
        }
    }
}
