//! The doctor examines the replicas that can be promoted, and does no harm there.

use std::{thread, time::Duration};

use tairlock::{
    Confirm,
    doctor::{Report, Severity},
};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Replicated, Sentinels},
    driver::{BlockingDriver, Config, Driver, TokioDriver},
    proxy::Profile,
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{cluster_of, send};

const UNSEEN: &str = "the doctor did not examine";

fn durable() -> Builder {
    Server::redis7().config(["appendonly", "yes"]).password("pw").config(["masterauth", "pw"])
}

fn drivers() -> [Box<dyn Driver>; 2] {
    [Box::new(TokioDriver::default()), Box::new(BlockingDriver)]
}

fn reports(config: &Config) -> [Report; 2] {
    let examine = |driver: Box<dyn Driver>| driver.connect(config)?.doctor();
    thread::scope(|scope| {
        let doctors = drivers().map(|driver| scope.spawn(move || examine(driver)));
        doctors.map(|it| it.join().expect("no panic").expect("a report"))
    })
}

fn severities(report: &Report, words: &str) -> Vec<Severity> {
    report.findings.iter().filter(|it| it.reason.contains(words)).map(|it| it.severity).collect()
}

fn about(report: &Report, replica: &Server) -> Vec<Severity> {
    severities(report, &format!("if the replica {} is promoted", replica.addr()))
}

/// Returns sentinels with two replicas, which begin no failover.
fn sentinels() -> Sentinels {
    let deployment = Sentinels::start(durable, 2).expect("sentinels");
    for sentinel in deployment.sentinels() {
        send::<()>(sentinel, "SENTINEL SET main down-after-milliseconds 600000");
        send::<()>(sentinel, "SENTINEL DEBUG info-period 200");
    }
    deployment
}

fn under(sentinels: Vec<String>) -> Endpoint {
    Endpoint::Sentinel("redis://:pw@main".to_owned(), sentinels)
}

/// Returns a client of `servers` that reaches each of `replicas` through a proxy, and the proxies.
fn tapped(at: Endpoint, servers: &[Server], replicas: &[Server]) -> (Config, Vec<Proxy>) {
    let taps: Vec<_> =
        replicas.iter().map(|it| Proxy::start(it.addr()).expect("a proxy")).collect();
    let direct = servers.iter().map(|it| (it.port(), it.port()));
    let tapped = replicas.iter().map(Server::port).zip(taps.iter().map(Proxy::port));
    let ports = direct.chain(tapped).collect();
    (Config { ports: Some(ports), ..Config::patient(at) }, taps)
}

/// Checks a healthy deployment, and then one fault after the other on its first replica.
fn assert_examined(config: &Config, replicas: &[Server], taps: &[Proxy]) {
    for report in reports(config) {
        assert!(report.is_sound(), "{report}");
        assert_eq!(
            report.about("failover").chain(report.about("not examined")).count(),
            0,
            "{report}"
        );
    }
    let no_script = format!("EVALSHA {}", "0".repeat(40));
    let reads = ["AUTH", "HELLO", "GET", "TIME", "INFO", "CONFIG GET", &no_script];
    for tap in taps {
        assert_eq!(tap.count("INFO"), 2, "one visit by each driver");
        let only_reads = tap.commands().iter().all(|it| reads.iter().any(|read| it.is(read)));
        assert!(only_reads, "{:?}", tap.texts());
    }
    for (command, fault, repair, severity) in [
        ("CONFIG SET maxmemory", "1", "0", Severity::Warning),
        (
            "CONFIG SET maxmemory-policy",
            "allkeys-lru maxmemory 1gb",
            "noeviction",
            Severity::Warning,
        ),
        ("CONFIG SET appendfsync", "no", "everysec", Severity::Warning),
        ("CONFIG SET min-replicas-to-write", "2", "0", Severity::Warning),
        ("ACL SETUSER default", "-evalsha", "+evalsha", Severity::Warning),
        ("ACL SETUSER default", "-config|get", "+config|get", Severity::Notice),
    ] {
        send::<()>(&replicas[0], &format!("{command} {fault}"));
        for report in reports(config) {
            assert_eq!(about(&report, &replicas[0]), [severity], "{command}: {report}");
            assert_eq!(about(&report, &replicas[1]), [], "{command}: {report}");
        }
        send::<()>(&replicas[0], &format!("{command} {repair}"));
    }
}

