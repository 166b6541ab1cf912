//! The [`TestServer`]: a server or deployment under test, and access to its keys without tairlock.

use std::{
    fmt,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};

use redis::cluster::{ClusterClient, NodeAddress};
use tairlock::{Confirm, Key, Token, memory::SharedStore};
use tairlock_core::{Ttl, driver::redis::deployment::Deployment, op::Op, time};

use crate::{
    deployment::{Cluster, Replicated, Sentinels},
    hosted::Hosted,
    own_server::OwnServer,
    proxy::Proxy,
    real_time::wait_until,
    server::{Builder, Server, Twemproxy},
};

/// The server under test: the embedded one, a real one that starts when it is needed, or a user's.
pub enum TestServer {
    /// The embedded server.
    Memory(Arc<SharedStore>),
    /// A real server.
    Real(Box<LazyServers>),
    /// A user's own server.
    Own(Arc<OwnServer>),
}

/// Servers that start when they are first needed, and connections to inspect them.
pub struct LazyServers {
    start: fn() -> Builder,
    kind: DeploymentKind,
    protocol: Protocol,
    /// The time that proxies add to each reply for clients.
    round_trip: Duration,
    /// The confirmation that clients state, in place of the default.
    confirm: Option<Confirm>,
    started: OnceLock<Started>,
}

struct Started {
    running: Running,
    inspection: Vec<InspectionConnection>,
    /// Those in front of the servers at a distance. A cluster has its own.
    proxies: Vec<Proxy>,
}

/// A connection that reads and writes keys directly.
type InspectionConnection = Mutex<Box<dyn redis::ConnectionLike + Send>>;

/// The kind of deployment that clients connect to.
#[derive(Clone, Copy, Debug)]
enum DeploymentKind {
    Server,
    Cluster,
    Sentinels,
    Replicated,
    /// The same with a memory limit and a restricted user.
    Managed,
    Quorum,
    Twemproxy,
    /// A stand-in, which starts servers of its own choice.
    Hosted(fn() -> Hosted),
}

enum Running {
    Server(Server),
    Cluster(Cluster),
    Sentinels(Sentinels),
    Replicated(Replicated),
    Quorum(Vec<Server>),
    Twemproxy(Twemproxy),
    Hosted(Box<Hosted>),
}

/// The address of a server, as a client is configured with it.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// In this process.
    Store(Arc<SharedStore>),
    /// At this URL.
    Url(String),
    /// In the cluster of these.
    Cluster(Vec<String>),
    /// At the primary that these sentinels report, by this name or URL.
    Sentinel(String, Vec<String>),
    /// On a quorum of these.
    Quorum(Vec<String>),
    /// As a service's settings name it, with its password and its certificates.
    Parsed(Box<Deployment>),
}

impl From<String> for Endpoint {
    fn from(url: String) -> Self {
        Self::Url(url)
    }
}

/// The protocol between clients and a real server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The older one, and every client's default.
    Resp2,
    /// The newer one.
    Resp3,
}

impl TestServer {
    /// An embedded server of its own.
    #[must_use]
    pub fn memory() -> Self {
        Self::Memory(Arc::default())
    }

    /// A real server.
    #[must_use]
    pub fn real(start: fn() -> Builder, protocol: Protocol) -> Self {
        Self::lazy(DeploymentKind::Server, start, protocol)
    }

    /// A cluster of six.
    #[must_use]
    pub fn cluster(start: fn() -> Builder, protocol: Protocol) -> Self {
        Self::lazy(DeploymentKind::Cluster, start, protocol)
    }

    /// The primary of two servers that three sentinels watch.
    #[must_use]
    pub fn sentinels(start: fn() -> Builder, protocol: Protocol) -> Self {
        Self::lazy(DeploymentKind::Sentinels, start, protocol)
    }

    /// A primary and its replica behind one address.
    #[must_use]
    pub fn replicated(start: fn() -> Builder, protocol: Protocol) -> Self {
        Self::lazy(DeploymentKind::Replicated, start, protocol)
    }

    /// A primary and its replica with a provider's settings: a memory limit under `volatile-lru`, few
    /// connections, and a user without dangerous commands.
    #[must_use]
    pub fn managed(start: fn() -> Builder) -> Self {
        Self::lazy(DeploymentKind::Managed, start, Protocol::Resp2)
    }

    /// A quorum of three.
    #[must_use]
    pub fn quorum(start: fn() -> Builder, protocol: Protocol) -> Self {
        Self::lazy(DeploymentKind::Quorum, start, protocol)
    }

    /// twemproxy in front of two shards.
    #[must_use]
    pub fn twemproxy(start: fn() -> Builder) -> Self {
        Self::lazy(DeploymentKind::Twemproxy, start, Protocol::Resp2)
    }

