//! The doctor: every misconfiguration is found, and a sound deployment is reported as sound.

use std::time::Duration;

use tairlock::{
    Confirm, Error, Key,
    doctor::{Report, Severity},
};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{FiveNodes, Replicated},
    driver::{Config, Driver},
    hosted::Hosted,
    proxy::{Fault, Profile},
    real_time::wait_until,
    server::Builder,
    test_server::Endpoint,
};

use crate::{client_of, cluster_of, for_either_driver};

for_either_driver!(
    sound_deployment_is_reported_as_sound,
    every_misconfiguration_is_found,
    paused_replica_is_found,
    missing_permission_is_found_beside_other_findings,
    quorum_servers_are_examined_one_by_one,
    memory_and_single_nodes_are_examined,
    documented_settings_are_sound,
    server_that_grants_no_lock_is_critical,
    confirmation_is_tried,
    settings_are_read_from_info_without_config,
    features_that_a_user_lacks_are_named,
    user_who_cannot_store_the_number_of_replicas_is_told,
    quorum_is_tried_as_a_whole,
    splitting_is_named_and_script_check_is_no_obstacle,
    hosted_server_is_judged_by_what_it_does,
);

const KINDS: [fn() -> Builder; 4] =
    [Server::redis62, Server::redis7, Server::redis8, Server::valkey9];

/// Starts a server that persists its data.
fn durable(kind: fn() -> Builder) -> Builder {
    kind()
        .config(["appendonly", "yes"])
        .config(["appendfsync", "always"])
        .config(["maxmemory-policy", "noeviction"])
        .config(["aof-use-rdb-preamble", "yes"])
}

fn examine(driver: &dyn Driver, url: String) -> Report {
    examine_with(driver, Endpoint::Url(url), None)
}

fn examine_with(driver: &dyn Driver, at: Endpoint, confirm: Option<Confirm>) -> Report {
    // Each write of the trial waits for the disk.
    let config = Config { confirm, ..Config::patient(at) };
    let report = driver.connect(&config).and_then(|client| client.doctor());
    report.unwrap_or_else(|error| panic!("examining: {error}"))
}

fn set(server: &Server, setting: &str, value: &str) {
    redis::cmd("CONFIG").arg(&["SET", setting, value]).exec(&mut server.cli()).expect(setting);
}

#[track_caller]
fn assert_empty(server: &Server) {
    let keys: Vec<String> = redis::cmd("KEYS").arg("*").query(&mut server.cli()).expect("KEYS");
    // Every client keeps the number of replicas on their primary.
    assert!(keys.iter().all(|it| it.contains("tairlock:replicas")), "the doctor has left {keys:?}");
}

#[track_caller]
fn assert_finding(report: &Report, subject: &str, severity: Severity, words: &str) {
    let found = report.about(subject).any(|it| {
        it.severity == severity && format!("{}; {}", it.reason, it.remedy).contains(words)
    });
    assert!(found, "no {severity} about {subject} that says {words:?}:\n{report}");
}

fn sound_deployment_is_reported_as_sound(driver: &dyn Driver) {
    for kind in KINDS {
        let deployment = Replicated::start(|| durable(kind), 1).expect("a primary and a replica");
        deployment.await_sync().expect("in step");
        let report = examine(driver, deployment.primary().url());
        assert!(report.is_sound(), "{report}");
        assert!(report.to_string().contains(": sound\n"), "{report}");
        assert_finding(&report, "replication", Severity::Notice, "number of replicas is 1, and");
        assert_finding(&report, "not examined", Severity::Notice, "did not examine 1 replica");
        assert_eq!(report.about("not examined").count(), 1, "{report}");
        for subject in ["features", "waiting", "splitting"] {
            assert_eq!(report.about(subject).count(), 0, "{report}");
        }
        assert_empty(deployment.primary());
        let report = examine(driver, deployment.replica(0).url());
        assert_finding(&report, "replication", Severity::Critical, "this is a replica");
    }
}

