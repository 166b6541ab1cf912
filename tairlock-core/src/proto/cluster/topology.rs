//! [`Topology`]: the slot map of a cluster, and the nodes that do not respond.

use std::{fmt, sync::Arc, time::Duration};

use foldhash::{HashSet, HashSetExt as _};

use crate::{
    BackendError, BackendErrorKind, Key,
    key::slot::{SLOTS, slot},
    time::Timestamp,
};

/// The host and port of a node.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Address {
    /// The name, or the IP address without brackets.
    pub host: Arc<str>,
    /// The TCP port.
    pub port: u16,
}

impl Address {
    /// Creates the address of `host` and `port`.
    pub fn new(host: impl Into<Arc<str>>, port: u16) -> Self {
        Self { host: host.into(), port }
    }

    /// Parses the `host:port` of a redirect. An omitted host is the host of `source`, the node that sent the redirect.
    pub(crate) fn read(text: &str, source: &Self) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let host = if host.is_empty() { Arc::clone(&source.host) } else { host.into() };
        Some(Self { host, port: port.parse().ok()? })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A range of slots and the nodes that serve it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRange {
    /// The first slot.
    pub first: u16,
    /// The last slot.
    pub last: u16,
    /// The primary, followed by its replicas.
    pub nodes: Vec<Address>,
}

/// The slot map of a cluster, and the nodes that did not respond.
#[derive(Debug)]
pub struct Topology {
    seeds: Vec<Address>,
    /// For each slot, the index of its primary in `primaries`, or [`UNASSIGNED`].
    slots: Box<[u16]>,
    primaries: Vec<Address>,
    replicas: Vec<Address>,
    /// The nodes that did not respond to their last request.
    unresponsive: HashSet<Address>,
    /// The number of updates.
    epoch: u64,
    stale: bool,
    /// The earliest time of the next refresh.
    refresh_at: Timestamp,
}

/// The number of nodes that are asked for the slot map ahead of a seed, at most.
const SEED_PLACE: usize = 2;
const UNASSIGNED: u16 = u16::MAX;
/// The shortest time between two refreshes. During a failover every request fails, and each makes the map stale.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);

impl Topology {
    /// Creates an empty slot map that is to be fetched from one of `seeds`.
    #[must_use]
    pub fn new(seeds: Vec<Address>) -> Self {
        let slots = vec![UNASSIGNED; usize::from(SLOTS)].into();
        let (primaries, replicas, unresponsive) = (Vec::new(), Vec::new(), HashSet::new());
        let refresh_at = Timestamp::default();
        Self { seeds, slots, primaries, replicas, unresponsive, epoch: 0, stale: true, refresh_at }
    }

    /// Returns whether the slot map may be wrong.
    #[must_use]
    #[cfg(test)]
    pub(crate) const fn is_stale(&self) -> bool {
        self.stale
    }

    /// Returns whether the slot map must be fetched before it is used. A stale map is used until the next refresh is due.
    #[must_use]
    pub fn needs_refresh(&self, now: Timestamp) -> bool {
        self.stale && (self.epoch == 0 || now >= self.refresh_at)
    }

    /// Returns the earliest time of the next refresh.
    #[must_use]
    pub const fn refresh_at(&self) -> Timestamp {
        self.refresh_at
    }

    /// Starts a refresh, and returns the nodes to fetch the slot map from, in order.
    ///
    /// A seed is always among the first, and a different one each time. A refresh has time for a few silent nodes only, and if
    /// all nodes are gone, only a seed's name can lead to their successors.
    pub fn begin_refresh(&mut self, now: Timestamp) -> Vec<Address> {
        self.refresh_at = now + REFRESH_INTERVAL;
        let mut candidates = self.refresh_candidates();
        if let Some(at) = candidates.iter().position(|address| Some(address) == self.seeds.first())
        {
            candidates[at.min(SEED_PLACE)..=at].rotate_right(1);
            self.seeds.rotate_left(1);
        }
        candidates
    }

