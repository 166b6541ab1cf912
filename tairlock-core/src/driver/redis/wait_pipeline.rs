//! [`WaitPipeline`]: a `WAIT`, and the order of the commands around it.
//!
//! Valkey 9 never executes a command that arrives in two parts behind a `WAIT` that blocks. So
//! either `WAIT` is the last command, or the whole pipeline fits into one packet.

use std::time::Duration;

use crate::{
    dialect::{self, Batch, Reply},
    proto::{Address, Census, Witness},
};

/// A wait for replicas, with the questions that say how many must acknowledge. They share one
/// pipeline, so that all numbers are of the same replicas.
pub(super) struct WaitPipeline {
    pub(super) witness: Witness,
    pub(super) awaited: u32,
    pub(super) order: Order,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// `WAIT` comes last, so writes or the record's script may precede it.
    ///
    /// It must await all replicas, and can confirm with no fewer. Otherwise: `ROLE` lists one of two
    /// replicas, the second connects during the `WAIT` and is promoted, and the first has confirmed
    /// a write that the second lacks.
    WaitLast,
    /// `WAIT` comes first, so the answers behind it can excuse a replica that is missing.
    WaitFirst { takes_census: bool },
}

/// The replies to a [`WaitPipeline`].
pub(super) struct WaitReplies<'a> {
    pub(super) acked: u32,
    /// The replicas that `ROLE` lists; `None` if it hides them, or if no witness needs them.
    pub(super) connected: Option<Vec<Address>>,
    pub(super) census: Option<Census>,
    /// As [`dialect::parse_expected_replicas`].
    pub(super) expected: Option<u32>,
    /// The replies to the commands that read the record, if there were any.
    pub(super) look: &'a [Reply],
}

impl WaitPipeline {
    /// Returns the commands of a wait of at most `limit`. Only [`Order::WaitLast`] has room for
    /// the commands that `look` at the record.
    pub(super) fn commands(&self, limit: Duration, look: Batch) -> Batch {
        let wait = dialect::wait_for(self.awaited, limit);
        let role = if self.asks_role() { dialect::role() } else { Batch::new() };
        let parts = match self.order {
            Order::WaitLast => [role, look, wait],
            Order::WaitFirst { .. } if self.takes_census() => [wait, role, dialect::query_census()],
            Order::WaitFirst { .. } => [wait, role, Batch::new()],
        };
        parts.into_iter().flatten().collect()
    }

    /// Returns `None` if the server has rejected the `WAIT`.
    pub(super) fn parse<'a>(&self, replies: &'a [Reply]) -> Option<WaitReplies<'a>> {
        let (wait, others) = match self.order {
            Order::WaitLast => replies.split_last()?,
            Order::WaitFirst { .. } => replies.split_first()?,
        };
        let acked = dialect::parse_acks(std::slice::from_ref(wait))?;
        let (role, rest) = others.split_at_checked(usize::from(self.asks_role()))?;
        let connected = role.first().and_then(dialect::parse_connected);
        let census = self.takes_census().then(|| dialect::parse_census(rest));
        let expected =
            self.takes_census().then(|| dialect::parse_expected_replicas(rest)).flatten();
        let look = if self.order == Order::WaitLast { rest } else { &[] };
        Some(WaitReplies { acked, connected, census, expected, look })
    }

    const fn asks_role(&self) -> bool {
        !matches!(self.witness, Witness::Absent(_))
    }

    fn takes_census(&self) -> bool {
        self.witness == Witness::Cluster && self.order == Order::WaitFirst { takes_census: true }
    }
}
