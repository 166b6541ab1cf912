//! A client gets the remedy for a wrong scheme or certificate until it has reached its server.

use std::{io::Read as _, net::TcpListener, thread, time::Duration};

use tairlock_tests::{HANG_TIMEOUT, Server, server::Certificates};
use tokio::runtime::Runtime;

const WRITE_REDISS: &str = "write `rediss://` if this port expects TLS";

/// Asserts how often an error has `$remedy`: in both drivers, with `build` and with `build_lazy`.
macro_rules! assert_remedy {
    ($remedy:expr, $counts:expr, $($calls:tt)+) => {{
        let runtime = Runtime::new().expect("a runtime");
        let asynchronous = || {
            let builder = tairlock::Client::builder().connect_timeout(HANG_TIMEOUT);
            builder.response_timeout(HANG_TIMEOUT).$($calls)+
        };
        let blocking = || {
            let builder = tairlock_sync::Client::builder().connect_timeout(HANG_TIMEOUT);
            builder.response_timeout(HANG_TIMEOUT).$($calls)+
        };
        let lazy = asynchronous().build_lazy().expect("a client");
        let results = [
            runtime.block_on(asynchronous().build()).map(drop),
            runtime.block_on(lazy.lock("k").try_acquire()).map(drop),
            blocking().build().map(drop),
            blocking().build_lazy().expect("a client").lock("k").try_acquire().map(drop),
        ];
        for result in results {
            let text = result.expect_err("no connection").to_string();
            assert!($counts.contains(&text.matches($remedy).count()), "{text}");
        }
    }};
}

/// Stands for a port with TLS, which hangs up on a client without it. Unread bytes cause a reset.
fn hanging_up_after(bytes: usize) -> String {
    let port = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("redis://{}", port.local_addr().expect("an address"));
    thread::spawn(move || {
        port.incoming().flatten().for_each(|mut peer| _ = peer.read(&mut vec![0; bytes]));
    });
    url
}

#[test]
fn port_that_hangs_up_gets_the_remedy_in_each_deployment() {
    for bytes in [1, 65_536] {
        let urls = [bytes; 3].map(hanging_up_after);
        assert_remedy!(WRITE_REDISS, [1], url(&urls[0]));
        assert_remedy!(WRITE_REDISS, [1], cluster([&urls[0]]));
        assert_remedy!(WRITE_REDISS, [1], sentinel("main", [&urls[0]]));
        assert_remedy!(WRITE_REDISS, [1, 2, 3], quorum(&urls));
    }
}

#[test]
fn silent_port_gets_the_remedy_in_each_deployment() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = silent.local_addr().expect("an address");
    let limit = Duration::from_millis(100);
    for url in [format!("rediss-sentinel://{address}#main"), format!("rediss-cluster://{address}")]
    {
        assert_remedy!("does not answer `rediss://`", [1], url(&url).connect_timeout(limit));
    }
}

#[test]
fn certificate_of_another_authority_gets_its_remedy() {
    let certificates = Certificates::create().expect("certificates");
    let server = Server::redis7().tls(&certificates).start().expect("a server");
    assert_remedy!("is not trusted", [1], url(server.tls_url()));
}

#[test]
fn client_that_has_reached_its_server_gets_no_advice_on_the_scheme() {
    let server = Server::redis7().start().expect("a server");
    let builder = tairlock_sync::Client::builder().url(server.url());
    let client = builder.build_lazy().expect("a client");
    drop(client.lock("k").wait(HANG_TIMEOUT).acquire().expect("a free lock"));
    server.pause();
    // The first call fails on its connection, and the second one at a new connection.
    for _ in 0..2 {
        let text = client.lock("k").try_acquire().expect_err("no reply").to_string();
        assert!(!text.contains("rediss://"), "{text}");
    }
}

#[test]
fn certificate_with_only_a_common_name_gets_its_remedy() {
    tairlock_core::driver::redis::tls::choose_cryptography();
    let certificates = Certificates::for_names(&[]).expect("certificates");
    let server = Server::redis7().tls(&certificates).start().expect("a server");
    let trust =
        redis::TlsCertificates { client_tls: None, root_cert: Some(certificates.authority()) };
    let client = redis::Client::build_with_tls(server.tls_url(), trust).expect("a client");
    assert_remedy!("again with a `subjectAltName`", [1], redis_client(client.clone()));
}
