//! [`MemberHealth`]: what the replies of one member say about its next votes.
//!
//! Health decides how long a decided vote waits for the member, and what the operator is told. It
//! never decides who is asked or counted: a member that has just returned may be needed at once.

use std::time::Duration;

use crate::{
    BackendError, BackendErrorKind,
    op::{Op, Response},
    time::Timestamp,
};

/// The time after which a fault counts. One lost reply fails the requests on its connection for up
/// to 1.3 s by default, until the client has replaced that connection.
const LASTING: Duration = Duration::from_secs(2);

/// The number of won votes in a row that a member must miss to count as distant.
const MISSED_GRANTS: u32 = 3;

/// The number of missed releases in one batch from which a member is behind.
const BACKLOG: usize = 150;

/// The first and the longest time for which a member that flaps must work before it has returned.
const FIRST_PROBATION: Duration = Duration::from_secs(4);
const LONGEST_PROBATION: Duration = Duration::from_secs(300);

/// Whether a decided vote waits for a member's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// The member is distant and behind, so a release waits for its reply, however long that takes.
    UntilReply,
    Always,
    /// The member refuses some requests. That takes no time, but its next connection may.
    IfConnected,
    /// The member is away, loads its data, or is too distant for this request.
    Never,
}

/// A change that the operator is told of.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum HealthChange {
    Stopped(BackendError),
    Returned,
}

/// The success that shows a fault to be over.
///
/// Not every reply does. A replica answers the release of a key that it lacks, a full server renews
/// keys, and a user without `DEL` gets grants.
#[derive(Clone, Copy, Debug)]
enum Proof {
    Reply,
    Write,
    Grant,
    Release,
}

impl Proof {
    /// Returns the proof that ends the `error` of `op`.
    fn against(op: &Op, error: &BackendError) -> Self {
        use BackendErrorKind::{Auth, NotReady, OutOfMemory, Timeout, Unreachable};
        match op {
            Op::Acquire { .. } if error.doubt().is_some() => Self::Grant,
            _ if matches!(error.kind(), Unreachable | Timeout | Auth | NotReady) => Self::Reply,
            Op::Acquire { .. } if error.is_denied() || error.kind() == OutOfMemory => Self::Grant,
            Op::Release { .. } | Op::ReleaseBatch(_) if error.is_denied() => Self::Release,
            _ => Self::Write,
        }
    }

    const fn given_by(response: &Response) -> &'static [Self] {
        match response {
            // A server refuses a write before it looks at the key, so "busy" counts too.
            Response::Granted | Response::AlreadyHeld | Response::Busy => {
                &[Self::Reply, Self::Write, Self::Grant]
            }
            Response::Released => &[Self::Reply, Self::Write, Self::Release],
            Response::Renewed | Response::Retained => &[Self::Reply, Self::Write],
            _ => &[Self::Reply],
        }
    }
}

/// Failures in a row, without their proof in between.
#[derive(Clone, Copy, Debug)]
struct Fault {
    /// The times at which the first of these requests was sent, and at which it failed.
    first_sent: Timestamp,
    first_failed: Timestamp,
    is_lasting: bool,
    /// Whether the last of these requests has got no connection, or has lost an old one.
    lacks_connection: bool,
}

/// What the operator was last told.
#[derive(Clone, Copy, Debug, Default)]
enum Reported {
    #[default]
    Nothing,
    /// The member does not vote. It has worked again since `works_since`, which is too short.
    Stopped {
        works_since: Option<Timestamp>,
    },
    Returned(Timestamp),
}

/// The health of one member of a quorum.
#[derive(Debug, Default)]
pub(crate) struct MemberHealth {
    /// The present faults, by their [`Proof`].
    faults: [Option<Fault>; 4],
    /// The number of won votes in a row that have ended before the member's reply.
    missed_grants: u32,
    /// Whether the releases that it has missed come faster than it gets them.
    is_behind: bool,
    /// The time at which a connection has last opened.
    connected_at: Option<Timestamp>,
    reported: Reported,
    /// The time for which the member must work before it has returned. Each relapse lengthens it.
    probation: Duration,
}

impl MemberHealth {
    /// Returns whether a decided vote on `op` waits for this member.
    pub(crate) fn awaited(&self, op: &Op) -> Awaited {
        let is_lasting = |fault: &Option<Fault>| fault.is_some_and(|it| it.is_lasting);
        // The lease manager repeats a release. A renewal must learn that the member lacks the key,
        // and a lost acquire needs the acknowledgement of its rollback.
        let is_release = matches!(op, Op::Release { .. } | Op::ReleaseBatch(_));
        let is_distant = self.missed_grants >= MISSED_GRANTS;
        if is_lasting(&self.faults[Proof::Reply as usize]) {
            Awaited::Never
        } else if is_release && is_distant {
            if self.is_behind { Awaited::UntilReply } else { Awaited::Never }
        } else if self.faults.iter().any(is_lasting) {
            Awaited::IfConnected
        } else {
            Awaited::Always
        }
    }

