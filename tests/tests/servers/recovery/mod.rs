//! The recovery from faults that a client cannot see through: errors of proxies, busy logins, dead connections, stray sentinels.

mod connections;
mod logins;
mod pool_queue;
mod records;
mod replies;
mod rollbacks;
mod sentinels;

use tairlock::Error;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{Config, Driver, LockOptions, TestClient},
};

fn server() -> Server {
    Server::redis7().start().expect("a server")
}

fn proxied() -> (Server, Proxy) {
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    (server, proxy)
}

/// Returns the settings of a client without a listener, whose timeouts never end a test.
fn patient() -> Config {
    let limit = Some(HANG_TIMEOUT);
    Config { polls: true, connect: limit, response: limit, ..Config::default() }
}

fn connect(driver: &dyn Driver, url: String) -> Result<Box<dyn TestClient>, Error> {
    driver.connect(&Config { url: Some(url), ..patient() })
}

fn lock(key: &str) -> LockOptions {
    LockOptions { wait: HANG_TIMEOUT, ..LockOptions::new(key).ttl(600_000) }
}

fn exists(server: &Server, key: &str) -> bool {
    redis::cmd("EXISTS").arg(key).query(&mut server.cli()).expect("EXISTS")
}

fn error_reply(line: &str) -> Vec<u8> {
    format!("-{line}\r\n").into()
}
