//! A sentinel that has restarted with a wrong file, and names an empty server.

use std::time::{Duration, Instant};

use redis::cmd;
use tairlock::Error;
use tairlock_core::proto::DISPUTE_PATIENCE;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::Sentinels,
    driver::{Config, Driver, TestClient},
    for_each_driver,
    proxy::Fault,
    real_time::wait_until,
    test_server::Endpoint,
};

use super::{lock, patient, server};

for_each_driver!(
    stray_sentinel_makes_no_second_holder,
    service_address_moves_a_client_only_from_a_failed_primary,
    primary_at_its_limit_of_clients_has_not_failed,
    primary_whose_refusal_is_lost_has_not_failed,
    proxy_that_answers_for_a_dead_primary_is_left,
);

/// Two servers, each with a sentinel that names it at epoch 0.
fn right_and_stray() -> [(Server, Server); 2] {
    [server(), server()]
        .map(|server| (Sentinels::lone(Server::redis7(), &server).expect("a sentinel"), server))
}

fn under(
    driver: &dyn Driver,
    sentinels: &[Proxy],
    limit: Duration,
) -> Result<Box<dyn TestClient>, Error> {
    let at = Endpoint::Sentinel("main".into(), sentinels.iter().map(Proxy::url).collect());
    driver.connect(&Config { endpoint: Some(at), connect: Some(limit), ..patient() })
}

/// Puts `sentinel` behind `address`, and waits until the client has had a second to act on its answer.
fn replace(address: &Proxy, sentinel: &Server) {
    address.retarget(sentinel.addr());
    address.cut();
    address.clear();
    assert!(address.wait_for("SENTINEL MASTER", 3, HANG_TIMEOUT));
}

/// Waits until the client would have left a primary that fails its checks. It asks once a second.
fn outlast_patience(address: &Proxy) {
    let answers = address.count("SENTINEL MASTER") + DISPUTE_PATIENCE.as_secs() as usize + 3;
    assert!(address.wait_for("SENTINEL MASTER", answers, HANG_TIMEOUT));
}

fn stray_sentinel_makes_no_second_holder(driver: &dyn Driver) {
    let [(right, _primary), (stray, _empty)] = right_and_stray();
    let addresses = [(); 3].map(|()| Proxy::start(right.addr()).expect("a proxy"));
    let old = under(driver, &addresses, HANG_TIMEOUT).expect("a client");
    let guard = old.acquire(&lock("k")).expect("a free lock");
    assert!(addresses[2].wait_for("SENTINEL MASTER", 2, HANG_TIMEOUT));
    replace(&addresses[2], &stray);
    guard.extend(HANG_TIMEOUT).expect("the lease");
    // The first two answers are a tie.
    addresses[0].delay(Duration::from_millis(100));
    let new = under(driver, &addresses, HANG_TIMEOUT).expect("a client");
    assert!(new.try_acquire(&lock("k")).expect("a reply").is_none());
    let tie = under(driver, &addresses[1..], Duration::from_secs(4)).err().expect("no primary");
    assert!(tie.is_transient() && tie.to_string().contains("sentinels disagree"), "{tie}");
}

fn service_address_moves_a_client_only_from_a_failed_primary(driver: &dyn Driver) {
    let [(right, mut primary), (stray, empty)] = right_and_stray();
    let service = [Proxy::start(right.addr()).expect("a proxy")];
    let client = under(driver, &service, HANG_TIMEOUT).expect("a client");
    let guard = client.acquire(&lock("k")).expect("a free lock");
    replace(&service[0], &stray);
    guard.extend(HANG_TIMEOUT).expect("the lease");
    let disputes = || {
        let findings = client.doctor().expect("a report").findings;
        let dissent = format!("{} names {}", service[0].addr(), empty.addr());
        findings.iter().filter(|it| it.reason.contains(&dissent)).count()
    };
    assert_eq!(disputes(), 1);
    cmd("SET").arg("other").arg("a holder").exec(&mut primary.cli()).expect("SET");
    cmd("SAVE").exec(&mut primary.cli()).expect("SAVE");
    let began = Instant::now();
    primary.kill();
    wait_until("a reply of the other server", || matches!(client.inspect(b"other"), Ok(None)));
    assert!(began.elapsed() >= DISPUTE_PATIENCE, "a restart would have moved the client");

    primary.restart().expect("the primary");
    replace(&service[0], &right);
    wait_until("the client is back", || matches!(client.inspect(b"other"), Ok(Some(_))));
    assert_eq!(disputes(), 0);
}

