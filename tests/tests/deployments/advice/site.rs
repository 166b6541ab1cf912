//! [`Site`]: a deployment with a value and a finished run, and the faults that a row gives it.

use std::{fs, time::Duration};

use tairlock::{Confirm, ReleaseOutcome, doctor::Report};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Replicated, Sentinels},
    driver::{
        BlockingDriver, Config, Driver as _, LockOptions, OnceOptions, TestClient, ValueOptions,
    },
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{cluster_of, degrading::skip_pause, send, take};

pub(super) fn durable() -> Builder {
    Server::redis7().config(["appendonly", "yes"])
}

/// Returns a server whose user `app` may do everything, but for `limits`.
pub(super) fn with_user(limits: &str) -> Builder {
    durable().user(&format!("app on >secret ~* &* +@all {limits}"))
}

enum Servers {
    Single(Box<Server>),
    Endpoint(Box<Replicated>),
    Sentinels(Box<Sentinels>),
    /// The third primary has the hash tag `{a}`, and the last node is its replica.
    Cluster(Cluster),
}

pub(super) struct Site {
    servers: Servers,
    config: Config,
    idle_clients: Vec<redis::Connection>,
}

impl Site {
    fn new(at: Endpoint, servers: Servers) -> Self {
        let site = Self { servers, config: Config::patient(at), idle_clients: Vec::new() };
        site.store_data();
        site
    }

    pub(super) fn single(server: Builder) -> Self {
        let server = server.start().expect("a server");
        Self::new(Endpoint::Url(server.url()), Servers::Single(server.into()))
    }

    /// Its first rewrite takes a while, as with much data.
    pub(super) fn without_aof() -> Self {
        Self::single(Server::redis7()).with("rdb-key-save-delay 200000")
    }

    pub(super) fn endpoint() -> Self {
        let servers = Replicated::start(durable, 1).expect("a replica");
        Self::new(Endpoint::Url(servers.primary().url()), Servers::Endpoint(servers.into()))
    }

    pub(super) fn sentinels(server: impl Fn() -> Builder, replicas: usize) -> Self {
        let deployment = Sentinels::start(server, replicas).expect("sentinels");
        for sentinel in deployment.sentinels() {
            send::<()>(sentinel, "SENTINEL SET main down-after-milliseconds 4000");
            send::<()>(sentinel, "SENTINEL DEBUG info-period 500");
        }
        let primary = &deployment.servers()[0];
        let name = primary.url().replace(&primary.addr().to_string(), "main");
        Self::new(
            Endpoint::Sentinel(name, deployment.urls()),
            Servers::Sentinels(deployment.into()),
        )
    }

    pub(super) fn cluster() -> Self {
        let cluster = cluster_of(durable);
        Self::new(Endpoint::Cluster(cluster.urls()), Servers::Cluster(cluster))
    }

    /// Gives every server a setting.
    pub(super) fn with(self, setting: &str) -> Self {
        for server in self.servers() {
            config_set(server, setting);
            append(server, setting);
        }
        self
    }

    pub(super) fn with_replica(mut self, setting: &str) -> Self {
        config_set(self.replica(), setting);
        append(self.replica(), setting);
        self
    }

    pub(super) fn with_sentinels(mut self, setting: &str) -> Self {
        for sentinel in self.watchers() {
            send::<()>(sentinel, &format!("SENTINEL SET main {setting}"));
        }
        self
    }

    pub(super) fn with_replaced_sentinel(mut self) -> Self {
        let Servers::Sentinels(deployment) = &mut self.servers else { panic!("no sentinels") };
        deployment.replace_sentinel(2).expect("a new sentinel");
        self.config.endpoint = Some(Endpoint::Sentinel("main".to_owned(), deployment.urls()));
        self.with_sentinels("down-after-milliseconds 4000")
    }

    pub(super) fn with_idle_clients(mut self, count: usize) -> Self {
        self.idle_clients = (0..count).map(|_| self.servers()[0].cli()).collect();
        self
    }

    pub(super) fn saved(self) -> Self {
        send::<()>(self.servers()[0], "SAVE");
        self
    }

    /// Adds a cache, with which the server uses this share of `maxmemory`.
    pub(super) fn filled(self, percent: u64) -> Self {
        let server = self.servers()[0];
        send::<()>(server, "SETRANGE cache 30000000 x");
        let used: u64 = send::<redis::InfoDict>(server, "INFO").get("used_memory").expect("a size");
        self.with(&format!("maxmemory {}", used * 100 / percent))
    }

