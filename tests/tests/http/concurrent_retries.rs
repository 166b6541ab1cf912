//! One request with an `Idempotency-Key`, which is sent to several processes that stop, pause or crash.

use std::{fs, net::SocketAddr, path::PathBuf};

use tairlock_tests::{Server, program::Program, real_time::wait_until, server::free_port};
use tempfile::TempDir;
use tokio::task::{JoinHandle, JoinSet};

use crate::{
    http_client::{Connection, Response, SendResult, request, try_post},
    services::{FRAMEWORKS, Framework},
    start_server, with_timeout,
};

const PATH: &str = "/v1/charges";
const HEADERS: [(&str, &str); 2] = [("authorization", "Bearer ada"), ("idempotency-key", "k")];
/// An instance stops before it charges this order, while its folder has the file `stop`.
const ORDER: &str = "description=early";
const RECEIPT: (u16, &str) = (201, r#"{"object":"charge","id":"early"}"#);

/// A process of the program `payments`.
struct Instance {
    program: Program,
    addr: SocketAddr,
    folder: TempDir,
}

impl Instance {
    fn start(framework: Framework, server: &Server, variables: &[(&str, &str)]) -> Self {
        let folder = TempDir::new().expect("a folder");
        let addr = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let name = format!("{framework:?}").to_lowercase();
        let path = folder.path().to_str().expect("text");
        let arguments = [&name, &addr.port().to_string(), &server.url(), path];
        let program = Program::start_with(env!("CARGO_BIN_EXE_payments"), &arguments, variables);
        let program = program.expect("a process");
        assert_eq!(program.line(), "listening");
        Self { program, addr, folder }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn charges(&self) -> usize {
        fs::read_to_string(self.file("charges")).unwrap_or_default().lines().count()
    }

    /// Sends the request, and returns once its handler waits for `go_on`.
    fn begin(&self, mut connection: Connection) -> JoinHandle<SendResult> {
        fs::write(self.file("stop"), "").expect("a file");
        let charge = request("POST", PATH, &HEADERS, ORDER);
        let sent = tokio::spawn(async move { connection.send(charge).await });
        wait_until("the handler has begun", || self.file("stopped-early").exists());
        sent
    }

    fn go_on(&self) {
        fs::remove_file(self.file("stop")).expect("a file");
    }

    /// Repeats the request for as long as the response invites that.
    async fn retry(&self) -> Response {
        with_timeout(async {
            loop {
                let sent = try_post(self.addr, PATH, &HEADERS, ORDER).await;
                let response = sent.expect("a response");
                if response.header("retry-after").is_none() {
                    return response;
                }
            }
        })
        .await
    }
}

/// Returns 1,000 final responses to the request, from 100 connections.
async fn send_a_thousand(instances: [SocketAddr; 2]) -> Vec<Response> {
    let mut connections = JoinSet::new();
    for nth in 0..100 {
        connections.spawn(async move {
            let mut connection = Connection::open(instances[nth % 2]).await;
            let mut responses = Vec::new();
            while responses.len() < 10 {
                let charge = request("POST", PATH, &HEADERS, ORDER);
                let response = connection.send(charge).await.expect("a response");
                if response.kind_or_body() != "in-flight" {
                    responses.push(response);
                }
            }
            responses
        });
    }
    with_timeout(connections.join_all()).await.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn thousand_duplicates_execute_once() {
    for pair in [[Framework::Axum; 2], [Framework::Actix; 2], FRAMEWORKS] {
        let server = start_server();
        let instances = pair.map(|framework| Instance::start(framework, &server, &[]));
        let responses = send_a_thousand(instances.each_ref().map(|it| it.addr)).await;
        for response in &responses {
            assert_eq!((response.status, response.body.as_str()), RECEIPT, "{pair:?}");
            assert_eq!(response.header("content-type"), Some("application/json"));
        }
        let originals = responses.iter().filter(|it| it.header("idempotency-replayed").is_none());
        assert_eq!(originals.count(), 1, "{pair:?}");
        assert_eq!(instances.iter().map(Instance::charges).sum::<usize>(), 1, "{pair:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_cut_off_by_a_crash_is_completed_by_its_rerun() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let [mut crashing, other] =
            [(); 2].map(|()| Instance::start(framework, &server, &[("RERUN", "1")]));
        let cut = crashing.begin(Connection::open(crashing.addr).await);
        crashing.program.kill();
        assert!(with_timeout(cut).await.expect("no panic").is_err(), "the connection breaks");
        for _ in 0..2 {
            let response = other.retry().await;
            assert_eq!((response.status, response.body.as_str()), RECEIPT, "{framework:?}");
        }
        assert_eq!((crashing.charges(), other.charges()), (0, 1), "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn request_paused_beyond_its_lease_is_overtaken_by_its_rerun() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let [paused, other] =
            [(); 2].map(|()| Instance::start(framework, &server, &[("RERUN", "1")]));
        let late = paused.begin(Connection::open(paused.addr).await);
        paused.program.pause();
        assert_eq!(other.retry().await.status, 201, "{framework:?}");
        // After the pause, it finds the record of the rerun in place of its own.
        paused.go_on();
        paused.program.resume();
        let late = with_timeout(late).await.expect("no panic").expect("a response");
        assert_eq!((late.status, late.kind_or_body()), (503, "overtaken"), "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_completes_the_request_of_a_client_that_has_hung_up() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let [mut stopping, other] = [(); 2].map(|()| Instance::start(framework, &server, &[]));
        let connection = Connection::open_resetting(stopping.addr).await;
        let hang_up = connection.abort_handle();
        let sent = stopping.begin(connection);
        hang_up.abort();
        assert!(sent.await.expect("no panic").is_err(), "the connection breaks");
        stopping.program.interrupt();
        assert_eq!(stopping.program.line(), "stopping");
        stopping.go_on();
        assert_eq!(stopping.program.line(), "everything is released", "{framework:?}");
        assert!(stopping.program.exited_successfully(), "{framework:?}");
        let again = other.retry().await;
        assert_eq!((again.status, again.header("idempotency-replayed")), (201, Some("true")));
        assert_eq!((stopping.charges(), other.charges()), (1, 0), "{framework:?}");
    }
}
