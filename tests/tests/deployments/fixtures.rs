//! The fixtures of several servers, of TLS and of users: each deployment is what it claims to be.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Result;
use redis::{Connection, RedisResult, cmd};
use tairlock_tests::{
    Server,
    deployment::{Cluster, Error, FiveNodes, Replicated, Sentinels},
    real_time::wait_until,
    server::Builder,
};

const SOON: Duration = Duration::from_secs(10);

fn set(server: &Server, key: &str, value: &str) -> RedisResult<()> {
    cmd("SET").arg(key).arg(value).exec(&mut server.cli())
}

fn get(server: &Server, key: &str) -> RedisResult<Option<String>> {
    cmd("GET").arg(key).query(&mut server.cli())
}

fn acks(link: &mut Connection, replicas: u8, within: Duration) -> RedisResult<u8> {
    let within = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    cmd("WAIT").arg(replicas).arg(within).query(link)
}

/// On a server of either family.
fn each_server(check: impl Fn(fn() -> Builder) -> Result<()>) -> Result<()> {
    check(Server::redis7)?;
    check(Server::valkey9)
}

#[test]
fn replicas_follow_unless_link_is_cut_or_stalled() -> Result<()> {
    each_server(|server| {
        let deployment = Replicated::start(server, 2)?;
        let mut link = deployment.primary().cli();
        cmd("SET").arg("k").arg("1").exec(&mut link)?;
        assert_eq!(acks(&mut link, 2, SOON)?, 2);
        assert_eq!(get(deployment.replica(1), "k")?.as_deref(), Some("1"));

        deployment.link(0).cut();
        deployment.link(1).stall();
        cmd("SET").arg("k").arg("2").exec(&mut link)?;
        assert_eq!(acks(&mut link, 1, Duration::from_millis(100))?, 0);
        for replica in deployment.replicas() {
            assert_eq!(get(replica, "k")?.as_deref(), Some("1"));
        }

        deployment.link(1).mend();
        assert_eq!(acks(&mut link, 1, SOON)?, 1);
        deployment.link(0).mend();
        deployment.await_sync()?;
        assert_eq!(get(deployment.replica(0), "k")?.as_deref(), Some("2"));

        deployment.promote(0)?;
        set(deployment.replica(0), "k", "3")?;
        assert_eq!(get(deployment.primary(), "k")?.as_deref(), Some("2"));
        Ok(())
    })
}

#[test]
fn sentinels_fail_over_on_request_and_on_kill() -> Result<()> {
    each_server(|server| {
        let mut deployment = Sentinels::start(server, 2)?;
        assert_eq!((deployment.urls().len(), deployment.primary()?), (3, 0));
        set(&deployment.servers()[0], "k", "v")?;
        let second = deployment.failover()?;
        assert_ne!(second, 0);
        set(&deployment.servers()[second], "k", "w")?;
        let third = deployment.kill_primary()?;
        assert_ne!(third, second);
        set(&deployment.servers()[third], "k", "x")?;
        deployment.restart(second)?;
        Ok(())
    })
}

/// The torture took the earlier failover for its own, and then made the real primary a replica.
#[test]
fn failover_behind_another_one_returns_its_own_primary() -> Result<()> {
    let deployment = Sentinels::start(Server::redis7, 1)?;
    let mut earlier = cmd("SENTINEL");
    earlier.arg("FAILOVER").arg(deployment.name());
    let mut sentinel = deployment.sentinels()[0].cli();
    wait_until("a failover begins", || earlier.exec(&mut sentinel).is_ok());
    assert_eq!(deployment.failover()?, 0);
    deployment.demote_replaced()?;
    set(&deployment.servers()[0], "k", "v")?;
    assert!(set(&deployment.servers()[1], "k", "v").is_err());
    Ok(())
}

/// The fixture waited for two minutes for a failover that the sentinel had aborted.
#[test]
fn aborted_failover_is_requested_again() -> Result<()> {
    let deployment = Sentinels::start(Server::redis7, 1)?;
    let allow = |rule| {
        cmd("ACL").arg(&["SETUSER", "default", rule]).exec(&mut deployment.servers()[1].cli())
    };
    allow("-slaveof")?;
    thread::scope(|scope| {
        let failover = scope.spawn(|| deployment.failover());
        let log = || deployment.sentinels()[0].log();
        wait_until("the sentinel aborts", || log().contains("-failover-abort"));
        allow("+slaveof")?;
        assert_eq!(failover.join().expect("no panic")?, 1);
        Ok(())
    })
}

#[test]
fn cluster_replaces_a_killed_primary() -> Result<()> {
    each_server(|server| {
        let mut cluster = Cluster::start(server)?;
        let owners = ["a", "b", "c"].map(|key| cluster.owner(key.as_bytes()));
        let mut owners = owners.into_iter().collect::<Result<Vec<_>, _>>()?;
        owners.sort_unstable();
        assert_eq!(owners, [0, 1, 2]);
        let () = cluster.query(b"a", cmd("SET").arg("a").arg("v"))?;
        let (old, new) = cluster.kill_owner(b"a")?;
        assert_eq!(new, old + 3);
        let () = cluster.query(b"a", cmd("SET").arg("a").arg("w"))?;
        cluster.nodes_mut()[old].restart()?;
        cluster.await_whole()?;
        assert_eq!(cluster.owner(b"a")?, new);
        // No wait outlasts a node that ends by itself.
        _ = cmd("SHUTDOWN").exec(&mut cluster.nodes()[old].cli());
        wait_until("the fixture notices", || {
            matches!(cluster.owner(b"a"), Err(Error::Died { .. }))
        });
        Ok(())
    })
}

