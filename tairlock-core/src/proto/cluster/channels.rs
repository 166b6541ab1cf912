//! [`SlotChannels`]: the client's channels in a cluster, one per slot in which its callers wait.

use std::{collections::HashMap, time::Duration};

use super::topology::Address;
use crate::{
    BackendError, BackendErrorKind, Key,
    key::slot::slot,
    op::PubSubChannel,
    proto::{Invalidation, listener::REFUSED_PAUSE},
    time::Timestamp,
};

/// The largest number of channels. In further slots, callers wait for invalidations.
const MAX_CHANNELS: usize = 1_024;
/// The time without a request after which a channel makes room for another one.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// The time after which a request without a confirmation is repeated.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The channels of a client in a cluster. A node publishes only to channels in its own slots, so each lock needs the channel
/// in its slot.
#[derive(Debug)]
pub struct SlotChannels {
    /// The client's channel, from which the others derive their names.
    client: PubSubChannel,
    by_slot: HashMap<u16, SlotChannel>,
    /// The time until which no channel is requested, because the server or the user's permissions allow none.
    refused_until: Timestamp,
}

#[derive(Debug)]
struct SlotChannel {
    channel: PubSubChannel,
    /// The node that the client subscribes on.
    node: Address,
    is_subscribed: bool,
    requested_at: Timestamp,
}

/// A change of a subscription, which the driver sends to `node`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelRequest {
    /// The node.
    pub node: Address,
    /// The channel.
    pub channel: PubSubChannel,
    /// Whether to subscribe or to unsubscribe.
    pub subscribes: bool,
}

impl SlotChannels {
    /// Creates the state without a subscription. `client` is the client's channel.
    #[must_use]
    pub fn new(client: PubSubChannel) -> Self {
        Self { client, by_slot: HashMap::new(), refused_until: Timestamp::default() }
    }

    /// Returns the requests that subscribe the client to its channel for `key`, which `node` serves; none if it is subscribed.
    pub fn request(&mut self, key: &Key, node: &Address, now: Timestamp) -> Vec<ChannelRequest> {
        let slot = slot(key.as_bytes());
        if let Some(known) = self.by_slot.get_mut(&slot).filter(|known| known.node == *node) {
            if known.is_subscribed {
                known.requested_at = now;
            }
            if now < known.requested_at + CONFIRMATION_TIMEOUT {
                return Vec::new();
            }
        }
        if now < self.refused_until {
            return Vec::new();
        }
        let is_new = !self.by_slot.contains_key(&slot);
        let idle = if is_new && self.by_slot.len() >= MAX_CHANNELS {
            let Some(idle) = self.idle_slot(now) else { return Vec::new() };
            self.by_slot.remove(&idle)
        } else {
            None
        };
        let (node, channel) = (node.clone(), self.client.for_slot_of(key));
        let subscribe =
            ChannelRequest { node: node.clone(), channel: channel.clone(), subscribes: true };
        let known = SlotChannel { channel, node, is_subscribed: false, requested_at: now };
        self.by_slot.insert(slot, known);
        let unsubscribe = |SlotChannel { node, channel, .. }| {
            let subscribes = false;
            ChannelRequest { node, channel, subscribes }
        };
        idle.map(unsubscribe).into_iter().chain([subscribe]).collect()
    }

    fn idle_slot(&self, now: Timestamp) -> Option<u16> {
        let (&slot, oldest) = self.by_slot.iter().min_by_key(|(_, known)| known.requested_at)?;
        (now >= oldest.requested_at + IDLE_TIME).then_some(slot)
    }

    /// Returns a channel to which the client is subscribed on `node`.
    #[must_use]
    pub fn subscribed_at(&self, node: &Address) -> Option<&PubSubChannel> {
        let known = self.by_slot.values().find(|known| known.is_subscribed && known.node == *node);
        known.map(|known| &known.channel)
    }

    /// Records that `request` failed. A refused subscription counts for all channels.
    pub fn on_failed(&mut self, request: &ChannelRequest, error: &BackendError, now: Timestamp) {
        if request.subscribes && error.is_denied() {
            self.refused_until = now + REFUSED_PAUSE;
        } else if request.subscribes && error.kind() == BackendErrorKind::Server {
            // An unknown reply may be over soon.
            self.refused_until = now + CONFIRMATION_TIMEOUT;
        }
        self.by_slot.retain(|_, known| {
            known.is_subscribed || known.node != request.node || known.channel != request.channel
        });
    }