fn every_misconfiguration_is_found(driver: &dyn Driver) {
    for kind in KINDS {
        let server = durable(kind)
            .config(["maxmemory-policy", "allkeys-lru"])
            .config(["maxmemory", "64mb"])
            .start()
            .expect("a server");
        assert_finding(
            &examine(driver, server.url()),
            "eviction",
            Severity::Critical,
            "allkeys-lru",
        );
        let server =
            kind().config(["appendonly", "no"]).config(["save", ""]).start().expect("a server");
        let report = examine(driver, server.url());
        assert_finding(&report, "persistence", Severity::Critical, "nothing is written to disk");
        assert!(!report.is_sound());
        let server = kind()
            .config(["appendonly", "no"])
            .config(["save", "900", "1"])
            .start()
            .expect("a server");
        assert_finding(&examine(driver, server.url()), "persistence", Severity::Warning, "900 s");
        let server = durable(kind).config(["appendfsync", "no"]).start().expect("a server");
        let report = examine(driver, server.url());
        assert_finding(&report, "persistence", Severity::Warning, "appendfsync no");
        assert_finding(&report, "persistence", Severity::Warning, "configuration file");
        set(&server, "appendfsync", "always");
        set(&server, "no-appendfsync-on-rewrite", "yes");
        let report = examine(driver, server.url());
        assert_finding(&report, "persistence", Severity::Warning, "not flushed during a snapshot");
    }
}

fn paused_replica_is_found(driver: &dyn Driver) {
    let mut deployment =
        Replicated::start(|| durable(Server::redis7), 2).expect("a primary and two replicas");
    deployment.await_sync().expect("in step");
    deployment.replica_mut(1).pause();
    let url = deployment.primary().url();
    let mut report = examine(driver, url.clone());
    wait_until("a lag of ten seconds", || {
        report = examine(driver, url.clone());
        report.to_string().contains("last replied")
    });
    assert_finding(&report, "replication", Severity::Warning, "is 2, but the replica");
    assert_finding(&report, "replication", Severity::Warning, "last replied");
    deployment.replica_mut(1).resume();
}

fn missing_permission_is_found_beside_other_findings(driver: &dyn Driver) {
    let server = durable(Server::redis7)
        .config(["maxmemory-policy", "allkeys-lru"])
        .user("alice on >secret ~* &* +@all -eval -config -info")
        .start()
        .expect("a server");
    let url = format!("redis://alice:secret@127.0.0.1:{}/", server.port());
    let report = examine(driver, url);
    assert_finding(&report, "permissions", Severity::Critical, "may not use EVAL");
    assert_finding(&report, "not examined", Severity::Notice, "CONFIG GET");
    assert_finding(&report, "not examined", Severity::Notice, "INFO");
    assert_finding(&report, "waiting", Severity::Notice, "no queue");
    let denied: Vec<_> = report.about("permissions").collect();
    assert_eq!(denied.len(), 1, "{report}");
    assert!(!report.to_string().contains("secret"), "{report}");
    assert_empty(&server);
}

fn quorum_servers_are_examined_one_by_one(driver: &dyn Driver) {
    let mut five_nodes = FiveNodes::start(|| durable(Server::redis7)).expect("five servers");
    let client = client_of(driver, Endpoint::Quorum(five_nodes.urls())).expect("a client");
    let report = client.doctor().expect("a report");
    assert!(report.is_sound(), "{report}");
    five_nodes.servers_mut()[1].stop();
    let report = client.doctor().expect("a report");
    assert_finding(&report, "quorum", Severity::Warning, "does not reply");
    five_nodes.servers_mut()[2].stop();
    five_nodes.servers_mut()[3].stop();
    assert_finding(
        &client.doctor().expect("a report"),
        "quorum",
        Severity::Critical,
        "no lock is granted",
    );
}

fn memory_and_single_nodes_are_examined(driver: &dyn Driver) {
    let memory = driver.connect(&Config::default()).expect("a client");
    let report = memory.doctor().expect("a report");
    assert!(report.is_sound());
    assert_finding(&report, "embedded", Severity::Notice, "this process");
    assert!(memory.close());
    assert!(matches!(memory.doctor(), Err(Error::Closed)));
    let cluster = cluster_of(Server::redis7);
    let prefix = vec![b'p'; Key::MAX_LEN - 1];
    let crowded = driver.connect(&Config { prefix, ..Config::patient(cluster.urls().remove(0)) });
    let text = crowded.expect("a client").doctor().expect_err("no key").to_string();
    assert!(text.contains("the prefix leaves no room for a key to examine; shorten it"), "{text}");
    // Each node is tried on keys of its own.
    set(&cluster.nodes()[1], "maxmemory", "1");
    for (at, server) in cluster.nodes()[..3].iter().enumerate() {
        let node = examine(driver, server.url());
        assert!(node.about("cluster").next().is_none(), "{node}");
        assert_finding(&node, "not examined", Severity::Notice, "tried on no other node");
        assert_eq!(node.about("locks").count(), usize::from(at == 1), "{node}");
        assert_eq!(node.about("features").count(), 0, "{node}");
        assert_empty(server);
    }
}

