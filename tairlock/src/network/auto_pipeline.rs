//! Automatic pipelining: commands of concurrent callers share one write and one read.
//!
//! The batch of a single caller is sent at once. Those of several are queued, and a task of its own sends the queue after
//! the tasks that are ready had their turn. No caller depends on the future of another one.

use std::{
    collections::VecDeque,
    io,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
};

use event_listener::Event;
use futures_channel::oneshot;
use futures_util::future::{Either, poll_immediate, select};
use redis::{RedisError, RedisResult};
use tairlock_core::{
    dialect::{Batch, Command, Reply, coalesce},
    driver::yield_now,
    sync::lock_ignoring_poison,
};

use super::raw::RawConnection;
use crate::runtime::Runtime;

/// The limits of a pipeline. With one large pipeline, client and server would take turns. With several under way, they work at the
/// same time. A batch that exceeds the limits is sent alone.
const MAX_COMMANDS: usize = 32;
const MAX_BYTES: usize = 64 * 1024;

/// The largest number of pipelines under way. redis-rs accepts 50 at once, and only then is their order certain.
const MAX_IN_FLIGHT: usize = 32;

/// The largest number of commands under way. Tair's proxy refuses the requests of a connection beyond 1,000 pending ones, and
/// a few commands go past the queue.
const MAX_PENDING: usize = 900;

/// A connection whose concurrent callers share pipelines. The server executes batches in the order in which they were
/// first polled.
pub(super) struct AutoPipeline {
    shared: Arc<Shared>,
    /// Whether concurrent batches are gathered. Those of the background must not depend on the program's tasks, so they are
    /// queued only while too many commands are under way.
    gathers: bool,
}

struct Shared {
    raw: RawConnection,
    queue: Mutex<Queue>,
    /// Notified when the connection is given up, which ends the tasks that wait for its replies.
    closed: Event,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<Request>,
    /// Whether a task is about to send the first requests.
    is_scheduled: bool,
    /// Whether the last pipeline had several callers. Others are then likely to follow, and a batch waits for them.
    is_shared: bool,
    /// The number of pipelines under way, and of their commands.
    in_flight: usize,
    pending: usize,
}

impl Queue {
    /// Returns whether so many further commands may be sent.
    const fn has_room_for(&self, commands: usize) -> bool {
        self.pending == 0 || self.pending + commands <= MAX_PENDING
    }
}

/// A batch that waits to be sent.
struct Request {
    batch: Batch,
    reply_to: oneshot::Sender<RedisResult<Vec<Reply>>>,
}

/// The way of a batch to the connection.
enum Admission<'a> {
    Direct(Batch, Direct<'a>),
    Queued(oneshot::Receiver<RedisResult<Vec<Reply>>>),
}

impl AutoPipeline {
    pub(super) fn new(raw: RawConnection, gathers: bool) -> Self {
        let shared = Shared { raw, queue: Mutex::default(), closed: Event::new() };
        Self { shared: Arc::new(shared), gathers }
    }

    /// Returns the connection, for commands that must not wait for others.
    pub(super) fn raw(&self) -> &RawConnection {
        &self.shared.raw
    }

    /// Sends `batch`, and returns a reply for each of its commands.
    pub(super) async fn send_batch(&self, batch: Batch) -> RedisResult<Vec<Reply>> {
        let shared = &self.shared;
        let Some(runtime) = Runtime::current() else {
            return shared.raw.send_batch(batch).await;
        };
        match shared.admit(batch, self.gathers, runtime) {
            Admission::Direct(batch, _direct) => shared.raw.send_batch(batch).await,
            Admission::Queued(replied) => replied.await.unwrap_or_else(|_| Err(given_up())),
        }
    }
}

impl Drop for AutoPipeline {
    fn drop(&mut self) {
        self.shared.closed.notify(usize::MAX);
    }
}

