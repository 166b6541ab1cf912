//! Tests of the facts that the doctor reads from a server's replies, and of the commands that list locks.

use std::time::Duration;

use super::*;
use crate::doctor::{Diagnosis, Examination, Role, Severity};

/// Returns the diagnosis of a server that replies as in `replies` to commands with these words, and with nil to all others.
fn diagnosis(replies: &[(&str, Reply)]) -> Diagnosis {
    let reply = |command: &Command| {
        let known = replies.iter().find(|(sent, _)| *sent == words(command));
        known.map_or(Reply::Nil, |(_, reply)| reply.clone())
    };
    let replies: Vec<_> = diagnostic_batch(&key()).iter().map(reply).collect();
    parse_diagnostics(&replies, &Capabilities::default(), 5_000_000, Duration::from_micros(600))
}

#[test]
fn clock_is_compared_with_the_middle_of_the_round_trip() {
    for time in [word("7", &[bytes("900")]), Reply::Array(vec![Reply::Int(7), Reply::Int(900)])] {
        assert_eq!(
            diagnosis(&[("TIME", time)]).clock,
            Some((2_000_600, Duration::from_micros(300)))
        );
    }
}

#[test]
fn info_has_the_role_the_health_of_writes_and_the_cluster() {
    let of = |info| {
        let cluster = ("CLUSTER INFO", bytes("cluster_state:ok\r\n"));
        let facts = diagnosis(&[("INFO", bytes(info)), cluster]);
        (facts.role, facts.writes_well, facts.cluster_state)
    };
    assert_eq!(of("role:master\r\ncluster_enabled:0\r\n"), (Some(Role::Primary), Some(true), None));
    let failing = "rdb_last_bgsave_status:err\r\ncluster_enabled:1\r\n";
    assert_eq!(of(failing), (None, Some(false), Some(Some(true))));
}

#[test]
fn scripts_that_are_denied_count_on_redis_but_not_on_valkey() {
    let denied = error("NOPERM this user has no permissions to run the 'eval' command");
    let reply = |it: &Command| if it.name() == "EVAL" { denied.clone() } else { Reply::Nil };
    let replies: Vec<_> = diagnostic_batch(&key()).iter().map(reply).collect();
    for (commands, expected) in [(CommandSet::Redis, &["EVAL"][..]), (CommandSet::Valkey, &[])] {
        let found = parse_diagnostics(&replies, &Capabilities::of(commands), 0, Duration::ZERO);
        assert_eq!(found.denied, expected);
    }
}

#[test]
fn role_of_a_replica_is_ignored_where_a_proxy_splits_reads_from_writes() {
    let role = |info| diagnosis(&[("INFO", bytes(info)), ("SET k - PX 10000", Reply::Ok)]).role;
    assert_eq!([role("role:slave\r\n"), role("role:master\r\n")], [None, Some(Role::Primary)]);
}

#[test]
fn evicted_keys_are_critical_where_the_policy_or_the_limit_is_not_disclosed() {
    let eviction = |info| {
        let report =
            Examination::of_server("a:6379", diagnosis(&[("INFO", bytes(info))]), None).report;
        report.about("eviction").map(|finding| finding.severity).max()
    };
    assert_eq!(eviction("evicted_keys:3\r\n"), Some(Severity::Critical));
    assert_eq!(eviction("evicted_keys:0\r\n"), None);
    let corrected = "evicted_keys:3\r\nmaxmemory_policy:noeviction\r\n";
    assert_eq!(eviction(corrected), None);
    let no_limit = bytes("evicted_keys:3\r\nmaxmemory:0\r\nmaxmemory_policy:allkeys-lru\r\n");
    let report = Examination::of_server("a:6379", diagnosis(&[("INFO", no_limit)]), None).report;
    let reason = "the policy allkeys-lru has evicted 3 keys, although the server shows no \
                  `maxmemory`, so it may evict locks and records too";
    assert_eq!((report.worst(), &*report.findings[0].reason), (Some(Severity::Critical), reason));
}

/// The lines are those of Valkey 9.1.
#[test]
fn replica_with_two_channels_counts_once() {
    let copy = "slave0:ip=h,port=1,state=wait_bgsave,offset=0,lag=0,type=rdb-channel";
    let stream = "slave1:ip=h,port=1,state=bg_transfer,offset=0,lag=0,type=main-channel";
    let other = "slave2:ip=h,port=2,state=online,offset=7,lag=0,type=replica";
    for (lines, count) in
        [(&[copy][..], 1), (&[copy, stream], 1), (&[stream], 1), (&[copy, other], 2)]
    {
        let info = format!("role:master\r\nmaster_replid:a\r\n{}\r\n", lines.join("\r\n"));
        let found = diagnosis(&[("INFO", bytes(&info))]);
        assert_eq!(found.replicas.len(), count, "{lines:?}");
        let report = Examination::of_server("a:6379", found, None).report.to_string();
        assert!(report.contains(&format!("of the primary's {count} replicas")), "{report}");
    }
}

#[test]
fn node_of_a_cluster_is_told_from_a_proxy_that_poses_as_one() {
    let (composed, denied) = ("role:master\r\ncluster_enabled:1\r\n", || error("NOPERM no"));
    let whole = &*format!("{composed}run_id:a\r\n");
    for (info, id, set, is_node) in [
        (composed, denied(), Reply::Ok, false),
        (composed, denied(), error("MOVED 1 h:1"), true),
        (composed, Reply::Int(4), Reply::Ok, true),
        (whole, denied(), Reply::Ok, true),
    ] {
        let replies = [("INFO", bytes(info)), ("CLIENT ID", id), ("SET k - PX 10000", set)];
        let report = Examination::of_server("a:6379", diagnosis(&replies), None).report;
        assert_eq!(report.to_string().contains("a node of a cluster"), is_node, "{replies:?}");
    }
}

