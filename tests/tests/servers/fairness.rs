//! Clients that want one lock: they are served in order of arrival, and take turns at a bounded number of commands.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Instant,
};

use tairlock::ReleaseOutcome;
use tairlock_core::op::MIN_OFFER;
use tairlock_tests::{
    Proxy, Server,
    driver::{Driver, LockOptions},
    proxy::Fault,
    real_time::wait_until,
};

use crate::{
    HANG_TIMEOUT, client_at, contention::hand_over, for_each_driver, patient_client_at, take,
};

for_each_driver!(
    two_clients_in_a_loop_alternate,
    clients_are_served_in_order_of_arrival,
    lost_message_costs_one_refresh
);

const EACH: usize = 200;

/// Returns how many clients wait in the server's queue.
pub(crate) fn queue_length(cli: &mut redis::Connection) -> usize {
    let queues: Vec<String> =
        redis::cmd("KEYS").arg("*:tairlock:queue:*").query(cli).expect("KEYS");
    queues
        .iter()
        .map(|queue| redis::cmd("ZCARD").arg(queue).query::<usize>(cli).expect("ZCARD"))
        .sum()
}

pub(crate) fn await_queue_length(server: &Server, length: usize) {
    let mut cli = server.cli();
    wait_until(&format!("{length} clients in the queue"), || queue_length(&mut cli) == length);
}

fn clients_are_served_in_order_of_arrival(driver: &dyn Driver) {
    const CLIENTS: usize = 6;
    for server in [Server::redis7, Server::redis62, Server::redis8, Server::valkey9] {
        let server = server().start().expect("a server");
        let holder = patient_client_at(driver, server.url());
        let guard = take(&*holder, &LockOptions::new("k").ttl(600_000));
        let order = Mutex::new(Vec::new());
        let released = thread::scope(|scope| {
            for name in 0..CLIENTS {
                let (server, order) = (&server, &order);
                scope.spawn(move || {
                    let client = patient_client_at(driver, server.url());
                    let guard = take(&*client, &LockOptions::new("k").wait(60_000));
                    order.lock().expect("no panic").push((name, Instant::now()));
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                });
                await_queue_length(server, name + 1);
            }
            // A client that gives up leaves the queue.
            let hurried = patient_client_at(driver, server.url());
            assert!(hurried.acquire(&LockOptions::new("k").wait(50)).is_err());
            await_queue_length(&server, CLIENTS);
            let released = Instant::now();
            assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
            released
        });
        let (order, mut last) = (order.into_inner().expect("no panic"), released);
        // A waiter that gets no core for a whole offer is passed.
        let prompt =
            order.iter().take_while(|(_, at)| *at - std::mem::replace(&mut last, *at) < MIN_OFFER);
        assert!(prompt.enumerate().all(|(place, (name, _))| place == *name), "{order:?}");
    }
}

fn lost_message_costs_one_refresh(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let (holder, waiter) = (client_at(driver, server.url()), client_at(driver, proxy.url()));
    let guard = take(&*holder, &LockOptions::new("k").ttl(600_000));
    // The first waiter tracks the key. From then on, its connection is silent.
    proxy.once("PTTL", Fault::Swallow);
    hand_over(
        &*waiter,
        "k",
        || assert!(proxy.wait_for("PTTL", 1, HANG_TIMEOUT), "{:?}", proxy.texts()),
        || assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released),
    );
}

/// By counts alone: `bench/run` measures how long each client waits.
fn two_clients_in_a_loop_alternate(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let clients = [patient_client_at(driver, proxy.url()), patient_client_at(driver, proxy.url())];
    let (order, is_alone) = (Mutex::new(Vec::new()), AtomicBool::new(false));
    let began = Instant::now();
    thread::scope(|scope| {
        for (name, client) in clients.iter().enumerate() {
            let (order, is_alone, mut cli) = (&order, &is_alone, server.cli());
            scope.spawn(move || {
                for _ in 0..EACH {
                    let guard =
                        client.acquire(&LockOptions::new("k").wait(30_000)).expect("served");
                    order.lock().expect("no panic").push(name);
                    // A client without a core asks for no turn.
                    wait_until("the other client in the queue", || {
                        is_alone.load(Ordering::Relaxed) || queue_length(&mut cli) == 1
                    });
                    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
                }
                is_alone.store(true, Ordering::Relaxed);
            });
        }
    });
    // A turn takes an entry, a claim and a release. A waiter tracks the key whenever it waits for more than 5 ms, and enters at
    // the invalidation too. The rest goes by time: the gaps, the timers, and the polls before the subscription.
    let sent: usize = ["EVALSHA", "SET k", "EXISTS"].map(|name| proxy.count(name)).iter().sum();
    let by_time = 40 + usize::try_from(began.elapsed().as_millis() / 25).expect("a short time");
    let most = 3 * 2 * EACH + proxy.count("PTTL") + by_time;
    assert!(sent <= most, "{sent} commands of {most} for {} acquisitions", 2 * EACH);

    let order = order.into_inner().expect("no panic");
    // While both were at it: one has begun before the other, and has ended before.
    let first = order.iter().position(|&name| name != order[0]).expect("both were served");
    let last = order.iter().rposition(|&name| name != order[order.len() - 1]);
    let together = &order[first - 1..=last.expect("both were served")];
    assert!(together.len() > EACH, "they hardly met: {order:?}");
    let swaps = together.windows(2).filter(|two| two[0] != two[1]).count();
    // A waiter that gets no core for a whole offer is passed.
    let lapses = usize::try_from(began.elapsed().as_millis() / MIN_OFFER.as_millis()).expect("few");
    let repeats = together.len() - swaps;
    assert!(repeats <= lapses.max(together.len() / 20), "{swaps} of {}: {order:?}", together.len());
}
