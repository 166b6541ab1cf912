//! Versioned values that the replicas of a cluster confirm.

use std::{
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use tairlock_core::key::slot::slot;
use tairlock_sync::{BackendErrorKind, Client, Confirm, Error, Values};
use tairlock_tests::{
    HANG_TIMEOUT, Server, binaries::Binary, deployment::Cluster, jobs::Jobs as _,
    real_time::wait_until,
};

/// While the slot moves, the barrier is redirected to a node that does not have the value yet.
#[test]
fn moving_slot_hides_no_confirmed_value() {
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    let builder = Client::builder().cluster(cluster.urls()).response_timeout(HANG_TIMEOUT);
    let client = builder.build().expect("a client");
    let value = client.versioned::<i64>("n").confirm(Confirm::replicas(1).timeout(HANG_TIMEOUT));
    let look = |n: &mut Option<i64>| Ok::<_, Error>(*n);
    value.create(&7).expect("created");

    let target = (cluster.owner(b"n").expect("an owner") + 1) % 3;
    cluster.begin_move(slot(b"n"), target).expect("a moving slot");
    let hasty = value.clone().timeout(Duration::from_millis(1));
    let error = hasty.update_option(look).expect_err("no barrier");
    assert_eq!(error.backend_error().expect("a fault").kind(), BackendErrorKind::Cluster);

    cluster.move_slot(slot(b"n"), target).expect("a moved slot");
    assert_eq!(value.timeout(HANG_TIMEOUT).update_option(look).expect("confirmed"), Some(7));
}

/// Moves the lowest slot of the node `from` to the node `to`, as an operator does.
fn reshard(cluster: &Cluster, from: usize, to: usize) {
    let id = |at: usize| -> String {
        redis::cmd("CLUSTER").arg("MYID").query(&mut cluster.nodes()[at].cli()).expect("an id")
    };
    let server = Binary::Redis7.find().expect("a server").canonicalize().expect("a file");
    let redis_cli = |action: &str| {
        let mut command = Command::new(server.with_file_name("redis-cli"));
        command
            .args(["--cluster", action, &cluster.nodes()[0].addr().to_string()])
            .stdin(Stdio::null());
        command
    };
    wait_until("the nodes agree about the slots", || {
        redis_cli("check").output().expect("redis-cli beside the server").status.success()
    });
    let mut command = redis_cli("reshard");
    command.args(["--cluster-from", &id(from), "--cluster-to", &id(to)]);
    let output =
        command.args(["--cluster-slots", "1", "--cluster-yes"]).output().expect("a process");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

/// A barrier followed its value to the importing node while the last one was still on the source,
/// and `redis-cli` gave up on a key that both nodes had.
#[test]
fn resharding_completes_under_confirmed_updates() {
    const CUSTOMERS: u32 = 4;
    let cluster = Cluster::start(Server::redis7).expect("a cluster");
    for node in cluster.nodes() {
        // A busy machine must cause no failover.
        let mut patient = redis::cmd("CONFIG");
        patient.arg(&["SET", "cluster-node-timeout", "60000"]).exec(&mut node.cli()).expect("set");
    }
    assert_eq!(slot(b"{06S}"), 0);
    let others: Vec<_> = (0..300).map(|n| (format!("{{06S}}:other:{n}"), n)).collect();
    cluster.query::<()>(b"{06S}", redis::cmd("MSET").arg(others)).expect("a slot that takes time");
    let builder = Client::builder().cluster(cluster.urls()).prefix("{06S}:").confirm_writes(true);
    let builder = builder.response_timeout(HANG_TIMEOUT).connect_timeout(HANG_TIMEOUT);
    let client =
        builder.confirm(Confirm::replicas(1).timeout(HANG_TIMEOUT)).build().expect("a client");

    let started = AtomicU32::new(0);
    let shop = |customer: u32, is_open: &dyn Fn() -> bool| {
        let wallet = client.versioned::<u32>(format!("wallet:{customer}")).timeout(HANG_TIMEOUT);
        wallet.create(&0).expect("a wallet");
        let credit = |balance: &mut u32| {
            *balance += 1;
            Ok::<_, Error>(())
        };
        let credit_and_look = || {
            match customer {
                0 | 1 => wallet.update(credit)?,
                _ => Values::new(&wallet).update(credit)?,
            }
            wallet.update(|balance| Ok::<_, Error>(*balance))
        };
        for order in (1..).take_while(|_| is_open()) {
            let run = client.job(format!("order:{customer}:{order}"));
            let balance = match customer % 2 {
                0 => credit_and_look(),
                _ => run.ttl(HANG_TIMEOUT * 3).wait(HANG_TIMEOUT).run(|_| credit_and_look()),
            };
            assert_eq!(balance.expect("a credit"), order);
            started.fetch_add(u32::from(order == 1), SeqCst);
        }
    };
    thread::scope(|scope| {
        // Its drop stops the customers, also after a panic.
        let open = Arc::new(());
        for customer in 0..CUSTOMERS {
            let open = Arc::downgrade(&open);
            scope.spawn(move || shop(customer, &|| open.strong_count() > 0));
        }
        for article in 0..24 {
            let stock = client.versioned::<u32>(format!("stock:{article}")).timeout(HANG_TIMEOUT);
            stock.create(&0).expect("a stock");
            let open = Arc::downgrade(&open);
            scope.spawn(move || {
                while open.strong_count() > 0 {
                    assert_eq!(stock.update(|left| Ok::<_, Error>(*left)).expect("sold out"), 0);
                }
            });
        }
        wait_until("every customer has paid", || started.load(SeqCst) == CUSTOMERS);
        for (from, to) in [(0, 1), (1, 2)] {
            reshard(&cluster, from, to);
        }
    });
    assert_eq!(cluster.owner(b"{06S}").expect("an owner"), 2);
}