#[test]
fn settings_are_read_by_their_names() {
    let facts = diagnosis(&[
        ("CONFIG GET maxmemory", word("maxmemory", &[bytes("100")])),
        ("CONFIG GET aof-use-rdb-preamble", word("aof-use-rdb-preamble", &[bytes("yes")])),
    ]);
    assert_eq!(
        (facts.max_memory, facts.preamble, facts.min_replicas),
        (Some(100), Some(true), None)
    );
}

#[test]
fn server_without_ids_of_clients_cannot_track() {
    let tracks = |reply| diagnosis(&[("CLIENT ID", reply)]).tracks;
    assert_eq!((tracks(Reply::Int(4)), tracks(error("NOPERM no"))), (None, Some(false)));
}

#[test]
fn listing_reads_256_bytes_of_a_value_and_reports_a_refusal() {
    assert_eq!(words(&key_state(b"k")[0]), "GETRANGE k 0 255");
    fails(parse_scan(Some(error("NOPERM no scan"))), BackendErrorKind::Permission, "no scan");
    let loading = BackendError::from_server("LOADING", "wait");
    assert_eq!(listing::explain_scan(loading).to_string(), "LOADING wait");
}

#[test]
fn time_of_envoy_and_malformed_replies_are_no_facts() {
    for micros in [bytes("7000900"), Reply::Nil] {
        assert_eq!(diagnosis(&[("TIME", word("7", &[micros]))]).clock, None);
    }
    let too_few = [word("7", &[bytes("900")])];
    let found = parse_diagnostics(&too_few, &Capabilities::default(), 0, Duration::ZERO);
    assert_eq!(format!("{found:?}"), format!("{:?}", Diagnosis::default()));
}

#[test]
fn server_more_than_half_full_of_connections_gets_a_notice() {
    for (info, count) in [
        ("connected_clients:26\r\nmaxclients:50\r\n", 1),
        ("connected_clients:25\r\nmaxclients:50\r\n", 0),
        ("connected_clients:26\r\nmaxclients:0\r\n", 0),
        ("connected_clients:26\r\n", 0),
        ("maxclients:50\r\n", 0),
    ] {
        let diagnosis = diagnosis(&[("INFO", bytes(info))]);
        let report = Examination::of_server("a:6379", diagnosis, None).report;
        assert_eq!(report.about("connections").count(), count, "{info}");
        for finding in report.about("connections") {
            assert_eq!(finding.severity, Severity::Notice);
            assert!(["maxclients", "tcp-keepalive"].iter().all(|it| finding.remedy.contains(it)));
        }
    }
}

#[test]
fn notice_on_connections_ends_with_the_keepalive_that_it_advises() {
    for (seconds, count) in [("0", 1), ("1", 0), ("15", 0), ("16", 1)] {
        let diagnosis = diagnosis(&[
            ("INFO", bytes("connected_clients:26\r\nmaxclients:50\r\n")),
            ("CONFIG GET tcp-keepalive", word("tcp-keepalive", &[bytes(seconds)])),
        ]);
        let report = Examination::of_server("a:6379", diagnosis, None).report;
        assert_eq!(report.about("connections").count(), count, "{seconds}");
    }
}

#[test]
fn lag_of_zero_switches_the_minimum_of_replicas_off() {
    for (lag, minimum) in [("10", 2), ("0", 0)] {
        let found = diagnosis(&[
            ("CONFIG GET min-replicas-to-write", word("name", &[bytes("2")])),
            ("CONFIG GET min-replicas-max-lag", word("name", &[bytes(lag)])),
        ]);
        assert_eq!(found.min_replicas, Some(minimum));
    }
}

/// Visits a replica that gives `reply` to the command `name`, and otherwise replies as its primary.
fn visit(name: &str, reply: &Reply) -> Result<Diagnosis, BackendError> {
    let reply = |it: &Command| if it.name() == name { reply.clone() } else { Reply::Nil };
    let replies: Vec<_> = visit_batch(&key(), &Capabilities::default()).iter().map(reply).collect();
    parse_visit(&replies, &vec![Reply::Nil; replies.len()], 0, Duration::ZERO)
}

#[test]
fn replica_that_loads_a_copy_may_have_an_append_only_file() {
    for (state, expected) in
        [("loading:0", Some(false)), ("loading:1", None), ("master_sync_in_progress:1", None)]
    {
        let info = bytes(&format!("aof_enabled:0\r\n{state}\r\n"));
        assert_eq!(visit("INFO", &info).unwrap().append_only, expected, "{state}");
    }
}

/// The remedy for a missing module deletes the replica's files.
#[test]
fn replica_without_scripts_lacks_a_setting_and_no_module() {
    let refusal = visit("EVALSHA", &error("ERR unknown command 'EVALSHA'")).unwrap_err();
    assert_eq!(refusal.kind(), BackendErrorKind::Config);
    let no_module = visit("EXGET", &error("ERR unknown command 'EXGET'"));
    fails(no_module, BackendErrorKind::Unsupported, "EXGET");
}
