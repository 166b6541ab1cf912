//! [`Nodes`]: plain connections to the primaries behind a user's address.

use std::collections::HashMap;

use redis::{Client, Connection, Value};
use tairlock_core::{
    dialect::{Batch, cluster_slots, get_master_addr, parse_cluster_slots, parse_master_addr},
    driver::redis::{
        address, address_of, deployment::Deployment, master_name, pipeline, reply, resp2,
        with_address,
    },
    key::slot::slot,
    proto::SlotRange,
};

use super::Result;
use crate::LONG_TIMEOUT;

/// At most one connection to each primary.
pub(super) struct Nodes {
    /// The only primary, or a node of the cluster.
    first: Client,
    ranges: Vec<SlotRange>,
    open: HashMap<String, Connection>,
}

impl Nodes {
    /// Finds a server of `deployment` that answers. Sentinels are asked for their primary.
    pub(super) fn new(deployment: &Deployment) -> Result<Self> {
        let first = match deployment {
            Deployment::Server(server) => Some(server.clone()),
            Deployment::Cluster(seeds) => seeds.iter().find(|it| connect(it).is_ok()).cloned(),
            Deployment::Sentinel(primary, sentinels) => {
                let query = pipeline(&get_master_addr(&master_name(primary)?));
                let ask = |sentinel| {
                    let mut values: Vec<_> = query.query(&mut connect(sentinel).ok()?).ok()?;
                    let found = parse_master_addr(values.pop().map(reply)).ok()??;
                    with_address(primary, &found).ok()
                };
                sentinels.iter().find_map(ask)
            }
            Deployment::Quorum(_) => {
                return Err("a quorum has no single primary; check each of its servers".into());
            }
        };
        let first = first.ok_or("no server answers any more; check the network, and try again")?;
        let mut nodes = Self { first, ranges: Vec::new(), open: HashMap::new() };
        if matches!(deployment, Deployment::Cluster(_)) {
            nodes.fetch_ranges()?;
        }
        Ok(nodes)
    }

    /// Sends `batch` to the primary of `key`, and returns a reply for each command.
    pub(super) fn send(&mut self, key: &[u8], batch: &Batch) -> Result<Vec<Value>> {
        let values = self.send_to(&self.primary_of(key)?, batch)?;
        // A slot has moved, or a plain URL has named a node of a cluster.
        let is_moved = |it: &Value| matches!(it, Value::ServerError(it) if it.code() == "MOVED");
        if !values.iter().any(is_moved) {
            return Ok(values);
        }
        self.fetch_ranges()?;
        self.send_to(&self.primary_of(key)?, batch)
    }

    /// Returns the first slot of each range of a cluster.
    pub(super) fn first_slots(&self) -> Vec<u16> {
        self.ranges.iter().map(|range| range.first).collect()
    }

    /// Closes all connections. The next batch opens a new one.
    pub(super) fn close(&mut self) {
        self.open.clear();
    }

    fn primary_of(&self, key: &[u8]) -> Result<Client> {
        let range = self.ranges.iter().find(|it| (it.first..=it.last).contains(&slot(key)));
        match range.and_then(|range| range.nodes.first()) {
            Some(primary) => Ok(with_address(&self.first, primary)?),
            None => Ok(self.first.clone()),
        }
    }

    fn fetch_ranges(&mut self) -> Result<()> {
        let source = address_of(&self.first).ok_or("a node of a cluster needs a TCP address")?;
        let mut values = self.send_to(&self.first.clone(), &cluster_slots())?;
        self.ranges = parse_cluster_slots(values.pop().map(reply), &source)?;
        Ok(())
    }

    fn send_to(&mut self, node: &Client, batch: &Batch) -> Result<Vec<Value>> {
        // A connection that fails is not put back.
        let name = address(node.get_connection_info());
        let open = self.open.remove(&name);
        let was_open = open.is_some();
        let mut connection = open.map_or_else(|| connect(node), Ok)?;
        match pipeline(batch).query(&mut connection) {
            // The server may have closed it while it was idle.
            Err(error) if was_open && error.is_connection_dropped() => self.send_to(node, batch),
            values => {
                let values = values?;
                self.open.insert(name, connection);
                Ok(values)
            }
        }
    }
}

/// Opens a connection without `HELLO` and `CLIENT SETINFO`, which some proxies refuse.
fn connect(server: &Client) -> Result<Connection> {
    let connection = resp2(server)?.get_connection_with_timeout(LONG_TIMEOUT)?;
    connection.set_read_timeout(Some(LONG_TIMEOUT))?;
    Ok(connection)
}
