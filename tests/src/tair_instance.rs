//! [`TairInstance`]: a stand-in for an instance on Alibaba Cloud, with its replicas.

use crate::{Proxy, Server, deployment::Replicated, proxy::Profile, targets::tair};

/// The architecture of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Architecture {
    /// A primary and its replica behind one address.
    Standard,
    /// A cluster of two shards in direct mode.
    Direct,
    /// The proxy from version 7.1.5.
    Proxy,
    /// The proxy before that version.
    OldProxy,
}

/// A primary with its replicas, and the address by which clients reach it.
#[derive(Debug)]
pub struct Shard {
    /// The address.
    pub endpoint: Proxy,
    /// The servers, which know nothing of a cluster.
    pub servers: Replicated,
}

/// An instance. Its processes end with it.
#[derive(Debug)]
pub struct TairInstance {
    /// Its shards.
    pub shards: Vec<Shard>,
}

impl TairInstance {
    /// Starts an instance whose primaries have this number of `replicas` each.
    ///
    /// # Panics
    /// If a server or a proxy does not start.
    #[must_use]
    pub fn start(architecture: Architecture, replicas: usize) -> Self {
        let shard = |_| {
            let server = || tair(Server::redis7()).config(["appendonly", "yes"]);
            let servers = Replicated::start(server, replicas).expect("servers");
            Shard { endpoint: Proxy::start(servers.primary().addr()).expect("a proxy"), servers }
        };
        let count = if architecture == Architecture::Direct { 2 } else { 1 };
        let instance = Self { shards: (0..count).map(shard).collect() };
        instance.change_to(architecture);
        instance
    }

    /// Changes the architecture. Connections break, and the address stays.
    ///
    /// # Panics
    /// For direct mode, unless the instance was started in it.
    pub fn change_to(&self, architecture: Architecture) {
        for Shard { endpoint, .. } in &self.shards {
            let profile = match architecture {
                Architecture::Standard => Profile::TairStandard,
                Architecture::Direct => {
                    Profile::TairDirect([0, 1].map(|at| self.shards[at].endpoint.port()))
                }
                Architecture::Proxy => Profile::TairEcho,
                Architecture::OldProxy => Profile::Tair,
            };
            endpoint.set_profile(profile).expect("a profile");
            endpoint.cut();
        }
    }

    /// The URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.shards.len() > 1 { "redis-cluster" } else { "redis" };
        format!("{scheme}://{}", self.shards[0].endpoint.addr())
    }

    /// Promotes the first replica of each shard with what it has, and closes all connections.
    ///
    /// # Panics
    /// If a replica refuses that.
    pub fn fail_over(&self) {
        for Shard { endpoint, servers } in &self.shards {
            servers.promote(0).expect("a promotion");
            endpoint.retarget(servers.replica(0).addr());
            endpoint.cut();
        }
    }
}