    /// Returns whether the operator was last told that the member does not vote.
    pub(crate) const fn has_stopped(&self) -> bool {
        matches!(self.reported, Reported::Stopped { .. })
    }

    /// Records a won vote, and whether it has ended before this member's reply.
    pub(crate) const fn on_won(&mut self, has_missed: bool) {
        self.missed_grants = if has_missed { self.missed_grants.saturating_add(1) } else { 0 };
    }

    /// Records that the member gets a batch of `count` releases that it has missed.
    ///
    /// Callers wait for a distant member that is behind. Otherwise: they never wait, its backlog
    /// grows without an end, and it keeps the keys of free locks.
    pub(crate) const fn on_missed_releases(&mut self, count: usize) {
        self.is_behind = count >= BACKLOG;
    }

    /// Records that a connection has opened, which ends a fault of earlier connections.
    ///
    /// Otherwise: a server closes idle connections, each rare vote fails on one, and ends before a
    /// distant member has its next connection. So a healthy member would only ever fail.
    pub(crate) fn on_connection(&mut self, now: Timestamp) {
        self.connected_at = Some(now);
        self.faults[Proof::Reply as usize].take_if(|fault| fault.lacks_connection);
    }

    /// Records that a request which began at `sent` has got no connection.
    pub(crate) fn on_no_connection(
        &mut self,
        error: &BackendError,
        sent: Timestamp,
        now: Timestamp,
    ) -> Option<HealthChange> {
        self.on_failure(Proof::Reply, error, sent, now)
    }

    /// Records that the client has started without this member. That counts at once, because a
    /// short program ends before any fault has lasted.
    pub(crate) fn on_start_without(
        &mut self,
        error: &BackendError,
        now: Timestamp,
    ) -> Option<HealthChange> {
        self.faults[Proof::Reply as usize] = Some(Fault {
            first_sent: now,
            first_failed: now,
            is_lasting: true,
            lacks_connection: true,
        });
        self.on_failure(Proof::Reply, error, now, now)
    }

    /// Records the member's reply to `op`, which began at `sent`.
    pub(crate) fn on_reply(
        &mut self,
        op: &Op,
        reply: &Result<Response, BackendError>,
        sent: Timestamp,
        now: Timestamp,
    ) -> Option<HealthChange> {
        let parts = match reply {
            Ok(Response::Batch(parts)) => parts.as_slice(),
            reply => std::slice::from_ref(reply),
        };
        let mut failure = None;
        for part in parts {
            let proofs = match part {
                Ok(response) => Proof::given_by(response),
                // That concerns one key, and not the member.
                Err(error) if error.kind() == BackendErrorKind::WrongType => &[Proof::Reply],
                Err(error) => {
                    failure = Some(error);
                    continue;
                }
            };
            proofs.iter().for_each(|&proof| self.faults[proof as usize] = None);
        }
        match failure {
            Some(error) => self.on_failure(Proof::against(op, error), error, sent, now),
            None => self.on_success(now),
        }
    }

    fn on_failure(
        &mut self,
        proof: Proof,
        error: &BackendError,
        sent: Timestamp,
        now: Timestamp,
    ) -> Option<HealthChange> {
        // If new connections break too, the next one proves nothing.
        let has_new_connection = self.connected_at.is_some_and(|at| now.since(at) < LASTING);
        let lacks_connection = error.kind() == BackendErrorKind::Unreachable && !has_new_connection;
        let Some(fault) = &mut self.faults[proof as usize] else {
            self.faults[proof as usize] = Some(Fault {
                first_sent: sent,
                first_failed: now,
                is_lasting: false,
                lacks_connection,
            });
            return None;
        };
        fault.lacks_connection = lacks_connection;
        // Requests that were under way together fail together, so they count as one.
        fault.is_lasting |= sent >= fault.first_failed && now.since(fault.first_sent) >= LASTING;
        if !fault.is_lasting {
            return None;
        }
        let stopped = Reported::Stopped { works_since: None };
        self.probation = match std::mem::replace(&mut self.reported, stopped) {
            Reported::Stopped { .. } => return None,
            Reported::Returned(at) if now.since(at) < LONGEST_PROBATION => {
                (self.probation * 4).clamp(FIRST_PROBATION, LONGEST_PROBATION)
            }
            Reported::Returned(_) | Reported::Nothing => Duration::ZERO,
        };
        Some(HealthChange::Stopped(error.clone()))
    }

    fn on_success(&mut self, now: Timestamp) -> Option<HealthChange> {
        let Reported::Stopped { works_since } = &mut self.reported else { return None };
        // The proof against a brief fault may never come, if the client makes other requests now.
        let is_present = |it: &Fault| it.is_lasting || now.since(it.first_failed) < LASTING;
        let has_fault = self.faults.iter().flatten().any(is_present);
        if has_fault || now.since(*works_since.get_or_insert(now)) < self.probation {
            return None;
        }
        self.reported = Reported::Returned(now);
        Some(HealthChange::Returned)
    }
}