    /// A stand-in for a hosted service.
    #[must_use]
    pub fn hosted(start: fn() -> Hosted) -> Self {
        Self::lazy(DeploymentKind::Hosted(start), Server::redis7, Protocol::Resp2)
    }

    /// The same cluster, quorum or primary with a replica, which clients reach at `round_trip`.
    #[must_use]
    pub fn at_distance(mut self, round_trip: Duration) -> Self {
        if let Self::Real(real) = &mut self {
            real.round_trip = round_trip;
        }
        self
    }

    /// The same real server, whose clients state `confirm`.
    #[must_use]
    pub fn stating(mut self, confirm: Confirm) -> Self {
        if let Self::Real(real) = &mut self {
            real.confirm = Some(confirm);
        }
        self
    }

    /// The time that is added to each reply for its clients.
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        match self {
            Self::Memory(_) => Duration::ZERO,
            Self::Real(real) => real.round_trip,
            Self::Own(own) => own.round_trip,
        }
    }

    /// Whether it is several servers for locks and nothing else.
    #[must_use]
    pub fn is_quorum(&self) -> bool {
        matches!(self, Self::Real(real) if matches!(real.kind, DeploymentKind::Quorum))
    }

    /// Whether its settings may let it evict, so that only a client that accepts this gets records.
    #[must_use]
    pub fn may_evict(&self) -> bool {
        match self {
            Self::Memory(_) => false,
            Self::Real(real) => matches!(real.kind, DeploymentKind::Managed),
            Self::Own(_) => true,
        }
    }

    /// The confirmation that its clients state.
    #[must_use]
    pub fn confirm(&self) -> Option<Confirm> {
        match self {
            Self::Memory(_) => None,
            Self::Real(real) => real.confirm,
            Self::Own(own) => own.config.confirm,
        }
    }

    fn lazy(kind: DeploymentKind, start: fn() -> Builder, protocol: Protocol) -> Self {
        let (round_trip, started) = (Duration::ZERO, OnceLock::new());
        Self::Real(Box::new(LazyServers {
            start,
            kind,
            protocol,
            round_trip,
            confirm: None,
            started,
        }))
    }

    /// Returns the endpoint for clients.
    #[must_use]
    pub fn endpoint(&self) -> Endpoint {
        match self {
            Self::Memory(store) => Endpoint::Store(Arc::clone(store)),
            Self::Real(real) => real.endpoint(),
            Self::Own(own) => Endpoint::Parsed(own.deployment.clone().into()),
        }
    }

    /// The bytes under `key`, if it is there and holds a string.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Memory(store) => store.with_store(|store| {
                let token = store.token(&key_of(key), time::now());
                token.expect("a lock").map(|token| token.as_bytes().to_vec())
            }),
            _ => majority(self.query("GET", key, &[])),
        }
    }

    /// Whether anything is under `key`.
    #[must_use]
    pub fn exists(&self, key: &[u8]) -> bool {
        match self {
            Self::Memory(store) => store
                .with_store(|store| !matches!(store.token(&key_of(key), time::now()), Ok(None))),
            _ => self.query("EXISTS", key, &[]).contains(&true),
        }
    }

    /// Returns whether `key` is gone. A release does not wait for the minority of a quorum, which gets 5 s.
    #[must_use]
    pub fn is_released(&self, key: &[u8]) -> bool {
        let (is_free, end) = (self.ttl(key).is_none(), time::now() + Duration::from_secs(5));
        wait_until("a release on all members", || !self.exists(key) || time::now() > end);
        is_free && !self.exists(key)
    }

    /// Returns the TTL of `key`: `None` if it is missing, [`Duration::MAX`] if it has no expiry.
    #[must_use]
    pub fn ttl(&self, key: &[u8]) -> Option<Duration> {
        match self {
            Self::Memory(store) => store.with_store(|store| {
                // Read under the lock, so that no renewal is later.
                let now = time::now();
                let left = |at| match at {
                    time::Timestamp::NEVER => Duration::MAX,
                    at => at.since(now),
                };
                store.expires(&key_of(key), now).map(left)
            }),
            _ => match majority(self.query::<i64>("PTTL", key, &[])) {
                -2 => None,
                -1 => Some(Duration::MAX),
                ms => Some(Duration::from_millis(ms.unsigned_abs())),
            },
        }
    }

    /// Deletes `key`, as an operator might.
    pub fn delete(&self, key: &[u8]) {
        match self {
            Self::Memory(store) => {
                store.with_store(|store| store.delete(&key_of(key), time::now()));
            }
            Self::Real(real) => {
                // A grant does not wait for the minority of a quorum, whose acquire would create the key after its deletion.
                real.await_agreement(key);
                self.run("DEL", key, &[]);
            }
            Self::Own(_) => self.run("DEL", key, &[]),
        }
    }

    /// Puts another holder's token under `key`, for a minute, whatever was there.
    pub fn steal(&self, key: &[u8], token: &str) {
        match self {
            Self::Memory(store) => {
                let (key, ttl) = (key_of(key), Ttl::new(Duration::from_secs(60)));
                let (token, ttl) = (Token::from_bytes(token), ttl.expect("a minute is a TTL"));
                store.with_store(|store| store.delete(&key, time::now()));
                store.execute(&Op::Acquire { key, token, ttl }).expect("a free key can be taken");
            }
            _ => self.run("SET", key, &[token, "EX", "60"]),
        }
    }

    /// Puts something under `key` that is no lock.
    pub fn put_foreign(&self, key: &[u8]) {
        match self {
            Self::Memory(store) => store.with_store(|store| store.put_foreign(key_of(key))),
            _ => self.run("HSET", key, &["field", "value"]),
        }
    }

    /// Returns the reply of each inspected server to the command `name` on `key`.
    fn query<T: redis::FromRedisValue>(&self, name: &str, key: &[u8], args: &[&str]) -> Vec<T> {
        match self {
            Self::Memory(_) => unreachable!("the store has no commands"),
            Self::Real(real) => real.query(redis::cmd(name).arg(key).arg(args)),
            Self::Own(own) => {
                let reply = own.query(name, key, args);
                let reply = reply.and_then(|reply| Ok(redis::from_redis_value(reply)?));
                vec![reply.unwrap_or_else(|error| panic!("inspecting the server: {error}"))]
            }
        }
    }

    fn run(&self, name: &str, key: &[u8], args: &[&str]) {
        self.query::<redis::Value>(name, key, args);
    }
}

