//! Certificates and keys as people save them, damage them, and replace them.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use redis::{ClientTlsConfig, TlsCertificates};
use tairlock_core::{client::url_options::UrlOptions, driver::redis::deployment::Environment};
use tairlock_tests::{HANG_TIMEOUT, Server, server::Certificates};

/// A certificate without extensions, as `openssl x509 -req` of OpenSSL 3.0 issues it.
const VERSION_1: &str = "\
-----BEGIN CERTIFICATE-----
MIHUMIGHAhRJwaiOK5Uco2dOJfROQ3spvdgl5jAFBgMrZXAwDTELMAkGA1UEAwwC
djEwHhcNMjYxMjI3MTIxMDI3WhcNMjcwMTI2MTIxMDI3WjANMQswCQYDVQQDDAJ2
MTAqMAUGAytlcAMhABc3h/mUIjKP0HjgqXWyD71pskPGi4o5OhpbOKVGLRz4MAUG
AytlcANBAL5svlOm/F/YzvmYse4oQHHNmLaS26jpaaIM+Vhx7z2yaT2KFuCTnf2c
/f5N+HIirUyaHEP2gq0Cfj8g9byvkAI=
-----END CERTIFICATE-----
";

/// The authority, the client's certificate, and its key.
type Files = [String; 3];

fn files(certificates: &Certificates) -> Files {
    let (cert, key) = certificates.client();
    [certificates.authority(), cert, key].map(|pem| String::from_utf8(pem).expect("text"))
}

/// Returns a server that requires a client certificate, the files for it, and those of a stranger.
fn start() -> (Server, Files, Files) {
    let [own, other] = [(); 2].map(|()| Certificates::create().expect("certificates"));
    let server = Server::redis7().tls(&own).config(["tls-auth-clients", "yes"]);
    (server.start().expect("a server"), files(&own), files(&other))
}

fn load(files: &Files) -> Result<TlsCertificates, Infallible> {
    let [root_cert, client_cert, client_key] = files.clone().map(String::into_bytes);
    let client_tls = Some(ClientTlsConfig { client_cert, client_key });
    Ok(TlsCertificates { client_tls, root_cert: Some(root_cert) })
}

fn connect(server: &Server, files: Files) -> Result<(), String> {
    let builder =
        tairlock_sync::Client::builder().url(server.tls_url()).connect_timeout(HANG_TIMEOUT);
    builder.certificates(move |_| load(&files)).build().map(drop).map_err(|error| error.to_string())
}

#[test]
fn pem_is_read_as_people_save_it() {
    let (server, own, other) = start();
    let forms: [fn(&str) -> String; 5] = [
        |pem| format!("\u{feff}{}", pem.replace('\n', "\r\n")),
        |pem| pem.lines().flat_map(|line| ["  \t", line, " \n\n"]).collect(),
        |pem| pem.trim_end().to_owned(),
        |pem| pem.replace('\n', " "),
        |pem| format!("Bag Attributes\n    friendlyName: x\n{pem}"),
    ];
    for (number, form) in forms.into_iter().enumerate() {
        let (bundle, pair) = (form(&other[0]) + &form(&own[0]), form(&own[1]) + &form(&own[2]));
        assert_eq!(connect(&server, [bundle, pair.clone(), pair]), Ok(()), "form {number}");
    }
}

#[test]
fn unusable_pem_is_named_and_not_shown() {
    let (server, own, other) = start();
    let [ca, cert, key] = &own;
    let without_a_line = |pem: &str| pem.replace(pem.lines().nth(2).expect("a line"), "");
    for (at, content, cause) in [
        (0, String::new(), "`root_cert` is not PEM"),
        (0, key.clone(), "`root_cert` has no certificate"),
        (0, without_a_line(ca), "`root_cert` is damaged"),
        (0, ca[.."-----BEGIN CERT".len()].to_owned(), "`root_cert` is damaged"),
        (0, format!("{ca}{}", &ca[..ca.len() / 2]), "`root_cert` is damaged"),
        (0, ca.replace("CERT", "TRUSTED CERT") + ca, "`root_cert` has a `TRUSTED CERTIFICATE`"),
        (1, without_a_line(cert), "`client_cert` is damaged"),
        (1, VERSION_1.to_owned(), "`client_cert` is not of X.509 version 3"),
        (2, key.replace('\n', "\\n"), "`client_key` has lost its line breaks"),
        (2, key[..key.len() / 2].to_owned(), "`client_key` is damaged"),
        (2, key.replace('M', "*"), "`client_key` is damaged"),
        (2, without_a_line(key), "`client_key` is damaged"),
        (2, key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "`client_key` is encrypted"),
        (2, key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n", 1), "`client_key` is encrypted"),
        (2, other[2].clone(), "`client_key` does not match the client's certificate"),
    ] {
        let mut files = own.clone();
        files[at] = content;
        let text = connect(&server, files).expect_err(cause);
        // No encoding of the key fits into the remedy.
        assert!(
            text.split_once(cause).is_some_and(|(_, remedy)| remedy.len() < 100),
            "{cause}: {text}"
        );
    }
}

#[test]
fn authority_for_an_address_without_tls_is_refused() {
    let certificates = Certificates::create().expect("certificates");
    let [(_, ca), ..] = certificates.settings();
    let read = Environment::read(|name| match &*name {
        "TAIRLOCK_URL" => Some("redis://localhost".into()),
        "TAIRLOCK_CA" => Some(ca.clone().into()),
        _ => None,
    });
    let opened = read.expect("variables").target.open(&mut UrlOptions::default());
    let text = opened.map(drop).expect_err("no TLS").to_string();
    assert!(text.contains("certificates need TLS; begin the URL with `rediss`"), "{text}");
}

#[test]
fn half_replaced_pair_does_not_replace_one_that_works() {
    let (server, own, other) = start();
    let current = Arc::new(Mutex::new(own));
    let of_callback = Arc::clone(&current);
    let callback = move |_: &str| load(&of_callback.lock().expect("no panic"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let blocking =
        tairlock_sync::Client::builder().url(server.tls_url()).certificates(callback.clone());
    let blocking = blocking.connect_timeout(HANG_TIMEOUT).build().expect("a client");
    let builder = tairlock::Client::builder().url(server.tls_url()).certificates(callback);
    let asynchronous =
        runtime.block_on(builder.connect_timeout(HANG_TIMEOUT).build()).expect("a client");

    current.lock().expect("no panic")[2].clone_from(&other[2]);
    redis::cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).exec(&mut server.cli()).expect("KILL");

    drop(blocking.lock("a").wait(HANG_TIMEOUT).acquire().expect("a free lock"));
    let lock = asynchronous.lock("b").wait(HANG_TIMEOUT);
    drop(runtime.block_on(lock.acquire()).expect("a free lock"));
}
