//! A cluster of six nodes: three primaries with a replica each.

use std::{
    net::TcpStream,
    ops::RangeInclusive,
    time::{Duration, Instant},
};

use redis::{Connection, Value, cmd, from_redis_value};

use super::{
    Error, start_all,
    wait_until::{field, wait_until},
};
use crate::{
    Proxy,
    server::{Builder, Server},
};

const PRIMARIES: usize = 3;
const NODES: usize = 2 * PRIMARIES;
const SLOTS: usize = 16_384;
/// The time after which a node that misses another one meets it again. Gossip needs less, if it works.
const MEET_AGAIN: Duration = Duration::from_secs(5);
/// The time after which a replica has given up a `CLUSTER FAILOVER`.
const MANUAL_FAILOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// Six nodes that form one cluster. Nodes 0, 1 and 2 begin as primaries of a third of the slots each,
/// nodes 3, 4 and 5 as their replicas.
#[derive(Debug)]
pub struct Cluster {
    /// The proxies: one per node, or none.
    proxies: Vec<Proxy>,
    nodes: Vec<Server>,
    node_timeout: u64,
}

/// A node as the cluster sees it: its port, and whether it has slots of its own.
struct NodeState {
    port: u16,
    primary: bool,
}

impl Cluster {
    /// Starts six nodes, each built by `with`, and returns when all of them report that the
    /// cluster is whole.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn start(with: impl Fn() -> Builder) -> Result<Self, Error> {
        Self::form(with, false)
    }

    /// The same, with a [`Proxy`] in front of each node, whose address the node announces to clients.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn proxied(with: impl Fn() -> Builder) -> Result<Self, Error> {
        Self::form(with, true)
    }

    fn form(with: impl Fn() -> Builder, proxied: bool) -> Result<Self, Error> {
        let builders: Vec<_> = (0..NODES).map(|_| with()).collect();
        // Nodes forget those whose handshake takes longer.
        // On a busy machine, TLS needs more than 2 s.
        let node_timeout = if builders[0].tls_cluster { 15_000 } else { 2_000 };
        let node = |builder: Builder| {
            builder
                .cluster()
                // Without this, Redis 7.0 asks the socket for the address of a node that meets it,
                // and aborts if that node has given up a slow handshake by then.
                .config(["cluster-announce-ip", "127.0.0.1"])
                // Without TLS, a dead primary is replaced in about 5 s.
                .config(["cluster-node-timeout", &node_timeout.to_string()])
                .config(["cluster-replica-validity-factor", "0"])
                // A replica without data is reported only after its primary's first ping.
                .config(["repl-ping-replica-period", "1"])
        };
        let nodes = start_all(builders.into_iter().map(node).collect())?;
        let proxies = nodes.iter().filter(|_| proxied).map(|node| Proxy::start(node.addr()));
        let cluster = Self { proxies: proxies.collect::<Result<_, _>>()?, nodes, node_timeout };
        cluster.introduce()?;
        cluster.await_whole()?;
        Ok(cluster)
    }

    /// Returns the milliseconds after which nodes suspect a silent one. A failover takes two to three times as long.
    #[must_use]
    pub const fn node_timeout(&self) -> u64 {
        self.node_timeout
    }

    fn introduce(&self) -> Result<(), Error> {
        let mut links: Vec<Connection> = self.nodes.iter().map(Server::cli).collect();
        for (at, link) in links.iter_mut().enumerate() {
            cluster(&["SET-CONFIG-EPOCH", &(at + 1).to_string()]).exec(link)?;
            if let Some(proxy) = self.proxies.get(at) {
                let announce =
                    ["CONFIG", "SET", "cluster-announce-port", &proxy.port().to_string()];
                words(&announce).exec(link)?;
                // Set as well, because it would otherwise follow the port of the proxy.
                let bus = self.nodes[at].port() + 10_000;
                words(&["CONFIG", "SET", "cluster-announce-bus-port", &bus.to_string()])
                    .exec(link)?;
            }
        }
        for (at, link) in links.iter_mut().enumerate().take(PRIMARIES) {
            let slots = slots(at);
            let mut add = cluster(&["ADDSLOTS"]);
            slots.for_each(|slot| _ = add.arg(slot));
            add.exec(link)?;
        }
        // Every node meets every other one: by gossip alone it takes seconds.
        for (at, link) in links.iter_mut().enumerate() {
            self.meet_others(at, link)?;
        }
        let ids: Vec<String> = links
            .iter_mut()
            .take(PRIMARIES)
            .map(|link| cluster(&["MYID"]).query(link))
            .collect::<Result<_, _>>()?;
        for ((at, link), id) in links.iter_mut().enumerate().skip(PRIMARIES).zip(&ids) {
            // Refused until the primary is known. Both nodes may have dropped their first handshake.
            let mut met = Instant::now();
            wait_until(&self.nodes, "a node knows its primary", || {
                if met.elapsed() > MEET_AGAIN {
                    self.meet_others(at, link).map_err(|error| error.to_string())?;
                    met = Instant::now();
                }
                cluster(&["REPLICATE", id]).exec(link).map_err(|error| error.to_string())
            })?;
        }
        Ok(())
    }

    /// Has node number `at` meet every other one, which does no harm if it knows them.
    fn meet_others(&self, at: usize, link: &mut Connection) -> redis::RedisResult<()> {
        for (other, node) in self.nodes.iter().enumerate().filter(|(other, _)| *other != at) {
            let at = node.cluster_port();
            let port = self.proxies.get(other).map_or(at, Proxy::port).to_string();
            let bus = (at + 10_000).to_string();
            cluster(&["MEET", "127.0.0.1", &port, &bus]).exec(link)?;
        }
        Ok(())
    }

    /// The URLs of all nodes, through the proxies if there are any.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        match self.proxies.as_slice() {
            [] => self.nodes.iter().map(Server::url).collect(),
            proxies => proxies.iter().map(Proxy::url).collect(),
        }
    }

    /// The six nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Server] {
        &self.nodes
    }

    /// The six nodes, to stop, kill or restart.
    pub fn nodes_mut(&mut self) -> &mut [Server] {
        &mut self.nodes
    }

    /// The proxies in front of them; none where it was started without.
    #[must_use]
    pub fn proxies(&self) -> &[Proxy] {
        &self.proxies
    }

    /// Returns the node that serves the slot of `key`, according to the nodes that are up.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`], if none does in 120 s.
    pub fn owner(&self, key: &[u8]) -> Result<usize, Error> {
        wait_until(&self.nodes, "a node serves the key", || {
            let mut seen = String::from("no node is up");
            for (at, node) in self.nodes.iter().enumerate() {
                let Some(mut link) = up(node) else { continue };
                // Where a key is not served, the answer is an error; a replica answers with its primary.
                match cmd("PTTL").arg(key).query::<i64>(&mut link) {
                    Ok(_) => return Ok(at),
                    Err(error) => seen = error.to_string(),
                }
            }
            Err(seen)
        })
    }

    /// Sends `command` to the node that serves `key`.
    ///
    /// # Errors
    ///
    /// [`Error`], if none does, or the node's error.
    pub fn query<T: redis::FromRedisValue>(
        &self,
        key: &[u8],
        command: &redis::Cmd,
    ) -> Result<T, Error> {
        Ok(command.query(&mut self.nodes[self.owner(key)?].cli())?)
    }

    /// Waits until every running node reports that all slots are served, and, if all six run, that every
    /// primary has a replica in sync.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] after 120 s.
    pub fn await_whole(&self) -> Result<(), Error> {
        let running: Vec<_> =
            self.nodes.iter().enumerate().filter(|(_, node)| up(node).is_some()).collect();
        for (at, node) in &running {
            let mut link = node.cli();
            let mut met = Instant::now();
            let what = format!("the node on port {} sees a whole cluster", node.port());
            wait_until(&self.nodes, &what, || {
                // Two nodes that meet each other at the same time may both drop the other one.
                if running.len() == NODES && met.elapsed() > MEET_AGAIN {
                    self.meet_others(*at, &mut link).map_err(|error| error.to_string())?;
                    met = Instant::now();
                }
                let reply: String =
                    cluster(&["INFO"]).query(&mut link).map_err(|e| e.to_string())?;
                let state = field(&reply, "cluster_state");
                let whole = state == "ok" && field(&reply, "cluster_slots_ok") == SLOTS.to_string();
                if !whole {
                    return Err(reply);
                }
                if running.len() < NODES {
                    return Ok(());
                }
                let seen = nodes_seen_by(&mut link)?;
                let primaries = seen.iter().filter(|node| node.primary).count();
                let known = (primaries, seen.len());
                let reply: String =
                    cmd("INFO").arg("replication").query(&mut link).map_err(|e| e.to_string())?;
                let follows = field(&reply, "role") == "master"
                    || field(&reply, "master_link_status") == "up";
                let ready = known == (PRIMARIES, NODES) && follows;
                ready.then_some(()).ok_or_else(|| {
                    let nodes: String = cluster(&["NODES"]).query(&mut link).unwrap_or_default();
                    format!("{known:?} primaries and nodes; {reply}\n{nodes}")
                })
            })?;
        }
        Ok(())
    }

    /// Kills the node that serves `key`, and returns when another one does: the numbers of both.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn kill_owner(&mut self, key: &[u8]) -> Result<(usize, usize), Error> {
        let old = self.owner(key)?;
        self.nodes[old].kill();
        let new = self.owner(key)?;
        Ok((old, new))
    }

    /// Has the replica of the node that serves `key` take its place (`CLUSTER FAILOVER`), which loses no write.
    /// Returns the numbers of both, once every running node has heard of it. Until then, a client may still be told of the old one.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn failover(&self, key: &[u8]) -> Result<(usize, usize), Error> {
        let old = self.owner(key)?;
        let id: String = cluster(&["MYID"]).query(&mut self.nodes[old].cli())?;
        let follows_it = |node: &Server| {
            let nodes = cluster(&["NODES"]).query::<String>(&mut node.cli());
            nodes.is_ok_and(|nodes| nodes.contains(&format!("myself,slave {id}")))
        };
        let new = wait_until(&self.nodes, "the node has a replica", || {
            self.nodes.iter().position(follows_it).ok_or_else(|| "none".into())
        })?;
        let mut asked: Option<Instant> = None;
        wait_until(&self.nodes, "the replica serves the key", || {
            let owner = self.owner(key).map_err(|error| error.to_string())?;
            if owner == new {
                return Ok(());
            }
            if asked.is_none_or(|asked| asked.elapsed() > MANUAL_FAILOVER_TIMEOUT) {
                let mut replica = self.nodes[new].cli();
                cluster(&["FAILOVER"]).exec(&mut replica).map_err(|error| error.to_string())?;
                asked = Some(Instant::now());
            }
            Err(format!("node {owner} does"))
        })?;
        let slot = cluster(&["KEYSLOT"]).arg(key).query(&mut self.nodes[new].cli())?;
        for mut link in self.nodes.iter().filter_map(up) {
            wait_until(&self.nodes, "every node names the new primary", || {
                self.is_owner(&mut link, new, slot).then_some(()).ok_or_else(|| "another".into())
            })?;
        }
        Ok((old, new))
    }

    /// Whether node number `at` has this slot, according to the node behind `link`.
    fn is_owner(&self, link: &mut Connection, at: usize, slot: u16) -> bool {
        // Redis 6.2 names itself by its own port, and later servers by the announced one.
        let own = self.nodes[at].port();
        let announced = self.proxies.get(at).map_or(own, Proxy::port);
        [own, announced].into_iter().any(|port| serves(link, port, slot))
    }

    /// Moves one slot to another primary, with all that it holds, as resharding does.
    ///
    /// # Errors
    ///
    /// The error of a node.
    ///
    /// # Panics
    ///
    /// If there are not so many nodes.
    pub fn move_slot(&self, slot: u16, to: usize) -> Result<(), Error> {
        let from = self.begin_move(slot, to)?;
        let (mut source, mut target) = (self.nodes[from].cli(), self.nodes[to].cli());
        let slot = slot.to_string();
        let port = self.nodes[to].port().to_string();
        loop {
            let keys: Vec<Vec<u8>> =
                cluster(&["GETKEYSINSLOT", &slot, "100"]).query(&mut source)?;
            if keys.is_empty() {
                break;
            }
            for key in keys {
                let mut migrate = words(&["MIGRATE", "127.0.0.1", &port]);
                migrate.arg(key).arg(0).arg(5_000).exec(&mut source)?;
            }
        }
        let id: String = cluster(&["MYID"]).query(&mut target)?;
        // The target first, so that the slot always has an owner.
        for link in [&mut target, &mut source] {
            cluster(&["SETSLOT", &slot, "NODE", &id]).exec(link)?;
        }
        Ok(())
    }

    /// Whether node number `at` is about to be given `slot`.
    ///
    /// # Panics
    ///
    /// If it does not answer.
    #[must_use]
    pub fn importing(&self, slot: u16, at: usize) -> bool {
        let reply: String =
            cluster(&["NODES"]).query(&mut self.nodes[at].cli()).expect("CLUSTER NODES");
        reply.contains(&format!("[{slot}-<-"))
    }

    /// Begins to move a slot and leaves it there: the node that has it answers for the keys that are
    /// there, and redirects others with `ASK`. Returns that node.
    ///
    /// # Errors
    ///
    /// The error of a node.
    ///
    /// # Panics
    ///
    /// If there are not so many nodes.
    pub fn begin_move(&self, slot: u16, to: usize) -> Result<usize, Error> {
        let from = wait_until(&self.nodes, "an owner of the slot", || {
            let mut nodes = self.nodes.iter().enumerate();
            let owner = nodes.position(|(at, node)| {
                up(node).is_some_and(|mut link| self.is_owner(&mut link, at, slot))
            });
            owner.ok_or_else(|| "none".into())
        })?;
        let slot = slot.to_string();
        let (mut source, mut target) = (self.nodes[from].cli(), self.nodes[to].cli());
        let (source_id, target_id): (String, String) =
            (cluster(&["MYID"]).query(&mut source)?, cluster(&["MYID"]).query(&mut target)?);
        cluster(&["SETSLOT", &slot, "IMPORTING", &source_id]).exec(&mut target)?;
        cluster(&["SETSLOT", &slot, "MIGRATING", &target_id]).exec(&mut source)?;
        Ok(from)
    }
}

