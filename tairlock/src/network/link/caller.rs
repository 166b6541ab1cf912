//! [`Caller`]: a request that waits for its replies.

use std::time::Duration;

use futures_channel::oneshot;
use tairlock_core::time::Timestamp;

use crate::network::carrier::Replies;

/// The time without a reply after which the task first looks at a request, and checks that the connection is open. It doubles
/// after each check.
pub(super) const FIRST_CHECK: Duration = Duration::from_millis(50);

/// The replies to a request, or `None` if its deadline came first.
pub(super) type Outcome = Option<Replies>;

pub(super) struct Caller {
    pub(super) replies: usize,
    pub(super) began: Timestamp,
    pub(super) deadline: Timestamp,
    /// Whether the request has had its first check.
    pub(super) is_checked: bool,
    /// `None` once the request has an outcome. It then stays in its pipeline, because its replies must be skipped.
    pub(super) reply_to: Option<oneshot::Sender<Outcome>>,
}

impl Caller {
    pub(super) fn finish(&mut self, outcome: Outcome) {
        if let Some(reply_to) = self.reply_to.take() {
            // A caller that has left needs no reply.
            _ = reply_to.send(outcome);
        }
    }

    /// Moves the deadline by as much as the first check is late. Otherwise: a request is queued, the program blocks its runtime
    /// beyond the deadline, and the request times out just after it is written, which also costs a healthy connection.
    ///
    /// The `alarm` may be that of an older request. If it rings before this one's check is due, it does not count.
    pub(super) fn on_check(&mut self, alarm: Timestamp, now: Timestamp) {
        let due = alarm.max(self.began + FIRST_CHECK);
        if !self.is_checked && now >= due {
            (self.is_checked, self.deadline) = (true, self.deadline + now.since(due));
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.reply_to.as_ref().is_some_and(|reply_to| !reply_to.is_canceled())
    }
}
