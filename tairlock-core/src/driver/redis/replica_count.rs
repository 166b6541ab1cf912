//! [`ReplicaCount`]: the replicas of a primary, as far as one connection has heard of them.

use std::sync::Mutex;

use crate::{
    Confirm,
    dialect::{Reply, count_replicas},
    driver::lock,
};

/// The number of replicas that the primary has listed while the connection opened. It is `None` if
/// the server hides its replicas, or was not asked.
///
/// It decides only warnings. A plain number in `confirm` sends nothing but `WAIT`, which may return
/// before the other replicas have acknowledged, so its replies alone would miss a distant replica.
#[derive(Default)]
pub(super) struct ReplicaCount(Mutex<Option<u32>>);

impl ReplicaCount {
    /// Takes the server's reply to `ROLE` or to `INFO`.
    pub(super) fn record(&self, reply: Option<&Reply>) {
        *lock(&self.0) = reply.and_then(count_replicas);
    }

    /// Returns how many replicas the primary has at least, after a wait for `confirm` with `acked`
    /// acknowledgements.
    ///
    /// A listed number above `confirm` is returned only once. Otherwise the alert would go on after
    /// the extra replica has been removed, for as long as the connection lives.
    pub(super) fn take(&self, confirm: Confirm, acked: u32) -> u32 {
        let Some(listed) = &mut *lock(&self.0) else { return 0 };
        // The server's own append-only file acknowledges too.
        let acked = acked.saturating_sub(confirm.is_aof().into());
        let is_uncounted = *listed > confirm.replica_count();
        if is_uncounted { acked.max(std::mem::take(listed)) } else { acked }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO_REPLICAS: &str = "role:master\r\nmaster_replid:a\r\n\
        slave0:ip=b,port=1,state=online,offset=7\r\nslave1:ip=c,port=1,state=online,offset=7\r\n\
        slave2:ip=backup,port=0,state=wait_bgsave,offset=0\r\n";

    fn after(info: &str) -> ReplicaCount {
        let count = ReplicaCount::default();
        count.record(Some(&Reply::Bytes(info.into())));
        count
    }

    #[test]
    fn listed_number_counts_once_and_acknowledgements_always() {
        let count = after(TWO_REPLICAS);
        assert_eq!(count.take(Confirm::replicas(2), 2), 2);
        assert_eq!([1, 1, 3].map(|acked| count.take(Confirm::replicas(1), acked)), [2, 1, 3]);
        assert_eq!(count.take(Confirm::aof(1), 2), 1);
    }

    #[test]
    fn server_that_hides_its_replicas_has_none() {
        assert_eq!(after("role:master\r\n").take(Confirm::replicas(1), 2), 0);
    }
}
