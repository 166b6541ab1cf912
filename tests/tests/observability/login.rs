//! The log of a login that the server refuses to renew.

use std::{fs, time::Duration};

use tairlock_tests::{
    Proxy, Server,
    driver::{BlockingDriver, Config, Driver},
    real_time::wait_until,
};

use crate::recorder;

#[test]
fn reply_that_repeats_a_new_password_is_withheld() {
    recorder::listen();
    let server = Server::redis7().user("worker on >first ~* &* +@all").start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "first").expect("a password");
    let config = Config {
        url: Some(format!("redis://worker:first@{}/", proxy.addr())),
        password_file: Some(file.path().into()),
        password_lifetime: Some(Duration::from_millis(200)),
        ..Config::default()
    };
    let client = BlockingDriver.connect(&config).expect("a client");
    proxy.answer("AUTH worker s3cret", b"-ERR what is s3cret\r\n");
    fs::write(&file, "s3cret").expect("a password");

    let is_logged = |text| {
        let store = recorder::store();
        store.events.iter().flat_map(|event| event.fields.values()).any(|it| it.contains(text))
    };
    wait_until("a warning", || {
        _ = client.inspect(b"k");
        assert!(!is_logged("s3cret"));
        is_logged("repeats the password")
    });
}
