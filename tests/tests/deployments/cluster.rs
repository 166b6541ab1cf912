//! A cluster without failovers: keys of any bytes, batches by node, lost replies, errors and permissions.

use std::{collections::BTreeSet, time::Duration};

use tairlock::{BackendErrorKind, ReleaseOutcome};
use tairlock_core::key::slot::slot;
use tairlock_tests::{
    Server,
    deployment::Cluster,
    driver::{BlockingDriver, Driver, LockOptions, ValueOptions},
    for_each_driver,
    proxy::Fault,
    test_server::Endpoint,
};

use crate::{HANG_TIMEOUT, add, client_of, cluster_of, in_cluster, key_at, kind, push, take};

for_each_driver!(
    fence_and_value_share_the_slot_of_any_key,
    renewals_are_batched_by_node,
    lost_replies_of_a_node_are_resolved,
    transient_cluster_errors_are_retried,
    no_cluster_and_unreachable_are_distinct_errors,
    cluster_acl_rules_of_the_readme_suffice,
    one_caller_without_a_wait_wins_free_keys,
);

fn one_caller_without_a_wait_wins_free_keys(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    // Two clients are given one node, and learn of the cluster by a redirect.
    let clients = [false, false, true, true].map(|is_redirected| {
        if !is_redirected {
            return crate::patient(driver, Endpoint::Cluster(cluster.urls()));
        }
        let client = crate::patient(driver, Endpoint::Url(cluster.urls().remove(0)));
        client.inspect(key_at(&cluster, 1).as_bytes()).expect("a key of another node");
        client
    });
    let (tags, barrier) = ([0, 1, 2].map(|at| key_at(&cluster, at)), std::sync::Barrier::new(4));
    for round in 0..50 {
        let locks =
            tags.each_ref().map(|tag| LockOptions::new(format!("{{{tag}}}{round}")).wait(0));
        let winners = std::thread::scope(|scope| {
            let callers = clients.each_ref().map(|client| {
                scope.spawn(|| {
                    barrier.wait();
                    let acquired = client.acquire_all(&locks);
                    // The winner keeps its locks until all have tried.
                    barrier.wait();
                    acquired.inspect_err(|error| assert!(error.is_busy(), "{error}")).is_ok()
                })
            });
            callers.map(|caller| usize::from(caller.join().expect("no panic")))
        });
        assert_eq!(winners.iter().sum::<usize>(), 1, "round {round}");
    }
}

/// Keys with any braces, and with every byte.
fn fence_and_value_share_the_slot_of_any_key(driver: &dyn Driver) {
    let cluster = cluster_of(Server::redis7);
    let client = in_cluster(driver, &cluster);
    let odd: [&[u8]; 16] = [
        b"{",
        b"}",
        b"{}",
        b"a}b",
        b"a{b",
        b"{}a",
        b"{a}b",
        b"a{}b{c}",
        b"}{",
        b"{{a}}",
        b"{a",
        b"a}",
        b"}}{{",
        b"{\0}",
        b"{}{a}",
        b"{:}:tairlock:fence:x",
    ];
    let bytes = (0..=u8::MAX).map(|byte| vec![byte]);
    let braced = (0..=u8::MAX).map(|byte| vec![b'{', byte, b'}', byte]);
    let keys = odd.into_iter().map(<[u8]>::to_vec).chain(bytes).chain(braced);
    // The key of a value may not end in a colon.
    for key in keys.filter(|key| !key.ends_with(b":")) {
        let shown = key.escape_ascii().to_string();
        let first = take(&*client, &LockOptions::new(&key).fenced());
        let fence = first.fence().expect("a fence");
        assert!(client.try_acquire(&LockOptions::new(&key)).expect("busy").is_none(), "{shown}");
        assert_eq!(first.release().expect("release"), ReleaseOutcome::Released, "{shown}");
        let second = take(&*client, &LockOptions::new(&key).fenced());
        assert!(second.fence().expect("a fence") > fence, "{shown}");
        assert_eq!(second.release().expect("release"), ReleaseOutcome::Released, "{shown}");
        let value = client.value(&ValueOptions::new(&key));
        value.update_or(b"", &mut push).expect("an update");
        let read = value.read().expect("a value").expect("there");
        assert_eq!(read.value, b"x", "{shown}");
        value.remove(read.version).expect("removed");
        client.fenced_set(&key, b"v", fence).expect("a fenced value");
        let () = cluster.query(&key, redis::cmd("DEL").arg(&key)).expect("DEL");
    }
}

