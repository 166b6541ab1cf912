//! The wallet as it is deployed: probed for readiness, and replaced or killed while customers pay.

use std::{
    net::{SocketAddr, TcpStream},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
};

use redis::{Commands as _, cmd};
use tairlock_tests::{
    Server,
    deployment::{Cluster, Sentinels},
    real_time::wait_until,
};
use tokio::task::JoinSet;

use super::{
    instance::{CENTS, Instance, top_up},
    site::Site,
};
use crate::{http_client::get, start_server, with_timeout};

const CUSTOMERS: u32 = 8;

/// Customers who pay into one wallet at the same time, through two instances.
struct Load {
    instances: Mutex<[SocketAddr; 2]>,
    begun: AtomicU32,
    paid: AtomicU32,
    is_over: AtomicBool,
}

impl Load {
    async fn keep_paying(self: Arc<Self>) {
        while !self.is_over.load(SeqCst) {
            let id = self.begun.fetch_add(1, SeqCst);
            for attempt in id as usize.. {
                let addr = self.instances.lock().expect("no panic")[attempt % 2];
                match top_up(addr, id).await {
                    Some(200) => break,
                    status => assert!(matches!(status, None | Some(503)), "{id}: {status:?}"),
                }
            }
            self.paid.fetch_add(1, SeqCst);
        }
    }

    fn await_payments(&self) {
        let goal = self.paid.load(SeqCst) + CUSTOMERS;
        wait_until("customers pay", || self.paid.load(SeqCst) >= goal);
    }
}

async fn wait_until_ready(instance: &Instance) {
    with_timeout(async { while get(instance.addr, "/ready").await.status != 200 {} }).await;
}

/// Ends both instances by `end`, one after the other, and checks that each payment counts once.
async fn check_replacement(url: &str, end: fn(Instance)) {
    let bank = start_server();
    let start = async || {
        let instance = Instance::start(&[("TAIRLOCK_URL", url), ("BANK_URL", &bank.url())]);
        wait_until_ready(&instance).await;
        instance
    };
    let old = [start().await, start().await];
    let new = [start().await, start().await];
    let load = Arc::new(Load {
        instances: Mutex::new(old.each_ref().map(|it| it.addr)),
        begun: AtomicU32::new(0),
        paid: AtomicU32::new(0),
        is_over: AtomicBool::new(false),
    });
    let customers = JoinSet::from_iter((0..CUSTOMERS).map(|_| Arc::clone(&load).keep_paying()));
    for (nth, instance) in old.into_iter().enumerate() {
        load.await_payments();
        // As with a real load balancer, requests still arrive after the signal.
        end(instance);
        load.instances.lock().expect("no panic")[nth] = new[nth].addr;
    }
    load.await_payments();
    load.is_over.store(true, SeqCst);
    with_timeout(customers.join_all()).await;

    let paid = load.paid.load(SeqCst);
    let charges: Vec<String> = bank.cli().keys("bank:*").expect("KEYS");
    assert_eq!(charges.len(), paid as usize);
    assert_eq!(get(new[0].addr, "/wallets/ada").await.body, (paid * CENTS).to_string());
    new.into_iter().for_each(Instance::stop_without_alert);
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_on_one_server_credits_each_payment_once_and_leaves_no_lock() {
    let server = start_server();
    check_replacement(&server.url(), Instance::stop_without_alert).await;
    let mut keys: Vec<String> = server.cli().keys("topup:*").expect("KEYS");
    keys.retain(|key| !key.ends_with(":tairlock:once"));
    assert!(keys.is_empty(), "{keys:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_under_sentinels_credits_each_payment_once() {
    // With a replica, a stall of the machine could start a failover, which is not the subject.
    let group = Sentinels::start(Server::redis7, 0).expect("sentinels");
    let hosts = Vec::from_iter(group.sentinels().iter().map(|it| it.addr().to_string()));
    let url = format!("redis-sentinel://{}/0#{}", hosts.join(","), group.name());
    check_replacement(&url, Instance::stop_without_alert).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_on_a_cluster_credits_each_payment_once() {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let [first, second] = [0, 1].map(|nth| cluster.nodes()[nth].addr());
    let url = format!("redis-cluster://{first}?node={second}");
    check_replacement(&url, Instance::stop_without_alert).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashes_under_load_credit_each_payment_once() {
    let server = start_server();
    check_replacement(&server.url(), |mut instance| instance.program.kill()).await;
}

/// The customer never returns, and no sweep follows.
#[tokio::test(flavor = "multi_thread")]
async fn payment_survives_a_hang_up_and_sigterm() {
    let site = Site::start(Server::redis7);
    let instance = site.instance();
    let payment = site.begin_slow_payment(&instance).await;
    payment.abort();
    payment.await.expect_err("the customer has hung up");
    instance.program.terminate();
    wait_until("it accepts no request", || TcpStream::connect(instance.addr).is_err());
    site.resume_bank();
    instance.stop_without_alert();
    assert_eq!((site.charged(), site.credited()), ([0, 1].into(), [0, 1].into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn instance_starts_without_its_server_and_is_ready_only_while_locks_are_granted() {
    let mut server = start_server();
    server.kill();
    let instance = Instance::start(&[("TAIRLOCK_URL", &server.url())]);
    assert_eq!(get(instance.addr, "/ready").await.status, 503);
    server.restart().expect("the server again");
    wait_until_ready(&instance).await;
    assert_eq!(top_up(instance.addr, 1).await, Some(200));
    cmd("CONFIG").arg(("SET", "maxmemory", 1)).exec(&mut server.cli()).expect("CONFIG");
    assert_eq!(get(instance.addr, "/ready").await.status, 503);
}
