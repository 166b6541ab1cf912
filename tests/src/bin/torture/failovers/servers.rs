//! [`Servers`]: a primary, two replicas and three sentinels with the recommended settings, and their faults.

use std::time::Duration;

use redis::{Connection, RedisResult, cmd};
use tairlock_tests::{
    deployment::{Error, Sentinels, TcpLink, await_acks},
    real_time::wait_until,
    server::{Builder, Server},
    test_server::Endpoint,
};

use super::pause;

#[derive(Clone, Copy)]
pub(super) enum Fault {
    Planned,
    Crash,
    /// The primary and a sentinel fall silent together, as when their machine loses power.
    SilentMachine,
    /// The primary and one replica are cut off from the other one and from the sentinels.
    Partition {
        reaches_sentinels: bool,
    },
    KilledReplica,
    SilentReplica,
}

pub(super) const FAULTS: [(&str, Fault); 7] = [
    ("planned failover", Fault::Planned),
    ("crash", Fault::Crash),
    ("silent machine", Fault::SilentMachine),
    ("partition, clients with the old primary", Fault::Partition { reaches_sentinels: false }),
    ("partition, clients on both sides", Fault::Partition { reaches_sentinels: true }),
    ("killed replica", Fault::KilledReplica),
    ("silent replica", Fault::SilentReplica),
];

/// The time for which a partition goes on after the sentinels have replaced the primary.
const SPLIT: Duration = Duration::from_secs(3);

/// The user of everybody on the old primary's side. A partition locks out the default user, which all others are.
const NEAR: &str = "near";

pub(super) struct Servers {
    /// The clients' ways to the sentinels.
    links: Vec<TcpLink>,
    deployment: Sentinels,
}

impl Servers {
    pub(super) fn start(kind: fn() -> Builder) -> Result<Self, Error> {
        let deployment = Sentinels::start(kind, 2)?;
        for sentinel in deployment.sentinels() {
            let times = "SENTINEL SET main down-after-milliseconds 3000 failover-timeout 10000";
            send(&mut sentinel.cli(), times)?;
        }
        for server in deployment.servers() {
            let mut server = server.cli();
            send(&mut server, &format!("ACL SETUSER {NEAR} on >{NEAR} ~* &* +@all"))?;
            send(&mut server, "CONFIG SET repl-diskless-sync-delay 0")?;
            send(&mut server, "CONFIG SET repl-ping-replica-period 1")?;
            send(&mut server, "CONFIG SET repl-timeout 5")?;
        }
        // On a busy machine, the sentinels may have replaced the first primary by now.
        deployment.demote_replaced()?;
        let links = deployment.sentinels().iter().map(|sentinel| TcpLink::to(sentinel.addr()));
        let servers = Self { links: links.collect::<Result<_, _>>()?, deployment };
        let (primary, replica) = servers.roles()?;
        let mut follower = servers.deployment.servers()[replica].cli();
        send(&mut follower, &format!("CONFIG SET masteruser {NEAR}"))?;
        send(&mut follower, &format!("CONFIG SET masterauth {NEAR}"))?;
        send(&mut follower, "CLIENT KILL TYPE master")?;
        let mut primary = servers.deployment.servers()[primary].cli();
        send(&mut primary, "PUBLISH in-sync now")?;
        await_acks(&mut primary, 2)?;
        Ok(servers)
    }

    pub(super) fn endpoint(&self) -> Endpoint {
        let urls = self.links.iter().map(|link| format!("redis://{}", link.addr()));
        Endpoint::Sentinel(format!("redis://{NEAR}:{NEAR}@main"), urls.collect())
    }

    /// Returns the numbers of the primary, and of the replica that shares its side of a partition.
    fn roles(&self) -> Result<(usize, usize), Error> {
        let primary = self.deployment.settled_primary()?;
        Ok((primary, (primary + 1) % 3))
    }

    /// Returns when the fault is over, or when the sentinels name another primary. A server that has failed stays away.
    pub(super) fn inject(&mut self, fault: Fault) -> Result<(), Error> {
        let (primary, replica) = self.roles()?;
        match fault {
            Fault::Planned => _ = self.deployment.failover()?,
            Fault::Crash => _ = self.deployment.kill_primary()?,
            Fault::SilentMachine => {
                self.deployment.servers()[primary].pause();
                self.deployment.sentinels()[2].pause();
                self.await_other_than(primary);
            }
            Fault::Partition { reaches_sentinels } => {
                let side = [primary, replica].map(|at| near(&self.deployment.servers()[at]));
                let mut side = side.into_iter().collect::<Result<Vec<_>, _>>()?;
                let mut admit = |commands: &str| {
                    side.iter_mut().try_for_each(|server| {
                        send(server, &format!("ACL SETUSER default {commands}"))?;
                        send(server, "CLIENT KILL USER default")
                    })
                };
                self.links.iter().filter(|_| !reaches_sentinels).for_each(TcpLink::stall);
                admit("-@all")?;
                self.await_other_than(primary);
                pause(SPLIT);
                admit("+@all")?;
                self.links.iter().for_each(TcpLink::mend);
            }
            Fault::KilledReplica => self.deployment.servers_mut()[replica].kill(),
            Fault::SilentReplica => self.deployment.servers()[replica].pause(),
        }
        Ok(())
    }

    fn await_other_than(&self, old: usize) {
        let mut sentinel = self.deployment.sentinels()[0].cli();
        wait_until("another primary", || {
            let named =
                cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg("main").query(&mut sentinel);
            named
                .is_ok_and(|(_, port): (String, u16)| port != self.deployment.servers()[old].port())
        });
    }
}

/// Returns a connection that outlasts a partition.
fn near(server: &Server) -> RedisResult<Connection> {
    let mut connection = server.cli();
    send(&mut connection, &format!("AUTH {NEAR} {NEAR}"))?;
    Ok(connection)
}

fn send(connection: &mut Connection, line: &str) -> RedisResult<()> {
    let mut command = redis::Cmd::new();
    line.split(' ').for_each(|word| _ = command.arg(word));
    command.exec(connection)
}