/// The client moved to the empty server, because the primary refused the connection for its check.
fn primary_at_its_limit_of_clients_has_not_failed(driver: &dyn Driver) {
    let [(right, primary), (stray, _empty)] = right_and_stray();
    let service = [Proxy::start(right.addr()).expect("a proxy")];
    let client = under(driver, &service, HANG_TIMEOUT).expect("a client");
    let mut cli = primary.cli();
    cmd("SET").arg("k").arg("a holder").exec(&mut cli).expect("SET");
    cmd("CONFIG").arg(&["SET", "maxclients", "1"]).exec(&mut cli).expect("CONFIG");
    cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).exec(&mut cli).expect("KILL");
    replace(&service[0], &stray);
    outlast_patience(&service[0]);
    cmd("CONFIG").arg(&["SET", "maxclients", "100"]).exec(&mut cli).expect("CONFIG");
    wait_until("a reply", || client.inspect(b"k").is_ok());
    assert!(client.try_acquire(&lock("k")).expect("a reply").is_none());
}

/// Disputes a primary with a held lock, whose proxy cuts each connection of the client, and answers
/// a `PING` with `reply`. `check` gets the client, that proxy, and the sentinel's address.
fn behind_a_proxy(
    driver: &dyn Driver,
    reply: &str,
    check: impl Fn(&dyn TestClient, &Proxy, &Proxy),
) {
    let [(right, primary), (stray, _empty)] = right_and_stray();
    let front = Proxy::start(primary.addr()).expect("a proxy");
    cmd("SENTINEL").arg(("REMOVE", "main")).exec(&mut right.cli()).expect("REMOVE");
    let monitor = ("MONITOR", "main", "127.0.0.1", front.addr().port(), 2);
    cmd("SENTINEL").arg(monitor).exec(&mut right.cli()).expect("MONITOR");
    let service = [Proxy::start(right.addr()).expect("a proxy")];
    let client = under(driver, &service, HANG_TIMEOUT).expect("a client");
    cmd("SET").arg("k").arg("a holder").exec(&mut primary.cli()).expect("SET");
    front.always("ROLE", Fault::LoseRequest);
    front.answer("PING", reply.as_bytes());
    front.cut();
    replace(&service[0], &stray);
    check(&*client, &front, &service[0]);
}

/// An async connection of redis-rs drops a refusal that arrives before its first command, so the
/// connection only seems to break.
fn primary_whose_refusal_is_lost_has_not_failed(driver: &dyn Driver) {
    behind_a_proxy(driver, "-ERR max number of clients reached\r\n", |client, front, service| {
        outlast_patience(service);
        front.heal();
        wait_until("a reply", || client.inspect(b"k").is_ok());
        assert!(client.try_acquire(&lock("k")).expect("a reply").is_none());
    });
}

/// The client stayed for ever, because it took any answer to `PING` for the primary's.
fn proxy_that_answers_for_a_dead_primary_is_left(driver: &dyn Driver) {
    for reply in ["+PONG\r\n", "-NOAUTH Authentication required.\r\n"] {
        behind_a_proxy(driver, reply, |client, _, _| {
            wait_until("a reply of the other server", || matches!(client.inspect(b"k"), Ok(None)));
        });
    }
}
