//! [`Deployment`]: servers on the hosts, and the variables that the manual gives their clients.

use std::{fmt::Write as _, fs, time::Duration};

use anyhow::{Context as _, Result};
use tairlock_tests::{HANG_TIMEOUT, binaries::Binary, server::Certificates};

use crate::{
    hosts::{Host, Hosts, poll},
    server::{PORT, Server},
};

pub(crate) const SENTINEL_PORT: u16 = 26379;
pub(crate) const TLS_PORT: u16 = 6380;

/// The time in which a client must have released its keys. Their TTL is 130 s.
const RELEASED_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct Deployment {
    /// The primaries come first.
    pub(crate) servers: Vec<Server>,
    pub(crate) variables: Vec<(&'static str, String)>,
    _certificates: Option<Certificates>,
}

impl Deployment {
    fn new(servers: Vec<Server>, url: String) -> Self {
        let variables = vec![("TAIRLOCK_URL", url), ("TAIRLOCK_TTL", "130s".into())];
        Self { servers, variables, _certificates: None }
    }

    /// Sets a variable of the clients that start afterwards.
    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.variables.push((name, value.to_string()));
        self
    }

    pub(crate) fn single(hosts: &Hosts) -> Result<Self> {
        let server = Server::redis(hosts, Host::SERVER)?;
        let url = server.url();
        Ok(Self::new(vec![server], url))
    }

    /// One server, which its clients know by a host name, and reach by TLS.
    pub(crate) fn tls(hosts: &Hosts) -> Result<Self> {
        let certificates = Certificates::for_names(&[Host::NAME])?;
        let mut settings = format!("tls-port {TLS_PORT}\ntls-auth-clients no\n");
        for (name, file) in certificates.settings() {
            writeln!(settings, "{name} {}", file.display())?;
        }
        let server = Server::start(hosts, Binary::Redis7, (Host::SERVER, PORT), &settings)?;
        let [(_, authority), ..] = certificates.settings();
        let plain = Self::new(vec![server], format!("rediss://{}:{TLS_PORT}", Host::NAME));
        let deployment = plain.with("TAIRLOCK_CA", authority.display());
        Ok(Self { _certificates: Some(certificates), ..deployment })
    }

    /// One server behind HAProxy, which has a machine of its own.
    pub(crate) fn haproxy(hosts: &Hosts) -> Result<Self> {
        let (server, proxy) = (Server::redis(hosts, Host::SERVER)?, Host::SERVERS[1]);
        let (file, socket) = (hosts.folder().join("haproxy.cfg"), hosts.folder().join("admin"));
        let settings = format!(
            "global\n maxconn 400\n nbthread 1\n stats socket {}\n\
             listen locks\n bind :{PORT}\n mode tcp\n server only {}\n\
             timeout connect 5s\n timeout client 1h\n timeout server 1h\n",
            socket.display(),
            server.address()
        );
        fs::write(&file, settings)?;
        hosts.start(hosts.command(proxy, Binary::Haproxy.find()?).args(["-db", "-f"]).arg(file))?;
        poll("HAProxy listens", HANG_TIMEOUT, || Ok(socket.exists()))?;
        Ok(Self::new(vec![server], format!("redis://{}:{PORT}", proxy.ip())))
    }

    pub(crate) fn quorum(hosts: &Hosts) -> Result<Self> {
        let servers = Host::SERVERS.map(|host| Server::redis(hosts, host));
        let servers = servers.into_iter().collect::<Result<Vec<_>>>()?;
        let urls = servers.iter().map(Server::url).collect::<Vec<_>>().join(" ");
        Ok(Self::new(servers, urls).with("TAIRLOCK_QUORUM", 1))
    }

    /// A primary behind one address, whose `replicas` confirm.
    pub(crate) fn endpoint(hosts: &Hosts, binary: Binary, replicas: usize) -> Result<Self> {
        let mut servers = vec![Server::start(hosts, binary, (Host::SERVER, PORT), "")?];
        for &host in &Host::SERVERS[1..=replicas] {
            let settings = format!("replicaof {} {PORT}", Host::SERVER.ip());
            servers.push(Server::start(hosts, binary, (host, PORT), &settings)?);
        }
        servers[0].await_replicas(replicas)?;
        let url = servers[0].url();
        Ok(Self::new(servers, url))
    }

    /// A primary and two replicas, each with a sentinel on its machine.
    pub(crate) fn sentinels(hosts: &Hosts) -> Result<Self> {
        let Self { servers, .. } = Self::endpoint(hosts, Binary::Redis7, 2)?;
        let settings = format!(
            "sentinel monitor main {} {PORT} 2\nsentinel down-after-milliseconds main 5000\n\
             sentinel failover-timeout main 10000",
            Host::SERVER.ip()
        );
        let start = |host| Server::start(hosts, Binary::Redis7, (host, SENTINEL_PORT), &settings);
        let sentinels = Host::SERVERS.map(start).into_iter().collect::<Result<Vec<_>>>()?;
        for sentinel in &sentinels {
            sentinel.await_reply("INFO sentinel", "slaves=2,sentinels=3")?;
        }
        let addresses = sentinels.iter().map(Server::address).collect::<Vec<_>>().join(",");
        let url = format!("redis-sentinel://{addresses}#main");
        Ok(Self::new(servers, url))
    }

    /// Three primaries, each with its replica on the next machine.
    pub(crate) fn cluster(hosts: &Hosts) -> Result<Self> {
        let mut servers = Vec::new();
        for (port, host) in [PORT, PORT + 1].iter().flat_map(|it| Host::SERVERS.map(|h| (*it, h))) {
            let settings = "cluster-enabled yes\ncluster-node-timeout 5000";
            let node = Server::start(hosts, Binary::Redis7, (host, port), settings)?;
            node.query::<()>(&format!("CLUSTER SET-CONFIG-EPOCH {}", servers.len() + 1))?;
            node.query::<()>(&format!("CLUSTER MEET {} {PORT}", Host::SERVER.ip()))?;
            servers.push(node);
        }
        for (at, slots) in ["0 5460", "5461 10922", "10923 16383"].into_iter().enumerate() {
            let (primary, replica) = (&servers[at], &servers[3 + (at + 1) % 3]);
            primary.query::<()>(&format!("CLUSTER ADDSLOTSRANGE {slots}"))?;
            let id: String = primary.query("CLUSTER MYID")?;
            replica.await_reply("CLUSTER NODES", &id)?;
            replica.query::<()>(&format!("CLUSTER REPLICATE {id}"))?;
        }
        for node in &servers {
            node.await_reply("CLUSTER INFO", "cluster_state:ok")?;
            poll("every node knows the replicas", HANG_TIMEOUT, || {
                Ok(node.query::<String>("CLUSTER NODES")?.matches("slave").count() == 3)
            })?;
        }
        servers[..3].iter().try_for_each(|primary| primary.await_replicas(1))?;
        let seeds = servers[..3].iter().map(Server::address).collect::<Vec<_>>().join(",");
        Ok(Self::new(servers, format!("redis-cluster://{seeds}")))
    }

    /// Waits until no server has a lock. The tests name their locks `lock:…`.
    pub(crate) fn await_no_lock(&self) -> Result<()> {
        let mut left = Vec::new();
        let freed = poll("all locks are free", RELEASED_WITHIN, || {
            let keys = self.servers.iter().map(|it| it.query::<Vec<String>>("KEYS lock:*"));
            left = keys.collect::<Result<Vec<_>>>()?.concat();
            // The record of the last fence outlives its lock on purpose.
            left.retain(|key| !key.contains("fence"));
            Ok(left.is_empty())
        });
        freed.with_context(|| format!("{} keys have no holder: {left:?}", left.len()))
    }
}
