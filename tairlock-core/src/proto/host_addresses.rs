//! [`HostAddresses`]: which of a host name's addresses a client uses.

use std::net::SocketAddr;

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
}

impl HostAddresses {
    /// Returns the addresses to try, in their order, out of those that a look-up has `found`.
    pub fn candidates(&mut self, found: &[SocketAddr]) -> Vec<SocketAddr> {
        self.failed.retain(|address| found.contains(address));
        let working = found.iter().filter(|address| !self.failed.contains(address));
        match self.current.filter(|current| working.clone().any(|it| it == current)) {
            Some(current) => vec![current],
            None => working.chain(&self.failed).copied().collect(),
        }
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
        assert_eq!(addresses.candidates(&at([1, 2, 3])), at([1, 2, 3]));
        addresses.on_chosen(at([2])[0]);
        assert_eq!(addresses.candidates(&at([3, 1, 2])), at([2]));
        assert_eq!(addresses.candidates(&at([3, 1])), at([3, 1]));
    }

    #[test]
    fn every_address_gets_its_turn_after_failures() {
        let mut addresses = HostAddresses::default();
        for expected in at([1, 2, 3, 1, 2]) {
            assert_eq!(addresses.candidates(&at([1, 2, 3]))[0], expected);
            addresses.on_chosen(expected);
            addresses.on_failed(expected);
        }
    }
}