/// Checks that the replica behind `tap` gets no connection, and is not missed.
fn assert_spared(config: &Config, tap: &Proxy) {
    let before = tap.accepted();
    for report in reports(config) {
        assert!(report.is_sound() && severities(&report, UNSEEN).is_empty(), "{report}");
    }
    assert_eq!(tap.accepted(), before);
}

#[test]
fn replica_under_sentinels_is_only_read_and_only_if_it_can_be_promoted() {
    let deployment = sentinels();
    let replicas = &deployment.servers()[1..];
    let (config, taps) = tapped(under(deployment.urls()), deployment.servers(), replicas);
    assert_examined(&config, replicas, &taps);

    send::<()>(&replicas[1], "CONFIG SET replica-priority 0");
    wait_until("the sentinel knows the priority", || {
        let listed: Vec<Vec<String>> = send(&deployment.sentinels()[0], "SENTINEL REPLICAS main");
        listed.concat().join(" ").contains("slave-priority 0")
    });
    // Unequal priorities are sound only for a client that needs all replicas.
    let config = Config { confirm: Some(Confirm::replicas(2)), ..config };
    assert_spared(&config, &taps[1]);
}

#[test]
fn replica_of_a_cluster_is_only_read_and_only_if_it_can_be_promoted() {
    let cluster = cluster_of(durable);
    for node in cluster.nodes() {
        send::<()>(node, "CONFIG SET cluster-node-timeout 20000");
    }
    let replicas = &cluster.nodes()[3..];
    let (config, taps) =
        tapped(Endpoint::Cluster(cluster.urls()[..1].to_vec()), cluster.nodes(), replicas);
    assert_examined(&config, replicas, &taps);

    send::<()>(&replicas[1], "CONFIG SET cluster-replica-no-failover yes");
    wait_until("its primary knows that", || {
        send::<String>(&cluster.nodes()[1], "CLUSTER NODES").contains("nofailover")
    });
    assert_spared(&config, &taps[1]);
}

#[test]
fn replica_that_only_a_stray_sentinel_lists_gets_no_password() {
    let foreign = Replicated::start(Server::redis7, 1).expect("other servers");
    let stray = Sentinels::lone(Server::redis7(), foreign.primary()).expect("a sentinel");
    let deployment = sentinels();
    wait_until("it reaches its replica", || {
        let listed: Vec<Vec<String>> = send(&stray, "SENTINEL REPLICAS main");
        listed.concat().join(" ").contains("flags slave ")
    });
    let urls = [vec![stray.url()], deployment.urls()].concat();
    let (config, taps) = tapped(under(urls), deployment.servers(), foreign.replicas());
    let before = taps[0].accepted();
    for mut report in reports(&config) {
        let dissent = format!("{} names {}", stray.addr(), foreign.primary().addr());
        assert!(!report.is_sound(), "{report}");
        report.findings.retain(|it| !it.reason.contains(&dissent));
        assert!(report.is_sound() && severities(&report, UNSEEN).is_empty(), "{report}");
    }
    assert_eq!(taps[0].accepted(), before);
}

#[test]
fn replicas_behind_an_endpoint_get_no_password_and_one_notice() {
    let unused = Server::redis7().start().expect("a server");
    let announced = Proxy::start(unused.addr()).expect("a proxy");
    let port = announced.port().to_string();
    let server =
        || Server::redis7().config(["appendonly", "yes"]).config(["replica-announce-port", &port]);
    let servers = Replicated::start(server, 2).expect("replicas");
    let assert_one_notice = |url| {
        for report in reports(&Config::patient(Endpoint::Url(url))) {
            assert!(report.is_sound(), "{report}");
            assert_eq!(severities(&report, UNSEEN), [Severity::Notice], "{report}");
        }
    };
    assert_one_notice(servers.primary().url());
    for profile in [
        Profile::Tair,
        Profile::TairEcho,
        Profile::TairStandard,
        Profile::Azure,
        Profile::AzureManaged,
        Profile::UPSTASH,
        Profile::Serverless,
    ] {
        let hosted = Proxy::standing_in(servers.primary().addr(), profile).expect("a proxy");
        assert_one_notice(hosted.url());
    }
    assert_eq!(announced.accepted(), 0);
}