/// The settings of the guide to operations, under its check at start-up.
fn documented_settings_are_sound(driver: &dyn Driver) {
    let everysec = || durable(Server::valkey9).config(["appendfsync", "everysec"]);
    let deployment = Replicated::start(everysec, 1).expect("a primary and a replica");
    let report = examine(driver, deployment.primary().url());
    assert!(report.is_sound(), "{report}");
    assert_finding(&report, "persistence", Severity::Notice, "once a second");
    let flushed = Some(Confirm::aof(1).timeout(HANG_TIMEOUT));
    let report = examine_with(driver, Endpoint::Url(deployment.primary().url()), flushed);
    assert!(report.is_sound() && report.about("persistence").count() == 0, "{report}");
}

fn server_that_grants_no_lock_is_critical(driver: &dyn Driver) {
    let server = durable(Server::redis7).start().expect("a server");
    for (setting, cause, remedy) in [
        ("min-replicas-to-write", "NOREPLICAS", "let a replica that is loading finish"),
        ("maxmemory", "OOM", "raise `maxmemory`"),
    ] {
        set(&server, setting, "1");
        let report = examine(driver, server.url());
        assert_finding(&report, "locks", Severity::Critical, cause);
        assert_finding(&report, "locks", Severity::Critical, remedy);
        set(&server, setting, "0");
    }
}

fn confirmation_is_tried(driver: &dyn Driver) {
    let old = durable(Server::redis7).start().expect("a server");
    let report = examine_with(driver, Endpoint::Url(old.url()), Some(Confirm::aof(0)));
    assert_finding(&report, "locks", Severity::Critical, "WAITAOF");
    assert_empty(&old);

    let deployment = Replicated::start(|| durable(Server::valkey9), 1).expect("two servers");
    set(deployment.replica(0), "appendonly", "no");
    let confirm = Some(Confirm::aof(1).timeout(Duration::from_millis(100)));
    let report = examine_with(driver, Endpoint::Url(deployment.primary().url()), confirm);
    assert_finding(&report, "locks", Severity::Critical, "of 2 copies confirmed it");
    assert_empty(deployment.primary());
}

fn settings_are_read_from_info_without_config(driver: &dyn Driver) {
    let server = Server::redis7()
        .config(["appendonly", "no"])
        .config(["maxmemory-policy", "volatile-lru"])
        .config(["maxmemory", "64mb"])
        .user("alice on >secret ~* &* +@all -config");
    let server = server.start().expect("a server");
    let report = examine(driver, format!("redis://alice:secret@127.0.0.1:{}/", server.port()));
    assert_finding(&report, "eviction", Severity::Critical, "volatile-lru");
    assert_finding(&report, "persistence", Severity::Warning, "no append-only file");
}

fn features_that_a_user_lacks_are_named(driver: &dyn Driver) {
    let locks = "+set +get +del +exists +pexpire +evalsha +eval +client|id";
    let server = durable(Server::redis7)
        .user(&format!("locks on >secret ~order:* ~tairlock:probe:* {locks}"))
        .user(&format!("confined on >secret ~order:* {locks}"))
        .user("reader on >secret ~* &* +@all -set")
        .user("mute on >secret ~* &* +@all -publish");
    let server = server.start().expect("a server");
    let of = |user| examine(driver, format!("redis://{user}:secret@127.0.0.1:{}/", server.port()));
    let report = of("locks");
    assert!(report.is_sound(), "{report}");
    for feature in ["`inspect`", "fences", "semaphores", "versioned values", "fenced values"] {
        assert_finding(&report, "features", Severity::Notice, feature);
    }
    assert_finding(&report, "waiting", Severity::Notice, "no invalidations");
    assert_eq!(report.about("waiting").count(), 2, "{report}");
    assert_finding(&report, "not examined", Severity::Notice, "whether it evicts keys");
    assert_finding(&of("confined"), "not examined", Severity::Warning, "`~tairlock:probe:*`");
    assert_finding(&of("reader"), "locks", Severity::Critical, "'set'");
    let report = of("mute");
    assert_finding(&report, "waiting", Severity::Notice, "cannot tell the next waiter");
    assert_eq!(report.about("waiting").count(), 1, "it has a queue: {report}");
    assert_empty(&server);
}

