//! [`Shared`]: the state of a link, which its callers and its task advance.

use std::{
    collections::VecDeque,
    sync::Mutex,
    task::{Context, Poll, Waker},
    time::Duration,
};

use tairlock_core::{
    dialect::{Batch, Coalesced, coalesce},
    proto::ConnectionHealth,
    sync::lock_ignoring_poison as lock,
    time::Timestamp,
};

use super::{
    caller::{Caller, FIRST_CHECK},
    queue::{MAX_REQUESTS, Queue},
};
use crate::{
    BackendError,
    network::carrier::{Carrier, closed},
};

/// The largest number of pipelines in flight. redis-rs accepts 50 at once, and only then is their order certain.
const MAX_IN_FLIGHT: usize = 32;

pub(super) struct Shared {
    /// Locked before `queue`, and held during system calls. A new request never waits for it. It is `None` after the end, so
    /// that the socket is closed even if somebody keeps the link.
    line: Mutex<Option<Line>>,
    queue: Mutex<Queue>,
    pub(super) health: Mutex<ConnectionHealth>,
    /// The time without a reply after which the connection is broken.
    pub(super) response_timeout: Duration,
}

/// The connection, and what is in flight on it.
struct Line {
    carrier: Box<dyn Carrier>,
    sent: VecDeque<Pipeline>,
    /// The callers of all those pipelines, in order.
    callers: VecDeque<Caller>,
    task: Waker,
    /// The lone caller that the carrier wakes in place of the task.
    lone_reader: Option<Ticket>,
    last_ticket: Ticket,
}

/// Tells one lone caller from the next.
pub(super) type Ticket = u64;

struct Pipeline {
    callers: usize,
    commands: usize,
    coalesced: Coalesced,
}

impl Shared {
    pub(super) fn new(carrier: Box<dyn Carrier>, response_timeout: Duration) -> Self {
        let line = Line {
            carrier,
            sent: VecDeque::new(),
            callers: VecDeque::new(),
            task: Waker::noop().clone(),
            lone_reader: None,
            last_ticket: 0,
        };
        Self {
            line: Mutex::new(Some(line)),
            queue: Mutex::new(Queue::new()),
            health: Mutex::default(),
            response_timeout,
        }
    }

    /// Queues a request, and writes it if it is alone or fills a pipeline. A lone caller gets a ticket: the carrier then wakes
    /// `waker`, whose task must call [`Shared::read_alone`].
    pub(super) fn submit(&self, batch: Batch, mut caller: Caller, waker: &Waker) -> Option<Ticket> {
        let mut queue = lock(&self.queue);
        if let Some(error) = queue.end.clone() {
            drop(queue);
            self.fail(&mut caller, error);
            return None;
        }
        let alarm = caller.deadline.min(caller.began + FIRST_CHECK);
        let moves_alarm = alarm < queue.alarm;
        queue.alarm = queue.alarm.min(alarm);
        let is_alone = queue.is_quiet && queue.requests.is_empty();
        queue.requests.push_back((batch, caller));

        let is_due = is_alone || queue.requests.len() >= MAX_REQUESTS;
        let mut line = if is_due { self.line.try_lock().ok() } else { None };
        // Every request but a lone one wakes the task, which then reads in place of a lone caller that is no longer polled.
        let is_alone = is_alone && line.is_some();
        let task = queue.task.take_if(|_| moves_alarm || !is_alone);
        drop(queue);
        let ticket = line.as_deref_mut().and_then(Option::as_mut).and_then(|line| {
            line.last_ticket += 1;
            line.lone_reader = is_alone.then_some(line.last_ticket);
            self.flush(line, is_alone.then_some(waker));
            line.lone_reader
        });
        drop(line);
        if let Some(task) = task {
            task.wake();
        }
        ticket
    }

    /// Reads for the lone caller with this `ticket`, which saves the detour through the task.
    pub(super) fn read_alone(&self, ticket: Ticket, waker: &Waker) {
        let mut guard = lock(&self.line);
        // Once the task has read, it must stay the reader: others may wait behind this caller, which may not be polled again.
        if let Some(line) = guard.as_mut().filter(|line| line.lone_reader == Some(ticket))
            && let Err(error) = self.receive(line, Some(waker))
        {
            self.end_line(&mut guard, error);
        }
    }

    /// Returns whether requests are queued that others are likely to join.
    pub(super) fn is_gathering(&self) -> bool {
        let queue = lock(&self.queue);
        !queue.requests.is_empty() && !queue.is_quiet
    }

    /// Does the task's work: reads, ends the requests that are late if the alarm has `rung`, and writes. Returns the next
    /// alarm, or `None` if the link has ended.
    pub(super) fn work(&self, task: &Waker, rung: Option<Timestamp>) -> Option<Timestamp> {
        let mut guard = lock(&self.line);
        let line = guard.as_mut()?;
        line.task.clone_from(task);
        let mut queue = lock(&self.queue);
        if queue.end.is_some() {
            return None;
        }
        queue.task.get_or_insert_with(|| task.clone());
        drop(queue);
        // Replies come first, because they may have been waiting while the runtime was blocked beyond their deadlines.
        let worked = self
            .receive(line, None)
            .and_then(|()| rung.map_or(Ok(()), |now| self.expire(line, now)));
        if let Err(error) = worked {
            self.end_line(&mut guard, error);
            return None;
        }
        while self.flush(line, None) {}
        Some(lock(&self.queue).alarm)
    }

