//! What the manual tells operators to do, each against the fault that it handles.

use std::{collections::BTreeMap, time::Duration};

use redis::{Value, cmd};
use tairlock_sync::Client;
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Replicated, Sentinels},
    driver::{BlockingDriver, Config, Driver as _},
    real_time::wait_until,
    tair_instance::{Architecture, TairInstance},
    targets::tair,
};

use crate::degrading::{await_refusal, grant, skip_pause};

const TTL: Duration = Duration::from_secs(600);

fn await_promotion(replicas: &[Server]) -> &Server {
    let is_primary = |server: &&Server| {
        cmd("INFO").query::<String>(&mut server.cli()).is_ok_and(|it| it.contains("role:master"))
    };
    let mut promoted = None;
    wait_until("a promotion", || {
        promoted = replicas.iter().find(is_primary);
        promoted.is_some()
    });
    promoted.expect("a primary")
}

#[test]
fn reset_after_a_replaced_sentinel_lets_two_fail_over() -> anyhow::Result<()> {
    let mut deployment = Sentinels::in_production(Server::redis7, 2)?;
    deployment.replace_sentinel(1)?;
    for at in [0, 2] {
        let mut link = deployment.sentinels()[at].cli();
        cmd("SENTINEL").arg(("RESET", deployment.name())).exec(&mut link)?;
        for list in ["SENTINELS", "REPLICAS"] {
            wait_until(list, || {
                let known = cmd("SENTINEL").arg((list, deployment.name())).query(&mut link);
                known.is_ok_and(|known: Vec<Value>| known.len() == 2)
            });
        }
    }
    // Two of four would be no majority.
    deployment.sentinels_mut()[1].kill();
    deployment.servers_mut()[0].kill();
    await_promotion(&deployment.servers()[1..]);
    Ok(())
}

#[test]
fn primary_with_a_silent_replica_stops_granting_until_it_is_back() -> anyhow::Result<()> {
    let servers = Replicated::start(Server::redis7, 1)?;
    let settings = ("SET", "min-replicas-to-write", 1, "min-replicas-max-lag", 5);
    cmd("CONFIG").arg(settings).exec(&mut servers.primary().cli())?;
    let lock = Client::builder().url(servers.primary().url()).build_lazy()?.lock("k");
    servers.link(0).stall();
    wait_until("grants stop", || {
        lock.try_acquire().is_err_and(|error| error.to_string().contains("NOREPLICAS"))
    });
    servers.link(0).mend();
    drop(lock.wait(HANG_TIMEOUT).acquire()?);
    Ok(())
}

/// The guide says that replicas come and go without a change to the clients.
#[test]
fn replica_is_replaced_and_removed_with_a_url_alone() -> anyhow::Result<()> {
    for hides_replicas in [true, false] {
        let mut instance = TairInstance::start(Architecture::Standard, 2);
        let hiding = instance.url();
        let servers = &mut instance.shards[0].servers;
        let url = if hides_replicas { hiding } else { servers.primary().url() };
        let client = BlockingDriver.connect(&Config::patient(url))?;
        let await_number = |number: u32| {
            let finding = format!("the remembered number of replicas is {number}, and");
            wait_until(&finding, || {
                grant(&*client, "k");
                client.doctor().expect("a report").to_string().contains(&finding)
            });
        };
        await_number(2);
        let _successor = tair(Server::redis7()).replica_of(servers.primary()).start()?;
        await_number(3);
        for (retired, number) in [(0, 2), (1, 1)] {
            servers.replica_mut(retired).kill();
            await_refusal(&*client, "so writes pause for up to");
            skip_pause(&*client, servers.primary());
            await_number(number);
        }
    }
    Ok(())
}

#[test]
fn larger_quorum_survives_a_server_that_forgets() -> anyhow::Result<()> {
    let servers = [(); 5].map(|()| Server::redis7().start().expect("a server"));
    let runtime = tokio::runtime::Runtime::new()?;
    for (size, has_second_holder) in [(3, true), (4, false)] {
        let [blocking, asynchronous] = ["blocking", "async"].map(|it| format!("{it} {size}"));
        // Only two servers still know the first holder, which leaves a bare majority free.
        for server in &servers[3..] {
            cmd("MSET")
                .arg((&blocking, "first", &asynchronous, "first"))
                .exec(&mut server.cli())?;
        }
        let urls = || servers.iter().map(Server::url);
        let builder = Client::builder().quorum(urls()).quorum_size(size).ttl(TTL);
        let client =
            builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build()?;
        assert_eq!(client.lock(blocking).try_acquire()?.is_some(), has_second_holder);

        let builder = tairlock::Client::builder().quorum(urls()).quorum_size(size).ttl(TTL);
        let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        let guard = runtime
            .block_on(async { builder.build().await?.lock(asynchronous).try_acquire().await })?;
        assert_eq!(guard.is_some(), has_second_holder);
    }
    Ok(())
}

