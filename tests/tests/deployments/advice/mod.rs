//! Each remedy of the doctor that changes a server or a sentinel is followed, on servers with data.
//!
//! After a crash and a restart or a failover, the finding is gone, the data is whole, and calls
//! succeed. Only the full run has the rows of `elected`, which are slow.

mod operator;
mod site;

use tairlock::Confirm;
use tairlock_tests::targets::tair;

use self::{
    operator::{
        add_module, align_addresses, announce_addresses, copy_user, follow, grant_on_sentinels,
        repair_link, repair_login, start_replica,
    },
    site::{Site, durable, with_user},
};

/// Makes a test of each row: a faulty deployment, words of its finding, and who follows the remedy.
macro_rules! rows {
    ($($name:ident: $site:expr, $finding:literal, $operator:ident;)*) => {$(
        #[test]
        fn $name() {
            let mut site = $site;
            let remedy = site.await_remedy($finding);
            $operator(&mut site, &remedy);
            site.crash_and_check($finding);
        }
    )*};
}

rows! {
    snapshots_only: Site::without_aof().with("save 3600 1").saved(), "only snapshots", follow;
    no_persistence: Site::without_aof(), "nothing is written", follow;
    rare_flushes: Site::single(durable()), "once a second", follow;
    no_flushes: Site::single(durable()).with("appendfsync no"), "does not flush", follow;
    paused_flushes: Site::single(durable()).with("no-appendfsync-on-rewrite yes"),
        "not flushed during", follow;
    no_preamble: Site::single(durable()).with("aof-use-rdb-preamble no"), "loads slowly", follow;
    full_cache: Site::single(durable()).with("maxmemory-policy allkeys-lru").filled(94),
        "can evict", follow;
    nearly_full: Site::single(durable()).filled(94), "`maxmemory` is in use", follow;
    full: Site::single(durable()).filled(110), "OOM", follow;
    few_connections: Site::single(durable()).with("maxclients 30").with_idle_clients(16),
        "connections are in use", follow;
    no_eval: Site::single(with_user("-eval")).logged_in(), "may not use EVAL", follow;
    no_tracking: Site::single(with_user("-client")).logged_in(), "no invalidations", follow;
    no_queue: Site::single(with_user("-zadd")).logged_in(), "no queue", follow;
    no_channel: Site::single(with_user("resetchannels")).logged_in(), "the next waiter", follow;
    no_probe: Site::single(with_user("resetkeys ~*{a}*")).logged_in(), "tairlock:probe:*", follow;
    minimum_by_default: Site::endpoint().with("min-replicas-to-write 1"),
        "refuses all writes", follow;
    minimum_beside_degrading: Site::endpoint().with("min-replicas-to-write 1").degrading(),
        "refuses all writes", follow;
    writable_as_replica: Site::endpoint().with("replica-read-only no"), "as a replica", follow;
}

/// The doctor advised `min-replicas-to-write 1`, and the promoted replica refused every write.
#[test]
fn only_replica_accepts_writes_after_all_advice_on_servers() {
    let mut site = Site::sentinels(durable, 1);
    for finding in site.report().findings.iter().filter(|it| it.remedy.starts_with("set `")) {
        follow(&mut site, &finding.remedy);
    }
    site.crash_and_check("min-replicas-to-write");
}

mod elected {
    use super::*;

    rows! {
        no_minimum: Site::sentinels(durable, 2).confirming(Confirm::connected_of(2)),
            "while no replica is connected", follow;
        slow_drop: Site::sentinels(durable, 2).confirming(Confirm::connected_of(2)),
            "`repl-timeout` is 60", follow;
        no_link: Site::sentinels(|| durable().password("pw"), 2).with_replica("masterauth former")
            .reconnected(), "no link to the primary", repair_link;
        refused_questions: Site::sentinels(durable, 2).with_sentinel_rules("-sentinel|sentinels"),
            "refused the doctor's questions", grant_on_sentinels;
        dead_replica: Site::sentinels(durable, 2).confirming(Confirm::connected_of(2))
            .with_dead_replica(), "1 of 2 replicas are connected", start_replica;
        high_minimum: Site::sentinels(durable, 1).with("min-replicas-to-write 1"),
            "refuses all writes", follow;
        uneven_priorities: Site::sentinels(durable, 2).with_replica("replica-priority 1"),
            "differ in", follow;
        no_priority: Site::sentinels(durable, 2).with("replica-priority 0"), "priority 0", follow;
        quorum_of_all: Site::sentinels(durable, 2).with_sentinels("quorum 3"),
            "if a sentinel fails", follow;
        retired_sentinel: Site::sentinels(durable, 2).with_replaced_sentinel(),
            "dead sentinel", follow;
        wrong_auth_pass: Site::sentinels(|| durable().password("pw"), 2)
            .with_sentinels("auth-pass former"), "reach no replica", repair_login;
        two_spellings: Site::sentinels(durable, 2).confirming(Confirm::connected_of(2)).misspelt(),
            "lists a replica as", align_addresses;
        replica_without_aof: Site::sentinels(durable, 1).with_replica("appendonly no"),
            "is promoted", follow;
        replica_without_user: Site::sentinels(|| with_user(""), 1).logged_in()
            .replica_lacking("user"), "is promoted", copy_user;
        replica_without_module: Site::sentinels(|| tair(durable()), 1)
            .replica_lacking("loadmodule"), "is promoted", add_module;
        no_candidate: Site::cluster().with("cluster-replica-no-failover yes"),
            "stands for election", follow;
        misspelt_node: Site::cluster().confirming(Confirm::degrading(1)).misspelt(),
            "lists a replica as", announce_addresses;
    }
}
