//! [`Routes`]: the connections by which one caller reaches the members.

use std::sync::{Arc, Mutex};

use super::member::Members;
use crate::{
    BackendError, BackendErrorKind,
    driver::{
        backend::{ConnectionRole, SharedConnection},
        lock,
    },
    op::Op,
};

/// One caller's way to each member, on which a release follows the grant that it takes back.
pub(super) struct Routes {
    pub(super) members: Arc<Members>,
    pub(super) role: ConnectionRole,
    /// The connection that carried the last operation, by member.
    last_used: Mutex<Vec<Option<SharedConnection>>>,
}

impl Routes {
    pub(super) fn new(members: Arc<Members>, role: ConnectionRole) -> Self {
        let last_used = Mutex::new(vec![None; members.all.len()]);
        Self { members, role, last_used }
    }

    fn last_used(&self, member: usize) -> Option<SharedConnection> {
        lock(&self.last_used)[member].clone()
    }

    /// Returns the connection that carries `op` to `member`, if one is open.
    pub(super) fn open_connection(&self, member: usize, op: &Op) -> Option<SharedConnection> {
        // On another connection, a release might overtake the grant that it takes back.
        if let Some(connection) = self.last_used(member).filter(|_| is_release(op)) {
            return Some(connection);
        }
        let open = self.members.all[member].backend.open_connection(self.role);
        open.inspect(|connection| self.on_connected(member, connection))
    }

    /// Records that `connection` carries the next operation to `member`.
    pub(super) fn on_connected(&self, member: usize, connection: &SharedConnection) {
        lock(&self.last_used)[member] = Some(Arc::clone(connection));
    }

    /// Records that a request to `member` has failed.
    pub(super) fn on_error(&self, member: usize, error: &BackendError, is_release: bool) {
        // A broken connection may never reply again, so a release leaves it after one try.
        // Without that try: a proxy has taken the grant, the release is acknowledged on a
        // new connection, and the proxy then delivers the grant.
        let is_broken = || self.last_used(member).is_some_and(|it| it.is_broken());
        if error.kind() == BackendErrorKind::Unreachable || is_release && is_broken() {
            lock(&self.last_used)[member] = None;
        }
    }
}

pub(super) const fn is_release(op: &Op) -> bool {
    matches!(op, Op::Release { .. } | Op::Retain(_))
}