#[test]
fn cluster_announces_proxies_and_moves_slots() -> Result<()> {
    each_server(|server| {
        let cluster = Cluster::proxied(server)?;
        let owner = cluster.owner(b"a")?;
        let other = (owner + 1) % 3;
        let moved = |at: usize| {
            let refused = cmd("GET").arg("a").exec(&mut cluster.nodes()[at].cli()).unwrap_err();
            refused.to_string()
        };
        let owners = cluster.proxies()[owner].addr();
        assert!(moved(other).contains(&owners.to_string()), "{} or {owners}", moved(other));

        let () = cluster.query(b"a", cmd("SET").arg("a").arg("v"))?;
        let slot: u16 =
            cmd("CLUSTER").arg("KEYSLOT").arg("a").query(&mut cluster.nodes()[0].cli())?;
        cluster.move_slot(slot, other)?;
        assert_eq!(cluster.owner(b"a")?, other);
        assert_eq!(get(&cluster.nodes()[other], "a")?.as_deref(), Some("v"));
        cluster.begin_move(slot, owner)?;
        let key = format!("{{a}}{}", "absent");
        let asked = cmd("GET").arg(key).exec(&mut cluster.nodes()[other].cli()).unwrap_err();
        assert_eq!(asked.code(), Some("ASK"), "{asked}");
        Ok(())
    })
}

#[test]
fn five_nodes_are_independent() -> Result<()> {
    let mut five_nodes = FiveNodes::start(Server::redis7)?;
    set(&five_nodes.servers()[0], "k", "v")?;
    assert!(five_nodes.servers()[1..].iter().all(|server| get(server, "k") == Ok(None)));
    for (url, proxy) in five_nodes.urls().iter().zip(five_nodes.proxies()) {
        let mut link = redis::Client::open(url.as_str())?.get_connection_with_timeout(SOON)?;
        cmd("PING").exec(&mut link)?;
        assert!(proxy.wait_for("PING", 1, SOON));
    }
    five_nodes.servers_mut()[4].kill();
    assert!(
        redis::Client::open(five_nodes.urls()[4].as_str())?
            .get_connection_with_timeout(SOON)
            .is_err()
    );
    Ok(())
}

#[test]
fn acl_users_are_limited_to_their_rules() -> Result<()> {
    let users =
        || Server::redis7().user("locker on >pw ~lock:* resetchannels -@all +set +get +hello");
    let deployment = Replicated::start(users, 1)?;
    for server in [deployment.primary(), deployment.replica(0)] {
        let url = format!("redis://locker:pw@{}/", server.addr());
        let mut locker = redis::Client::open(url)?.get_connection_with_timeout(SOON)?;
        assert_eq!(cmd("GET").arg("lock:a").query::<Option<String>>(&mut locker)?, None);
        for refused in [cmd("GET").arg("other"), cmd("DEL").arg("lock:a")] {
            let error = refused.exec(&mut locker).unwrap_err();
            assert_eq!(error.code(), Some("NOPERM"), "{error}");
        }
    }
    Ok(())
}

#[test]
fn dropped_deployment_stops_its_servers() -> Result<()> {
    let deployment = Replicated::start(Server::redis7, 2)?;
    let addrs =
        [deployment.primary().addr(), deployment.replica(0).addr(), deployment.link(0).addr()];
    let begin = Instant::now();
    drop(deployment);
    assert!(begin.elapsed() < SOON);
    assert!(addrs.iter().all(|addr| std::net::TcpStream::connect(addr).is_err()));
    Ok(())
}

#[cfg(feature = "tls")]
#[test]
fn tls_accepts_clients_that_trust_the_authority() -> Result<()> {
    use redis::{Client, ClientTlsConfig, TlsCertificates};
    use tairlock_tests::server::Certificates;

    tairlock_core::driver::redis::tls::choose_cryptography();
    let certificates = Certificates::create()?;
    let mut server = Server::redis7().tls(&certificates).start()?;
    let open = |server: &Server, client_tls: Option<ClientTlsConfig>| {
        let trust = TlsCertificates { client_tls, root_cert: Some(certificates.authority()) };
        Client::build_with_tls(server.tls_url(), trust)?.get_connection_with_timeout(SOON)
    };
    cmd("PING").exec(&mut open(&server, None)?)?;
    assert!(Client::open(server.tls_url())?.get_connection_with_timeout(SOON).is_err());

    server.restart()?;
    cmd("PING").exec(&mut open(&server, None)?)?;

    // The server requires a client certificate.
    cmd("CONFIG").arg("SET").arg("tls-auth-clients").arg("yes").exec(&mut server.cli())?;
    let (client_cert, client_key) = certificates.client();
    let shown = open(&server, Some(ClientTlsConfig { client_cert, client_key }))?;
    cmd("PING").exec(&mut { shown })?;
    assert!(open(&server, None).and_then(|mut link| cmd("PING").exec(&mut link)).is_err());
    Ok(())
}
