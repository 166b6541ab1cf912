//! [`InCluster`]: three primaries with one replica each. The faults hit the shard of the payments.

use redis::cmd;
use tairlock_tests::deployment::{Cluster, TcpLink};

use super::{
    Fault, Outcome, SPLIT, Servers, TAG, aged, await_info, await_that, fill, pause, reload, send,
};
use crate::plan::Kind;

/// The place of the sender's ID in a message on the cluster bus.
const SENDER_OFFSET: usize = 40;

pub(crate) struct InCluster {
    cluster: Cluster,
    /// The way to the bus of each node, if the fault is a partition.
    buses: Vec<TcpLink>,
    primary: usize,
    replica: usize,
}

impl InCluster {
    pub(crate) fn start(kind: Kind, fault: Fault) -> Outcome<Box<dyn Servers>> {
        let mut cluster = Cluster::start(|| match kind.0 {
            "redis 6.2" => aged(kind),
            _ => aged(kind)
                .config(["cluster-announce-hostname", "localhost"])
                .config(["cluster-preferred-endpoint-type", "hostname"]),
        })?;
        for node in cluster.nodes() {
            send(&mut node.cli(), "CONFIG SET cluster-node-timeout 3000")?;
        }
        let is_partition = matches!(fault, Fault::Partition { .. });
        let buses = if is_partition { reroute_buses(&cluster)? } else { Vec::new() };
        let primary = cluster.owner(TAG.as_bytes())?;
        let replica = (primary + 3) % 6;
        fill(&cluster.nodes()[primary], 1, fault)?;
        if fault == Fault::LoadingReplica {
            cluster.nodes_mut()[replica].kill();
        }
        Ok(Box::new(Self { cluster, buses, primary, replica }))
    }

    fn await_failover(&self) -> Outcome {
        await_info(&self.cluster.nodes()[self.replica], "role:master")
    }

    /// Cuts the primary off from all other nodes, until it has been replaced for a while.
    fn partition(&self) -> Outcome {
        let [mut primary, mut replica] =
            [self.primary, self.replica].map(|at| self.cluster.nodes()[at].cli());
        let id: Vec<u8> = cmd("CLUSTER").arg("MYID").query(&mut primary)?;
        self.buses.iter().for_each(|bus| bus.stall_sender(SENDER_OFFSET, &id));
        self.buses[self.primary].stall();
        send(&mut replica, "CONFIG SET masterauth wrong")?;
        send(&mut replica, "CLIENT KILL TYPE master")?;
        self.await_failover()?;
        pause(SPLIT);
        for bus in &self.buses {
            // The nodes have given these connections up, so their bytes must not arrive.
            bus.cut();
            bus.mend();
        }
        Ok(())
    }
}

impl Servers for InCluster {
    fn url(&self) -> String {
        let hosts = self.cluster.nodes().iter().map(|node| format!("localhost:{}", node.port()));
        format!("redis-cluster://{}", hosts.collect::<Vec<_>>().join(","))
    }

    fn inject(&mut self, fault: Fault) -> Outcome {
        match fault {
            Fault::Planned => _ = self.cluster.failover(TAG.as_bytes())?,
            Fault::Crash => {
                self.cluster.nodes_mut()[self.primary].kill();
                self.await_failover()?;
            }
            Fault::SilentMachine => {
                self.cluster.nodes()[self.primary].pause();
                self.await_failover()?;
            }
            Fault::Partition { .. } => self.partition()?,
            Fault::KilledReplica => self.cluster.nodes_mut()[self.replica].kill(),
            Fault::SilentReplica => self.cluster.nodes()[self.replica].pause(),
            Fault::LoadingReplica => reload(&mut self.cluster.nodes_mut()[self.replica])?,
        }
        Ok(())
    }
}

/// Puts a link in front of each node's bus, and returns when all nodes use the links.
fn reroute_buses(cluster: &Cluster) -> Outcome<Vec<TcpLink>> {
    let mut buses = Vec::new();
    for node in cluster.nodes() {
        let bus = TcpLink::to((node.addr().ip(), node.port() + 10_000).into())?;
        let announce = format!("CONFIG SET cluster-announce-bus-port {}", bus.addr().port());
        send(&mut node.cli(), &announce)?;
        buses.push(bus);
    }
    for node in cluster.nodes() {
        await_that("the nodes use the links", || {
            let nodes: String =
                cmd("CLUSTER").arg("NODES").query(&mut node.cli()).unwrap_or_default();
            let is_linked = |line: &&str| {
                let has = |bus: &TcpLink| line.contains(&format!("@{}", bus.addr().port()));
                line.contains("myself") || buses.iter().any(has)
            };
            nodes.lines().filter(is_linked).count() == buses.len()
        })?;
    }
    Ok(buses)
}
