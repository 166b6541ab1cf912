//! A call that was polled late while it connected reported "no reply within 0ns".

use std::{pin::pin, time::Duration};

use futures_util::future::poll_immediate;
use tairlock::Client;
use tairlock_tests::{HANG_TIMEOUT, Server};

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the call's timeout must pass between two polls")]
async fn timeout_names_the_time_that_the_caller_has_waited() {
    let server = Server::redis7().start().expect("a server");
    let timeout = Duration::from_secs(1);
    let builder = Client::builder().url(server.url()).connect_timeout(HANG_TIMEOUT);
    let client = builder.response_timeout(timeout).build_lazy().expect("a client");
    let mut late = pin!(client.inspect("k"));
    assert!(poll_immediate(&mut late).await.is_none());
    client.versioned::<u32>("v").timeout(HANG_TIMEOUT).read().await.expect("a connection");
    server.pause();
    tokio::time::sleep(timeout).await;

    let text = late.await.expect_err("no reply").to_string();
    let named = text.split_once("no reply within ").and_then(|(_, rest)| rest.split_once('s'));
    let seconds = named.and_then(|(number, _)| number.parse::<f64>().ok());
    assert!(seconds >= Some(1.0), "{text}");
}