    /// Lets the task end the link. The child of a `fork` has no such task, and must not remove the socket from the poller that
    /// it shares with its parent.
    pub(super) fn abandon(&self, error: BackendError) {
        let mut queue = lock(&self.queue);
        queue.end.get_or_insert(error);
        let task = queue.task.take();
        drop(queue);
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Closes the connection, ends the task, and fails all present and later requests with the first such `error`.
    pub(super) fn end(&self, error: BackendError) {
        self.end_line(&mut lock(&self.line), error);
    }

    fn end_line(&self, line: &mut Option<Line>, error: BackendError) {
        let Some(Line { callers, task, .. }) = line.take() else { return };
        let mut queue = lock(&self.queue);
        queue.end = Some(error.clone());
        let queued = std::mem::take(&mut queue.requests).into_iter().map(|(_, caller)| caller);
        drop(queue);
        for mut caller in callers.into_iter().chain(queued) {
            self.fail(&mut caller, error.clone());
        }
        task.wake();
    }

    /// A link counts as broken only once a request has failed, because the backoff and the client's other connections learn of
    /// the break from that error.
    fn fail(&self, caller: &mut Caller, error: BackendError) {
        *lock(&self.health) = ConnectionHealth::Broken;
        caller.finish(Some(Err(error)));
    }

    /// Sends one pipeline, whose replies wake `reader`, or else the task. Returns whether there was one, and room for it.
    fn flush(&self, line: &mut Line, reader: Option<&Waker>) -> bool {
        if line.sent.len() >= MAX_IN_FLIGHT {
            return false;
        }
        let pending = line.sent.iter().map(|pipeline| pipeline.commands).sum();
        let taken = lock(&self.queue).take_pipeline(pending, &mut line.callers);
        let Some((batch, callers)) = taken else { return false };
        let commands = batch.len();
        let (batch, coalesced) = coalesce(batch);
        line.sent.push_back(Pipeline { callers, commands, coalesced });
        line.carrier.send(batch, &mut Context::from_waker(reader.unwrap_or(&line.task)));
        true
    }

    /// Passes to each caller the replies to its commands. The replies to the oldest pipeline wake `reader`, if they
    /// have yet to arrive. All others wake the task, and so does an idle connection that closes.
    fn receive(&self, line: &mut Line, mut reader: Option<&Waker>) -> Result<(), BackendError> {
        loop {
            line.lone_reader.take_if(|_| reader.is_none());
            let cx = &mut Context::from_waker(reader.take().unwrap_or(&line.task));
            let Poll::Ready(replies) = line.carrier.poll_replies(cx)? else { return Ok(()) };
            let Pipeline { callers, coalesced, .. } = line.sent.pop_front().ok_or_else(closed)?;
            if callers == 1 && line.sent.is_empty() {
                lock(&self.queue).is_quiet = true;
            }
            let mut replies = coalesced.expand(replies).into_iter();
            for mut caller in line.callers.drain(..callers) {
                let own = match replies.len() == caller.replies {
                    // This reuses the allocation.
                    true => std::mem::take(&mut replies).collect(),
                    false => replies.by_ref().take(caller.replies).collect(),
                };
                caller.finish(Some(Ok(own)));
            }
        }
    }

    /// Ends the requests that are late at `now`, and sets the next alarm.
    fn expire(&self, line: &mut Line, now: Timestamp) -> Result<(), BackendError> {
        let (mut late, mut alarm, mut oldest) = (Vec::new(), Timestamp::NEVER, Duration::ZERO);
        let mut queue = lock(&self.queue);
        let rung = queue.alarm;
        queue.requests.retain(|(_, caller)| caller.is_waiting());
        let sent = line.callers.iter_mut();
        let queued = queue.requests.iter_mut().map(|(_, caller)| caller);
        for caller in sent.chain(queued).filter(|caller| caller.reply_to.is_some()) {
            oldest = oldest.max(now.since(caller.began));
            if !caller.is_waiting() {
                caller.deadline = caller.deadline.max(caller.began + self.response_timeout);
            }
            caller.on_check(rung, now);
            if caller.deadline <= now {
                late.extend(caller.reply_to.take());
            } else {
                alarm = alarm.min(caller.deadline).min(now + oldest.max(FIRST_CHECK));
            }
        }
        queue.alarm = alarm;
        drop(queue);
        for reply_to in late {
            // A caller that has left reports no timeout. If all callers leave early, a silent connection would stay in use for ever.
            if reply_to.send(None).is_err() {
                *lock(&self.health) = ConnectionHealth::Broken;
            }
        }
        if oldest >= FIRST_CHECK && line.carrier.has_ended_silently() {
            self.receive(line, None)?;
            return Err(closed());
        }
        Ok(())
    }
}
