//! The servers and deployments that the conformance suite runs on. A new one is an entry here.

use std::time::Duration;

use tairlock::Confirm;

use crate::{
    conformance::Capability::{self, ClusterSlots, PlainReadsOfPrimary, Tracking},
    hosted::Hosted,
    proxy::Profile,
    server::{Builder, Server},
    test_server::{
        Protocol::{Resp2, Resp3},
        TestServer,
    },
};

/// The round trips to another region, and to another continent.
pub const ROUND_TRIPS: [Duration; 2] = [Duration::from_millis(30), Duration::from_millis(150)];

/// Returns every test server, by name. None is started before it is used.
#[must_use]
pub fn test_servers() -> Vec<(&'static str, TestServer)> {
    vec![
        ("memory", TestServer::memory()),
        ("redis 6.2", TestServer::real(Server::redis62, Resp2)),
        ("redis 6.2 resp3", TestServer::real(Server::redis62, Resp3)),
        ("redis 7.0", TestServer::real(Server::redis7, Resp2)),
        ("redis 7.0 resp3", TestServer::real(Server::redis7, Resp3)),
        ("redis 8.8", TestServer::real(Server::redis8, Resp2)),
        ("redis 8.8 resp3", TestServer::real(Server::redis8, Resp3)),
        ("valkey 9.1", TestServer::real(Server::valkey9, Resp2)),
        ("valkey 9.1 resp3", TestServer::real(Server::valkey9, Resp3)),
        ("redis 7.0 tairstring", TestServer::real(|| tair(Server::redis7()), Resp2)),
        ("redis 7.0 tairstring resp3", TestServer::real(|| tair(Server::redis7()), Resp3)),
        ("valkey 9.1 tairstring", TestServer::real(|| tair(Server::valkey9()), Resp2)),
        ("valkey 9.1 tairstring resp3", TestServer::real(|| tair(Server::valkey9()), Resp3)),
        ("cluster of redis 7.0", TestServer::cluster(Server::redis7, Resp2)),
        ("cluster of valkey 9.1 resp3", TestServer::cluster(Server::valkey9, Resp3)),
        ("cluster of redis 7.0 tairstring", TestServer::cluster(|| tair(Server::redis7()), Resp2)),
        ("redis 7.0 and a replica", TestServer::replicated(Server::redis7, Resp2)),
        (
            "valkey 9.1 and a stated replica",
            TestServer::replicated(Server::valkey9, Resp2).stating(Confirm::replicas(1)),
        ),
        ("quorum of redis 7.0", TestServer::quorum(Server::redis7, Resp2)),
        ("quorum of valkey 9.1 resp3", TestServer::quorum(Server::valkey9, Resp3)),
        ("sentinels of redis 7.0", TestServer::sentinels(Server::redis7, Resp2)),
        ("sentinels of valkey 9.1 resp3", TestServer::sentinels(Server::valkey9, Resp3)),
        ("valkey 9.1 as hosted", TestServer::managed(Server::valkey9)),
    ]
}

/// Returns the deployments whose operations take several round trips, as clients reach them at `round_trip`.
#[must_use]
pub fn distant_servers(round_trip: Duration) -> [(String, TestServer); 3] {
    [
        ("cluster", TestServer::cluster(Server::redis7, Resp2)),
        ("replica", TestServer::replicated(Server::redis7, Resp2)),
        ("quorum", TestServer::quorum(Server::redis7, Resp2)),
    ]
    .map(|(name, server)| (format!("at {round_trip:?}: {name}"), server.at_distance(round_trip)))
}

/// A hosted service, a proxy, or a server outside of Redis' lineage. It differs in what it does with commands, and all
/// drivers send the same ones, so one of them runs on it.
#[derive(Debug)]
pub struct HostedTarget {
    /// The name in the names of its trials.
    pub name: &'static str,
    /// The server or its stand-in.
    pub server: TestServer,
    /// The name of the driver.
    pub driver: &'static str,
    /// The capabilities that it lacks.
    pub lacks: &'static [Capability],
}

/// Returns every hosted target. None is started before it is used.
#[must_use]
pub fn hosted_servers() -> Vec<HostedTarget> {
    let stand_in = |name, start: fn() -> Hosted, driver, lacks: &'static [Capability]| {
        let server = TestServer::hosted(start);
        HostedTarget { name, server, driver, lacks }
    };
    let serverless = || Hosted::start(Server::valkey9(), Profile::Serverless);
    let integer_time = || Hosted::start(Server::redis7(), Profile::IntegerTime);
    let hidden = || Hosted::replicated(|_| Profile::TairStandard);
    let echo = || Hosted::replicated(|_| Profile::TairEcho);
    vec![
        stand_in("hosted: hidden replica", hidden, "tokio", &[]),
        stand_in("hosted: echo of wait", echo, "blocking", &[Tracking]),
        stand_in("hosted: tair proxy", Hosted::tair, "tokio", &[Tracking]),
        stand_in(
            "hosted: tair splitting",
            Hosted::tair_splitting,
            "blocking",
            &[Tracking, PlainReadsOfPrimary],
        ),
        stand_in("hosted: serverless", serverless, "tokio", &[Tracking]),
        stand_in("hosted: integer time", integer_time, "tokio", &[]),
        HostedTarget {
            name: "hosted: kvrocks",
            server: TestServer::real(Server::kvrocks, Resp2),
            driver: "blocking",
            lacks: &[Tracking, Capability::NoExpiryInScripts],
        },
        HostedTarget {
            name: "hosted: twemproxy",
            server: TestServer::twemproxy(Server::redis7),
            driver: "tokio",
            lacks: &[Tracking, ClusterSlots, Capability::Scan],
        },
    ]
}

/// With the commands of Tair.
pub const fn tair(mut server: Builder) -> Builder {
    server.has_tairstring = true;
    server
}
