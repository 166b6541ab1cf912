//! [`Servers`]: a model of the Redis servers behind a client's addresses. It executes the real scripts.

mod entry;
mod latency;
mod lua;
mod memory;
mod node;
mod replica;
mod resp;
pub mod session;

use std::{cell::RefCell, time::Duration};

use redis::{PushKind, Value};
use tairlock_core::{driver::redis::on_push, proto::OnInvalidation, time::Timestamp};
use tairlock_offline::world::{Drift, now, sleep, spawn};

use self::resp::{Bytes, Resp};
pub use self::{
    latency::Latency,
    memory::Memory,
    node::{Node, Refusal},
    replica::Replica,
};

thread_local!(static SERVERS: RefCell<Servers> = RefCell::default());

/// Reads or changes the servers of this thread's run.
pub fn with<T>(change: impl FnOnce(&mut Servers) -> T) -> T {
    SERVERS.with_borrow_mut(change)
}

/// What stands between the clients and the servers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Front {
    #[default]
    Direct,
    /// A proxy that refuses `CLIENT`, by which a client recognises it.
    KnownProxy,
    /// A proxy that passes every command on.
    HiddenProxy,
    /// Tair's proxy, which answers `WAIT n` with `n` by itself. It also refuses `CLIENT`, and its
    /// `INFO` names no server. `tests/src/proxy/profile.rs` has the sources.
    EchoingProxy,
}

/// The server's end of a connection.
#[derive(Default)]
pub struct Socket {
    pub node: usize,
    /// Whether a firewall has forgotten it, so that nothing passes, and nobody is told.
    pub is_silent: bool,
    /// The time until which a proxy keeps its requests from the server.
    pub held_until: Duration,
    is_open: bool,
    /// The offset that its `WAIT` waits for.
    awaited: u64,
    /// The node that has executed its oldest write for which no `WAIT` was sent.
    unawaited_on: Option<usize>,
    channel: Bytes,
    on_push: Option<OnInvalidation>,
}

#[derive(Default)]
pub struct Servers {
    pub nodes: Vec<Node>,
    /// The node that each address leads new connections to.
    pub addresses: Vec<usize>,
    pub sockets: Vec<Socket>,
    pub front: Front,
    /// Whether `INFO` shows nothing of the replication but the role, as on Tair and Azure. That
    /// `ROLE` then lists no replica either is inferred.
    pub hides_replicas: bool,
    /// Whether the user has `+@all -@dangerous +info`.
    pub is_restricted: bool,
    pub latency: Latency,
    /// The time that a command on keys takes.
    pub cost: Duration,
    /// Otherwise they are Valkey 9. On Redis 7.0, every command moves the offset that its connection waits for.
    pub is_redis_70: bool,
    pub is_traced: bool,
    /// The time after which the next background task of a client begins, as on a starved machine.
    pub task_delay: Option<Duration>,
    /// The number of `WAIT`s so far.
    pub waits: usize,
    /// The number of `INFO`s so far.
    pub infos: usize,
    seed: u64,
}

impl Servers {
    /// Replaces the servers of the last run with `count` primaries.
    pub fn start(seed: u64, count: usize, replicas: u32) {
        let nodes = (1..=count).map(|term| Node::established(term, replicas)).collect();
        let (addresses, is_traced) = ((0..count).collect(), with(|it| it.is_traced));
        let latency = Latency::NEAR;
        drop(SERVERS.replace(Self {
            nodes,
            addresses,
            latency,
            is_traced,
            seed,
            ..Self::default()
        }));
    }

    /// Returns the node that the first address leads to.
    pub fn primary(&mut self) -> &mut Node {
        &mut self.nodes[self.addresses[0]]
    }

    /// Returns the number of a new socket, unless the node at `address` refuses it.
    pub fn accept(&mut self, address: usize, on_push: Option<OnInvalidation>) -> Option<usize> {
        let node = self.addresses[address];
        (self.nodes[node].closed_until <= now()).then(|| {
            self.sockets.push(Socket { node, is_open: true, on_push, ..Socket::default() });
            self.sockets.len() - 1
        })
    }

    #[cfg(test)]
    pub fn open_sockets(&self) -> usize {
        self.sockets.iter().filter(|it| it.is_open).count()
    }

    pub fn close(&mut self, mut is_closed: impl FnMut(&Socket) -> bool) {
        for socket in 0..self.sockets.len() {
            if is_closed(&self.sockets[socket]) {
                self.push(socket, PushKind::Disconnection, &[]);
                self.sockets[socket].is_open = false;
            }
        }
    }

    /// Promotes the newest replica, if there is one, and returns its node. No address leads there.
    pub fn promote(&mut self) -> Option<usize> {
        let next = self.nodes.len();
        let promoted = self.primary().promote_replica(next + 1)?;
        self.nodes.push(promoted);
        Some(next)
    }

    /// Leads new connections to `node`. Open ones stay on the old primary, which is returned.
    pub fn move_address(&mut self, node: usize) -> usize {
        std::mem::replace(&mut self.addresses[0], node)
    }

    /// Makes `node` a replica of the primary.
    pub fn demote(&mut self, node: usize) {
        self.nodes[node].is_demoted = true;
    }