/// Whether the node that goes by `port` has this slot, according to the node behind `link`.
fn serves(link: &mut Connection, port: u16, slot: u16) -> bool {
    let Ok(Value::Array(ranges)) = cluster(&["SLOTS"]).query(link) else { return false };
    ranges.into_iter().any(|range| {
        let Value::Array(parts) = range else { return false };
        let [Value::Int(first), Value::Int(last), Value::Array(primary), ..] = parts.as_slice()
        else {
            return false;
        };
        (*first..=*last).contains(&slot.into()) && primary.get(1) == Some(&Value::Int(port.into()))
    })
}

fn nodes_seen_by(link: &mut Connection) -> Result<Vec<NodeState>, String> {
    let value: Value = cluster(&["SLOTS"]).query(link).map_err(|error| error.to_string())?;
    let ranges: Vec<Vec<Value>> = from_redis_value(value).map_err(|error| error.to_string())?;
    let nodes = ranges.into_iter().flat_map(|range| {
        range.into_iter().skip(2).enumerate().filter_map(|(at, node)| {
            let Value::Array(node) = node else { return None };
            let Some(Value::Int(port)) = node.get(1) else { return None };
            Some(NodeState { port: u16::try_from(*port).ok()?, primary: at == 0 })
        })
    });
    let mut nodes: Vec<NodeState> = nodes.collect();
    nodes.sort_by_key(|node| node.port);
    nodes.dedup_by_key(|node| node.port);
    Ok(nodes)
}

fn up(node: &Server) -> Option<Connection> {
    TcpStream::connect(node.addr()).is_ok().then(|| node.cli())
}

/// The slots that primary number `at` begins with.
fn slots(at: usize) -> RangeInclusive<usize> {
    at * SLOTS / PRIMARIES..=(at + 1) * SLOTS / PRIMARIES - 1
}

fn cluster(args: &[&str]) -> redis::Cmd {
    let mut command = cmd("CLUSTER");
    command.arg(args);
    command
}

fn words(args: &[&str]) -> redis::Cmd {
    let mut command = cmd(args[0]);
    command.arg(&args[1..]);
    command
}
