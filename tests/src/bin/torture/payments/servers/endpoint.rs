//! [`BehindEndpoint`]: a primary and one replica behind HAProxy. This file plays their provider.

use std::time::Duration;

use tairlock_tests::{deployment::Replicated, server::Haproxy};

use super::{Fault, Outcome, SPLIT, Servers, aged, fill, pause, reload, send};
use crate::plan::Kind;

/// The time that the provider takes to notice a failure.
const DETECTION: Duration = Duration::from_secs(2);

/// It exceeds [`DETECTION`] and [`SPLIT`] together, after which no client reaches the old primary.
pub(crate) const GRACE: Duration = Duration::from_secs(8);

pub(crate) struct BehindEndpoint {
    proxy: Haproxy,
    servers: Replicated,
}

impl BehindEndpoint {
    pub(crate) fn start(kind: Kind, fault: Fault) -> Outcome<Box<dyn Servers>> {
        let mut servers = Replicated::start(|| aged(kind), 1)?;
        // Providers keep the default, so a silent replica stays connected beyond the grace period.
        send(&mut servers.primary().cli(), "CONFIG SET repl-timeout 60")?;
        let proxy = Haproxy::start(&[servers.primary().addr(), servers.replica(0).addr()])?;
        fill(servers.primary(), 1, fault)?;
        if fault == Fault::LoadingReplica {
            servers.replica_mut(0).kill();
        }
        // Clients trust no lone server that is younger than that.
        pause(GRACE);
        Ok(Box::new(Self { proxy, servers }))
    }

    /// Promotes the replica after `delay`. The old primary is not told, and keeps its connections
    /// for a while.
    fn fail_over(&self, delay: Duration) -> Outcome {
        pause(delay);
        self.servers.promote(0)?;
        pause(SPLIT / 3);
        self.proxy.switch(0, 1)?;
        pause(SPLIT * 2 / 3);
        Ok(self.proxy.close_connections(0)?)
    }
}

impl Servers for BehindEndpoint {
    fn url(&self) -> String {
        self.proxy.url()
    }

    fn inject(&mut self, fault: Fault) -> Outcome {
        match fault {
            Fault::Planned => {
                self.fail_over(Duration::ZERO)?;
                let follow = format!("REPLICAOF localhost {}", self.servers.replica(0).port());
                send(&mut self.servers.primary().cli(), &follow)?;
            }
            Fault::Crash => {
                self.servers.primary_mut().kill();
                self.fail_over(DETECTION)?;
            }
            Fault::SilentMachine => {
                self.servers.primary().pause();
                self.fail_over(DETECTION)?;
            }
            Fault::Partition { .. } => {
                self.servers.link(0).stall();
                self.fail_over(DETECTION)?;
            }
            Fault::KilledReplica => self.servers.replica_mut(0).kill(),
            Fault::SilentReplica => self.servers.replica(0).pause(),
            Fault::LoadingReplica => reload(self.servers.replica_mut(0))?,
        }
        Ok(())
    }
}
