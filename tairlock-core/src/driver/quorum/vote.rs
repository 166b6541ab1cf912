//! [`Vote`]: the transport of one [`QuorumRequest`].

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use super::routes::{Routes, is_release};
use crate::{
    BackendError, BackendErrorKind,
    driver::{
        io::BoxFuture,
        lock,
        run::{Transport, run},
    },
    op::{Op, Response},
    proto::QuorumRequest,
};

/// One operation of a caller, on its way to all members.
pub(super) struct Vote<'a> {
    routes: &'a Routes,
    request: &'a Mutex<QuorumRequest>,
    unanswered: Mutex<Vec<Unanswered>>,
}

/// A request that has outlasted its vote.
struct Unanswered {
    member: usize,
    is_acquire: bool,
    rest: BoxFuture<'static, ()>,
}

impl<'a> Vote<'a> {
    /// Runs `request` within `timeout`, and lets the members follow what it has not waited for.
    pub(super) async fn run(
        routes: &'a Routes,
        request: &'a Mutex<QuorumRequest>,
        timeout: Duration,
    ) -> Result<Response, BackendError> {
        let vote = Self { routes, request, unanswered: Mutex::default() };
        let io = &*routes.members.io;
        let output = run(request, &vote, None, (io, &io.clock())).await;
        let unanswered = std::mem::take(&mut *lock(&vote.unanswered));
        for Unanswered { member, is_acquire, rest } in unanswered {
            routes.members.all[member].follow(is_acquire, timeout, rest);
        }
        output
    }

    fn step<T: 'static>(
        &self,
        member: usize,
        is_acquire: bool,
        future: impl Future<Output = T> + Send + 'static,
    ) -> RequestStep<'_, T> {
        let future = Some(Box::pin(future) as BoxFuture<'static, T>);
        RequestStep { future, member, is_acquire, unanswered: &self.unanswered }
    }
}

impl Transport<usize> for Vote<'_> {
    fn send(
        &self,
        at: usize,
        op: Op,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Response, BackendError>> {
        let routes = self.routes;
        let member = &routes.members.all[at];
        let is_acquire = matches!(op, Op::Acquire { .. });
        let is_release = is_release(&op);
        // Outside of the future, because the request's next step may depend on it.
        let open =
            routes.open_connection(at, &op).ok_or_else(|| lock(self.request).on_connecting());
        let replied = async move {
            let io = &*routes.members.io;
            let began = io.now();
            let (connection, remaining) = match open {
                Ok(connection) => (connection, timeout),
                Err(id) => {
                    let connecting = Arc::clone(member).connect(routes.role, began, timeout);
                    let connection = self.step(at, is_acquire, connecting).await?;
                    if !lock(self.request).on_connected(id) {
                        return Err(BackendError::new(BackendErrorKind::Timeout, "withdrawn"));
                    }
                    routes.on_connected(at, &connection);
                    (connection, (began + timeout).since(io.now()))
                }
            };
            let executing = Arc::clone(member).execute(connection, op, began, timeout, remaining);
            self.step(at, is_acquire, executing).await
        };
        Box::pin(async move {
            replied.await.map_err(|error| {
                routes.on_error(at, &error, is_release);
                error.at_address(&member.address)
            })
        })
    }
}

/// The wait for a member's connection, or for its reply. Dropped before its end, it leaves the rest
/// to the vote. A request without a connection is thus never sent after its vote.
struct RequestStep<'a, T: 'static> {
    future: Option<BoxFuture<'static, T>>,
    member: usize,
    is_acquire: bool,
    unanswered: &'a Mutex<Vec<Unanswered>>,
}

impl<T> Future for RequestStep<'_, T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        // Taken out, so that a future which has panicked is not left to the vote.
        let Some(mut future) = self.future.take() else { return Poll::Pending };
        let polled = future.as_mut().poll(cx);
        self.future = polled.is_pending().then_some(future);
        polled
    }
}

impl<T> Drop for RequestStep<'_, T> {
    fn drop(&mut self) {
        if let Some(future) = self.future.take() {
            let Self { member, is_acquire, .. } = *self;
            let rest = Box::pin(async move { _ = future.await });
            lock(self.unanswered).push(Unanswered { member, is_acquire, rest });
        }
    }
}