impl LazyServers {
    fn started(&self) -> &Started {
        self.started.get_or_init(|| {
            let (running, inspection) = self.start();
            let delay = |proxy: &Proxy| proxy.delay(self.round_trip);
            let proxy = |server: &Server| Proxy::start(server.addr()).expect("a proxy");
            let proxies = match &running {
                _ if self.round_trip.is_zero() => Vec::new(),
                Running::Replicated(deployment) => vec![proxy(deployment.primary())],
                Running::Quorum(servers) => servers.iter().map(proxy).collect(),
                Running::Cluster(cluster) => {
                    cluster.proxies().iter().for_each(delay);
                    Vec::new()
                }
                _ => panic!("{:?} has no distance", self.kind),
            };
            proxies.iter().for_each(delay);
            Started { running, inspection, proxies }
        })
    }

    fn start(&self) -> (Running, Vec<InspectionConnection>) {
        match self.kind {
            DeploymentKind::Server => {
                let server = (self.start)().start().unwrap_or_else(|error| panic!("{error}"));
                let inspection = inspect_connection(&server);
                (Running::Server(server), vec![inspection])
            }
            DeploymentKind::Cluster => {
                let deployment = match self.round_trip {
                    Duration::ZERO => Cluster::start(self.start),
                    _ => Cluster::proxied(self.start),
                };
                let deployment = deployment.unwrap_or_else(|error| panic!("{error}"));
                let inspection =
                    inspect_cluster(&deployment).unwrap_or_else(|error| panic!("{error}"));
                (Running::Cluster(deployment), vec![inspection])
            }
            DeploymentKind::Sentinels => {
                let deployment = Sentinels::start(self.start, 1);
                let deployment = deployment.unwrap_or_else(|error| panic!("{error}"));
                let inspection = inspect_connection(&deployment.servers()[0]);
                (Running::Sentinels(deployment), vec![inspection])
            }
            DeploymentKind::Replicated | DeploymentKind::Managed => {
                let start = || match self.kind {
                    DeploymentKind::Managed => (self.start)().managed(),
                    _ => (self.start)(),
                };
                let deployment = Replicated::start(start, 1);
                let deployment = deployment.unwrap_or_else(|error| panic!("{error}"));
                let inspection = inspect_connection(deployment.primary());
                (Running::Replicated(deployment), vec![inspection])
            }
            DeploymentKind::Quorum => {
                let start = |_| (self.start)().start().unwrap_or_else(|error| panic!("{error}"));
                let servers: Vec<Server> = (0..3).map(start).collect();
                let inspection = servers.iter().map(inspect_connection).collect();
                (Running::Quorum(servers), inspection)
            }
            DeploymentKind::Twemproxy => {
                let start = |_| (self.start)().start().unwrap_or_else(|error| panic!("{error}"));
                let proxy = Twemproxy::start((0..2).map(start).collect());
                let proxy = proxy.unwrap_or_else(|error| panic!("{error}"));
                let inspection = inspect_through(&proxy).unwrap_or_else(|error| panic!("{error}"));
                (Running::Twemproxy(proxy), vec![inspection])
            }
            DeploymentKind::Hosted(start) => {
                let hosted = start();
                let inspection = inspect_connection(hosted.primary());
                (Running::Hosted(Box::new(hosted)), vec![inspection])
            }
        }
    }

