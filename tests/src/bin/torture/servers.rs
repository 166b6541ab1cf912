//! The servers of a round, and what can happen to each deployment.

use std::{thread, time::Duration};

use redis::{Connection, RedisResult, Value, cmd};
use serde::{Deserialize, Serialize};
use tairlock_tests::{
    Proxy, Server,
    deployment::{Cluster, Error, Sentinels},
    test_server::Endpoint,
};

use crate::{
    clock::ServerClock,
    plan::{Deployment, Round},
    stray::SentinelAddresses,
};

/// The user that clients log in as.
pub(crate) const USER: &str = "app";
/// The passwords of [`USER`], which take turns. A server that starts accepts both.
pub(crate) const PASSWORDS: [&str; 2] = ["odd", "even"];
/// The file with the current password, in the folder of the round.
pub(crate) const PASSWORD_FILE: &str = "password";

/// The addresses that clients connect to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Address {
    Url(String),
    Quorum(Vec<String>),
    Cluster(Vec<String>),
    Sentinels(String, Vec<String>),
}

impl Address {
    pub(crate) fn endpoint(&self) -> Endpoint {
        let as_user = |url: &String| url.replace("://", &format!("://{USER}@"));
        match self {
            Self::Url(url) => Endpoint::Url(as_user(url)),
            Self::Quorum(urls) => Endpoint::Quorum(urls.iter().map(as_user).collect()),
            Self::Cluster(urls) => Endpoint::Cluster(urls.iter().map(as_user).collect()),
            Self::Sentinels(primary, urls) => Endpoint::Sentinel(as_user(primary), urls.clone()),
        }
    }
}

#[derive(Debug)]
enum Running {
    /// A server, a quorum, or a primary (the first) with its replica. Proxies are in front of all but the replica.
    Separate {
        proxies: Vec<Proxy>,
        servers: Vec<Server>,
    },
    Cluster(Cluster),
    Sentinels(Sentinels, Box<SentinelAddresses>),
}

/// The servers of a round.
#[derive(Debug)]
pub(crate) struct Servers {
    pub(crate) deployment: Deployment,
    query: &'static str,
    running: Running,
    /// The clocks of the servers; none if one can replace another, which needs clocks that agree.
    pub(crate) clocks: Vec<ServerClock>,
}

impl Servers {
    pub(crate) fn start(round: &Round) -> Result<Self, Error> {
        let user = format!("{USER} on >{} >{} ~* &* +@all", PASSWORDS[0], PASSWORDS[1]);
        let start = || round.server.1().user(&user);
        let mut clocks = Vec::new();
        let running = match round.deployment {
            Deployment::Cluster => Running::Cluster(Cluster::proxied(start)?),
            Deployment::Sentinels => {
                let sentinels = Sentinels::start(start, 1)?;
                let addresses = SentinelAddresses::start(&sentinels, start)?;
                Running::Sentinels(sentinels, Box::new(addresses))
            }
            deployment => {
                let (count, proxied) = match deployment {
                    Deployment::Quorum => (3, 3),
                    Deployment::Replicas => (2, 1),
                    _ => (1, 1),
                };
                if deployment != Deployment::Replicas {
                    clocks = (0..count).map(|_| ServerClock::new()).collect::<Result<_, _>>()?;
                }
                let builder =
                    |at: usize| clocks.get(at).map_or_else(start, |clock| clock.attach(start()));
                let servers =
                    (0..count).map(|at| builder(at).start()).collect::<Result<Vec<_>, _>>()?;
                let proxies =
                    servers.iter().take(proxied).map(|server| Proxy::start(server.addr()));
                let proxies = proxies.collect::<Result<Vec<_>, _>>()?;
                Running::Separate { proxies, servers }
            }
        };
        let query = if round.resp3 { "?protocol=resp3" } else { "" };
        let servers = Self { deployment: round.deployment, query, running, clocks };
        servers.await_whole()?;
        Ok(servers)
    }

