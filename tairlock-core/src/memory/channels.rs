//! The channels of the in-memory store: who is subscribed, and the messages that are to be delivered.

use std::collections::BTreeSet;

use super::Store;
use crate::op::{PubSubChannel, QueueMessage};

/// The subscribed channels, and their pending messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Channels {
    subscribed: BTreeSet<PubSubChannel>,
    pending: Vec<(PubSubChannel, QueueMessage)>,
}

impl Channels {
    /// Publishes a message. Returns whether a client received it.
    pub(super) fn publish(&mut self, channel: &PubSubChannel, message: QueueMessage) -> bool {
        let is_received = self.subscribed.contains(channel);
        if is_received {
            self.pending.push((channel.clone(), message));
        }
        is_received
    }
}

impl Store {
    /// Subscribes a client to its channel.
    pub fn subscribe(&mut self, channel: PubSubChannel) {
        self.channels.subscribed.insert(channel);
    }

    /// Ends the subscription to `channel`, as the loss of the connection does.
    pub fn unsubscribe_channel(&mut self, channel: &PubSubChannel) {
        self.channels.subscribed.remove(channel);
        self.channels.pending.retain(|(to, _)| to != channel);
    }

    /// Takes the messages since the last call, in order.
    pub fn take_messages(&mut self) -> Vec<(PubSubChannel, QueueMessage)> {
        std::mem::take(&mut self.channels.pending)
    }
}
