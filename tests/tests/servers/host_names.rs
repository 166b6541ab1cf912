//! Host names with several addresses, with changing ones, and with a slow name server.

use std::{
    net::SocketAddr,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc,
    },
    time::Duration,
};

use redis::cmd;
use tairlock::ReleaseOutcome;
use tairlock_core::testing::names::set_name;
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    deployment::{Cluster, Sentinels, TcpLink},
    driver::{Config, Driver, LockOptions, TestClient},
    real_time::{await_renewal, wait_until},
    test_server::Endpoint,
};

use crate::{for_each_driver, patient_client_at, refusal, take};

for_each_driver!(
    all_connections_stay_with_one_address,
    client_moves_on_from_dead_addresses_and_replicas,
    open_connections_follow_a_new_one_to_its_address,
    slow_look_up_is_named_and_serves_the_next_attempt,
    slow_look_up_of_a_sentinel_or_a_node_is_named_and_outlasted,
    address_that_goes_down_costs_no_call,
    name_of_a_sentinel_is_followed_from_no_address_to_a_live_one,
    name_of_the_system_is_looked_up,
);

fn servers<const N: usize>() -> [Server; N] {
    [(); N].map(|()| Server::redis7().start().expect("a server"))
}

/// Gives a name these addresses, and returns its URL.
fn url_of(name: &str, look_up: impl Fn() -> Vec<SocketAddr> + Send + Sync + 'static) -> String {
    set_name(&format!("{name}.test"), look_up);
    format!("redis://{name}.test")
}

fn is_granted_by(client: &dyn TestClient, server: &Server, key: &str) -> bool {
    let _guard = take(client, &LockOptions::new(key).ttl(600_000).wait(120_000));
    cmd("EXISTS").arg(key).query(&mut server.cli()).expect("EXISTS")
}

fn all_connections_stay_with_one_address(driver: &dyn Driver) {
    let servers = servers::<2>();
    let (addresses, count) = (servers.each_ref().map(Server::addr), AtomicUsize::new(0));
    // The name server changes the order each time.
    let url = url_of(&format!("shuffled{}", servers[0].port()), move || {
        let first = count.fetch_add(1, Relaxed);
        vec![addresses[first % 2], addresses[(first + 1) % 2]]
    });
    let client = patient_client_at(driver, url);
    let guard = take(&*client, &LockOptions::new("k").ttl(3_000));
    await_renewal(guard.lease());
    assert_eq!(guard.release().expect("a reply"), ReleaseOutcome::Released);
    let has_served = |server: &&Server| {
        let stats: String = cmd("INFO").arg("commandstats").query(&mut server.cli()).expect("INFO");
        stats.contains("cmdstat_set") || stats.contains("cmdstat_client")
    };
    assert_eq!(servers.iter().filter(has_served).count(), 1);
}

fn client_moves_on_from_dead_addresses_and_replicas(driver: &dyn Driver) {
    let [primary] = servers();
    let replica = Server::redis7().replica_of(&primary).start().expect("a replica");
    let closing = TcpLink::to(primary.addr()).expect("a link");
    closing.cut();
    let addresses = vec![closing.addr(), replica.addr(), primary.addr()];
    let url = Some(url_of(&format!("headless{}", primary.port()), move || addresses.clone()));
    let config = Config { url, is_lazy: true, ..Config::default() };
    let client = driver.connect(&config).expect("a client");
    assert!(is_granted_by(&*client, &primary, "k"));
}

fn open_connections_follow_a_new_one_to_its_address(driver: &dyn Driver) {
    let [old, new] = servers();
    let (name, addresses) = (format!("moved{}", old.port()), [old.addr(), new.addr()]);
    let client = patient_client_at(driver, url_of(&name, move || vec![addresses[0]]));
    url_of(&name, move || vec![addresses[1]]);
    // The wait for replicas needs a connection of its own.
    let confirm = tairlock::Confirm::replicas(1).timeout(Duration::from_millis(1));
    refusal(&*client, &LockOptions::new("confirmed").confirm(confirm));
    assert!(is_granted_by(&*client, &new, "k"));
}

fn slow_look_up_is_named_and_serves_the_next_attempt(driver: &dyn Driver) {
    let [server] = servers();
    let ((answer, answered), address) = (mpsc::channel::<()>(), server.addr());
    let answered = Mutex::new(answered);
    let url = Some(url_of(&format!("slow{}", server.port()), move || {
        _ = answered.lock().expect("no panic").recv();
        vec![address]
    }));
    let config = Config { url, is_lazy: true, ..Config::default() };
    let client = driver.connect(&config).expect("a client");
    wait_until("an error names the look-up", || {
        refusal(&*client, &LockOptions::new("k")).to_string().contains("the look-up of the name")
    });
    // No later look-up ends before the test does.
    answer.send(()).expect("a look-up");
    assert!(is_granted_by(&*client, &server, "k"));
    let confirm = tairlock::Confirm::replicas(1).timeout(Duration::from_millis(1));
    wait_until("another connection is opened", || {
        let refused = refusal(&*client, &LockOptions::new("confirmed").confirm(confirm));
        matches!(refused, tairlock::Error::NotReplicated { .. })
    });
}