    /// Takes a push message of the connection to `node`, and returns those that the client's waiters need.
    pub fn on_push<'a>(&mut self, node: &Address, push: Invalidation<'a>) -> Vec<Invalidation<'a>> {
        match push {
            Invalidation::SlotSubscribed(slot) => {
                let known = self.by_slot.get_mut(&slot).filter(|known| known.node == *node);
                match known {
                    Some(known) if !known.is_subscribed => {
                        known.is_subscribed = true;
                        vec![push]
                    }
                    _ => Vec::new(),
                }
            }
            // The client may have subscribed at the next node already.
            Invalidation::SlotUnsubscribed(slot) => {
                if self.by_slot.get(&slot).is_some_and(|known| known.node != *node) {
                    return Vec::new();
                }
                self.by_slot.remove(&slot);
                vec![push]
            }
            Invalidation::Disconnected => {
                let mut lost: Vec<u16> = self
                    .by_slot
                    .extract_if(|_, known| known.node == *node)
                    .filter(|(_, known)| known.is_subscribed)
                    .map(|(slot, _)| slot)
                    .collect();
                lost.sort_unstable();
                lost.into_iter().map(Invalidation::SlotUnsubscribed).collect()
            }
            push => vec![push],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(port: u16) -> Address {
        Address::new("h", port)
    }

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_nanos(1 << 50) + Duration::from_millis(ms)
    }

    fn key(number: usize) -> Key {
        Key::new(format!("k{number}")).unwrap()
    }

    #[test]
    fn channel_follows_its_slot_to_another_node() {
        let (mut channels, key) = (SlotChannels::new(PubSubChannel::generate()), key(1));
        let slot = slot(key.as_bytes());
        let (subscribed, lost) =
            (Invalidation::SlotSubscribed(slot), Invalidation::SlotUnsubscribed(slot));
        let first = channels.request(&key, &node(1), at(0));
        assert!(matches!(first.as_slice(), [one] if one.subscribes && one.node == node(1)));
        assert_eq!(channels.request(&key, &node(1), at(1)), [], "it is under way");
        assert_eq!(channels.on_push(&node(1), subscribed), [subscribed]);
        assert_eq!(channels.request(&key, &node(1), at(9_000)), []);
        // A node that became a replica keeps the subscription, and the new primary has none.
        assert_eq!(channels.request(&key, &node(2), at(9_001)).len(), 1);
        assert_eq!(channels.on_push(&node(1), lost), [], "of the earlier node");
        assert_eq!(channels.on_push(&node(2), subscribed), [subscribed]);
        assert_eq!(channels.on_push(&node(1), Invalidation::Disconnected), []);
        assert_eq!(channels.on_push(&node(2), Invalidation::Disconnected), [lost]);
        assert_eq!(channels.request(&key, &node(2), at(9_002)).len(), 1);
    }

    #[test]
    fn refusal_counts_for_all_channels() {
        let mut channels = SlotChannels::new(PubSubChannel::generate());
        let request = channels.request(&key(1), &node(1), at(0)).remove(0);
        let unreachable = BackendError::new(BackendErrorKind::Unreachable, "gone");
        channels.on_failed(&request, &unreachable, at(0));
        assert_eq!(channels.request(&key(1), &node(1), at(1)), std::slice::from_ref(&request));
        for (number, reply, pause) in [
            (2, "something new", CONFIRMATION_TIMEOUT),
            (3, "unknown command 'SSUBSCRIBE'", REFUSED_PAUSE),
        ] {
            channels.on_failed(&request, &BackendError::from_server("ERR", reply), at(1));
            assert_eq!(channels.request(&key(number), &node(2), at(0) + pause), [], "{reply}");
            assert_eq!(channels.request(&key(number), &node(2), at(1) + pause).len(), 1, "{reply}");
        }
    }

    #[test]
    fn idle_channel_makes_room_for_another() {
        let mut channels = SlotChannels::new(PubSubChannel::generate());
        let mut number = 0;
        while channels.by_slot.len() < MAX_CHANNELS {
            channels.request(&key(number), &node(1), at(0));
            number += 1;
        }
        let mut others = (number..).map(key);
        let mut is_new = |key: &Key| !channels.by_slot.contains_key(&slot(key.as_bytes()));
        let other = others.find(&mut is_new).unwrap();
        assert_eq!(channels.request(&other, &node(1), at(1)), []);
        let later = at(0) + IDLE_TIME;
        let requests = channels.request(&other, &node(1), later);
        let changes: Vec<_> = requests.iter().map(|request| request.subscribes).collect();
        assert_eq!((changes, channels.by_slot.len()), (vec![false, true], MAX_CHANNELS));
    }

    #[test]
    fn request_is_repeated_until_it_is_confirmed() {
        let mut channels = SlotChannels::new(PubSubChannel::generate());
        let requests = channels.request(&key(1), &node(1), at(0));
        assert_eq!(channels.request(&key(1), &node(1), at(0) + CONFIRMATION_TIMEOUT), requests);
        assert_eq!(channels.subscribed_at(&node(1)), None);
        let subscribed = Invalidation::SlotSubscribed(slot(key(1).as_bytes()));
        assert_eq!(channels.on_push(&node(1), subscribed), [subscribed]);
        assert_eq!(channels.on_push(&node(1), subscribed), [], "the second confirmation");
        assert_eq!(channels.subscribed_at(&node(1)), Some(&requests[0].channel));
        assert_eq!(channels.subscribed_at(&node(2)), None);
    }

    #[test]
    fn failure_spares_confirmed_and_other_requests() {
        let mut channels = SlotChannels::new(PubSubChannel::generate());
        let [confirmed, moved, _pending] =
            [1, 2, 3].map(|number| channels.request(&key(number), &node(1), at(0)).remove(0));
        channels.on_push(&node(1), Invalidation::SlotSubscribed(slot(key(1).as_bytes())));
        channels.request(&key(2), &node(2), at(0));
        for request in [confirmed, moved] {
            let error = BackendError::new(BackendErrorKind::Timeout, "no reply");
            channels.on_failed(&request, &error, at(1));
        }
        for (number, port) in [(1, 1), (2, 2), (3, 1)] {
            assert_eq!(channels.request(&key(number), &node(port), at(2)), [], "{number}");
        }
    }
}
