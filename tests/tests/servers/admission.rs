//! Servers that answer a new connection with an error, and close it.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, SocketAddr, TcpListener},
    thread,
};

use tairlock_tests::{
    LONG_TIMEOUT, Server,
    deployment::TcpLink,
    driver::{Config, Driver, LockOptions, OnceOptions},
    targets::tair,
};

use crate::{for_each_driver, patient_client_at, refusal};

for_each_driver!(refused_client_reports_the_reason_and_later_shares_records);

/// Returns the address of a server that refuses every connection with `reply`.
fn refusing(reply: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            _ = write!(stream, "-{reply}\r\n");
            _ = stream.shutdown(Shutdown::Write);
            // A socket that is closed with unread bytes sends a reset, which may overtake the reply.
            thread::spawn(move || stream.read_to_end(&mut Vec::new()));
        }
    });
    address
}

fn refused_client_reports_the_reason_and_later_shares_records(driver: &dyn Driver) {
    let server = tair(Server::redis7()).start().expect("a server");
    let payment = OnceOptions::new("payment");
    let first = patient_client_at(driver, server.url());
    first.once(&payment, &mut |_| Ok(b"first".into())).expect("a run");
    for (reply, remedy) in [
        ("DENIED Redis is running in protected mode", "give the server a password"),
        ("ERR illegal address: 192.0.2.1:1", "whitelist of the instance"),
        ("ERR words that no vendor has published", ""),
    ] {
        let link = TcpLink::to(refusing(reply)).expect("a link");
        let (url, limit) = (Some(format!("redis://{}", link.addr())), Some(LONG_TIMEOUT));
        let config =
            Config { url, connect: limit, response: limit, is_lazy: true, ..Config::default() };
        let client = driver.connect(&config).expect("a client");
        for _ in 0..3 {
            let text = refusal(&*client, &LockOptions::new("k")).to_string();
            assert!(text.contains(reply) && text.contains(remedy), "{text}");
        }
        link.redirect(server.addr());
        let replayed = client.once(&payment, &mut |_| Ok(b"second".into()));
        assert_eq!(replayed.expect("the record"), Some(b"first".into()), "{reply}");
    }
}
