//! Servers that speak TLS, with certificates that only the caller knows of.

use std::{
    convert::Infallible,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use redis::{Client, ClientTlsConfig, TlsCertificates};
use tairlock::{BackendErrorKind, ReleaseOutcome};
use tairlock_core::client::url_options::UrlOptions;
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    deployment::{Cluster, Sentinels},
    real_time::wait_until,
    server::Certificates,
};

use crate::{cluster_of, key_at, kind};

fn trusting(cluster: &Cluster, certificates: &Certificates) -> Vec<Client> {
    tairlock_core::driver::redis::tls::choose_cryptography();
    let trust = || TlsCertificates { client_tls: None, root_cert: Some(certificates.authority()) };
    let open = |node: &Server| Client::build_with_tls(node.tls_url(), trust()).expect("a client");
    cluster.nodes().iter().map(open).collect()
}

/// Every node is reached as the first was, by its port for TLS.
#[test]
fn tls_certificates_apply_to_all_nodes() {
    let certificates = Certificates::create().expect("certificates");
    let cluster = cluster_of(|| Server::redis7().tls_cluster(&certificates));
    let seeds = trusting(&cluster, &certificates);
    let keys: Vec<String> = (0..3).map(|at| key_at(&cluster, at)).collect();

    let client = tairlock_sync::Client::builder().cluster_clients(seeds.clone());
    let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build();
    let client = client.unwrap_or_else(|error| panic!("{error}"));
    for key in &keys {
        let guard = client.lock(key).acquire().unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
    }

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let client = tairlock::Client::builder().cluster_clients(seeds);
        let client = client.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        let client = client.build().await.unwrap_or_else(|error| panic!("{error}"));
        for key in &keys {
            let guard = client.lock(key).acquire().await.unwrap_or_else(|e| panic!("{e}"));
            assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
        }
        let stranger = cluster.nodes().iter().map(Server::tls_url);
        let stranger = tairlock::Client::builder().cluster(stranger).connect_timeout(HANG_TIMEOUT);
        let outcome = stranger.response_timeout(HANG_TIMEOUT).build().await.map(|_| ());
        assert_eq!(kind(outcome), BackendErrorKind::Unreachable);
    });
}

/// redis-rs is built without TLS for smol, and would refuse to connect outside of a tokio runtime.
#[test]
#[cfg(feature = "async-std")]
fn tls_works_without_a_tokio_runtime() {
    let certificates = Certificates::create().expect("certificates");
    let server = Server::redis7().tls(&certificates).start().expect("a server");
    let trust = TlsCertificates { client_tls: None, root_cert: Some(certificates.authority()) };
    let builder = tairlock::Client::builder().url(server.tls_url());
    let builder = builder.certificates(move |_| Ok::<_, Infallible>(trust.clone()));
    let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
    let released = async_std::task::block_on(async {
        builder.build().await?.lock("k").wait(HANG_TIMEOUT).acquire().await?.release().await
    });
    assert_eq!(released.expect("a lock"), ReleaseOutcome::Released);
}

#[test]
fn mismatch_of_tls_names_its_remedy() {
    tairlock_core::driver::redis::tls::choose_cryptography();
    let certificates = Certificates::create().expect("certificates");
    let server = Server::redis7().tls(&certificates).config(["tls-auth-clients", "yes"]);
    let server = server.start().expect("a server");
    let open = |url: &str| {
        tairlock_core::driver::redis::open(url, &mut UrlOptions::default()).expect("a URL")
    };
    let plain = server.tls_url().replace("rediss", "redis");
    let trust = TlsCertificates { client_tls: None, root_cert: Some(certificates.authority()) };
    let anonymous = Client::build_with_tls(server.tls_url(), trust).expect("a client");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let (long, short) = (HANG_TIMEOUT, Duration::from_millis(300));
    for (client, timeout, remedies) in [
        (open(&plain), long, &["write `rediss://` if this port expects TLS"][..]),
        (open(&format!("{plain}?ssl=true")), long, &["the server's certificate is not trusted"]),
        (anonymous, long, &["client certificate"]),
        // The server replies only if the random bytes of the handshake contain a line break.
        (
            open(&format!("{}?tls=true", server.url())),
            short,
            &["a port without TLS does not answer `rediss://`", "this port does not speak TLS"],
        ),
    ] {
        let blocking = tairlock_sync::Client::builder().redis_client(client.clone());
        let asynchronous = tairlock::Client::builder().redis_client(client);
        for built in [
            blocking.connect_timeout(timeout).build().map(drop),
            runtime.block_on(asynchronous.connect_timeout(timeout).build()).map(drop),
        ] {
            let text = built.expect_err("no connection").to_string();
            assert!(remedies.iter().any(|remedy| text.contains(remedy)), "{remedies:?}: {text}");
        }
    }
}