fn user_who_cannot_store_the_number_of_replicas_is_told(driver: &dyn Driver) {
    let user = "app on >secret ~tairlock:probe:* ~{*}:tairlock:* &* +@all";
    let servers = Replicated::start(|| durable(Server::redis7).user(user), 1).expect("servers");
    let report = || examine(driver, servers.primary().url().replace("://", "://app:secret@"));
    assert_finding(&report(), "replication", Severity::Notice, "`~tairlock:replicas`");
    crate::send::<()>(servers.primary(), "ACL SETUSER app ~tairlock:replicas");
    assert_finding(&report(), "replication", Severity::Notice, "is 1, and each write waits");
}

fn quorum_is_tried_as_a_whole(driver: &dyn Driver) {
    let servers = [(); 3].map(|()| durable(Server::redis7).start().expect("a server"));
    let of = |count: usize, confirm| {
        let urls = servers[..count].iter().map(Server::url).collect();
        examine_with(driver, Endpoint::Quorum(urls), confirm)
    };
    assert_finding(&of(2, None), "quorum", Severity::Notice, "needs all of its servers");
    assert_finding(&of(3, Some(Confirm::aof(0))), "locks", Severity::Critical, "without `confirm`");
    set(&servers[0], "maxmemory", "1");
    let report = of(3, None);
    assert_finding(&report, "quorum", Severity::Warning, "OOM");
    assert_eq!(report.worst(), Some(Severity::Warning), "{report}");
    set(&servers[1], "maxmemory", "1");
    assert_finding(&of(3, None), "quorum", Severity::Critical, "no lock is granted");
}

fn splitting_is_named_and_script_check_is_no_obstacle(driver: &dyn Driver) {
    for (hosted, splits) in [(Hosted::tair(), false), (Hosted::tair_splitting(), true)] {
        let report = examine(driver, hosted.url());
        assert_eq!(report.about("locks").count(), 0, "{report}");
        assert_eq!(report.about("splitting").count(), usize::from(splits), "{report}");
        assert_eq!(report.about("features").count(), 0, "{report}");
        assert_finding(&report, "waiting", Severity::Notice, "no invalidations");
        assert_eq!(report.about("waiting").count(), 1, "{report}");
        assert_empty(hosted.primary());
    }
}

fn hosted_server_is_judged_by_what_it_does(driver: &dyn Driver) {
    let serverless = Hosted::start(durable(Server::redis7), Profile::Serverless);
    assert!(examine(driver, serverless.url()).is_sound());
    let report = examine_with(driver, Endpoint::Url(serverless.url()), Some(Confirm::aof(0)));
    assert_finding(&report, "locks", Severity::Critical, "no WAITAOF");
    set(serverless.primary(), "maxmemory-policy", "volatile-lru");
    set(serverless.primary(), "maxmemory", "64mb");
    let report = examine(driver, serverless.url());
    assert_finding(&report, "eviction", Severity::Critical, "volatile-lru");

    let scriptless = Hosted::start(durable(Server::redis7), Profile::ScriptsOff);
    assert_finding(&examine(driver, scriptless.url()), "locks", Severity::Critical, "scripts");
    assert_empty(scriptless.primary());

    // Kvrocks has ids of clients and no tracking, and twemproxy closes the connection at INFO.
    let proxy = Proxy::start(scriptless.primary().addr()).expect("a proxy");
    proxy.deny("CLIENT TRACKING");
    assert_finding(&examine(driver, proxy.url()), "waiting", Severity::Notice, "no invalidations");
    proxy.always("INFO", Fault::LoseRequest);
    let report = examine(driver, proxy.url());
    assert_finding(&report, "not examined", Severity::Notice, "closed at `INFO`");
    assert_eq!(report.findings.len(), 1, "{report}");
}