    fn endpoint(&self) -> Endpoint {
        let query = match self.protocol {
            Protocol::Resp2 => "",
            Protocol::Resp3 => "?protocol=resp3",
        };
        let Started { running, proxies, .. } = self.started();
        match running {
            Running::Replicated(_) if let [proxy] = &proxies[..] => {
                Endpoint::Url(proxy.url() + query)
            }
            Running::Replicated(deployment) if matches!(self.kind, DeploymentKind::Managed) => {
                Endpoint::Url(Builder::as_managed_user(&deployment.primary().url()))
            }
            Running::Quorum(_) if !proxies.is_empty() => {
                Endpoint::Quorum(proxies.iter().map(|proxy| proxy.url() + query).collect())
            }
            Running::Server(server) => Endpoint::Url(server.url() + query),
            Running::Cluster(cluster) => {
                Endpoint::Cluster(cluster.urls().into_iter().map(|url| url + query).collect())
            }
            Running::Sentinels(sentinels) => Endpoint::Sentinel(
                format!("redis://{}/{query}", sentinels.name()),
                sentinels.urls(),
            ),
            Running::Replicated(deployment) => Endpoint::Url(deployment.primary().url() + query),
            Running::Twemproxy(proxy) => Endpoint::Url(proxy.url() + query),
            Running::Hosted(hosted) => Endpoint::Url(hosted.url_of_a_new_proxy() + query),
            Running::Quorum(servers) => {
                Endpoint::Quorum(servers.iter().map(|server| server.url() + query).collect())
            }
        }
    }

    /// Returns the reply of each inspected server.
    fn query<T: redis::FromRedisValue>(&self, command: &redis::Cmd) -> Vec<T> {
        let query = |inspection: &InspectionConnection| {
            let mut connection = inspection.lock().unwrap_or_else(PoisonError::into_inner);
            let reply = connection.req_command(command).and_then(|reply| reply.extract_error());
            let reply = reply.and_then(|reply| Ok(redis::from_redis_value(reply)?));
            reply.unwrap_or_else(|error| panic!("inspecting the server: {error}"))
        };
        self.started().inspection.iter().map(query).collect()
    }

    /// Waits until all members of a quorum have the same value under `key`. A member that has missed a grant ends this after 5 s.
    fn await_agreement(&self, key: &[u8]) {
        if !matches!(self.kind, DeploymentKind::Quorum) {
            return;
        }
        let end = time::now() + Duration::from_secs(5);
        wait_until("a grant on all members", || {
            let values: Vec<Option<Vec<u8>>> = self.query(redis::cmd("GET").arg(key));
            values.iter().all(|value| *value == values[0]) || time::now() > end
        });
    }
}

fn inspect_connection(server: &Server) -> InspectionConnection {
    Mutex::new(Box::new(server.cli()))
}

/// Connects to the nodes themselves, also if they announce their proxies.
fn inspect_cluster(cluster: &Cluster) -> redis::RedisResult<InspectionConnection> {
    let local = |port| NodeAddress::new("127.0.0.1", port);
    let pairs = cluster.proxies().iter().zip(cluster.nodes());
    let map = pairs.map(|(proxy, node)| (local(proxy.port()), local(node.port()))).collect();
    let client = ClusterClient::builder(cluster.nodes().iter().map(Server::url));
    Ok(Mutex::new(Box::new(client.node_address_map(map).build()?.get_connection()?)))
}

/// twemproxy closes a connection at `CLIENT SETINFO`, which redis-rs sends by default.
fn inspect_through(proxy: &Twemproxy) -> redis::RedisResult<InspectionConnection> {
    let settings = redis::RedisConnectionInfo::default().set_skip_set_lib_name();
    let info = redis::IntoConnectionInfo::into_connection_info(proxy.url())?;
    let connection = redis::Client::open(info.set_redis_settings(settings))?.get_connection()?;
    Ok(Mutex::new(Box::new(connection)))
}

/// Returns the median, which is the majority's value if there is one.
fn majority<T: Ord>(mut reply: Vec<T>) -> T {
    reply.sort_unstable();
    reply.swap_remove(reply.len() / 2)
}

fn key_of(key: &[u8]) -> Key {
    Key::new(key).expect("tests look at keys that exist")
}

impl fmt::Debug for TestServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Memory(_) => "memory",
            Self::Real(_) | Self::Own(_) => "a real server",
        })
    }
}

impl fmt::Debug for LazyServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lazy")
    }
}
