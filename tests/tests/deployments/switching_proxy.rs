//! A proxy that answers `CLIENT ID` leads an open connection to the new primary, between two `WAIT`s.

use std::{
    io::{Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use redis::Commands as _;
use tairlock::{CommandSet, Confirm};
use tairlock_tests::{
    Proxy,
    driver::{Config, Driver, LockOptions},
    resp,
};

use crate::{
    degrading, for_either_driver, push,
    server_identity::{direct, fail_over, stored},
    take,
    troubles::{Relayed, value},
};

for_either_driver!(switch_loses_no_update_and_no_grant, missed_wait_without_a_switch_is_quiet);

const SETTINGS: [(CommandSet, Confirm); 4] = [
    (CommandSet::Detect, Confirm::replicas(1)),
    (CommandSet::Detect, degrading::CONFIRM),
    (CommandSet::Tair, degrading::CONFIRM),
    (CommandSet::Tair, Confirm::replicas(1)),
];

/// The present server, and the one that follows it.
type Route = Mutex<(SocketAddr, Option<SocketAddr>)>;

/// Starts a proxy whose first wait for a replica finds none. From then on, all commands go to `next`.
fn switching(first: SocketAddr, next: SocketAddr) -> Proxy {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let recorder = Proxy::start(listener.local_addr().expect("an address")).expect("a proxy");
    let route = Arc::new(Route::new((first, Some(next))));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let route = Arc::clone(&route);
            thread::spawn(move || serve(&client, &route));
        }
    });
    recorder
}

fn serve(mut client: &TcpStream, route: &Route) -> Option<()> {
    client.set_nodelay(true).ok()?;
    let (mut pending, mut server) = (Vec::new(), None::<TcpStream>);
    loop {
        let command = read_frame(client, &mut pending)?;
        let is_wait = command.starts_with(b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n");
        let mut route = route.lock().ok()?;
        if let Some(next) = route.1.take_if(|_| is_wait) {
            route.0 = next;
            client.write_all(b":0\r\n").ok()?;
            continue;
        }
        if server.as_ref().and_then(|it| it.peer_addr().ok()) != Some(route.0) {
            server = TcpStream::connect(route.0).ok();
        }
        drop(route);
        server.as_ref()?.write_all(&command).ok()?;
        client.write_all(&read_frame(server.as_ref()?, &mut Vec::new())?).ok()?;
    }
}

fn read_frame(mut from: &TcpStream, pending: &mut Vec<u8>) -> Option<Vec<u8>> {
    let mut chunk = [0; 4_096];
    loop {
        if let Some(len) = resp::frame(pending).ok()? {
            return Some(pending.drain(..len).collect());
        }
        let count = from.read(&mut chunk).ok().filter(|&count| count > 0)?;
        pending.extend(&chunk[..count]);
    }
}

fn config(proxy: &Proxy, (command_set, confirm): (CommandSet, Confirm)) -> Config {
    let confirm = Some(confirm);
    Config {
        command_set,
        confirm,
        confirms_writes: true,
        polls: true,
        ..Config::patient(proxy.url())
    }
}

fn switch_loses_no_update_and_no_grant(driver: &dyn Driver) {
    let it = Relayed::start();
    let (old, new) = (it.servers.primary(), it.servers.replica(0));
    for setting in SETTINGS {
        // The update loads its script, so that the next one is executed ahead of its first `WAIT`.
        let wallet = direct(driver, old).value(&value(&format!("{setting:?}")));
        wallet.overwrite(b"").and_then(|_| wallet.update(&mut push)).expect("a value");
    }
    let _replica = fail_over(&it);
    let have_survived = SETTINGS.map(|setting| {
        let (wallet, order) = (format!("{setting:?}"), format!("order:{setting:?}"));
        let proxies = [(); 2].map(|()| switching(old.addr(), new.addr()));
        let [payer, locker] =
            proxies.each_ref().map(|it| driver.connect(&config(it, setting)).expect("a client"));
        payer.value(&value(&wallet)).update(&mut push).expect("an update");
        let _guard = take(&*locker, &LockOptions::new(&order).ttl(600_000).wait(600_000));
        let is_locked: bool = new.cli().exists(&order).expect("EXISTS");
        (stored(&*direct(driver, new), &wallet) == b"xx", is_locked)
    });
    assert_eq!(have_survived, [(true, true); 4]);
}

fn missed_wait_without_a_switch_is_quiet(driver: &dyn Driver) {
    let it = Relayed::start();
    let primary = it.servers.primary().addr();
    // The last setting has only one `WAIT`.
    for &setting in &SETTINGS[..3] {
        let proxy = switching(primary, primary);
        let client = driver.connect(&config(&proxy, setting)).expect("a client");
        client.value(&value("v")).overwrite(b"").expect("a known outcome");
        let waits = proxy.commands().into_iter().filter(|it| it.is("WAIT 1"));
        let connections: Vec<_> = waits.map(|it| it.connection).collect();
        assert!(connections.iter().all(|&it| it == connections[0]), "{:?}", proxy.texts());
    }
}
