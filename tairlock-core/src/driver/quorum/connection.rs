//! [`QuorumConnection`]: one caller's connection to all members.

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{member::Members, routes::Routes, vote::Vote};
use crate::{
    BackendError,
    driver::{
        backend::{Call, Connection, ConnectionRole},
        io::BoxFuture,
        lock,
    },
    op::{MemberSet, Op, Response},
    proto::{QuorumRequest, UnackedReleases},
};

/// A connection of one caller to all members, which remembers the releases that a member has not
/// acknowledged.
pub(super) struct QuorumConnection {
    routes: Routes,
    asked: MemberSet,
    unacked: Mutex<UnackedReleases>,
}

impl QuorumConnection {
    /// Creates a connection that connects to each member at the first operation for it.
    pub(super) fn new(members: Arc<Members>, role: ConnectionRole, asked: MemberSet) -> Self {
        let unacked = Mutex::new(UnackedReleases::none(members.quorum));
        Self { routes: Routes::new(members, role), asked, unacked }
    }
}

impl Connection for QuorumConnection {
    fn execute<'a>(
        &'a self,
        op: &'a Op,
        _call: Call,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Response, BackendError>> {
        Box::pin(async move {
            let Members { all, quorum, io } = &*self.routes.members;
            io.check_executor()?;
            if self.asked != MemberSet::ALL {
                for (_, member) in all.iter().enumerate().filter(|it| self.asked.contains(it.0)) {
                    lock(&member.health).on_missed_releases(op.key_count());
                }
            }
            let unacked = lock(&self.unacked).clone();
            let awaited = all.iter().map(|member| lock(&member.health).awaited(op));
            let request = QuorumRequest::to_members(op, *quorum, self.asked, timeout, unacked);
            let request = Mutex::new(request.awaiting(awaited));
            let output = Vote::run(&self.routes, &request, timeout).await;
            let request = lock(&request);
            *lock(&self.unacked) = request.unacked();
            if request.has_won() {
                let late = Response::unsettled(&output);
                for (at, member) in all.iter().enumerate() {
                    lock(&member.health).on_won(late.contains(at));
                }
            }
            output
        })
    }

    fn keeps_order(&self) -> bool {
        false
    }

    fn is_stateful(&self) -> bool {
        true
    }
}

impl fmt::Debug for QuorumConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuorumConnection")
            .field("members", &self.routes.members)
            .finish_non_exhaustive()
    }
}