    pub(crate) fn address(&self) -> Address {
        let with_query =
            |urls: Vec<String>| urls.into_iter().map(|url| url + self.query).collect::<Vec<_>>();
        match &self.running {
            Running::Separate { proxies, .. } => {
                let mut urls = with_query(proxies.iter().map(Proxy::url).collect());
                if self.deployment == Deployment::Quorum {
                    Address::Quorum(urls)
                } else {
                    Address::Url(urls.remove(0))
                }
            }
            Running::Cluster(cluster) => Address::Cluster(with_query(cluster.urls())),
            Running::Sentinels(sentinels, addresses) => Address::Sentinels(
                format!("redis://{}/{}", sentinels.name(), self.query),
                addresses.urls(),
            ),
        }
    }

    /// The proxies between clients and servers; none where sentinels tell the address.
    pub(crate) fn proxies(&self) -> &[Proxy] {
        match &self.running {
            Running::Separate { proxies, .. } => proxies,
            Running::Cluster(cluster) => cluster.proxies(),
            Running::Sentinels(..) => &[],
        }
    }

    /// Lets one sentinel name an empty server, or the primary again.
    pub(crate) fn set_stray_sentinel(&self, is_stray: bool) {
        if let Running::Sentinels(_, addresses) = &self.running {
            addresses.set_stray(is_stray);
        }
    }

    /// The servers that store locks.
    pub(crate) fn servers(&self) -> &[Server] {
        match &self.running {
            Running::Separate { servers, .. } => servers,
            Running::Cluster(cluster) => cluster.nodes(),
            Running::Sentinels(sentinels, _) => sentinels.servers(),
        }
    }

    pub(crate) fn server_mut(&mut self, at: usize) -> &mut Server {
        match &mut self.running {
            Running::Separate { servers, .. } => &mut servers[at],
            Running::Cluster(cluster) => &mut cluster.nodes_mut()[at],
            Running::Sentinels(sentinels, _) => &mut sentinels.servers_mut()[at],
        }
    }