    /// Leads the open connections to the primary, as a proxy does. Their earlier writes are unknown there.
    pub fn switch(&mut self) {
        self.sockets.iter_mut().for_each(|it| (it.node, it.awaited) = (self.addresses[0], 0));
    }

    /// Makes the primary evict all keys with an expiry, and some of the cache's.
    pub fn evict(&mut self) {
        for key in self.primary().evict() {
            for tracker in self.primary().trackers.remove(&key).unwrap_or_default() {
                self.push(tracker, PushKind::Invalidate, std::slice::from_ref(&key));
            }
        }
    }

    fn node_of(&mut self, socket: usize) -> &mut Node {
        &mut self.nodes[self.sockets[socket].node]
    }

    fn way_back(&self, socket: usize) -> Duration {
        self.latency.way_back(self.seed << 8 | self.sockets[socket].node as u64)
    }

    fn push(&self, socket: usize, kind: PushKind, words: &[Bytes]) {
        let Socket { is_open: true, is_silent: false, on_push: Some(to), .. } =
            &self.sockets[socket]
        else {
            return;
        };
        let data: Vec<_> = words.iter().cloned().map(Value::BulkString).collect();
        let (to, delay) = (to.clone(), self.way_back(socket));
        drop(spawn(async move {
            sleep(delay).await;
            on_push(&kind, &data, &*to);
        }));
    }

    /// Executes a command that neither blocks nor runs a script.
    fn command(&mut self, socket: usize, words: &[Bytes]) -> Resp {
        let name = str::from_utf8(&words[0]).expect("the name of a command");
        let (time, accepted) =
            (Drift::default().now().since(Timestamp::default()), self.sockets.len());
        let hides_replicas = self.hides_replicas;
        self.infos += usize::from(name == "INFO");
        match name {
            "PING" => Resp::Status("PONG".into()),
            "TIME" => {
                Resp::List(vec![Resp::text(time.as_secs()), Resp::text(time.subsec_micros())])
            }
            "CLIENT" if matches!(self.front, Front::KnownProxy | Front::EchoingProxy) => {
                Resp::unknown_command(name)
            }
            "CLIENT" if words[1] == b"ID" => Resp::Int(socket as i64 + 1),
            "CLIENT" => Resp::ok(),
            "DELIFEQ" if self.is_redis_70 => Resp::unknown_command(name),
            "COMMAND" => Resp::List(words[2..].iter().map(|it| self.describe(it)).collect()),
            "ROLE" if self.is_restricted => {
                Resp::error("NOPERM User app has no permissions to run the 'role' command")
            }
            "ROLE" => self.node_of(socket).role(hides_replicas),
            "INFO" if self.front == Front::EchoingProxy => Resp::text(
                "# Server\r\nproxy_run_id:1\r\n# Replication\r\nrole:master\r\nconnected_slaves:1\r\n",
            ),
            "INFO" => self.node_of(socket).info(&words[1..], accepted, hides_replicas),
            "SUBSCRIBE" => {
                self.sockets[socket].channel.clone_from(&words[1]);
                Resp::List(Vec::new())
            }
            "PUBLISH" => self.publish(self.sockets[socket].node, &words[1..]),
            _ if self.node_of(socket).is_demoted && entry::is_write(name) => {
                Resp::error("READONLY You can't write against a read only replica.")
            }
            "DEL" | "EXISTS" if words.len() > 2 => {
                let each =
                    words[1..].iter().map(|key| self.command(socket, &[name.into(), key.clone()]));
                Resp::Int(each.filter(|it| *it == Resp::Int(1)).count() as i64)
            }
            _ => self.on_key(socket, name, &words[1..], time.as_millis() as i64),
        }
    }

    /// Returns the entry of `COMMAND INFO` for one of the commands that not every server has.
    fn describe(&self, name: &Bytes) -> Resp {
        let is_known = match &name[..] {
            b"delifeq" => !self.is_redis_70,
            name => matches!(name, b"wait" | b"client" | b"evalsha"),
        };
        if is_known { Resp::list([name]) } else { Resp::Nil }
    }

    fn publish(&self, node: usize, message: &[Bytes]) -> Resp {
        let mut hearers = 0;
        for (socket, it) in self.sockets.iter().enumerate() {
            if it.node == node && it.is_open && it.channel == message[0] {
                self.push(socket, PushKind::Message, message);
                hearers += 1;
            }
        }
        Resp::Int(hearers)
    }

    fn on_key(&mut self, socket: usize, name: &str, words: &[Bytes], time: i64) -> Resp {
        // A demoted node follows the primary without a lag.
        let own = self.sockets[socket].node;
        let at = if self.nodes[own].is_demoted { self.addresses[0] } else { own };
        let node = &mut self.nodes[at];
        let (reply, has_written) = node.on_key(name, words, time);
        if has_written {
            self.sockets[socket].awaited = node.offset;
            self.sockets[socket].unawaited_on.get_or_insert(at);
            for tracker in node.trackers.remove(&words[0]).unwrap_or_default() {
                self.push(tracker, PushKind::Invalidate, &words[..1]);
            }
        } else if self.sockets[socket].on_push.is_some() {
            node.trackers.entry(words[0].clone()).or_default().insert(socket);
        }
        reply
    }
}
