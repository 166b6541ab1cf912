//! A primary and its replicas, each on a link of its own.

use redis::{Connection, cmd};

use super::{
    Error, TcpLink, start_all,
    wait_until::{field, wait_until},
};
use crate::server::{Builder, Server};

/// A primary with replicas that follow it, each through a [`TcpLink`].
#[derive(Debug)]
pub struct Replicated {
    // Dropped before the links, so that a replica that is about to end does not look for its primary.
    replicas: Vec<Server>,
    links: Vec<TcpLink>,
    primary: Server,
}

impl Replicated {
    /// Starts a primary and `replicas` replicas, each built by `with`, and returns when they are in sync.
    ///
    /// # Errors
    ///
    /// [`Error`], if one does not start or follow in 120 s.
    pub fn start(with: impl Fn() -> Builder, replicas: usize) -> Result<Self, Error> {
        // What was written before a replica was there is sent with the rest, however short the link was cut.
        let primary = with().config(["repl-backlog-size", "16mb"]).start()?;
        let links = (0..replicas).map(|_| TcpLink::to(primary.addr()));
        let links = links.collect::<Result<Vec<_>, _>>()?;
        let follow = |link: &TcpLink| {
            let port = link.addr().port().to_string();
            with().config(["replicaof", "127.0.0.1", &port]).config(["repl-timeout", "60"])
        };
        let replicas = start_all(links.iter().map(follow).collect())?;
        let deployment = Self { replicas, links, primary };
        deployment.await_sync()?;
        Ok(deployment)
    }

    /// The primary that it was started with.
    #[must_use]
    pub fn primary(&self) -> &Server {
        &self.primary
    }

    /// The same, to stop, kill or restart it.
    pub fn primary_mut(&mut self) -> &mut Server {
        &mut self.primary
    }

    /// Replica number `at`, from 0.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    #[must_use]
    pub fn replica(&self, at: usize) -> &Server {
        &self.replicas[at]
    }

    /// The same, to stop, kill or restart it.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    pub fn replica_mut(&mut self, at: usize) -> &mut Server {
        &mut self.replicas[at]
    }

    /// All replicas.
    #[must_use]
    pub fn replicas(&self) -> &[Server] {
        &self.replicas
    }

    /// The link of replica number `at`, to cut, stall and mend.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    #[must_use]
    pub fn link(&self, at: usize) -> &TcpLink {
        &self.links[at]
    }

    /// Waits until every replica has all that the primary has.
    ///
    /// # Errors
    ///
    /// [`Error::NotReady`] after 120 s.
    pub fn await_sync(&self) -> Result<(), Error> {
        let mut primary = self.primary.cli();
        for (at, replica) in self.replicas.iter().enumerate() {
            let mut replica = replica.cli();
            wait_until(
                [&self.primary, &self.replicas[at]],
                &format!("replica {at} in sync"),
                || {
                    let reply = replication(&mut replica)?;
                    let reached = field(&reply, "slave_repl_offset");
                    let link = field(&reply, "master_link_status");
                    let wanted = replication(&mut primary)?;
                    // The primary learns later than the replica that the first copy is complete.
                    if wanted.matches(",state=").count() != wanted.matches(",state=online").count()
                    {
                        return Err(wanted);
                    }
                    let wanted = field(&wanted, "master_repl_offset");
                    let number = |text: &str| text.parse::<i64>().unwrap_or(-1);
                    let synced = link == "up" && number(reached) >= number(wanted);
                    synced
                        .then_some(())
                        .ok_or_else(|| format!("link {link}, {reached} of {wanted}"))
                },
            )?;
        }
        // After a first copy, a replica gets no writes before its next acknowledgement. A message is a write without a key.
        cmd("PUBLISH").arg("in-sync").arg("").exec(&mut primary)?;
        await_acks(&mut primary, self.replicas.len())
    }

    /// Makes replica number `at` a primary, which the old one learns nothing of.
    ///
    /// # Errors
    ///
    /// The error of the replica.
    ///
    /// # Panics
    ///
    /// If there are not so many.
    pub fn promote(&self, at: usize) -> Result<(), Error> {
        Ok(cmd("REPLICAOF").arg("NO").arg("ONE").exec(&mut self.replicas[at].cli())?)
    }
}

fn replication(server: &mut Connection) -> Result<String, String> {
    cmd("INFO").arg("replication").query(server).map_err(|error| error.to_string())
}

/// Waits until this number of replicas has acknowledged the last write on the connection.
///
/// # Errors
///
/// [`Error`], if that takes more than 120 s.
pub fn await_acks(primary: &mut Connection, replicas: usize) -> Result<(), Error> {
    wait_until([], "the replicas acknowledge writes", || {
        let acks = cmd("WAIT").arg(replicas).arg(100).query::<usize>(primary);
        let is_all = acks.as_ref().is_ok_and(|&acks| acks >= replicas);
        is_all.then_some(()).ok_or_else(|| format!("{acks:?}"))
    })
}
