//! [`HostAddresses`]: which of a host name's addresses a client uses.

use std::{net::SocketAddr, time::Duration};

use crate::time::Timestamp;

/// The least time between two moves away from a working address. Some name servers return another address each time. Each move
/// would replace all connections, and the look-ups for those would cause the next move.
const MIN_STAY: Duration = Duration::from_secs(30);

/// The address in use among those of one name, and the addresses that have failed.
///
/// A name may lead to different servers. A client whose connections went to several would renew its lease on a server that never
/// granted it, and two clients that took the fastest would both be granted one lock. So addresses are tried in their order, and the
/// one that works stays in use until it fails or the name no longer has it.
#[derive(Debug, Default)]
pub struct HostAddresses {
    current: Option<SocketAddr>,
    /// In the order of their last failures.
    failed: Vec<SocketAddr>,
    stays_until: Timestamp,
}

impl HostAddresses {
    /// Returns the addresses to try, in their order, out of those that a look-up has `found`.
    pub fn candidates(&mut self, found: &[SocketAddr], now: Timestamp) -> Vec<SocketAddr> {
        if let Some(current) = self.current.filter(|current| !self.failed.contains(current)) {
            if found.contains(&current) || now < self.stays_until {
                return vec![current];
            }
            self.stays_until = now + MIN_STAY;
        }
        self.current = None;
        self.failed.retain(|address| found.contains(address));
        let working = found.iter().filter(|address| !self.failed.contains(address));
        working.chain(&self.failed).copied().collect()
    }

    /// Records the address that is used from now on.
    pub fn on_chosen(&mut self, address: SocketAddr) {
        self.failed.retain(|failed| *failed != address);
        self.current = Some(address);
    }

    /// Records that no connection to `address` could be opened, or that its server is a replica.
    pub fn on_failed(&mut self, address: SocketAddr) {
        self.failed.retain(|failed| *failed != address);
        self.failed.push(address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at<const N: usize>(ports: [u16; N]) -> [SocketAddr; N] {
        ports.map(|port| ([127, 0, 0, 1], port).into())
    }

    #[test]
    fn address_stays_in_use_while_it_works_and_the_name_has_it() {
        let mut addresses = HostAddresses::default();
        assert_eq!(addresses.candidates(&at([1, 2, 3]), Timestamp::default()), at([1, 2, 3]));
        addresses.on_chosen(at([2])[0]);
        assert_eq!(addresses.candidates(&at([3, 1, 2]), Timestamp::default()), at([2]));
        assert_eq!(addresses.candidates(&at([3, 1]), Timestamp::default()), at([3, 1]));
    }

    #[test]
    fn name_with_a_new_address_each_time_moves_the_client_rarely() {
        let mut addresses = HostAddresses::default();
        let chosen = [(1, 0), (2, 1), (3, 2), (4, 30), (5, 31)].map(|(port, seconds)| {
            let now = Timestamp::default() + Duration::from_secs(seconds);
            let chosen = addresses.candidates(&at([port]), now)[0];
            addresses.on_chosen(chosen);
            chosen.port()
        });
        assert_eq!(chosen, [1, 2, 2, 2, 5]);
    }

    #[test]
    fn every_address_gets_its_turn_after_failures() {
        let mut addresses = HostAddresses::default();
        for expected in at([1, 2, 3, 1, 2]) {
            assert_eq!(addresses.candidates(&at([1, 2, 3]), Timestamp::default())[0], expected);
            addresses.on_chosen(expected);
            addresses.on_failed(expected);
        }
    }
}
