//! A server answered with words of its own for a moment. Every candidate quit, and a released lock stayed for its TTL.

use std::thread;

use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Driver, ElectionOptions, LockOptions},
    proxy::Fault,
    real_time::wait_until,
};

use crate::{client_at, for_each_driver, take};

for_each_driver!(brief_error_has_no_lasting_effect, listener_subscribes_after_a_brief_error);

const UNKNOWN: &str = "-ERR something new\r\n";
const DISABLE: &str = "-ERR DISABLE You can't write or read against a disable instance\r\n";

fn brief_error_has_no_lasting_effect(driver: &dyn Driver) {
    for reply in [DISABLE, UNKNOWN] {
        let server = Server::redis7().start().expect("a server");
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        let [holder, candidate] = [(); 2].map(|()| client_at(driver, proxy.url()));
        let [released, dropped] =
            ["released", "dropped"].map(|key| take(&*holder, &LockOptions::new(key).ttl(600_000)));
        let attempts = |key: &&str| {
            proxy.commands().iter().filter(|it| it.words.contains(&key.as_bytes().to_vec())).count()
        };
        proxy.clear();
        proxy.answer("", reply.as_bytes());
        thread::scope(|scope| {
            let campaign = scope
                .spawn(|| candidate.campaign(&ElectionOptions::new("leader").wait(HANG_TIMEOUT)));
            _ = released.release();
            drop(dropped);
            wait_until("three attempts of each", || {
                assert!(!campaign.is_finished(), "the candidate has quit after {reply}");
                ["leader", "released", "dropped"].iter().all(|key| attempts(key) >= 3)
            });
            proxy.heal();
            campaign.join().expect("no panic").expect("a term");
        });
        let mut cli = server.cli();
        wait_until("both locks are free", || {
            redis::cmd("EXISTS").arg(&["released", "dropped"]).query(&mut cli) == Ok(0)
        });
    }
}

fn listener_subscribes_after_a_brief_error(driver: &dyn Driver) {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let client = client_at(driver, proxy.url());
    let mut cli = server.cli();
    redis::cmd("SET").arg(&["k", "another holder"]).exec(&mut cli).expect("SET");
    let mut subscribed = |times| {
        let mut channels = Vec::<String>::new();
        wait_until("a subscription", || {
            _ = client.acquire(&LockOptions::new("k").wait(50));
            let list = redis::cmd("PUBSUB").arg(&["CHANNELS", "tairlock:client:*"]).query(&mut cli);
            channels = list.expect("the channels");
            channels.first().is_some_and(|it| proxy.count(&format!("SUBSCRIBE {it}")) >= times)
        });
        channels.remove(0)
    };
    let channel = subscribed(1);
    proxy.once(&format!("SUBSCRIBE {channel}"), Fault::Answer(UNKNOWN.into()));
    proxy.clear();
    proxy.cut();
    subscribed(2);
}