/// The server's authority is replaced, and with it the certificate that the server requires of its clients.
#[test]
fn renewed_client_certificate_is_used_for_new_connections() {
    let start = |certificates: &Certificates| {
        let server = Server::redis7().tls(certificates).config(["tls-auth-clients", "yes"]);
        server.start().expect("a server")
    };
    let [old, new] = [(); 2].map(|()| Certificates::create().expect("certificates"));
    let (server, current) = (start(&old), Arc::new(Mutex::new(old)));
    let of_callback = Arc::clone(&current);
    let callback = move |_: &str| {
        let certificates = of_callback.lock().expect("no panic");
        let (client_cert, client_key) = certificates.client();
        let client_tls = Some(ClientTlsConfig { client_cert, client_key });
        Ok::<_, Infallible>(TlsCertificates {
            client_tls,
            root_cert: Some(certificates.authority()),
        })
    };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let blocking = tairlock_sync::Client::builder().url(server.tls_url());
    let blocking = blocking.connect_timeout(HANG_TIMEOUT).certificates(callback.clone());
    let blocking = blocking.build().expect("a client");
    let asynchronous = tairlock::Client::builder().url(server.tls_url());
    let asynchronous = asynchronous.connect_timeout(HANG_TIMEOUT).certificates(callback);
    let asynchronous = runtime.block_on(asynchronous.build()).expect("a client");

    let mut cli = server.cli();
    let mut replace = redis::cmd("CONFIG");
    replace.arg("SET");
    for (name, file) in new.settings() {
        replace.arg(name).arg(file.to_str());
    }
    replace.exec(&mut cli).expect("other certificates");
    *current.lock().expect("no panic") = new;
    redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).exec(&mut cli).expect("KILL");

    drop(blocking.lock("a").wait(HANG_TIMEOUT).acquire().expect("a free lock"));
    let lock = asynchronous.lock("b").wait(HANG_TIMEOUT);
    drop(runtime.block_on(lock.acquire()).expect("a free lock"));
}

/// The nodes announce 127.0.0.1.
#[test]
fn announced_nodes_are_checked_for_the_tls_name() {
    let certificates = Certificates::create().expect("certificates");
    let cluster = cluster_of(|| Server::redis7().tls_cluster(&certificates));
    let seed = || trusting(&cluster, &certificates).into_iter().take(1);
    let key = key_at(&cluster, 1);
    let blocking = tairlock_sync::Client::builder().cluster_clients(seed()).tls_name("localhost");
    let blocking = blocking
        .connect_timeout(HANG_TIMEOUT)
        .response_timeout(HANG_TIMEOUT)
        .build()
        .expect("a client");
    blocking.inspect(&key).expect("a reply");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let inspect = |name| {
        runtime.block_on(async {
            let builder = tairlock::Client::builder().cluster_clients(seed()).tls_name(name);
            let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
            builder.build().await?.inspect(&key).await
        })
    };
    inspect("localhost").expect("a reply");
    for (name, remedy) in [
        ("other.invalid", "not valid for name"),
        ("other.invalid", "connect by a name"),
        ("localhost:1", "without a scheme, a port"),
    ] {
        let text = inspect(name).expect_err("another name").to_string();
        assert!(text.contains(remedy), "{text}");
    }
}

/// The primary's address goes dead, while the `tls_name` still leads to a live server on its port.
#[test]
fn live_server_of_the_tls_name_keeps_no_client_on_a_dead_primary() {
    let certificates = Certificates::create().expect("certificates");
    let [old, new] =
        [(); 2].map(|()| Server::redis7().tls(&certificates).start().expect("a server"));
    let [first, second] =
        [&old, &new].map(|server| Sentinels::lone(Server::redis7(), server).expect("a sentinel"));
    let service = Proxy::start(first.addr()).expect("a proxy");
    redis::cmd("SET").arg("k").arg("a holder").exec(&mut old.cli()).expect("SET");

    let is_dead = Arc::new(AtomicBool::new(false));
    let map = {
        let is_dead = Arc::clone(&is_dead);
        let old_port = old.port();
        let old_tls = old.tls_port();
        let new_tls = new.tls_port();
        move |host: &str, port| match (port == old_port, is_dead.load(Ordering::SeqCst)) {
            (true, true) => ("127.0.0.2".to_owned(), old_tls),
            (true, false) => (host.to_owned(), old_tls),
            (false, _) => (host.to_owned(), new_tls),
        }
    };
    tairlock_core::driver::redis::tls::choose_cryptography();
    let trust = TlsCertificates { client_tls: None, root_cert: Some(certificates.authority()) };
    let primary = Client::build_with_tls("rediss://main", trust).expect("a client");
    let sentinel = Client::open(service.url()).expect("a client");
    let builder = tairlock::Client::builder().sentinel_clients(primary, [sentinel]);
    let builder = builder.address_map(map).tls_name("localhost");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let client = runtime.block_on(builder.connect_timeout(HANG_TIMEOUT).build()).expect("a client");
    let holder = || runtime.block_on(client.inspect("k"));
    wait_until("a reply of the old primary", || matches!(holder(), Ok(Some(_))));

    is_dead.store(true, Ordering::SeqCst);
    redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).exec(&mut old.cli()).expect("KILL");
    service.retarget(second.addr());
    service.cut();
    wait_until("a reply of the new primary", || matches!(holder(), Ok(None)));
}