/// A pipeline with keys of several nodes is refused, so that none of these would be held for long.
fn renewals_are_batched_by_node(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::valkey9).expect("a cluster");
    let client = in_cluster(driver, &cluster);
    let options = |number: usize| LockOptions::new(format!("lock{number}")).ttl(1_500);
    let held: Vec<_> = (0..90).map(|number| take(&*client, &options(number))).collect();
    cluster.proxies().iter().for_each(tairlock_tests::Proxy::clear);
    for proxy in &cluster.proxies()[..3] {
        // About 30 each, and again a third of the TTL later.
        assert!(proxy.wait_for("EVALSHA", 64, HANG_TIMEOUT), "{:?}", proxy.texts());
        // Reads and waits for the replica follow in round trips of their own.
        let renewals = proxy.commands().into_iter().filter(|it| it.is("EVALSHA"));
        let batches: BTreeSet<_> = renewals.map(|it| it.round_trip).collect();
        assert!(batches.len() <= 30, "one by one: {} batches", batches.len());
    }
    for guard in &held {
        assert_eq!(guard.lease().wait_lost(Duration::ZERO), None);
    }
    for guard in held {
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
}

/// A repeated command finds the client's own token.
fn lost_replies_of_a_node_are_resolved(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let client = in_cluster(driver, &cluster);
    let key = key_at(&cluster, 1);
    let proxy = &cluster.proxies()[1];
    for fault in [Fault::Swallow, Fault::SwallowAndCut, Fault::CutMidFrame, Fault::LoseRequest] {
        proxy.once(&format!("SET {key}"), fault.clone());
        let guard = take(&*client, &LockOptions::new(&key).ttl(3_000).wait(5_000));
        let token: Vec<u8> =
            cluster.query(key.as_bytes(), redis::cmd("GET").arg(&key)).expect("GET");
        assert_eq!(token, guard.lease().token().as_bytes(), "{fault:?}");
        let release = guard.release().expect("release");
        assert_eq!(release, ReleaseOutcome::Released, "{fault:?}");

        let value = client.value(&ValueOptions::new(format!("{{{key}}}:count")));
        // The server then knows the script. The fault is set in the body, so that it meets the write and not the read.
        value.create(b"").expect("created");
        value.update(&mut push).expect("an update");
        let mut unset = Some(fault.clone());
        let push = &mut |bytes: &mut Vec<u8>| {
            unset.take().into_iter().for_each(|fault| proxy.once("EVALSHA", fault));
            push(bytes)
        };
        value.update_or(b"", push).expect("an update");
        let read = value.read().expect("a value").expect("there");
        assert_eq!(read.value, b"xx", "once: {fault:?}");
        value.remove(read.version).expect("removed");
    }
}

/// Each error that a failover or a move brings with it, and one of Tair's proxies.
fn transient_cluster_errors_are_retried(driver: &dyn Driver) {
    let cluster = Cluster::proxied(Server::redis7).expect("a cluster");
    let client = in_cluster(driver, &cluster);
    let key = key_at(&cluster, 0);
    let (proxy, at) = (&cluster.proxies()[0], slot(key.as_bytes()));
    let value = client.value(&ValueOptions::new(format!("{{{key}}}:count")));
    value.create(b"0").expect("created");
    let elsewhere = cluster.proxies()[1].addr();
    let passing = [
        "TRYAGAIN Multiple keys request during rehashing of slot".to_owned(),
        "CLUSTERDOWN The cluster is down".to_owned(),
        "CLUSTERDOWN Hash slot not served".to_owned(),
        "READONLY You can't write against a read only replica.".to_owned(),
        "LOADING Redis is loading the dataset in memory".to_owned(),
        "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
            .to_owned(),
        "ERR READONLY you can't write against a read only instance".to_owned(),
        // That node sends it back.
        format!("MOVED {at} {elsewhere}"),
        format!("ASK {at} {elsewhere}"),
    ];
    for text in &passing {
        let refused = Fault::Answer(format!("-{text}\r\n").into_bytes());
        for _ in 0..2 {
            proxy.once(&format!("SET {key}"), refused.clone());
            proxy.once("EVALSHA", refused.clone());
        }
        let guard = take(&*client, &LockOptions::new(&key).wait(5_000));
        value.update_json(&mut add).unwrap_or_else(|e| panic!("{text}: {e}"));
        proxy.allow("EVALSHA");
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released, "{text}");
        proxy.heal();
    }
    let count = value.read_json().expect("a value").expect("there").value;
    assert_eq!(count, u64::try_from(passing.len()).expect("few"));
}

