//! A primary, its replicas, and three sentinels that watch them.

use std::collections::HashMap;

use redis::{Value, cmd, from_redis_value, pipe};

use super::{
    Error, start_all,
    wait_until::{field, wait_until},
};
use crate::{
    documented::production_file,
    server::{Builder, Server},
};

/// The name that the sentinels know the primary by.
pub(super) const NAME: &str = "main";

/// A replicated server under three sentinels, two of which agree on a failover.
#[derive(Debug)]
pub struct Sentinels {
    // Dropped first, so that they start no failover while the servers end.
    sentinels: Vec<Server>,
    servers: Vec<Server>,
    /// The host by which all of them know each other.
    host: &'static str,
    /// The settings with which the sentinels began.
    sentinel: Builder,
}

impl Sentinels {
    /// Starts a primary with `replicas` replicas, all built by `with`, and three sentinels of the same
    /// kind, and returns when they know each other.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn start(with: impl Fn() -> Builder, replicas: usize) -> Result<Self, Error> {
        Self::form(with, replicas, "127.0.0.1", ["500", "3000"])
    }

    /// As [`start`](Self::start), with host names and the recommended timeouts.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn in_production(with: impl Fn() -> Builder, replicas: usize) -> Result<Self, Error> {
        let with = || with().config(["replica-announce-ip", "localhost"]);
        Self::form(with, replicas, "localhost", ["3000", "10000"])
    }

    /// As [`start`](Self::start), with the two replicas and the settings of the tutorial's page.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    ///
    /// # Panics
    ///
    /// If the page lacks one of its two files, or a timeout.
    pub fn of_the_tutorial(with: impl Fn() -> Builder) -> Result<Self, Error> {
        let configure = |server: Builder, line: &str| match line.strip_prefix("requirepass ") {
            Some(password) => server.password(password),
            None => server.config(line.split(' ')),
        };
        let timeouts = ["down-after-milliseconds", "failover-timeout"].map(|name| {
            let line = production_file("sentinel.conf").find(|line| line.contains(name));
            line.and_then(|line| line.rsplit(' ').next()).expect(name)
        });
        Self::form(
            || production_file("server.conf").fold(with(), configure),
            2,
            "127.0.0.1",
            timeouts,
        )
    }

    fn form(
        with: impl Fn() -> Builder,
        replicas: usize,
        host: &'static str,
        [down_after, failover_timeout]: [&str; 2],
    ) -> Result<Self, Error> {
        let with = || {
            let server = with();
            match server.password.clone() {
                Some(password) => server.config(["masterauth", &password]),
                None => server,
            }
        };
        let primary = with().start()?;
        let port = primary.port().to_string();
        let follow = |_| with().config(["replicaof", host, &port]);
        let replicas = start_all((0..replicas).map(follow).collect())?;
        let mut sentinel = with().sentinel();
        if host != "127.0.0.1" {
            sentinel = sentinel.config(["sentinel", "resolve-hostnames", "yes"]).config([
                "sentinel",
                "announce-hostnames",
                "yes",
            ]);
        }
        sentinel = sentinel
            .config(["sentinel", "monitor", NAME, host, &port, "2"])
            .config(["sentinel", "down-after-milliseconds", NAME, down_after])
            .config(["sentinel", "failover-timeout", NAME, failover_timeout]);
        // One password for all, so that they can talk to each other.
        if let Some(password) = sentinel.password.clone() {
            sentinel = sentinel.config(["sentinel", "auth-pass", NAME, &password]).config([
                "sentinel",
                "sentinel-pass",
                &password,
            ]);
        }
        let sentinels = start_all(vec![sentinel.clone(); 3])?;
        let servers = std::iter::once(primary).chain(replicas).collect();
        let deployment = Self { sentinels, servers, host, sentinel };
        deployment.await_settled()?;
        Ok(deployment)
    }

    /// Replaces sentinel number `at` by one with a new ID and address, and returns when the others
    /// take the former one for dead. They go on counting it.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    pub fn replace_sentinel(&mut self, at: usize) -> Result<(), Error> {
        self.sentinels[at].kill();
        self.sentinels[at] = self.sentinel.clone().start()?;
        let mut expected: Vec<_> = self.sentinels.iter().map(|it| it.port().to_string()).collect();
        expected.sort();
        self.sentinels.iter().try_for_each(|sentinel| {
            let mut link = sentinel.cli();
            wait_until(self.all(), "the sentinels know which of them are alive", || {
                let others: Vec<HashMap<String, String>> =
                    cmd("SENTINEL").arg("SENTINELS").arg(NAME).query(&mut link).map_err(text)?;
                let alive = others.iter().filter(|it| !it["flags"].contains("s_down"));
                let mut ports: Vec<_> = alive.map(|it| it["port"].clone()).collect();
                ports.push(sentinel.port().to_string());
                ports.sort();
                (ports == expected).then_some(()).ok_or_else(|| format!("{others:?}"))
            })
        })
    }

    /// Starts a sentinel that names `primary` at epoch 0, and knows of no other sentinel.
    ///
    /// # Errors
    ///
    /// [`Error`], if it does not start.
    pub fn lone(with: Builder, primary: &Server) -> Result<Server, Error> {
        let port = primary.port().to_string();
        Ok(with
            .sentinel()
            .config(["sentinel", "monitor", NAME, "127.0.0.1", &port, "2"])
            .start()?)
    }

    /// The name of what is watched.
    #[must_use]
    pub fn name(&self) -> &'static str {
        NAME
    }

    /// The URLs of the sentinels.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        self.sentinels.iter().map(Server::url).collect()
    }

    /// The sentinels, to look at.
    #[must_use]
    pub fn sentinels(&self) -> &[Server] {
        &self.sentinels
    }

    /// The sentinels, to stop, kill or restart.
    pub fn sentinels_mut(&mut self) -> &mut [Server] {
        &mut self.sentinels
    }

    /// The servers that are watched.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        &self.servers
    }

    /// The servers that are watched, to stop, kill or restart.
    pub fn servers_mut(&mut self) -> &mut [Server] {
        &mut self.servers
    }

    /// Returns the primary that all sentinels name, as its index in [`servers`](Self::servers).
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`], if they do not agree in 120 s.
    pub fn primary(&self) -> Result<usize, Error> {
        wait_until(self.all(), "sentinels agree on a primary", || {
            let reply =
                self.sentinels.iter().map(reported_primary).collect::<Result<Vec<_>, _>>()?;
            let at =
                self.servers.iter().position(|one| reply.iter().all(|&port| one.port() == port));
            at.ok_or_else(|| format!("ports {reply:?}"))
        })
    }

    /// As [`primary`](Self::primary), once no sentinel is at work on a failover.
    ///
    /// The sentinels also fail over by themselves, when a primary was frozen or had no core. They name the old one for a second
    /// after they have begun.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`], if that takes more than 120 s.
    pub fn settled_primary(&self) -> Result<usize, Error> {
        wait_until(self.all(), "no failover is in progress", || {
            let primary = self.primary().map_err(|error| error.to_string())?;
            for sentinel in &self.sentinels {
                let state = primary_state(sentinel)?;
                if !names_unchallenged(&state, &self.servers[primary]) {
                    return Err(format!("{state:?}"));
                }
            }
            Ok(primary)
        })
    }

    /// Lets the sentinels replace the primary, which stays up and becomes a replica. Returns when all
    /// of them name the new one, and it takes writes.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn failover(&self) -> Result<usize, Error> {
        let mut sentinel = self.sentinels[0].cli();
        // The request is refused while a replica is not known to be good, or another failover is in progress. If the old primary
        // were read before that wait, the result of the other failover would be taken for the result of this one.
        let mut request = pipe();
        request.cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(NAME);
        request.cmd("SENTINEL").arg("FAILOVER").arg(NAME).ignore();
        let mut replaced = None;
        wait_until(self.all(), "the sentinels complete a failover", || {
            if let Some(old) = replaced {
                // The sentinel aborts if its replica stalls for longer than `failover-timeout`.
                if !names_unchallenged(&primary_state(&self.sentinels[0])?, &self.servers[old]) {
                    return self.other_than(old);
                }
                replaced = None;
            }
            let ((_, port),): ((String, u16),) = request.query(&mut sentinel).map_err(text)?;
            let old = self.servers.iter().position(|server| server.port() == port);
            replaced = Some(old.expect("the sentinels know no other servers"));
            Err("a failover has begun".into())
        })
    }

    /// Makes a primary that was replaced follow the one that the sentinels name now, as they would some ten seconds later.
    ///
    /// # Errors
    ///
    /// [`Error`], if the sentinels do not settle in 120 s, or a server refuses.
    pub fn demote_replaced(&self) -> Result<(), Error> {
        let primary = self.servers[self.settled_primary()?].port();
        for server in self.servers.iter().filter(|server| server.port() != primary) {
            cmd("REPLICAOF").arg(self.host).arg(primary).exec(&mut server.cli())?;
        }
        Ok(())
    }

    /// Kills the primary, and returns when the sentinels have another one: its number, and that it
    /// takes writes.
    ///
    /// # Errors
    ///
    /// [`Error`], if that takes more than 120 s.
    pub fn kill_primary(&mut self) -> Result<usize, Error> {
        let old = self.primary()?;
        self.servers[old].kill();
        wait_until(self.all(), "another primary that takes writes", || self.other_than(old))
    }

    /// Starts a killed server again; the sentinels make it a replica.
    ///
    /// # Errors
    ///
    /// [`Error`], if it does not start.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    pub fn restart(&mut self, at: usize) -> Result<(), Error> {
        Ok(self.servers[at].restart()?)
    }

    fn all(&self) -> impl Iterator<Item = &Server> + Clone {
        self.sentinels.iter().chain(&self.servers)
    }

    /// Returns the primary, if it takes writes and is not `old`.
    fn other_than(&self, old: usize) -> Result<usize, String> {
        let now = self.primary().map_err(|error| error.to_string())?;
        if now == old {
            return Err(format!("still the old one, number {old}"));
        }
        let role = role(&self.servers[now])?;
        (role == "master").then_some(now).ok_or(role)
    }

    fn await_settled(&self) -> Result<(), Error> {
        let replicas = self.servers.len() - 1;
        wait_until(self.all(), "the sentinels know each other and every replica is in sync", || {
            for sentinel in &self.sentinels {
                let reply = primary_state(sentinel)?;
                let number = |name: &str| reply.get(name).and_then(|n| n.parse::<usize>().ok());
                let known = (number("num-slaves"), number("num-other-sentinels"));
                if known != (Some(replicas), Some(2)) {
                    return Err(format!("{known:?} replicas and sentinels"));
                }
            }
            for server in &self.servers[1..] {
                let reply: String =
                    cmd("INFO").arg("replication").query(&mut server.cli()).map_err(text)?;
                if field(&reply, "master_link_status") != "up" {
                    return Err(reply);
                }
            }
            Ok(())
        })
    }
}

fn primary_state(sentinel: &Server) -> Result<HashMap<String, String>, String> {
    cmd("SENTINEL").arg("MASTER").arg(NAME).query(&mut sentinel.cli()).map_err(text)
}

/// Returns whether a sentinel in this state names `primary`, and is at work on no failover.
fn names_unchallenged(state: &HashMap<String, String>, primary: &Server) -> bool {
    !state["flags"].contains("failover_in_progress") && state["port"] == primary.port().to_string()
}

fn reported_primary(sentinel: &Server) -> Result<u16, String> {
    let mut query = cmd("SENTINEL");
    query.arg("GET-MASTER-ADDR-BY-NAME").arg(NAME);
    let (_, port): (String, u16) = query.query(&mut sentinel.cli()).map_err(text)?;
    Ok(port)
}

fn role(server: &Server) -> Result<String, String> {
    let role: Vec<Value> = cmd("ROLE").query(&mut server.cli()).map_err(text)?;
    let first = role.into_iter().next().unwrap_or(Value::Nil);
    from_redis_value(first).map_err(|error| error.to_string())
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn text(error: redis::RedisError) -> String {
    error.to_string()
}
