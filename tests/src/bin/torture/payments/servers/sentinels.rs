//! [`UnderSentinels`]: a primary, two replicas and three sentinels, of which one was replaced.

use redis::{Connection, RedisResult, cmd};
use tairlock_tests::{
    deployment::{Sentinels, TcpLink},
    server::Server,
};

use super::{Fault, Outcome, SPLIT, Servers, aged, await_that, fill, pause, reload, send};
use crate::plan::Kind;

/// The user of everybody on the old primary's side. A partition locks out the default user, which all others are.
const NEAR: &str = "near";

pub(crate) struct UnderSentinels {
    /// The clients' ways to the sentinels.
    links: Vec<TcpLink>,
    deployment: Sentinels,
    primary: usize,
    /// The replica that faults hit, and that shares the primary's side of a partition.
    replica: usize,
}

impl UnderSentinels {
    pub(crate) fn start(kind: Kind, fault: Fault) -> Outcome<Box<dyn Servers>> {
        let mut deployment = Sentinels::in_production(|| aged(kind), 2)?;
        // The others go on counting a replaced sentinel, so two would be too few to elect a leader.
        if fault != Fault::SilentMachine {
            deployment.replace_sentinel(1)?;
        }
        for server in deployment.servers() {
            send(&mut server.cli(), &format!("ACL SETUSER {NEAR} on >{NEAR} ~* &* +@all"))?;
        }
        // On a busy machine, the sentinels may have replaced the first primary by now.
        deployment.demote_replaced()?;
        let primary = deployment.settled_primary()?;
        let replica = (primary + 1) % 3;
        let mut follower = deployment.servers()[replica].cli();
        send(&mut follower, &format!("CONFIG SET masteruser {NEAR}"))?;
        send(&mut follower, &format!("CONFIG SET masterauth {NEAR}"))?;
        send(&mut follower, "CLIENT KILL TYPE master")?;
        fill(&deployment.servers()[primary], 2, fault)?;
        if fault == Fault::LoadingReplica {
            deployment.servers_mut()[replica].kill();
        }
        let links = deployment.sentinels().iter().map(|sentinel| TcpLink::to(sentinel.addr()));
        Ok(Box::new(Self { links: links.collect::<Result<_, _>>()?, deployment, primary, replica }))
    }

    fn await_failover(&self) -> Outcome {
        let mut sentinel = self.deployment.sentinels()[0].cli();
        let old = self.deployment.servers()[self.primary].port();
        await_that("the sentinels name another primary", || {
            let named =
                cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg("main").query(&mut sentinel);
            named.is_ok_and(|(_, port): (String, u16)| port != old)
        })
    }
}

impl Servers for UnderSentinels {
    fn url(&self) -> String {
        let hosts = self.links.iter().map(|link| format!("localhost:{}", link.addr().port()));
        format!("redis-sentinel://{NEAR}:{NEAR}@{}/0#main", hosts.collect::<Vec<_>>().join(","))
    }

    fn inject(&mut self, fault: Fault) -> Outcome {
        let Self { primary, replica, .. } = *self;
        match fault {
            Fault::Planned => _ = self.deployment.failover()?,
            Fault::Crash => {
                self.deployment.servers_mut()[primary].kill();
                self.await_failover()?;
            }
            Fault::SilentMachine => {
                self.deployment.servers()[primary].pause();
                self.deployment.sentinels()[2].pause();
                self.await_failover()?;
            }
            Fault::Partition { clients_reach_both } => {
                let side = [primary, replica].map(|at| near(&self.deployment.servers()[at]));
                let mut side = side.into_iter().collect::<Result<Vec<_>, _>>()?;
                let mut admit = |commands: &str| {
                    side.iter_mut().try_for_each(|server| {
                        send(server, &format!("ACL SETUSER default {commands}"))?;
                        send(server, "CLIENT KILL USER default")
                    })
                };
                self.links.iter().filter(|_| !clients_reach_both).for_each(TcpLink::stall);
                admit("-@all")?;
                self.await_failover()?;
                pause(SPLIT);
                admit("+@all")?;
                self.links.iter().for_each(TcpLink::mend);
            }
            Fault::KilledReplica => self.deployment.servers_mut()[replica].kill(),
            Fault::SilentReplica => self.deployment.servers()[replica].pause(),
            Fault::LoadingReplica => reload(&mut self.deployment.servers_mut()[replica])?,
        }
        Ok(())
    }
}

/// Returns a connection that outlasts a partition.
fn near(server: &Server) -> RedisResult<Connection> {
    let mut connection = server.cli();
    send(&mut connection, &format!("AUTH {NEAR} {NEAR}"))?;
    Ok(connection)
}
