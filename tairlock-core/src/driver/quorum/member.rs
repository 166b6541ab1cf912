//! [`Member`]: one server of a quorum, whose every reply and error reaches its health.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use crate::{
    BackendError,
    driver::{
        backend::{Backend, Call, ConnectionRole, SharedConnection},
        io::{BoxFuture, Io},
        lock,
    },
    op::{Op, Response},
    proto::{HealthChange, MemberHealth, Quorum},
    telemetry::MemberTelemetry,
    time::Timestamp,
};

/// The servers of a quorum, and the number of them that must agree.
#[derive(Debug)]
pub(super) struct Members {
    pub(super) all: Vec<Arc<Member>>,
    pub(super) quorum: Quorum,
    pub(super) io: Arc<dyn Io>,
}

/// One server of a quorum. All callers of a client share it.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) address: String,
    pub(super) health: Mutex<MemberHealth>,
    io: Arc<dyn Io>,
    telemetry: MemberTelemetry,
    /// The times until which a task follows an acquire, and another request. They are apart,
    /// because the replies to releases do not show that the member refuses acquires.
    followed_until: Mutex<[Timestamp; 2]>,
}

impl Member {
    pub(super) fn new(backend: Arc<dyn Backend>, io: Arc<dyn Io>) -> Arc<Self> {
        Arc::new(Self {
            address: backend.address(),
            backend,
            health: Mutex::default(),
            io,
            telemetry: MemberTelemetry::new(),
            followed_until: Mutex::default(),
        })
    }

    /// Waits for a connection, for a request that began at `began`.
    pub(super) async fn connect(
        self: Arc<Self>,
        role: ConnectionRole,
        began: Timestamp,
        timeout: Duration,
    ) -> Result<SharedConnection, BackendError> {
        let connected = self.backend.connection(role, timeout).await;
        let now = self.io.now();
        match &connected {
            Err(error) => {
                let change = lock(&self.health).on_no_connection(error, began, now);
                self.report(change);
            }
            // A renewal may have borrowed an old connection of the callers, which proves nothing.
            Ok(_) if self.backend.open_connection(role).is_none() => {}
            Ok(_) => lock(&self.health).on_connection(now),
        }
        connected
    }

    /// Sends `op`, which has `remaining` of its `timeout` since `began`.
    pub(super) async fn execute(
        self: Arc<Self>,
        connection: SharedConnection,
        op: Op,
        began: Timestamp,
        timeout: Duration,
        remaining: Duration,
    ) -> Result<Response, BackendError> {
        let call = Call { ask: false, is_concurrent: true };
        let reply = connection.execute(&op, call, remaining).await;
        let now = self.io.now();
        let reply = reply.map_err(|error| error.after_wait(now.since(began), timeout));
        let change = lock(&self.health).on_reply(&op, &reply, began, now);
        self.report(change);
        reply
    }

    /// Awaits the `rest` of a request whose vote has ended, unless a task follows one of its kind.
    ///
    /// Otherwise nobody would see a timeout, or any reply of the slowest member. One request at a
    /// time is enough for that, and costs a blocking client a thread. The next one is followed
    /// after the `timeout` in any case, because the program may never run this task.
    pub(super) fn follow(
        self: &Arc<Self>,
        is_acquire: bool,
        timeout: Duration,
        rest: BoxFuture<'static, ()>,
    ) {
        let kind = usize::from(is_acquire);
        let now = self.io.now();
        let mut followed_until = lock(&self.followed_until);
        if now < followed_until[kind] {
            return;
        }
        followed_until[kind] = now + timeout;
        drop(followed_until);
        let member = Arc::clone(self);
        self.io.spawn(Box::pin(async move {
            rest.await;
            lock(&member.followed_until)[kind] = Timestamp::default();
        }));
    }

    /// Records that the client has started without this member.
    pub(super) fn on_start_without(&self, error: &BackendError) {
        let change = lock(&self.health).on_start_without(error, self.io.now());
        self.report(change);
    }

    fn report(&self, change: Option<HealthChange>) {
        match change {
            Some(HealthChange::Stopped(error)) => MemberTelemetry::stopped(&self.address, &error),
            Some(HealthChange::Returned) => MemberTelemetry::returned(&self.address),
            None => return,
        }
        self.telemetry.set_failing(|| lock(&self.health).has_stopped());
    }
}
