//! [`JobQueue`]: the requests that wait for a connection of a pool, and which of them share one.

use std::{
    collections::{HashSet, VecDeque},
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Duration,
};

use crate::{
    BackendError, BackendErrorKind, Confirm, Key,
    dialect::{Batch, Reply},
    driver::lock,
    op::{Op, Response},
    time::Timestamp,
};

/// The largest number of keys in one pipeline. Tair's proxy refuses a connection's requests beyond 1,000 pending ones, and a
/// key takes up to two commands.
const MAX_KEYS: usize = 400;

/// What a caller asks of a connection.
pub(super) enum Work {
    /// An operation, and whether it needs `ASKING`.
    Op(Op, bool),
    /// Other commands. Without any, the caller waits for a connection to be open.
    Batch(Batch),
}

/// The work that can share a pipeline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Op,
    /// With the timeout of each reply.
    Confirmed(Confirm, Duration),
    /// The same for writes with [`Patience`](crate::op::Patience), which may keep their connection for seconds.
    Patient(Confirm, Duration),
    /// A wait in the background, which follows no write of a caller.
    Background(Confirm),
    Batch,
}

impl Kind {
    pub(super) const fn is_patient(self) -> bool {
        matches!(self, Self::Patient(..))
    }
}

impl Work {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Op(Op::Confirmed(op), _) if matches!(op.op, Op::WaitReplicas { .. }) => {
                Kind::Background(op.confirm)
            }
            Self::Op(Op::Confirmed(op), _) if op.patience.is_some() => {
                Kind::Patient(op.confirm, op.each)
            }
            Self::Op(Op::Confirmed(op), _) => Kind::Confirmed(op.confirm, op.each),
            Self::Op(..) => Kind::Op,
            Self::Batch(_) => Kind::Batch,
        }
    }

    fn key(&self) -> Option<&Key> {
        match self {
            Self::Op(op, _) => op.key(),
            Self::Batch(_) => None,
        }
    }

    fn key_count(&self) -> usize {
        match self {
            Self::Op(op, _) => op.key_count(),
            Self::Batch(batch) => batch.len(),
        }
    }
}

/// The result of [`Work`], in the same variant.
pub(super) enum Done {
    Op(Response),
    Batch(Vec<Reply>),
}

/// A request, and the way to its caller.
pub(super) struct Job {
    pub(super) work: Work,
    pub(super) timeout: Duration,
    pub(super) handle: Arc<JobHandle>,
}

/// The progress of a job, for its caller.
#[derive(Default)]
pub(super) struct JobHandle(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    sent_at: Option<Timestamp>,
    has_ended: bool,
    outcome: Option<Result<Done, BackendError>>,
    waker: Option<Waker>,
}

impl JobHandle {
    /// Returns the time at which the job got a connection, or at which its timeout has begun again.
    pub(super) fn sent_at(&self) -> Option<Timestamp> {
        lock(&self.0).sent_at
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.0).has_ended
    }

    /// Gives the job's next reply its whole timeout.
    pub(super) fn restart_timeout(&self, now: Timestamp) {
        lock(&self.0).sent_at = Some(now);
    }

    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Result<Done, BackendError>> {
        let mut progress = lock(&self.0);
        progress.waker = Some(cx.waker().clone());
        progress.outcome.take().map_or(Poll::Pending, Poll::Ready)
    }

    /// Ends the job, unless it has ended.
    pub(super) fn finish(&self, outcome: impl FnOnce() -> Result<Done, BackendError>) {
        let mut progress = lock(&self.0);
        if !std::mem::replace(&mut progress.has_ended, true) {
            progress.outcome = Some(outcome());
            let waker = progress.waker.take();
            drop(progress);
            waker.into_iter().for_each(Waker::wake);
        }
    }
}

impl Job {
    /// Returns whether its caller has left.
    pub(super) fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.handle) == 1
    }
}

impl Drop for Job {
    /// The caller must not wait for a task that has panicked.
    fn drop(&mut self) {
        let text = "the connection was given up";
        self.handle.finish(|| Err(BackendError::ambiguous(BackendErrorKind::Unreachable, text)));
    }
}

/// The jobs without a connection, in the order of their arrival.
pub(super) struct JobQueue {
    jobs: VecDeque<Job>,
    /// The keys of the jobs under way, if a job must wait for those with the same key.
    ///
    /// A quorum rolls a grant back without waiting for a slow member's reply. On another connection, that release could
    /// overtake the grant, and its acknowledgement would say that the token is gone.
    keys_in_use: Option<HashSet<Key>>,
}