fn slow_look_up_of_a_sentinel_or_a_node_is_named_and_outlasted(driver: &dyn Driver) {
    let check = |address: SocketAddr, endpoint: &dyn Fn(Vec<String>) -> Endpoint| {
        let (answer, answered) = mpsc::channel::<()>();
        let (answered, name) = (Mutex::new(answered), format!("slow{}", address.port()));
        let url = url_of(&name, move || {
            _ = answered.lock().expect("no panic").recv();
            vec![address]
        });
        let config = Config { is_lazy: true, ..Config::at(endpoint(vec![url])) };
        let client = driver.connect(&config).expect("a client");
        wait_until("an error names the look-up", || {
            let error = refusal(&*client, &LockOptions::new("k")).to_string();
            error.contains(&format!("the look-up of the name {name}.test"))
        });
        // No later look-up ends before the lock is granted.
        answer.send(()).expect("a look-up");
        take(&*client, &LockOptions::new("k").wait(120_000));
    };
    let sentinels = Sentinels::start(Server::redis7, 1).expect("sentinels");
    check(sentinels.sentinels()[0].addr(), &|urls| {
        Endpoint::Sentinel(sentinels.name().into(), urls)
    });
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    check(cluster.nodes()[0].addr(), &Endpoint::Cluster);
}

fn address_that_goes_down_costs_no_call(driver: &dyn Driver) {
    let [mut first, second] = servers();
    let addresses = vec![first.addr(), second.addr()];
    let client = patient_client_at(
        driver,
        url_of(&format!("down{}", first.port()), move || addresses.clone()),
    );
    first.kill();
    // The wait for replicas needs a new connection, and its refusal proves that a server has replied.
    let confirm = tairlock::Confirm::replicas(1).timeout(Duration::from_millis(1));
    let refused = refusal(&*client, &LockOptions::new("k").confirm(confirm));
    assert!(matches!(refused, tairlock::Error::NotReplicated { .. }), "{refused}");
}

fn name_of_a_sentinel_is_followed_from_no_address_to_a_live_one(driver: &dyn Driver) {
    let [primary] = servers();
    // Without a login, only the first question notices an address that closes its connections.
    for (builder, login) in
        [(Server::redis7().password("s3cret"), "//:s3cret@"), (Server::redis7(), "//")]
    {
        let sentinel = Sentinels::lone(builder, &primary).expect("a sentinel");
        let name = format!("sentinel{}", sentinel.port());
        let url = url_of(&name, Vec::new).replace("//", login);
        let config = Config::patient(Endpoint::Sentinel("main".into(), vec![url]));
        let text = driver.connect(&config).err().expect("no address").to_string();
        assert!(text.contains("has no address") && text.matches(&name).count() == 1, "{text}");

        let closing = TcpLink::to(sentinel.addr()).expect("a link");
        closing.cut();
        let addresses = vec![closing.addr(), sentinel.addr()];
        url_of(&name, move || addresses.clone());
        let client = driver.connect(&config).expect(login);
        assert!(is_granted_by(&*client, &primary, &name));

        // Only the refusal shows that the sentinel runs, whichever address is tried last.
        let [full] = servers();
        let mut last_client = full.cli();
        let limit = ["SET", "maxclients", "1"];
        cmd("CONFIG").arg(&limit).exec(&mut last_client).expect("CONFIG");
        for second_look_up_fails in [false, true] {
            let addresses = vec![full.addr(), closing.addr()];
            let count = AtomicUsize::new(0);
            // The client above may still look its own name up.
            let url = url_of(&format!("{name}{second_look_up_fails}"), move || {
                let is_second = count.fetch_add(1, Relaxed) % 2 == 1;
                if is_second && second_look_up_fails { Vec::new() } else { addresses.clone() }
            });
            let urls = vec![url.replace("//", login)];
            let config = Config::patient(Endpoint::Sentinel("main".into(), urls));
            let text = driver.connect(&config).err().expect("a refusal").to_string();
            assert!(text.contains("max number of clients"), "{text}");
        }
    }
}

fn name_of_the_system_is_looked_up(driver: &dyn Driver) {
    let [server] = servers();
    let client = patient_client_at(driver, format!("redis://localhost:{}", server.port()));
    assert!(is_granted_by(&*client, &server, "k"));
}

#[test]
fn doctor_reports_a_name_of_several_primaries() {
    let [one, other] = servers();
    let replica = Server::redis7().replica_of(&one).start().expect("a replica");
    let alias = TcpLink::to(one.addr()).expect("a link");
    for (second, is_reported) in
        [(replica.addr(), false), (alias.addr(), false), (other.addr(), true)]
    {
        let addresses = vec![one.addr(), second];
        let url = url_of(&format!("doctor{}", second.port()), move || addresses.clone());
        let client = tairlock_sync::Client::builder().url(url).connect_timeout(HANG_TIMEOUT);
        let client = client.response_timeout(HANG_TIMEOUT).build().expect("a client");
        let report = client.doctor().expect("a report").to_string();
        assert_eq!(report.contains("several primaries"), is_reported, "{report}");
    }
}