#[test]
fn silent_replicas_are_asked_side_by_side_and_are_notices() {
    let deployment = sentinels();
    let replicas = &deployment.servers()[1..];
    let assert_notices = |report: Report| {
        assert!(report.is_sound(), "{report}");
        assert!(replicas.iter().all(|it| about(&report, it) == [Severity::Notice]), "{report}");
    };
    let check = |driver: Box<dyn Driver>| {
        let (config, taps) = tapped(under(deployment.urls()), deployment.servers(), replicas);
        taps.iter().for_each(Proxy::hold);
        let examine = |connect| {
            let client = driver.connect(&Config { connect: Some(connect), ..config.clone() });
            client.and_then(|it| it.doctor()).expect("a report")
        };
        thread::scope(|scope| {
            // The first visit outlasts the wait for the second one.
            let doctor = scope.spawn(|| examine(HANG_TIMEOUT * 2));
            wait_until("both are asked", || taps.iter().all(|it| !it.commands().is_empty()));
            taps.iter().for_each(Proxy::cut);
            assert_notices(doctor.join().expect("no panic"));
        });
        assert_notices(examine(Duration::from_secs(4)));
    };
    thread::scope(|scope| {
        for driver in drivers() {
            scope.spawn(|| check(driver));
        }
    });
}

#[test]
fn replica_has_no_link_if_it_is_refused_but_not_while_it_awaits_or_loads_a_copy() {
    let deployment = sentinels();
    let [primary, refused, copying] = deployment.servers() else { panic!("three servers") };
    let config = Config::patient(under(deployment.urls()));
    let await_info =
        |server, words| wait_until(words, || send::<String>(server, "INFO").contains(words));
    // A loading server answers after each of these keys.
    send::<()>(primary, "CONFIG SET rdbcompression no");
    let script = "for key = 1, 3000 do redis.call('SETRANGE', key, 1100, 'x') end";
    redis::cmd("EVAL").arg((script, 0)).exec(&mut primary.cli()).expect("EVAL");
    send::<()>(primary, "CONFIG SET repl-diskless-sync-delay 600");
    send::<()>(
        copying,
        "CONFIG SET key-load-delay 50000 loading-process-events-interval-bytes 1024",
    );
    // With a history of its own, it needs a full copy.
    send::<()>(copying, "REPLICAOF NO ONE");
    send::<()>(copying, &format!("REPLICAOF 127.0.0.1 {}", primary.port()));
    await_info(primary, "state=wait_bgsave");
    for report in reports(&config) {
        assert_eq!(about(&report, copying), [], "{report}");
        assert!(report.to_string().contains("let a replica that is loading finish"), "{report}");
    }

    send::<()>(primary, "CONFIG SET repl-diskless-sync-delay 0");
    await_info(copying, "\nloading:1");
    // Like a replica that loads its own file, it is then missing from the primary's list.
    send::<()>(primary, "CLIENT KILL TYPE replica");
    await_info(primary, "connected_slaves:1");
    for report in reports(&config) {
        assert_eq!(about(&report, copying), [], "{report}");
        // The report is not sound, because the missing replica makes writes pause.
        assert_eq!(severities(&report, "no link"), [], "{report}");
    }

    send::<()>(refused, "CONFIG SET masterauth former");
    send::<()>(refused, "CLIENT KILL TYPE master");
    for report in reports(&config) {
        assert_eq!(severities(&report, "no link"), [Severity::Warning], "{report}");
        assert_eq!(about(&report, refused), [Severity::Warning], "{report}");
    }
}
