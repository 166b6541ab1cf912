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
#[derive(Clone, Copy)]
pub(super) struct WaitPipeline {
    pub(super) witness: Witness,
    pub(super) awaited: u32,
    pub(super) order: Order,
}

#[derive(Clone, Copy)]
pub(super) enum Order {
    /// `WAIT` comes last, so writes or the history's script may precede it.
    ///
    /// It must await all replicas, and can confirm with no fewer. Otherwise: `ROLE` lists one of two
    /// replicas, the second connects during the `WAIT` and is promoted, and the first has confirmed
    /// a write that the second lacks.
    WaitLast { updates_history: bool },
    /// `WAIT` comes first, so the answers behind it can excuse a replica that is missing.
    WaitFirst { takes_census: bool },
}

/// The replies to a [`WaitPipeline`].
pub(super) struct WaitReplies {
    pub(super) acked: u32,
    /// The replicas that `ROLE` lists; `None` if it hides them, or if no witness needs them.
    pub(super) connected: Option<Vec<Address>>,
    pub(super) census: Option<Census>,
    /// Whether the server has refused the census by its digest, and needs the script.
    pub(super) needs_script: bool,
    /// As [`dialect::parse_expected_replicas`].
    pub(super) expected: Option<u32>,
}

impl WaitReplies {
    /// Takes over the acknowledgements of the pipeline whose census this one has repeated with its
    /// script, provided that the same replicas are connected.
    ///
    /// Up to Redis 7.0, `WAIT 0` also awaits the request for acknowledgements that the `WAIT`
    /// before it has sent, and so counts no replica.
    pub(super) fn keep_acks_of(&mut self, earlier: &Self) {
        if earlier.connected.is_some() && earlier.connected == self.connected {
            self.acked = self.acked.max(earlier.acked);
        }
    }
}

impl WaitPipeline {
    /// Returns the commands of a wait of at most `limit`, for a client whose keys have `prefix`.
    pub(super) fn commands(self, limit: Duration, prefix: &[u8]) -> Batch {
        let wait = dialect::wait_for(self.awaited, limit);
        if let Witness::Absent(_) = self.witness {
            return wait;
        }
        let census = match self.order {
            Order::WaitFirst { takes_census: true } if self.may_block() => {
                dialect::query_census_by_digest(self.witness, prefix)
            }
            Order::WaitFirst { takes_census: true } | Order::WaitLast { updates_history: true } => {
                dialect::query_census(self.witness, prefix)
            }
            _ => Batch::new(),
        };
        let parts = match self.order {
            Order::WaitLast { .. } => [dialect::role(), census, wait],
            Order::WaitFirst { .. } => [wait, dialect::role(), census],
        };
        parts.into_iter().flatten().collect()
    }

    /// Returns `None` if the server has rejected the `WAIT`.
    pub(super) fn parse(self, replies: &[Reply]) -> Option<WaitReplies> {
        let (wait, others) = match self.order {
            Order::WaitLast { .. } => replies.split_last()?,
            Order::WaitFirst { .. } => replies.split_first()?,
        };
        let acked = dialect::parse_acks(std::slice::from_ref(wait))?;
        let connected = others.first().and_then(dialect::parse_connected);
        let behind_role = others.get(1..).unwrap_or_default();
        let is_asked = matches!(self.order, Order::WaitFirst { takes_census: true });
        let needs_script =
            is_asked && self.may_block() && dialect::needs_census_script(behind_role);
        let census =
            (is_asked && !needs_script).then(|| dialect::parse_census(self.witness, behind_role));
        let expected = dialect::parse_expected_replicas(behind_role);
        Some(WaitReplies { acked, connected, census, needs_script, expected })
    }

    const fn may_block(self) -> bool {
        self.awaited > 0
    }
}
