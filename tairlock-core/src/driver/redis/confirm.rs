//! [`ConfirmGroup`]: confirmed operations that share a connection, and one `WAIT`.

use super::{
    connection::{Ended, RedisConnection},
    replicas::{Count, EarlyWait, Replicas, SLICE},
};
use crate::{
    BackendError,
    dialect::Batch,
    driver::backend::Connection,
    error::shortfall::Shortfall,
    op::{ConfirmedOp, Op, Response},
    proto::{ConfirmSequence, confirm::is_barrier_denied},
    telemetry::misuse::log_barrier_denied,
    time::Timestamp,
};

/// The reply to a step, or the response of an operation.
type Outcome = Result<Response, BackendError>;

/// Operations with the same [`Confirm`](crate::Confirm), on a connection that nobody else uses.
///
/// `WAIT` counts the replicas that have all earlier writes of its connection. So it is sent once, after every operation has
/// written: one that wrote after it would be confirmed by replicas that lack its grant.
///
/// While all is well, a short one in the pipeline of the writes takes its place. That can only
/// confirm. Whatever else becomes of it, the operations go on as if it had not been sent.
pub(super) struct ConfirmGroup<'a> {
    connection: &'a RedisConnection,
    replicas: &'a Replicas,
    /// The place of each operation that has not ended, whether it needs `ASKING`, and its steps.
    open: Vec<(usize, bool, ConfirmSequence)>,
    /// The earliest time of the next `WAIT`.
    next_wait: Timestamp,
    /// Whether the last step was a `WAIT`.
    has_waited: bool,
}

impl<'a> ConfirmGroup<'a> {
    pub(super) fn new(
        connection: &'a RedisConnection,
        replicas: &'a Replicas,
        ops: &[(&ConfirmedOp, bool)],
    ) -> Result<Self, BackendError> {
        let (open, next_wait) = (Vec::with_capacity(ops.len()), Timestamp::default());
        let mut group = Self { connection, replicas, open, next_wait, has_waited: false };
        ops.iter().enumerate().try_for_each(|(at, (op, ask))| group.join(at, op, *ask))?;
        Ok(group)
    }

    /// Adds an operation, which has the place `at`.
    pub(super) fn join(
        &mut self,
        at: usize,
        op: &ConfirmedOp,
        ask: bool,
    ) -> Result<(), BackendError> {
        let connection = self.connection;
        self.replicas.report_renewals(connection, op);
        let mut sequence = connection.capabilities().confirming(op)?;
        if connection.capabilities().is_proxy() {
            sequence.wait_only_once(connection.now());
        }
        self.open.push((at, ask, sequence));
        Ok(())
    }

    /// Returns whether the last step was a `WAIT`, which the operations will repeat.
    pub(super) fn keeps_waiting(&self) -> bool {
        self.has_waited && self.open.iter().all(|(_, _, it)| it.has_kept_waiting())
    }

    pub(super) const fn has_ended(&self) -> bool {
        self.open.is_empty()
    }

    /// Sends the next writes, or the `WAIT` if all operations are at that step. That is the last one if the connection
    /// `is_needed` for other work by then, or is outdated.
    pub(super) async fn step(&mut self, is_needed: impl Fn() -> bool) -> Ended {
        self.has_waited = self.open.iter().all(|(_, _, it)| it.awaits_acks());
        let (replies, acks) =
            if self.has_waited { (Vec::new(), self.wait().await) } else { self.write().await };
        if self.has_waited && (self.connection.is_broken() || is_needed()) {
            self.open.iter_mut().for_each(|(_, _, sequence)| sequence.stop_waiting());
        }
        let now = self.connection.now();
        let (mut replies, mut ended) = (replies.into_iter(), Vec::new());
        self.open.retain_mut(|(at, _, sequence)| {
            let mut response = None;
            if !sequence.awaits_acks() {
                response = replies.next().and_then(|reply| sequence.advance(reply, now));
            }
            if sequence.awaits_acks() {
                response = acks.clone().and_then(|acks| sequence.advance(acks, now));
            }
            let Some(response) = response else { return true };
            if let Some(error) = response.as_ref().err().filter(|it| is_barrier_denied(it)) {
                log_barrier_denied(error);
            }
            // This claims nothing that a failover could refute, and tells the caller to read the value back.
            let is_given_up = sequence.has_kept_waiting()
                && matches!(response, Ok(Response::NotReplicated { .. }));
            ended.push((
                *at,
                if is_given_up { response } else { self.connection.conclude(response) },
            ));
            false
        });
        ended
    }

    fn writing(&self) -> impl Iterator<Item = (&ConfirmSequence, bool)> {
        self.open.iter().map(|(_, ask, it)| (it, *ask)).filter(|(it, _)| !it.awaits_acks())
    }

    /// Returns the replies to the next writes, and their confirmation if that came with them.
    async fn write(&self) -> (Vec<Outcome>, Option<Outcome>) {
        let (connection, replicas) = (self.connection, self.replicas);
        let steps: Vec<_> = self.writing().map(|(it, ask)| (it.next_op(), ask)).collect();
        let timeout = steps.iter().map(|((_, timeout), _)| *timeout).max().unwrap_or_default();
        let ops: Vec<_> = steps.iter().map(|((op, _), ask)| (op, *ask)).collect();
        let Some((early, trailer)) = self.early_wait() else {
            return (connection.exchange_all(&ops, timeout).await, None);
        };
        let (replies, trailing) = connection.exchange_before(&ops, trailer, timeout).await;
        (replies, trailing.and_then(|it| replicas.confirm_early(connection, early, &it)).map(Ok))
    }

    /// Returns the wait that follows the next writes, if each of them allows one.
    fn early_wait(&self) -> Option<(EarlyWait, Batch)> {
        let waits = self.writing().map(|(it, _)| it.early_wait(self.connection.round_trip()));
        let confirm = waits.reduce(Option::and)??;
        self.replicas.early_wait(self.connection, confirm)
    }

    /// Waits for the replicas, for as long as the operation with the least time allows.
    async fn wait(&mut self) -> Option<Outcome> {
        let (connection, replicas) = (self.connection, self.replicas);
        // Sentinels can refuse at once, and must not be asked in a busy loop.
        if connection.now() < self.next_wait {
            connection.endpoint().io().sleep_until(self.next_wait).await;
        }
        let waits = self.open.iter().map(|(_, ask, sequence)| (sequence.next_op(), *ask));
        let ((op, timeout), ask) = waits.min_by_key(|((_, timeout), _)| *timeout)?;
        let Op::WaitReplicas { confirm, .. } = op else {
            unreachable!("an operation that has written has a key")
        };
        self.next_wait = connection.now() + confirm.effective_timeout().min(SLICE);
        let (deadline, mut acks) = (connection.now() + timeout, None);
        if confirm.accepts_connected() {
            acks = replicas.confirm(connection, confirm, deadline).await.transpose();
        }
        if acks.is_none() {
            let remaining = deadline.since(connection.now());
            acks = connection.exchange_all(&[(&op, ask)], remaining).await.pop();
        }
        if let Some(Ok(Response::AckedReplicas(acked))) = acks {
            let count = Count::of_all(confirm, acked, Shortfall::Replicas);
            acks = Some(Ok(replicas.conclude(connection, confirm, &count)));
        }
        replicas.set_lagging(acks != Some(Ok(Response::Replicated)));
        acks
    }
}