    /// Returns the number of updates. An error of a request that used an earlier map does not make this map stale.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the primary of `slot`.
    #[must_use]
    pub fn primary(&self, slot: u16) -> Option<&Address> {
        self.primaries.get(usize::from(*self.slots.get(usize::from(slot))?))
    }

    /// Returns the primary of the slot of `key`.
    #[must_use]
    pub fn primary_of(&self, key: &Key) -> Option<&Address> {
        self.primary(slot(key.as_bytes()))
    }

    /// Returns every primary.
    #[must_use]
    pub fn primaries(&self) -> &[Address] {
        &self.primaries
    }

    /// Returns every primary that serves a slot, with the first of its slots.
    #[must_use]
    pub fn first_slots(&self) -> Vec<(Address, u16)> {
        let mut unseen: Vec<_> = self.primaries.iter().map(Some).collect();
        let first = |(slot, &node): (u16, &u16)| {
            Some((unseen.get_mut(usize::from(node))?.take()?.clone(), slot))
        };
        (0..SLOTS).zip(self.slots.iter()).filter_map(first).collect()
    }

    /// Returns the nodes to fetch the slot map from, in order. The first node rotates, because a node that is cut off
    /// from the others replies as well. Nodes that did not respond to their last request come last.
    #[must_use]
    pub fn refresh_candidates(&self) -> Vec<Address> {
        let mut sources = Vec::new();
        for address in self.primaries.iter().chain(&self.replicas).chain(&self.seeds) {
            if !sources.contains(address) {
                sources.push(address.clone());
            }
        }
        if let Ok(rotation) = usize::try_from(self.epoch) {
            let count = sources.len().max(1);
            sources.rotate_left(rotation % count);
        }
        sources.sort_by_key(|address| self.is_unresponsive(address));
        sources
    }

    /// Returns whether the node did not respond to its last request.
    #[must_use]
    pub fn is_unresponsive(&self, address: &Address) -> bool {
        self.unresponsive.contains(address)
    }

    /// Replaces the slot map with a node's reply.
    pub fn update(&mut self, ranges: &[SlotRange]) {
        (self.primaries, self.replicas) = (Vec::new(), Vec::new());
        self.slots.fill(UNASSIGNED);
        for range in ranges {
            let Some((primary, replicas)) = range.nodes.split_first() else { continue };
            self.replicas.extend(replicas.iter().cloned());
            self.assign(range.first..=range.last, primary);
        }
        let known = [&self.primaries, &self.replicas, &self.seeds];
        self.unresponsive.retain(|address| known.iter().any(|some| some.contains(address)));
        self.epoch += 1;
        self.stale = false;
    }

    /// Records a `MOVED` redirect of `slot`. Other slots may have moved as well.
    pub fn moved(&mut self, slot: u16, to: &Address) {
        self.assign(slot..=slot, to);
        self.stale = true;
    }

    fn assign(&mut self, slots: std::ops::RangeInclusive<u16>, to: &Address) {
        let node = self.primaries.iter().position(|known| known == to).unwrap_or_else(|| {
            self.primaries.push(to.clone());
            self.primaries.len() - 1
        });
        // A cluster has fewer nodes than slots.
        let node = u16::try_from(node).unwrap_or(UNASSIGNED);
        for slot in slots {
            if let Some(served) = self.slots.get_mut(usize::from(slot)) {
                *served = node;
            }
        }
    }

    /// Records the error of a request to `to`, which used the map of `epoch`. A transient error makes the map stale.
    pub fn failed(&mut self, to: &Address, epoch: u64, error: &BackendError) {
        if matches!(error.kind(), BackendErrorKind::Unreachable | BackendErrorKind::Timeout) {
            self.unresponsive.insert(to.clone());
        }
        if error.is_transient() && epoch == self.epoch {
            self.stale = true;
        }
    }

    /// Marks the slot map as stale.
    pub const fn invalidate(&mut self) {
        self.stale = true;
    }