/// Returns whether a client of each list can hold one lock at once. The first holder gets each set of
/// servers that a race can leave to it, because other votes occupy the rest for a moment.
fn have_two_holders(servers: &BTreeMap<char, Server>, lists: [&str; 2]) -> anyhow::Result<bool> {
    let connect = |list: &str| {
        let builder = Client::builder().quorum(list.chars().map(|name| servers[&name].url()));
        builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build()
    };
    let clients = [connect(lists[0])?, connect(lists[1])?];
    let mut links: Vec<_> = servers.values().map(Server::cli).collect();
    let mut grants = 0;
    for (first, second) in [(0, 1), (1, 0)] {
        for occupied in 0..1 << links.len() {
            let key = format!("{lists:?} {first} {occupied}");
            let mut on_occupied = |command: &redis::Cmd| {
                let links = links.iter_mut().enumerate();
                links
                    .filter(|(at, _)| occupied >> at & 1 == 1)
                    .try_for_each(|it| command.exec(it.1))
            };
            on_occupied(cmd("SET").arg((&key, "a vote")))?;
            let Some(_guard) = clients[first].lock(&key).ttl(TTL).try_acquire()? else { continue };
            grants += 1;
            on_occupied(cmd("DEL").arg(&key))?;
            if clients[second].lock(&key).ttl(TTL).try_acquire()?.is_some() {
                return Ok(true);
            }
        }
    }
    assert!(grants > 0, "{lists:?}");
    Ok(false)
}

#[test]
fn quorum_that_changes_by_one_server_in_each_rollout_has_one_holder() -> anyhow::Result<()> {
    let start = |name| (name, Server::redis7().start().expect("a server"));
    let mut servers: BTreeMap<_, _> = "ABCD".chars().map(start).collect();
    assert!(have_two_holders(&servers, ["ABC", "ABD"])?, "a swap in one rollout is unsafe");
    for lists in [["ABC", "ABCD"], ["ABCD", "ABD"]] {
        assert!(!have_two_holders(&servers, lists)?, "{lists:?}");
    }

    // The server that is replaced is usually dead, and locks must work in each rollout.
    servers.get_mut(&'C').expect("a server").kill();
    let [old, both, new] = ["ABC", "ABCD", "ABD"].map(|list| {
        let builder = Client::builder().quorum(list.chars().map(|name| servers[&name].url()));
        builder.response_timeout(HANG_TIMEOUT).build_lazy().expect("a client")
    });
    let rollouts = [(&old, &both), (&both, &old), (&both, &new), (&new, &both)];
    for (number, (holder, other)) in rollouts.into_iter().enumerate() {
        let key = format!("beside a dead server {number}");
        let _guard = holder.lock(&key).ttl(TTL).try_acquire()?.expect("a free lock");
        assert!(other.lock(&key).try_acquire()?.is_none());
    }

    servers.extend("CEF".chars().map(start));
    for lists in [["ABCDE", "ABCDEF"], ["ABCDEF", "ABCDF"]] {
        assert!(!have_two_holders(&servers, lists)?, "{lists:?}");
    }
    Ok(())
}

#[test]
fn second_rollout_waits_for_finished_jobs_and_detached_leases() -> anyhow::Result<()> {
    let start = |name| (name, Server::redis7().start().expect("a server"));
    let servers: BTreeMap<_, _> = "ABCD".chars().map(start).collect();
    let [old, both, new] = ["ABC", "ABCD", "ABD"].map(|list| {
        let builder = Client::builder().quorum(list.chars().map(|name| servers[&name].url()));
        builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().expect(list)
    });
    // Leaves a job and a lease behind, while another caller's vote occupies one server.
    let leave = |client: &Client, name: &str, occupied: char| -> anyhow::Result<[String; 2]> {
        let keys = ["job", "lease"].map(|kind| format!("{kind} {name} {occupied}"));
        let mut link = servers[&occupied].cli();
        cmd("MSET").arg((&keys[0], "a vote", &keys[1], "a vote")).exec(&mut link)?;
        _ = client.lock(&keys[0]).min_hold(TTL).acquire()?.release()?;
        _ = client.lock(&keys[1]).ttl(TTL).acquire()?.detach()?;
        cmd("DEL").arg(&keys).exec(&mut link)?;
        Ok(keys)
    };
    for key in leave(&old, "before the first rollout", 'A')? {
        assert!(both.lock(&key).try_acquire()?.is_none(), "{key}");
        assert!(new.lock(&key).try_acquire()?.is_some(), "{key} is safe without the wait");
    }
    // After the wait, only the grants of the four servers are left.
    for occupied in "ABCD".chars() {
        for key in leave(&both, "between the rollouts", occupied)? {
            assert!(new.lock(&key).try_acquire()?.is_none(), "{key}");
        }
    }
    Ok(())
}