    /// Kills the primary, has its replica take its place, and starts it again as a replica.
    pub(crate) fn fail_over(&mut self, key: &str) -> Result<(), Error> {
        match &mut self.running {
            Running::Separate { proxies, servers } => {
                servers[0].kill();
                cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut servers[1].cli())?;
                proxies[0].retarget(servers[1].addr());
                proxies[0].cut();
                servers[0].restart()?;
                servers.swap(0, 1);
            }
            Running::Cluster(cluster) => {
                let (old, _) = cluster.kill_owner(key.as_bytes())?;
                cluster.nodes_mut()[old].restart()?;
            }
            Running::Sentinels(sentinels, _) => {
                let old = sentinels.primary()?;
                sentinels.kill_primary()?;
                sentinels.restart(old)?;
            }
        }
        self.await_whole()
    }

    /// Has a cluster or the sentinels replace the primary of `key`, which stays up. Under sentinels, it still accepts writes.
    pub(crate) fn switch_over(&self, key: &str) -> Result<(), Error> {
        match &self.running {
            Running::Separate { .. } => Ok(()),
            Running::Cluster(cluster) => cluster.failover(key.as_bytes()).map(drop),
            Running::Sentinels(sentinels, _) => sentinels.failover().map(drop),
        }
    }

    /// Ends the writes to a primary that the sentinels have replaced.
    pub(crate) fn demote_replaced(&self) -> Result<(), Error> {
        let Running::Sentinels(sentinels, _) = &self.running else { return Ok(()) };
        sentinels.demote_replaced()
    }

    /// Waits until every replica follows its primary, and all servers agree on the primaries.
    pub(crate) fn await_whole(&self) -> Result<(), Error> {
        // A server that changes its role closes connections.
        let mut whole = self.check_whole();
        for _ in 0..100 {
            if whole.is_ok() {
                break;
            }
            thread::park_timeout(Duration::from_millis(20));
            whole = self.check_whole();
        }
        whole
    }

    fn check_whole(&self) -> Result<(), Error> {
        match &self.running {
            Running::Separate { servers, .. } if self.deployment == Deployment::Replicas => {
                Ok(follow(&servers[1], &servers[0])?)
            }
            Running::Separate { .. } => Ok(()),
            Running::Cluster(cluster) => cluster.await_whole(),
            Running::Sentinels(sentinels, _) => {
                let primary = sentinels.settled_primary()?;
                Ok(await_replica(&mut sentinels.servers()[primary].cli())?)
            }
        }
    }

    /// Moves the slot of `key` to another primary, which takes `duration`; returns whether this is a cluster.
    pub(crate) fn move_slot_of(&self, key: &str, duration: Duration) -> Result<bool, Error> {
        let Running::Cluster(cluster) = &self.running else { return Ok(false) };
        let owner = cluster.owner(key.as_bytes())?;
        let slot: u16 =
            cmd("CLUSTER").arg("KEYSLOT").arg(key).query(&mut cluster.nodes()[owner].cli())?;
        let primaries = self.primaries();
        let to = primaries.into_iter().find(|at| *at != owner).unwrap_or(owner);
        if to != owner {
            cluster.begin_move(slot, to)?;
            thread::park_timeout(duration);
            cluster.move_slot(slot, to)?;
        }
        Ok(true)
    }

    /// Returns the numbers of the servers that are primaries.
    pub(crate) fn primaries(&self) -> Vec<usize> {
        let is_primary = |server: &Server| {
            let role: RedisResult<Vec<Value>> = cmd("ROLE").query(&mut server.cli());
            role.is_ok_and(
                |role| matches!(role.first(), Some(Value::BulkString(word)) if word == b"master"),
            )
        };
        let servers = self.servers().iter().enumerate();
        servers.filter(|(_, server)| is_primary(server)).map(|(at, _)| at).collect()
    }

    /// Returns how often a replica has become a primary, according to the servers' logs.
    pub(crate) fn promotions(&self) -> usize {
        if !matches!(self.deployment, Deployment::Cluster | Deployment::Sentinels) {
            return 0;
        }
        let count = |server: &Server| {
            let log = server.log().to_lowercase();
            log.matches("master mode enabled").count()
                + log.matches("primary mode enabled").count()
                + log.matches("failover election won").count()
        };
        self.servers().iter().map(count).sum()
    }

    /// Executes `command` where `key` is stored: on each server of a quorum, otherwise on one. Returns the last reply.
    pub(crate) fn execute(&self, key: &str, command: &redis::Cmd) -> Result<Value, Error> {
        match &self.running {
            Running::Separate { servers, .. } => {
                let count = if self.deployment == Deployment::Quorum { servers.len() } else { 1 };
                let run = |_, server: &Server| command.query(&mut server.cli());
                Ok(servers.iter().take(count).try_fold(Value::Nil, run)?)
            }
            Running::Cluster(cluster) => cluster.query(key.as_bytes(), command),
            Running::Sentinels(sentinels, _) => {
                let primary = sentinels.primary()?;
                Ok(command.query(&mut sentinels.servers()[primary].cli())?)
            }
        }
    }

    /// Returns the keys of the primaries, with their TTLs in milliseconds (-1: none).
    pub(crate) fn keys(&self) -> RedisResult<Vec<(String, i64)>> {
        let mut found = Vec::new();
        for at in self.primaries() {
            let mut connection = self.servers()[at].cli();
            let keys: Vec<Vec<u8>> = cmd("KEYS").arg("*").query(&mut connection)?;
            for key in keys {
                let ttl: i64 = cmd("PTTL").arg(&key).query(&mut connection)?;
                if ttl != -2 {
                    found.push((String::from_utf8_lossy(&key).into_owned(), ttl));
                }
            }
        }
        Ok(found)
    }
}

/// Makes `replica` follow `primary`, and waits until it does.
fn follow(replica: &Server, primary: &Server) -> RedisResult<()> {
    let port = primary.port().to_string();
    cmd("REPLICAOF").arg("127.0.0.1").arg(port).exec(&mut replica.cli())?;
    await_replica(&mut primary.cli())
}

/// Waits until a replica confirms what the server has written.
fn await_replica(primary: &mut Connection) -> RedisResult<()> {
    let is_followed = cmd("WAIT").arg(1).arg(1_000).query::<u32>(primary)? > 0;
    is_followed.then_some(()).ok_or((redis::ErrorKind::Io, "no replica follows its primary").into())
}