    /// Records a reply of the node.
    pub fn answered(&mut self, from: &Address) {
        self.unresponsive.remove(from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(port: u16) -> Address {
        Address::new("h", port)
    }

    fn range(first: u16, last: u16, ports: &[u16]) -> SlotRange {
        SlotRange { first, last, nodes: ports.iter().map(|&port| node(port)).collect() }
    }

    fn known() -> Topology {
        let mut topology = Topology::new(vec![node(9)]);
        topology.update(&[range(0, 8_000, &[1, 3]), range(8_001, 16_382, &[2, 4])]);
        topology
    }

    #[test]
    fn slot_map_assigns_every_slot() {
        let topology = known();
        assert!(!topology.is_stale());
        assert_eq!(topology.primary(8_000), Some(&node(1)));
        assert_eq!(topology.primary(8_001), Some(&node(2)));
        assert_eq!(topology.primary(16_383), None);
        assert_eq!(topology.primary(SLOTS), None);
        assert_eq!(topology.primaries(), [node(1), node(2)]);
    }

    #[test]
    fn moved_slot_invalidates_the_slot_map() {
        let mut topology = known();
        topology.moved(5, &node(7));
        assert!(topology.is_stale());
        assert_eq!(topology.primary(5), Some(&node(7)));
        assert_eq!(topology.primary(6), Some(&node(1)));
    }

    #[test]
    fn unresponsive_nodes_sort_last_and_candidates_rotate() {
        let mut topology = known();
        let first = topology.refresh_candidates();
        assert_eq!(first.len(), 5);
        let gone = BackendError::new(BackendErrorKind::Unreachable, "gone");
        topology.failed(&first[0], topology.epoch(), &gone);
        assert_eq!(topology.refresh_candidates().last(), Some(&first[0]));
        topology.answered(&first[0]);
        assert_eq!(topology.refresh_candidates(), first);
        topology.update(&[range(0, 8_000, &[1, 3]), range(8_001, 16_383, &[2, 4])]);
        assert_ne!(topology.refresh_candidates()[0], first[0]);
    }

    #[test]
    fn each_seed_is_asked_early_although_all_nodes_are_silent() {
        let mut topology = Topology::new(vec![node(100), node(101)]);
        topology.update(&[range(0, 16_383, &(1..=20).collect::<Vec<_>>())]);
        let gone = BackendError::new(BackendErrorKind::Timeout, "silent");
        for address in topology.refresh_candidates() {
            topology.failed(&address, topology.epoch(), &gone);
        }
        for seed in [100, 101, 100] {
            assert_eq!(topology.begin_refresh(Timestamp::default())[SEED_PLACE], node(seed));
        }
    }

    #[test]
    fn errors_from_a_stale_epoch_are_ignored() {
        let mut topology = known();
        let (old, down) =
            (topology.epoch(), BackendError::from_server("CLUSTERDOWN", "Hash slot not served"));
        topology.update(&[range(0, 16_383, &[1])]);
        topology.failed(&node(1), old, &down);
        assert!(!topology.is_stale());
        let full = BackendError::from_server("OOM", "command not allowed");
        topology.failed(&node(1), topology.epoch(), &full);
        assert!(!topology.is_stale());
        topology.failed(&node(1), topology.epoch(), &down);
        assert!(topology.is_stale());
    }

    #[test]
    fn refreshes_of_a_known_slot_map_keep_an_interval() {
        let mut topology = Topology::new(vec![node(9)]);
        let now = Timestamp::from_nanos(1 << 40);
        assert_eq!(topology.begin_refresh(now), [node(9)]);
        assert!(topology.needs_refresh(now), "nothing can be sent without a slot map");
        topology.update(&[range(0, 16_383, &[1])]);
        topology.invalidate();
        assert!(topology.is_stale() && !topology.needs_refresh(now));
        assert!(topology.needs_refresh(now + REFRESH_INTERVAL));
    }

    #[test]
    fn addresses_of_redirects_are_parsed() {
        let source = node(1);
        let read = |text| Address::read(text, &source).map(|address| address.to_string());
        assert_eq!(read("10.0.0.1:7000").as_deref(), Some("10.0.0.1:7000"));
        assert_eq!(read(":7000").as_deref(), Some("h:7000"));
        assert_eq!(read("::1:7000").as_deref(), Some("[::1]:7000"));
        assert_eq!(read("here").as_deref(), None);
    }
}