    /// Lets a replica announce a host name, where all others use IP addresses.
    pub(super) fn misspelt(self) -> Self {
        self.with_replica("replica-announce-ip localhost").reconnected()
    }

    /// Makes a replica connect to its primary again.
    pub(super) fn reconnected(mut self) -> Self {
        send::<()>(self.replica(), "CLIENT KILL TYPE master");
        self
    }

    pub(super) fn with_dead_replica(mut self) -> Self {
        self.replica().kill();
        self
    }

    pub(super) fn with_sentinel_rules(mut self, rules: &str) -> Self {
        for sentinel in self.watchers() {
            send::<()>(sentinel, &format!("ACL SETUSER default {rules}"));
            send::<()>(sentinel, "SENTINEL FLUSHCONFIG");
        }
        self
    }

    /// Lets a replica run without the lines of `setting`, from before the data is written.
    pub(super) fn replica_lacking(mut self, setting: &str) -> Self {
        self.servers()[0].flush();
        let replica = self.replica();
        replica.stop();
        edit(replica, setting, |_| String::new());
        erase(replica);
        replica.restart().expect("a restart");
        self.await_copies();
        self.store_data();
        self
    }

    /// Lets the client use the user `app`.
    pub(super) fn logged_in(mut self) -> Self {
        if let Some(Endpoint::Url(url) | Endpoint::Sentinel(url, _)) = &mut self.config.endpoint {
            *url = url.replace("//", "//app:secret@");
        }
        self
    }

    pub(super) const fn confirming(mut self, confirm: Confirm) -> Self {
        self.config.confirm = Some(confirm);
        self
    }

    pub(super) fn degrading(self) -> Self {
        self.confirming(Confirm::degrading_after(1, Duration::from_secs(1)))
    }

    pub(super) fn servers(&self) -> Vec<&Server> {
        match &self.servers {
            Servers::Single(server) => vec![server],
            Servers::Endpoint(servers) => vec![servers.primary(), servers.replica(0)],
            Servers::Sentinels(deployment) => deployment.servers().iter().collect(),
            Servers::Cluster(cluster) => cluster.nodes().iter().collect(),
        }
    }

    /// Returns a replica that has the data.
    pub(super) fn replica(&mut self) -> &mut Server {
        match &mut self.servers {
            Servers::Single(_) => panic!("no replica"),
            Servers::Endpoint(servers) => servers.replica_mut(0),
            Servers::Sentinels(deployment) => &mut deployment.servers_mut()[1],
            Servers::Cluster(cluster) => &mut cluster.nodes_mut()[5],
        }
    }

    pub(super) fn watchers(&mut self) -> &mut [Server] {
        let Servers::Sentinels(deployment) = &mut self.servers else { panic!("no sentinels") };
        deployment.sentinels_mut()
    }

    fn client(&self) -> Box<dyn TestClient> {
        BlockingDriver.connect(&self.config).expect("a client")
    }

    pub(super) fn report(&self) -> Report {
        self.client().doctor().expect("a report")
    }

    fn remedy(&self, words: &str) -> Option<String> {
        let mut findings = self.report().findings.into_iter();
        findings
            .find(|it| it.reason.contains(words) || it.remedy.contains(words))
            .map(|it| it.remedy)
    }

    /// Returns the remedy of the finding with these words. Sentinels and nodes learn of a fault late.
    pub(super) fn await_remedy(&self, words: &str) -> String {
        let mut found = None;
        wait_until(words, || {
            found = self.remedy(words);
            found.is_some()
        });
        found.expect("a remedy")
    }

    /// Waits until all replicas have the data.
    pub(super) fn await_copies(&self) {
        let servers = self.servers();
        let (primary, replicas) = match &self.servers {
            Servers::Cluster(cluster) => (cluster.owner(b"a").expect("an owner"), 1),
            Servers::Sentinels(it) => (it.settled_primary().expect("a primary"), servers.len() - 1),
            _ => (0, servers.len() - 1),
        };
        let mut link = servers[primary].cli();
        redis::cmd("PUBLISH").arg("in-sync").arg("").exec(&mut link).expect("PUBLISH");
        tairlock_tests::deployment::await_acks(&mut link, replicas).expect("copies");
    }