fn no_cluster_and_unreachable_are_distinct_errors(driver: &dyn Driver) {
    let alone = Server::redis7().start().expect("a server");
    let outcome = client_of(driver, Endpoint::Cluster(vec![alone.url()])).map(|_| ());
    assert!(
        outcome.as_ref().is_err_and(|error| error.to_string().contains("as a single server")),
        "{outcome:?}"
    );
    assert_eq!(kind(outcome), BackendErrorKind::Config);
    let outcome = client_of(driver, Endpoint::Cluster(vec![])).map(|_| ());
    assert!(matches!(outcome, Err(tairlock::Error::Config(_))), "{outcome:?}");

    let mut gone = Server::redis7().start().expect("a server");
    gone.kill();
    let outcome = client_of(driver, Endpoint::Cluster(vec![gone.url(), gone.url()])).map(|_| ());
    assert_eq!(kind(outcome), BackendErrorKind::Unreachable);

    let cluster = cluster_of(Server::redis7);
    let seeds = vec![gone.url(), cluster.urls().remove(5)];
    let client =
        client_of(driver, Endpoint::Cluster(seeds)).unwrap_or_else(|error| panic!("{error}"));
    for at in 0..3 {
        drop(take(&*client, &LockOptions::new(key_at(&cluster, at))));
    }
}

fn cluster_acl_rules_of_the_readme_suffice(driver: &dyn Driver) {
    const RULES: &str = "worker on >secret resetchannels -@all ~* +set +get +del +pexpire +evalsha +eval +pttl \
                         +hello +ping +client +cluster|slots +asking";
    let users = |rules: &'static str| move || Server::redis7().user(rules);
    let urls = |cluster: &Cluster, password: &str| {
        let login = format!("redis://worker:{password}@");
        cluster.urls().iter().map(|url| url.replace("redis://", &login)).collect::<Vec<_>>()
    };
    let cluster = cluster_of(users(RULES));
    let at = Endpoint::Cluster(urls(&cluster, "secret"));
    let client = client_of(driver, at).unwrap_or_else(|error| panic!("{error}"));
    for at in 0..3 {
        let guard = take(&*client, &LockOptions::new(key_at(&cluster, at)));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }
    let outcome = client_of(driver, Endpoint::Cluster(urls(&cluster, "c4n4ry"))).map(|_| ());
    assert!(!format!("{outcome:?}").contains("c4n4ry"));
    assert_eq!(kind(outcome), BackendErrorKind::Auth);

    for node in cluster.nodes() {
        let rules = ["SETUSER", "worker", "-cluster|slots"];
        redis::cmd("ACL").arg(&rules[..]).exec(&mut node.cli()).expect("ACL SETUSER");
    }
    let outcome = client_of(driver, Endpoint::Cluster(urls(&cluster, "secret"))).map(|_| ());
    assert!(format!("{outcome:?}").contains("+cluster|slots"), "{outcome:?}");
    assert_eq!(kind(outcome), BackendErrorKind::Permission);
    // The server computes the same slot as the client.
    let counted: u16 = redis::cmd("CLUSTER")
        .arg("KEYSLOT")
        .arg("a{b}c")
        .query(&mut cluster.nodes()[0].cli())
        .expect("CLUSTER KEYSLOT");
    assert_eq!(counted, slot(b"a{b}c"));
}

#[test]
fn dropped_guards_are_released_on_every_node_at_once() {
    let cluster = cluster_of(Server::redis7);
    let client = in_cluster(&BlockingDriver, &cluster);
    let locks = [0, 1, 2].map(|at| LockOptions::new(key_at(&cluster, at)).wait(0));
    for _ in 0..20 {
        drop(client.acquire_all(&locks).expect("free locks"));
    }
}
