//! [`Successor`]: the promoted primary that an endpoint has led a new connection to.

use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering::SeqCst},
};

use crate::{dialect::ServerId, driver::lock};

/// The latest promoted primary of an endpoint. Each older connection compares its own server with it once.
///
/// Otherwise: only the confirming connection breaks in a failover, the client takes a lock on the new primary, reads a value on
/// the old one, and overwrites confirmed updates with it.
#[derive(Default)]
pub(super) struct Successor {
    known: Mutex<Option<Known>>,
    count: AtomicU64,
}

struct Known {
    id: ServerId,
    /// Whether the last new connection has reached it.
    is_current: bool,
}

impl Successor {
    /// Returns the number of successors so far.
    pub(super) fn count(&self) -> u64 {
        self.count.load(SeqCst)
    }

    /// Returns the number of successors that a new connection need not compare its server with.
    ///
    /// One that the client dials shows where the endpoint leads now, and a refusal would last for as long as it leads there. One
    /// that `is_given` may have been idle in the caller's pool since before the failover.
    pub(super) fn exempt(&self, is_given: bool) -> u64 {
        let known = lock(&self.known);
        if is_given && known.as_ref().is_some_and(|it| it.is_current) { 0 } else { self.count() }
    }

    /// Records the server of a new connection, and returns the number of successors.
    pub(super) fn record(&self, reached: &ServerId) -> u64 {
        let mut known = lock(&self.known);
        // An endpoint that alternates between two primaries must not move the client at each turn.
        let is_known = |it: &Known| it.id.has_term_of(reached) || it.id.has_replaced(reached);
        if reached.is_promoted() && !known.as_ref().is_some_and(is_known) {
            *known = Some(Known { id: reached.clone(), is_current: true });
            self.count.fetch_add(1, SeqCst);
        } else if let Some(known) = &mut *known {
            known.is_current = known.id.has_term_of(reached);
        }
        self.count()
    }

    pub(super) fn has_replaced(&self, own: &ServerId) -> bool {
        lock(&self.known).as_ref().is_some_and(|it| it.id.has_replaced(own))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::Reply;

    fn primary(term: u8, former: u8) -> ServerId {
        let info = format!("role:master\r\nmaster_replid:{term}\r\nmaster_replid2:{former}\r\n");
        ServerId::parse(Some(&Reply::Bytes(info.into()))).unwrap().unwrap()
    }

    #[test]
    fn each_promotion_counts_once() {
        let successor = Successor::default();
        let reached = [(1, 0), (2, 1), (2, 1), (1, 0), (2, 1), (9, 0), (3, 2), (2, 1)];
        let counts = reached.map(|(term, former)| successor.record(&primary(term, former)));
        assert_eq!(counts, [0, 1, 1, 1, 1, 1, 2, 2]);
        assert!(successor.has_replaced(&primary(2, 1)) && !successor.has_replaced(&primary(3, 2)));
    }

    #[test]
    fn given_connection_is_compared_while_the_endpoint_leads_to_the_successor() {
        let successor = Successor::default();
        for (reached, exempt) in [(primary(2, 1), 0), (primary(1, 0), 1), (primary(2, 1), 0)] {
            successor.record(&reached);
            assert_eq!((successor.exempt(true), successor.exempt(false)), (exempt, 1));
        }
    }
}
