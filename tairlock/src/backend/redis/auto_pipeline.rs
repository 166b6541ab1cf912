//! Automatic pipelining: commands of concurrent callers share one write and one read.
//!
//! The batch of a single caller is sent at once. Those of several are queued, and a task of its own sends the queue after
//! the tasks that are ready had their turn. No caller depends on the future of another one.

use std::{
    collections::VecDeque,
    io,
    pin::pin,
    sync::{Arc, Mutex},
};

use event_listener::Event;
use futures_channel::oneshot;
use futures_util::future::{Either, poll_immediate, select};
use redis::{RedisError, RedisResult};
use tairlock_core::{
    dialect::{Batch, Command, Reply},
    sync::lock_ignoring_poison,
};

use super::raw::RawConnection;
use crate::{backend::ConnectionRole, runtime::Runtime};

/// The limits of a pipeline, so that its first commands do not wait long for the replies to the last. A batch that
/// exceeds them is sent alone.
const MAX_COMMANDS: usize = 128;
const MAX_BYTES: usize = 64 * 1024;

/// The largest number of pipelines under way. redis-rs accepts 50 at once, and only then is their order certain.
const MAX_IN_FLIGHT: usize = 32;

/// A connection whose concurrent callers share pipelines. The server executes batches in the order in which they were
/// first polled.
pub(super) struct AutoPipeline {
    shared: Arc<Shared>,
    /// Whether concurrent batches are gathered. The background sends few, which must not depend on the program's tasks.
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
    in_flight: usize,
}

/// A batch that waits to be sent.
struct Request {
    batch: Batch,
    reply_to: oneshot::Sender<RedisResult<Vec<Reply>>>,
}

impl AutoPipeline {
    pub(super) fn new(raw: RawConnection, role: ConnectionRole) -> Self {
        let shared = Shared { raw, queue: Mutex::default(), closed: Event::new() };
        Self { shared: Arc::new(shared), gathers: role == ConnectionRole::Commands }
    }

    /// Returns the connection, for commands that must not wait for others.
    pub(super) fn raw(&self) -> &RawConnection {
        &self.shared.raw
    }

    /// Sends `batch`, and returns a reply for each of its commands.
    pub(super) async fn send_batch(&self, batch: Batch) -> RedisResult<Vec<Reply>> {
        let shared = &self.shared;
        let Some(runtime) = Runtime::current().filter(|_| self.gathers) else {
            return shared.raw.send_batch(batch).await;
        };
        if let Some(_in_flight) = shared.start_alone() {
            return shared.raw.send_batch(batch).await;
        }
        let (reply_to, replied) = oneshot::channel();
        shared.enqueue(Request { batch, reply_to }, runtime);
        replied.await.unwrap_or_else(|_| Err(given_up()))
    }
}

impl Drop for AutoPipeline {
    fn drop(&mut self) {
        self.shared.closed.notify(usize::MAX);
    }
}

impl Shared {
    /// Returns the permission to send past the queue, if the caller is the only one.
    fn start_alone(&self) -> Option<InFlight<'_>> {
        let mut queue = lock_ignoring_poison(&self.queue);
        let is_idle = queue.in_flight == 0 && queue.requests.is_empty() && !queue.is_scheduled;
        (is_idle && !queue.is_shared).then(|| {
            queue.in_flight += 1;
            InFlight(self)
        })
    }

    fn enqueue(self: &Arc<Self>, request: Request, runtime: Runtime) {
        lock_ignoring_poison(&self.queue).requests.push_back(request);
        self.schedule(runtime);
    }

    /// Has a task send the first requests, unless one is about to, or too many pipelines are under way.
    fn schedule(self: &Arc<Self>, runtime: Runtime) {
        let mut queue = lock_ignoring_poison(&self.queue);
        if queue.is_scheduled || queue.requests.is_empty() || queue.in_flight >= MAX_IN_FLIGHT {
            return;
        }
        queue.is_scheduled = true;
        drop(queue);
        let flush = Flush(Arc::clone(self));
        runtime.spawn(Box::pin(async move {
            runtime.yield_now().await;
            flush.send(runtime).await;
        }));
    }

    /// Takes the first requests whose callers still wait, up to the limits.
    fn take_requests(&self) -> (Vec<Request>, InFlight<'_>) {
        let (mut taken, mut commands, mut bytes) = (Vec::new(), 0, 0);
        let mut queue = lock_ignoring_poison(&self.queue);
        while let Some(request) = queue.requests.pop_front() {
            commands += request.batch.len();
            bytes += request.batch.iter().map(Command::size).sum::<usize>();
            if !taken.is_empty() && (commands > MAX_COMMANDS || bytes > MAX_BYTES) {
                queue.requests.push_front(request);
                break;
            }
            if !request.reply_to.is_canceled() {
                taken.push(request);
            }
        }
        queue.is_shared = taken.len() > 1;
        queue.in_flight += 1;
        (taken, InFlight(self))
    }
}

/// A batch or pipeline that was sent and not answered.
struct InFlight<'a>(&'a Shared);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        lock_ignoring_poison(&self.0.queue).in_flight -= 1;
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
        let (mut batch, mut callers) = (Batch::new(), Vec::with_capacity(requests.len()));
        for request in requests {
            callers.push((request.batch.len(), request.reply_to));
            batch.extend(request.batch);
        }
        let mut sending = pin!(shared.raw.send_batch(batch));
        // From the first poll on, it is ahead of all that is sent later.
        let replied = poll_immediate(&mut sending).await;
        drop(self);
        shared.schedule(runtime);
        let replied = match replied {
            Some(replied) => replied,
            None => match select(sending, closed).await {
                Either::Left((replied, _)) => replied,
                Either::Right(_) => return,
            },
        };
        distribute(replied, callers);
        drop(in_flight);
        shared.schedule(runtime);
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
