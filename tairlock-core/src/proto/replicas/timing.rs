//! The times of the rule for replicas. The grace period is an option, and so part of `Confirm`.

use std::time::Duration;

/// The time for which a client relies on what it has read about the replicas. A replica that
/// joins is unnoticed for that long, and a shorter time would cost every busy server more polls.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time without a wait or a poll that counts as watched. The background waits once a
/// second, so this allows for a late task.
pub(super) const MAX_GAP: Duration = Duration::from_secs(3);

/// The usual length of a `WAIT`. Between two, the client sees whether a replica has left.
pub const SLICE: Duration = Duration::from_millis(200);

/// The length of a `WAIT` for a replica that is connected, and has missed the first. Up to Redis
/// 7.0, each `WAIT` also waits for what other connections have written since the last one, so a
/// distant replica would never acknowledge a short one.
pub(super) const LONG_SLICE: Duration = Duration::from_secs(2);

/// The time within which an out-of-sync or a hidden replica must answer a count. It is half of the
/// usual timeout, so that a replica at the edge of that does not cause one pause after another.
pub(super) const COUNT_TIME: Duration = Duration::from_millis(500);

/// The time after which a server that could not confirm is tried again. A proxy or an ACL rarely
/// changes, and each try opens a connection.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(60);