impl JobQueue {
    pub(super) fn new(orders_keys: bool) -> Self {
        Self { jobs: VecDeque::new(), keys_in_use: orders_keys.then(HashSet::new) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(super) fn push(&mut self, job: Job) {
        self.jobs.push_back(job);
    }

    /// Returns the jobs that could be sent now, apart from those of the `skipped` kinds.
    pub(super) fn ready(&self, skipped: &[Kind]) -> impl Iterator<Item = &Job> {
        let ready = self.jobs.iter().filter(|job| self.is_ready(job));
        ready.filter(|job| !skipped.contains(&job.work.kind()))
    }

    fn is_ready(&self, job: &Job) -> bool {
        self.keys_in_use.as_ref().zip(job.work.key()).is_none_or(|(keys, key)| !keys.contains(key))
    }

    /// Removes the job of `handle`, if it still waits.
    pub(super) fn withdraw(&mut self, handle: &Arc<JobHandle>) -> Option<Job> {
        self.jobs.remove(self.jobs.iter().position(|job| Arc::ptr_eq(&job.handle, handle))?)
    }

    pub(super) fn take_all(&mut self) -> VecDeque<Job> {
        std::mem::take(&mut self.jobs)
    }

    /// Moves the jobs of `kind` that are ready into `group`, until it fills a pipeline. Returns
    /// their keys, which are in use until [`JobQueue::release`].
    pub(super) fn fill_group(
        &mut self,
        group: &mut Vec<Job>,
        kind: Kind,
        now: Timestamp,
    ) -> Vec<Key> {
        let earlier = group.len();
        let mut keys: usize = group.iter().map(|job| job.work.key_count()).sum();
        // One turn through the queue, which keeps its order and its memory.
        for _ in 0..self.jobs.len() {
            let Some(job) = self.jobs.pop_front() else { break };
            let is_due = job.work.kind() == kind && self.is_ready(&job);
            keys += if is_due { job.work.key_count() } else { 0 };
            if is_due && (group.is_empty() || keys <= MAX_KEYS) {
                lock(&job.handle.0).sent_at = Some(now);
                group.push(job);
            } else {
                self.jobs.push_back(job);
            }
        }
        let Some(in_use) = &mut self.keys_in_use else { return Vec::new() };
        let keys: Vec<Key> =
            group[earlier..].iter().filter_map(|job| job.work.key().cloned()).collect();
        in_use.extend(keys.iter().cloned());
        keys
    }

    pub(super) fn release(&mut self, keys: &[Key]) {
        if let Some(in_use) = &mut self.keys_in_use {
            keys.iter().for_each(|key| _ = in_use.remove(key));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(op: Op) -> Job {
        Job { work: Work::Op(op, false), timeout: Duration::ZERO, handle: Arc::default() }
    }

    fn inspect(key: &str) -> Op {
        Op::Inspect(Key::with_prefix(b"", key.as_bytes()).unwrap())
    }

    #[test]
    fn job_waits_for_the_one_ahead_with_its_key() {
        let (mut queue, now) = (JobQueue::new(true), Timestamp::default());
        queue.push(job(inspect("a")));
        let first = queue.fill_group(&mut Vec::new(), Kind::Op, now);
        ["a", "b"].into_iter().for_each(|key| queue.push(job(inspect(key))));
        assert_eq!(queue.fill_group(&mut Vec::new(), Kind::Op, now)[0].as_bytes(), b"b");
        assert_eq!(queue.ready(&[]).count(), 0);
        queue.release(&first);
        assert_eq!(queue.fill_group(&mut Vec::new(), Kind::Op, now), first);
    }

    #[test]
    fn group_has_one_confirmation_and_a_limit() {
        let (mut queue, now) = (JobQueue::new(false), Timestamp::default());
        for count in (0..MAX_KEYS + 1).flat_map(|_| [1, 2]) {
            queue.push(job(inspect("a").confirmed(Some(Confirm::replicas(count)), Duration::ZERO)));
        }
        for (size, count) in [(MAX_KEYS, 1), (MAX_KEYS, 2), (1, 1), (1, 2)] {
            let first = queue.ready(&[]).next().unwrap().work.kind();
            let mut group = Vec::new();
            queue.fill_group(&mut group, first, now);
            // A full group takes no further job.
            queue.fill_group(&mut group, first, now);
            let kind = Kind::Confirmed(Confirm::replicas(count), Duration::ZERO);
            assert!(group.len() == size && group.iter().all(|job| job.work.kind() == kind));
        }
    }
}
