//! [`ClusterRequest`]: one operation in a cluster, routed by slot; it follows `MOVED` and `ASK` redirects.

pub mod channels;
pub mod plain_url;
pub mod redirect;
#[cfg(test)]
mod tests;
pub mod topology;

use std::collections::BTreeMap;

use crate::{
    BackendError, BackendErrorKind,
    election::LeaderState,
    key::slot::slot,
    op::{ConfirmedOp, Op, Renewal, Response},
};
use redirect::Redirect;
use topology::{Address, Topology};

/// The largest number of redirects of one key. Resharding causes one or two.
const MAX_REDIRECTS: u8 = 5;

/// The state of one operation in a cluster.
///
/// The driver sends each of [`ClusterRequest::next_requests`] and passes its reply to [`ClusterRequest::on_reply`]. It
/// repeats that until there are no requests, then calls [`ClusterRequest::finish`].
///
/// An operation is sent again only after a redirect, because a node that redirects has not executed it. Any other
/// reply is the result, and the caller decides on a retry.
#[derive(Debug)]
pub struct ClusterRequest {
    op: Op,
    /// The other fields of its [`ConfirmedOp`], if replicas must acknowledge it.
    confirm: Option<Box<ConfirmedOp>>,
    /// A request per lease of a batch; one request for any other operation.
    slots: Vec<SlotRequest>,
    epoch: u64,
}

#[derive(Debug)]
struct SlotRequest {
    slot: u16,
    /// The node of the last redirect, and whether it needs `ASKING` because the slot is being moved.
    sent_to: Option<(Address, bool)>,
    hops: u8,
    result: Option<Result<Response, BackendError>>,
}

/// The request to one node.
#[derive(Debug)]
pub struct NodeRequest {
    /// The destination.
    pub to: Address,
    /// The operation.
    pub op: Op,
    /// Whether to send `ASKING` first. Without it, the node does not serve a slot that is being moved to it.
    pub ask: bool,
    slots: Vec<usize>,
}

impl ClusterRequest {
    /// Creates the request for `op`, before anything is sent.
    #[must_use]
    pub fn new(op: Op) -> Self {
        let (op, confirm) = match op {
            Op::Confirmed(mut confirmed) => {
                (std::mem::replace(&mut confirmed.op, Op::RenewBatch(Vec::new())), Some(confirmed))
            }
            // While the slot moves, the two keys may be on different nodes.
            Op::InspectLeader(key) => (LeaderState::direct_request(&key), None),
            op => (op, None),
        };
        let part = |key: &crate::Key| {
            let slot = slot(key.as_bytes());
            SlotRequest { slot, sent_to: None, hops: 0, result: None }
        };
        let slots = match &op {
            Op::RenewBatch(renewals) => renewals.iter().map(|one| part(&one.key)).collect(),
            Op::AcquireBatch(ops) | Op::ReleaseBatch(ops) => {
                ops.iter().filter_map(Op::key).map(part).collect()
            }
            Op::InspectBatch { keys, .. } => keys.iter().map(part).collect(),
            Op::Transaction(transaction) => {
                let refused = |request| SlotRequest {
                    result: transaction.cross_slot_error().map(Err),
                    ..request
                };
                op.key().map(part).map(refused).into_iter().collect()
            }
            other => other.key().into_iter().map(part).collect(),
        };
        Self { op, confirm, slots, epoch: 0 }
    }