impl Shared {
    /// Queues `batch`, or lets it go past the queue if that is empty. With `gathers`, its caller must then be the only one.
    fn admit(self: &Arc<Self>, batch: Batch, gathers: bool, runtime: Runtime) -> Admission<'_> {
        let mut queue = lock_ignoring_poison(&self.queue);
        let is_first = queue.requests.is_empty() && !queue.is_scheduled;
        let is_alone = queue.in_flight == 0 && !queue.is_shared;
        if is_first && (is_alone || !gathers) && queue.has_room_for(batch.len()) {
            let in_flight = InFlight::start(self, &mut queue, batch.len());
            return Admission::Direct(batch, Direct(self, Some(in_flight)));
        }
        let (reply_to, replied) = oneshot::channel();
        queue.requests.push_back(Request { batch, reply_to });
        self.schedule(queue, runtime);
        Admission::Queued(replied)
    }

    /// Has a task send the first requests, unless one is about to, or too much is under way.
    fn schedule(self: &Arc<Self>, mut queue: MutexGuard<'_, Queue>, runtime: Runtime) {
        let fits =
            queue.requests.front().is_some_and(|first| queue.has_room_for(first.batch.len()));
        if queue.is_scheduled || !fits || queue.in_flight >= MAX_IN_FLIGHT {
            return;
        }
        queue.is_scheduled = true;
        drop(queue);
        let flush = Flush(Arc::clone(self));
        runtime.spawn(Box::pin(async move {
            yield_now().await;
            flush.send(runtime).await;
        }));
    }

    /// Takes the first requests whose callers still wait, up to the limits.
    fn take_requests(&self) -> (Vec<Request>, InFlight<'_>) {
        let (mut taken, mut commands, mut bytes) = (Vec::with_capacity(MAX_COMMANDS), 0, 0);
        let mut queue = lock_ignoring_poison(&self.queue);
        while let Some(request) = queue.requests.pop_front() {
            let with_request = commands + request.batch.len();
            bytes += request.batch.iter().map(Command::size).sum::<usize>();
            let is_full = !taken.is_empty() && (with_request > MAX_COMMANDS || bytes > MAX_BYTES);
            if is_full || !queue.has_room_for(with_request) {
                queue.requests.push_front(request);
                break;
            }
            if !request.reply_to.is_canceled() {
                commands = with_request;
                taken.push(request);
            }
        }
        queue.is_shared = taken.len() > 1;
        (taken, InFlight::start(self, &mut queue, commands))
    }
}

/// A batch or pipeline that was sent and not answered.
struct InFlight<'a> {
    shared: &'a Shared,
    commands: usize,
}

impl<'a> InFlight<'a> {
    const fn start(shared: &'a Shared, queue: &mut Queue, commands: usize) -> Self {
        queue.in_flight += 1;
        queue.pending += commands;
        Self { shared, commands }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut queue = lock_ignoring_poison(&self.shared.queue);
        queue.in_flight -= 1;
        queue.pending -= self.commands;
    }
}

/// A batch that was sent past the queue. Its end, also by cancellation, makes room for which queued requests may wait.
struct Direct<'a>(&'a Arc<Shared>, Option<InFlight<'a>>);

impl Drop for Direct<'_> {
    fn drop(&mut self) {
        drop(self.1.take());
        let queue = lock_ignoring_poison(&self.0.queue);
        if !queue.requests.is_empty()
            && let Some(runtime) = Runtime::current()
        {
            self.0.schedule(queue, runtime);
        }
    }
}

/// The duty to send the first requests. If its runtime ends before, the next one who queues something has it.
struct Flush(Arc<Shared>);

impl Drop for Flush {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.0.queue).is_scheduled = false;
    }
}

impl Flush {
    async fn send(self, runtime: Runtime) {
        let shared = Arc::clone(&self.0);
        // The listener comes first, so that no end is missed.
        let closed = shared.closed.listen();
        let (requests, in_flight) = shared.take_requests();
        let (mut batch, mut callers) =
            (Batch::with_capacity(in_flight.commands), Vec::with_capacity(requests.len()));
        for request in requests {
            callers.push((request.batch.len(), request.reply_to));
            batch.extend(request.batch);
        }
        let (batch, coalesced) = coalesce(batch);
        let mut sending = pin!(shared.raw.send_batch(batch));
        // From the first poll on, it is ahead of all that is sent later.
        let replied = poll_immediate(&mut sending).await;
        drop(self);
        shared.schedule(lock_ignoring_poison(&shared.queue), runtime);
        let replied = match replied {
            Some(replied) => replied,
            None => match select(sending, closed).await {
                Either::Left((replied, _)) => replied,
                Either::Right(_) => return,
            },
        };
        distribute(replied.map(|replies| coalesced.expand(replies)), callers);
        drop(in_flight);
        shared.schedule(lock_ignoring_poison(&shared.queue), runtime);
    }
}

/// Passes to each caller as many replies as it sent commands, or the error.
fn distribute(
    replied: RedisResult<Vec<Reply>>,
    callers: Vec<(usize, oneshot::Sender<RedisResult<Vec<Reply>>>)>,
) {
    let mut replied = replied.map(Vec::into_iter);
    for (count, reply_to) in callers {
        let replies = match &mut replied {
            Ok(replies) => Ok(replies.take(count).collect()),
            Err(error) => Err(error.clone()),
        };
        // A caller that has left needs no reply.
        _ = reply_to.send(replies);
    }
}

/// Returns the error of a caller whose task ended with its runtime.
fn given_up() -> RedisError {
    io::Error::new(io::ErrorKind::BrokenPipe, "the connection was given up").into()
}
