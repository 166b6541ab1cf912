//! [`Servers`]: the deployment of one row, and the way in which it meets its trouble.

use std::{thread::sleep, time::Instant};

use anyhow::Result;
use tairlock_tests::{
    Server,
    deployment::{Cluster, Sentinels, TcpLink, await_acks},
    server::Builder,
};

use crate::table::{END, ONSET, Trouble, ms};

/// The kind of a deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// One address, of a primary that has a replica.
    Endpoint,
    Sentinels,
    Cluster,
    Quorum,
}

impl Shape {
    /// Returns whether a client of such a deployment can meet `trouble`.
    pub(crate) fn has(self, trouble: Trouble) -> bool {
        match trouble {
            Trouble::SlowReplies => self != Self::Quorum,
            Trouble::SlowMember => self == Self::Quorum,
            // Sentinels and clusters choose the address that a replica follows.
            Trouble::DistantReplica | Trouble::LaggingReplica => self == Self::Endpoint,
            Trouble::PausedReplica | Trouble::LongPausedReplica | Trouble::RestartedReplica => {
                self != Self::Quorum
            }
            Trouble::BlockedExecutor | Trouble::ClosedConnections | Trouble::FlushedScripts => true,
        }
    }
}

/// The servers of one row.
pub(crate) struct Servers {
    /// The clients' way to the first server.
    relay: TcpLink,
    deployment: Deployment,
}

enum Deployment {
    /// With the replica's way to the primary.
    Endpoint(Vec<Server>, TcpLink),
    Sentinels(Sentinels),
    Cluster(Cluster),
    Quorum(Vec<Server>),
}

impl Deployment {
    /// Returns the servers, with the replicas last.
    fn servers(&mut self) -> &mut [Server] {
        match self {
            Self::Endpoint(servers, _) | Self::Quorum(servers) => servers,
            Self::Sentinels(sentinels) => sentinels.servers_mut(),
            Self::Cluster(cluster) => cluster.nodes_mut(),
        }
    }
}

fn relay_to(server: &Server) -> Result<TcpLink> {
    Ok(TcpLink::to(server.addr()).inspect(|relay| relay.delay(ms(0)))?)
}

impl Servers {
    pub(crate) fn start(shape: Shape, with: fn() -> Builder) -> Result<Self> {
        // The tutorial's settings.
        let with = || {
            with()
                .config(["repl-diskless-sync-delay", "0"])
                .config(["repl-ping-replica-period", "1"])
        };
        let mut deployment = match shape {
            Shape::Endpoint => {
                let primary = with().start()?;
                let link = relay_to(&primary)?;
                let replica =
                    with().config(["replicaof", "127.0.0.1", &link.addr().port().to_string()]);
                Deployment::Endpoint(vec![primary, replica.start()?], link)
            }
            Shape::Sentinels => Deployment::Sentinels(Sentinels::in_production(with, 2)?),
            Shape::Cluster => Deployment::Cluster(Cluster::start(with)?),
            Shape::Quorum => {
                Deployment::Quorum(vec![with().start()?, with().start()?, with().start()?])
            }
        };
        let mut servers = Self { relay: relay_to(&deployment.servers()[0])?, deployment };
        servers.send(&["CONFIG", "SET", "cluster-node-timeout", "15000"])?;
        if matches!(shape, Shape::Endpoint | Shape::Sentinels) {
            let (mut primary, replicas) = (servers.all()[0].cli(), servers.all().len() - 1);
            // After its first copy, a replica gets no write before its next acknowledgement.
            for _ in 0..2 {
                redis::cmd("INCR").arg("in-sync").exec(&mut primary)?;
                await_acks(&mut primary, replicas)?;
            }
        }
        Ok(servers)
    }

    /// Returns the variables that lead a worker to the servers.
    pub(crate) fn variables(&mut self) -> Vec<(String, String)> {
        let relayed = format!("redis://{}", self.relay.addr());
        let (urls, kind) = match &self.deployment {
            Deployment::Endpoint(..) => (vec![relayed], None),
            Deployment::Sentinels(it) => (it.urls(), Some(("TAIRLOCK_SENTINEL", it.name()))),
            // A client maps only the addresses that it was not given.
            Deployment::Cluster(it) => (it.urls().split_off(1), Some(("TAIRLOCK_CLUSTER", "1"))),
            Deployment::Quorum(it) => {
                (vec![relayed, it[1].url(), it[2].url()], Some(("TAIRLOCK_QUORUM", "1")))
            }
        };
        let relay =
            (format!("RELAY_{}", self.all()[0].port()), self.relay.addr().port().to_string());
        let kind = kind.map(|(name, value)| (name.to_owned(), value.to_owned()));
        [("TAIRLOCK_URL".to_owned(), urls.join(" ")), relay].into_iter().chain(kind).collect()
    }

    /// Plays `trouble` for calls that begin to arrive now. A delay stays until they have all ended.
    #[expect(clippy::disallowed_methods, reason = "the times are the trouble")]
    pub(crate) fn play(&mut self, trouble: Trouble) -> Result<()> {
        let (began, replica) = (Instant::now(), self.all().len() - 1);
        sleep(ONSET);
        match trouble {
            Trouble::SlowReplies | Trouble::SlowMember => self.relay.delay(trouble.time()),
            // The worker blocks its own.
            Trouble::BlockedExecutor => {}
            Trouble::DistantReplica | Trouble::LaggingReplica => {
                let Deployment::Endpoint(_, to_replica) = &self.deployment else {
                    anyhow::bail!("no relay to a replica")
                };
                to_replica.delay(trouble.time());
            }
            Trouble::PausedReplica | Trouble::LongPausedReplica => {
                self.all()[replica].pause();
                sleep(trouble.time());
                self.all()[replica].resume();
            }
            Trouble::RestartedReplica => self.all()[replica].restart()?,
            Trouble::ClosedConnections => {
                self.send(&["CLIENT", "KILL", "TYPE", "normal"])?;
                self.send(&["CLIENT", "KILL", "TYPE", "pubsub"])?;
            }
            Trouble::FlushedScripts => {
                while began.elapsed() < END {
                    self.send(&["SCRIPT", "FLUSH"])?;
                    sleep(trouble.time());
                }
            }
        }
        Ok(())
    }

    fn all(&mut self) -> &mut [Server] {
        self.deployment.servers()
    }

    fn send(&mut self, words: &[&str]) -> Result<()> {
        Ok(self.all().iter().try_for_each(|it| redis::Cmd::new().arg(words).exec(&mut it.cli()))?)
    }
}