    /// Returns the only node of `op`, if it can be sent there as it is. A success then needs no
    /// request, and an error goes to [`after_error`](Self::after_error).
    #[must_use]
    pub fn only_node<'a>(op: &Op, topology: &'a Topology) -> Option<&'a Address> {
        match op {
            Op::Confirmed(confirmed) => Self::only_node(&confirmed.op, topology),
            Op::InspectLeader(_) | Op::Transaction(_) => None,
            _ if is_batch(op) => None,
            _ => topology.primary_of(op.key()?),
        }
    }

    /// Creates the request for `op`, which has failed on its only node by the slot map of `epoch`.
    #[must_use]
    pub fn after_error(
        op: &Op,
        (to, epoch): (Address, u64),
        error: BackendError,
        topology: &mut Topology,
    ) -> Self {
        let mut request = Self { epoch, ..Self::new(op.clone()) };
        let sent = NodeRequest { to, op: op.clone(), ask: false, slots: vec![0] };
        request.on_reply(&sent, Err(error), topology);
        request
    }

    /// Returns the requests to send now, all at the same time. The result is empty once all replies have arrived.
    pub fn next_requests(&mut self, topology: &mut Topology) -> Vec<NodeRequest> {
        self.epoch = topology.epoch();
        let mut lost = false;
        let mut by_node = BTreeMap::<(Address, bool), Vec<usize>>::new();
        for (index, part) in self.slots.iter_mut().enumerate() {
            if part.result.is_some() {
                continue;
            }
            let sent_to = part.sent_to.take();
            let ask = sent_to.as_ref().is_some_and(|(_, ask)| *ask);
            let to = sent_to.as_ref().map(|(to, _)| to);
            match to.or_else(|| topology.primary(part.slot)) {
                Some(to) => {
                    let node = (to.clone(), ask);
                    by_node.entry(node).or_default().push(index);
                }
                None => {
                    lost = true;
                    let text = format!("no node of the cluster serves slot {}", part.slot);
                    part.result = Some(Err(BackendError::new(BackendErrorKind::Cluster, text)));
                }
            }
        }
        if lost {
            topology.invalidate();
        }
        let node_request = |((to, ask), slots): ((Address, bool), Vec<usize>)| {
            let mut op = self.op_of(&slots);
            if let Some(confirmed) = &self.confirm {
                op = confirmed.with_op(op);
            }
            NodeRequest { to, op, ask, slots }
        };
        by_node.into_iter().map(node_request).collect()
    }

    fn op_of(&self, slots: &[usize]) -> Op {
        match &self.op {
            Op::RenewBatch(renewals) => {
                let some = slots.iter().filter_map(|&index| renewals.get(index));
                Op::RenewBatch(some.cloned().collect::<Vec<Renewal>>())
            }
            Op::AcquireBatch(acquires) => {
                let some = slots.iter().filter_map(|&index| acquires.get(index));
                Op::AcquireBatch(some.cloned().collect())
            }
            Op::ReleaseBatch(releases) => {
                let some = slots.iter().filter_map(|&index| releases.get(index));
                Op::ReleaseBatch(some.cloned().collect())
            }
            &Op::InspectBatch { ref keys, needs_ttl } => {
                let some = slots.iter().filter_map(|&index| keys.get(index));
                Op::InspectBatch { keys: some.cloned().collect(), needs_ttl }
            }
            other => other.clone(),
        }
    }

    /// Takes the reply to `node_request`.
    pub fn on_reply(
        &mut self,
        node_request: &NodeRequest,
        reply: Result<Response, BackendError>,
        topology: &mut Topology,
    ) {
        let unresponsive = |error: &BackendError| {
            matches!(error.kind(), BackendErrorKind::Unreachable | BackendErrorKind::Timeout)
        };
        if !reply.as_ref().err().is_some_and(unresponsive) {
            topology.answered(&node_request.to);
        }
        match reply {
            Ok(Response::Batch(results))
                if is_batch(&self.op) && results.len() == node_request.slots.len() =>
            {
                for (&index, result) in node_request.slots.iter().zip(results) {
                    self.settle(index, node_request, result, topology);
                }
            }
            result => {
                for &index in &node_request.slots {
                    self.settle(index, node_request, result.clone(), topology);
                }
            }
        }
    }

    fn settle(
        &mut self,
        index: usize,
        node_request: &NodeRequest,
        result: Result<Response, BackendError>,
        topology: &mut Topology,
    ) {
        let epoch = self.epoch;
        let Some(part) = self.slots.get_mut(index) else { return };
        if let Err(error) = &result {
            let redirect =
                error.redirection(&node_request.to).filter(|_| part.hops < MAX_REDIRECTS);
            part.hops += 1;
            match redirect {
                Some(Redirect::Moved { slot, to }) if slot == part.slot => {
                    topology.moved(slot, &to);
                    // The redirect outranks a slot map that is fetched meanwhile, whose source may know less.
                    part.sent_to = Some((to, false));
                    return;
                }
                Some(Redirect::Ask { slot, to }) if slot == part.slot => {
                    part.sent_to = Some((to, true));
                    return;
                }
                _ => topology.failed(&node_request.to, epoch, error),
            }
        }
        part.result = Some(result);
    }

    /// Returns the response to the whole operation.
    ///
    /// # Errors
    /// The error of the node, or of the connection to it.
    pub fn finish(self) -> Result<Response, BackendError> {
        let is_batch = is_batch(&self.op);
        let open = || Err(BackendError::new(BackendErrorKind::Cluster, "it was never sent"));
        let mut results = self.slots.into_iter().map(|part| part.result.unwrap_or_else(open));
        if is_batch {
            Ok(Response::Batch(results.collect()))
        } else {
            results.next().unwrap_or_else(open)
        }
    }
}

const fn is_batch(op: &Op) -> bool {
    matches!(
        op,
        Op::AcquireBatch(_) | Op::RenewBatch(_) | Op::ReleaseBatch(_) | Op::InspectBatch { .. }
    )
}
