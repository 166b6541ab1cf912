//! The log, the gauge, the alert and the doctor, while a member of a quorum does not vote.

use std::{thread, time::Duration};

use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{BlockingDriver, Config, Driver, LockOptions, TestClient, TokioDriver},
    real_time::wait_until,
    test_server::Endpoint,
};
use tracing::Level;

use crate::{
    alerts::{EVER, MEMBER_FAILS, NOW, Scrape, case, evaluate},
    recorder, scrape, take,
};

const GAUGE: &str = "tairlock_quorum_members_failing";
const PASSWORD: &str = "not-for-the-log";

/// The time in which a member must reply.
const DEADLINE: Duration = Duration::from_secs(2);

/// The delay of the member that fails, so that no vote sees its replies.
const DISTANCE: Duration = Duration::from_millis(30);

/// Each fault, and a word of its cause.
const FAULTS: [(&str, &str); 8] = [
    ("closes its connections", ""),
    ("is too far away", "within"),
    ("CONFIG SET maxmemory 1", "OOM"),
    ("CONFIG SET min-replicas-to-write 1", "NOREPLICAS"),
    ("becomes a replica", "READONLY"),
    ("ACL SETUSER app resetpass >other", "password"),
    ("ACL SETUSER app -set", "NOPERM"),
    ("ACL SETUSER app -del", "can't run this command"),
];

fn durable() -> Server {
    let user = format!("app on >{PASSWORD} ~* &* +@all");
    Server::redis7().config(["appendonly", "yes"]).user(&user).start().expect("a server")
}

/// The third member of a quorum, and a client of each driver.
struct Site {
    fault: &'static str,
    server: Server,
    proxy: Proxy,
    clients: [Box<dyn TestClient>; 2],
}

impl Site {
    fn start(fault: &'static str, others: &[Server; 2], drivers: [&dyn Driver; 2]) -> Self {
        let server = durable();
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        proxy.delay(DISTANCE);
        let last = format!("redis://app:{PASSWORD}@{}", proxy.addr());
        let at = Endpoint::Quorum(others.iter().map(Server::url).chain([last]).collect());
        let limit = Some(DEADLINE * 3);
        let config = Config { response: limit, connect: limit, ..Config::at(at) };
        let clients = drivers.map(|driver| driver.connect(&config).expect("a client"));
        Self { fault, server, proxy, clients }
    }

    fn send(&self, line: &str) {
        let words: Vec<_> = line.split(' ').collect();
        redis::Cmd::new().arg(words).exec(&mut self.server.cli()).expect(line);
    }

    fn fail(&self, unused_port: u16) {
        match self.fault {
            "closes its connections" => self.proxy.refuse(true),
            // A client that wakes late on a busy machine would take a reply that is barely late.
            "is too far away" => return self.proxy.delay(DEADLINE * 2),
            "becomes a replica" => self.send(&format!("REPLICAOF 127.0.0.1 {unused_port}")),
            "is merely the slowest" => return,
            line => self.send(line),
        }
        self.proxy.cut();
    }

    fn heal(&self) {
        self.proxy.heal();
        self.proxy.delay(DISTANCE);
        self.send("CONFIG SET maxmemory 0 min-replicas-to-write 0");
        self.send("REPLICAOF NO ONE");
        self.send(&format!("ACL SETUSER app >{PASSWORD} +@all"));
    }

    /// Returns the level and the cause of each event about this member.
    fn log(&self) -> Vec<(Level, String)> {
        let store = recorder::store();
        let events = store.with_message("a member of the quorum").into_iter();
        let own = events.filter(|it| it.fields["server"].ends_with(&self.proxy.addr().to_string()));
        own.map(|it| (it.level, it.fields.get("error").cloned().unwrap_or_default())).collect()
    }
}

/// Takes and releases locks on all `sites`, until each one with a fault has logged `count` events.
fn work_until(sites: &[Site], count: usize) {
    let mut number = 0;
    wait_until(&format!("each site has {count} events"), || {
        for client in sites.iter().flat_map(|site| &site.clients) {
            number += 1;
            let guard = take(&**client, &LockOptions::new(format!("{count}:{number}")));
            assert!(guard.release().expect("a majority").was_held());
        }
        sites[..FAULTS.len()].iter().all(|site| site.log().len() >= count)
    });
}

fn gauge() -> Scrape {
    let text = scrape::text();
    let value = text.lines().find_map(|line| line.strip_prefix(GAUGE)).expect("the gauge");
    Scrape::from([(GAUGE.to_owned(), value.trim().to_owned())])
}

/// One test has all faults and both drivers, because the gauge has no label.
#[test]
fn member_that_does_not_vote_is_reported_once_and_so_is_its_return() {
    recorder::listen();
    let others = [durable(), durable()];
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let tokio = TokioDriver::default();
    let faults = FAULTS.iter().map(|(fault, _)| *fault).chain(["is merely the slowest"]);
    let sites: Vec<_> =
        faults.map(|fault| Site::start(fault, &others, [&tokio, &BlockingDriver])).collect();
    let (slowest, failing) = sites.split_last().expect("sites");
    let before = gauge();

    sites.iter().for_each(|site| site.fail(silent.local_addr().expect("an address").port()));
    work_until(&sites, 2);
    wait_until("the gauge counts each", || gauge()[GAUGE] == (2 * FAULTS.len()).to_string());
    let during = gauge();
    thread::scope(|scope| {
        for site in &sites {
            for client in &site.clients {
                let fault = site.fault;
                let is_sound = std::ptr::eq(site, slowest);
                scope.spawn(move || {
                    client.check_health(HANG_TIMEOUT).expect("a majority works");
                    let report = client.doctor().expect("a report");
                    assert_eq!(report.is_sound(), is_sound, "{fault}: {report}");
                });
            }
        }
    });

    sites.iter().for_each(Site::heal);
    work_until(&sites, 4);
    wait_until("the gauge is zero", || gauge()[GAUGE] == "0");
    for (site, (fault, cause)) in failing.iter().zip(FAULTS) {
        let (levels, errors): (Vec<_>, Vec<_>) = site.log().into_iter().unzip();
        assert_eq!(levels, [Level::WARN, Level::WARN, Level::INFO, Level::INFO], "{fault}");
        let names_cause =
            |it: &String| !it.is_empty() && it.contains(cause) && !it.contains(PASSWORD);
        assert!(errors[..2].iter().all(names_cause), "{fault}: {errors:?}");
    }
    assert_eq!(slowest.log(), []);

    let checks = [(EVER, 9, &[][..]), (NOW, 10, &[MEMBER_FAILS]), (NOW, 20, &[])];
    evaluate(&[
        case("a dead member", &[(&before, 5), (&during, 15), (&gauge(), 1)], &checks),
        case("a restart", &[(&before, 5), (&during, 5), (&gauge(), 11)], &[(EVER, 20, &[])]),
    ]);
}