    fn store_data(&self) {
        let client = self.client();
        client.value(&ValueOptions::new("{a}:stock")).create(b"5").expect("a value");
        client.once(&OnceOptions::new("{a}:job"), &mut |_| Ok(b"first".to_vec())).expect("a run");
    }

    fn assert_works(&self) {
        let client = self.client();
        let stock = client.value(&ValueOptions::new("{a}:stock")).read().expect("a read");
        assert_eq!(stock.map(|it| it.value), Some(b"5".to_vec()), "the value is lost");
        let result = client.once(&OnceOptions::new("{a}:job"), &mut |_| Ok(b"again".to_vec()));
        assert_eq!(result.expect("a replay"), Some(b"first".to_vec()), "the job ran again");
        let lock = LockOptions { wait: HANG_TIMEOUT, ..LockOptions::new("{a}:lock") };
        assert_eq!(take(&*client, &lock).release().expect("a release"), ReleaseOutcome::Released);
    }

    /// Kills the primary, and checks the data and a call on its successor. Then checks that the
    /// finding with these words is gone, with the old primary back as a replica.
    pub(super) fn crash_and_check(mut self, finding: &str) {
        self.await_copies();
        let old = match &mut self.servers {
            Servers::Single(server) => {
                server.kill();
                server.restart().expect("a restart");
                self.idle_clients.fill_with(|| server.cli());
                0
            }
            Servers::Endpoint(servers) => {
                servers.primary_mut().kill();
                servers.promote(0).expect("a promotion");
                self.config.endpoint = Some(Endpoint::Url(servers.replica(0).url()));
                // The promoted server is younger than the grace period.
                let client = BlockingDriver.connect(&self.config).expect("a client");
                skip_pause(&*client, servers.replica(0));
                0
            }
            Servers::Sentinels(deployment) => {
                let old = deployment.primary().expect("a primary");
                deployment.kill_primary().expect("a failover");
                old
            }
            Servers::Cluster(cluster) => {
                cluster.await_whole().expect("a cluster");
                cluster.kill_owner(b"a").expect("a failover").0
            }
        };
        self.assert_works();
        self.rejoin(old);
        wait_until("the finding is gone", || self.remedy(finding).is_none());
    }

    fn rejoin(&mut self, old: usize) {
        match &mut self.servers {
            Servers::Single(_) => {}
            Servers::Endpoint(servers) => {
                append(
                    servers.primary(),
                    &format!("replicaof 127.0.0.1 {}", servers.replica(0).port()),
                );
                servers.primary_mut().restart().expect("a restart");
                wait_until("the old primary follows", || {
                    send::<String>(servers.replica(0), "INFO replication").contains("state=online")
                });
            }
            Servers::Sentinels(deployment) => {
                deployment.restart(old).expect("a restart");
                deployment.demote_replaced().expect("a replica");
                self.await_copies();
            }
            Servers::Cluster(cluster) => {
                cluster.nodes_mut()[old].restart().expect("a restart");
                cluster.await_whole().expect("a cluster");
            }
        }
    }
}

pub(super) fn config_set(server: &Server, setting: &str) {
    let pair = setting.split_once(' ').expect("a value");
    redis::cmd("CONFIG").arg("SET").arg(pair).exec(&mut server.cli()).expect(setting);
}

fn file_of(server: &Server) -> String {
    fs::read_to_string(server.config_file()).expect("its file")
}

pub(super) fn lines_of(server: &Server, setting: &str) -> String {
    file_of(server).lines().filter(|it| it.starts_with(setting)).collect::<Vec<_>>().join("\n")
}

pub(super) fn append(server: &Server, line: &str) {
    fs::write(server.config_file(), format!("{}\n{line}\n", file_of(server))).expect("its file");
}

/// Changes each line of `setting` in the configuration file.
pub(super) fn edit(server: &Server, setting: &str, change: impl Fn(&str) -> String) {
    let edited =
        |line: &str| if line.starts_with(setting) { change(line) } else { line.to_owned() };
    let lines: Vec<_> = file_of(server).lines().map(edited).collect();
    fs::write(server.config_file(), lines.join("\n")).expect("its file");
}

/// Deletes the snapshot and the append-only files of a stopped replica.
pub(super) fn erase(server: &Server) {
    let beside = |name| server.config_file().with_file_name(name);
    fs::remove_file(beside("dump.rdb")).expect("its snapshot");
    fs::remove_dir_all(beside("appendonlydir")).expect("its append-only files");
}
