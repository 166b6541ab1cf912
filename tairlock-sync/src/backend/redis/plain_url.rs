//! The connections to a server that may turn out to be a node of a cluster.

use std::{fmt, sync::Arc, time::Duration};

use tairlock_core::{
    client::config::ClientOptions,
    doctor::Examination,
    keys::QueueSupport,
    op::{Op, PubSubChannel, Response},
    proto::{Address, Failovers, OnInvalidation, RedirectObstacle, Redirects},
};

use super::connector::Connector;
use crate::{
    BackendError, Confirm, Key,
    backend::{Backend, Connection, SharedConnection, Subscribe},
};

/// Returns the backend that is `server` until its first redirect, and from then on `cluster`, unless that is an obstacle.
pub(crate) fn backend(
    server: Backend,
    connector: &Connector,
    cluster: Result<Backend, RedirectObstacle>,
    options: &ClientOptions,
) -> Backend {
    let target = Arc::new(Target {
        redirects: Redirects::new(cluster.as_ref().err().copied()),
        failovers: Arc::clone(&connector.failovers),
        address: connector.address(),
        prefix: options.detection().prefix,
        response_timeout: options.timeouts.response,
    });
    let cluster = cluster.ok();
    let either = |server, of: fn(&Backend) -> Option<&SharedConnection>| -> SharedConnection {
        let cluster = cluster.as_ref().and_then(of).cloned();
        Arc::new(ServerOrCluster { server, cluster, target: Arc::clone(&target) })
    };
    let tracking = server.tracking.map(|server| -> Arc<dyn Subscribe> {
        let cluster = cluster.as_ref().and_then(|cluster| cluster.tracking.clone());
        Arc::new(ServerOrCluster { server, cluster, target: Arc::clone(&target) })
    });
    Backend {
        commands: either(server.commands, |cluster| Some(&cluster.commands)),
        background: either(server.background, |cluster| Some(&cluster.background)),
        confirm: server.confirm.map(|server| either(server, |cluster| cluster.confirm.as_ref())),
        tracking,
    }
}

/// Returns the connection over the caller's pool, which can follow no redirect.
pub(crate) fn callers_pool(pool: SharedConnection, options: &ClientOptions) -> SharedConnection {
    let target = Arc::new(Target {
        redirects: Redirects::new(Some(RedirectObstacle::CallersConnection)),
        failovers: Arc::default(),
        address: "the given pool".to_owned(),
        prefix: options.detection().prefix,
        response_timeout: options.timeouts.response,
    });
    Arc::new(ServerOrCluster { server: pool, cluster: None, target })
}

/// What the connections for all purposes share.
struct Target {
    redirects: Redirects,
    failovers: Arc<Failovers>,
    address: String,
    prefix: Arc<[u8]>,
    response_timeout: Duration,
}

/// The connections for one purpose.
struct ServerOrCluster<T: ?Sized> {
    server: Arc<T>,
    /// `None` if no redirect can be followed.
    cluster: Option<Arc<T>>,
    target: Arc<Target>,
}

impl<T: ?Sized> ServerOrCluster<T> {
    fn cluster(&self) -> Option<&Arc<T>> {
        self.cluster.as_ref().filter(|_| self.target.redirects.is_cluster())
    }

    fn current(&self) -> &Arc<T> {
        self.cluster().unwrap_or(&self.server)
    }

    /// Returns the function that takes the response to an operation which is about to be sent to the server.
    fn reaction(
        &self,
    ) -> impl FnOnce(Result<Response, BackendError>) -> Result<Response, BackendError> {
        let generation = self.target.failovers.generation();
        move |response| {
            // The caller's pool has no generations, and may be the first to meet a replica.
            generation.on_response(&response);
            self.target.redirects.on_response(response, &generation)
        }
    }
}

impl Connection for ServerOrCluster<dyn Connection> {
    fn execute(&self, op: &Op, timeout: Duration) -> Result<Response, BackendError> {
        if let Some(cluster) = self.cluster() {
            return cluster.execute(op, timeout);
        }
        let react = self.reaction();
        react(self.server.execute(op, timeout))
    }

    fn execute_if_free(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        if let Some(cluster) = self.cluster() {
            return cluster.execute_if_free(op, timeout);
        }
        let react = self.reaction();
        self.server.execute_if_free(op, timeout).map(react)
    }

    fn execute_as_substitute(
        &self,
        op: &Op,
        timeout: Duration,
    ) -> Option<Result<Response, BackendError>> {
        self.current().execute_as_substitute(op, timeout)
    }

    fn is_open(&self) -> bool {
        self.current().is_open()
    }

    fn has_idle_connection(&self) -> bool {
        self.current().has_idle_connection()
    }

    fn connect_within(&self, timeout: Duration) -> Result<(), BackendError> {
        self.current().connect_within(timeout)
    }

    fn queue_support(&self) -> QueueSupport {
        self.current().queue_support()
    }

    fn node_of(&self, key: &Key) -> Option<Address> {
        self.current().node_of(key)
    }

    fn ensure_connected(&self) -> Result<(), BackendError> {
        self.current().ensure_connected()?;
        let Target { redirects, address, prefix, response_timeout, .. } = &*self.target;
        if let Some(probe) = redirects.probe(prefix) {
            redirects.on_probe(&self.server.execute(&probe, *response_timeout), address);
        }
        Ok(())
    }

    /// Examines the server that was given, which is how each node of a cluster is examined.
    fn diagnose(
        &self,
        timeout: Duration,
        confirm: Option<Confirm>,
    ) -> Result<Examination, BackendError> {
        self.server.diagnose(timeout, confirm)
    }
}

impl Subscribe for ServerOrCluster<dyn Subscribe> {
    fn subscribe(
        self: Arc<Self>,
        channel: PubSubChannel,
        on_invalidation: OnInvalidation,
    ) -> Result<SharedConnection, BackendError> {
        if let Some(cluster) = self.cluster() {
            return Arc::clone(cluster).subscribe(channel, on_invalidation);
        }
        // An observer may meet the first redirect on this connection.
        let server = Arc::clone(&self.server).subscribe(channel, on_invalidation)?;
        Ok(Arc::new(ServerOrCluster { server, cluster: None, target: Arc::clone(&self.target) }))
    }
}

impl<T: fmt::Debug + ?Sized> fmt::Debug for ServerOrCluster<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(f)
    }
}
