//! The example of each framework, as a process.

use std::net::SocketAddr;

use redis::Commands as _;
use tairlock_tests::{Server, program::Program};

use crate::{
    http_client::{Connection, post, request},
    services::{FRAMEWORKS, Framework},
    start_server,
};

fn start(framework: Framework, server: &Server) -> (Program, SocketAddr) {
    let path = match framework {
        Framework::Axum => env!("CARGO_BIN_EXE_orders-on-axum"),
        Framework::Actix => env!("CARGO_BIN_EXE_orders-on-actix"),
    };
    let url = server.url();
    let variables =
        [("TAIRLOCK_URL", &*url), ("TAIRLOCK_TIMEOUT", "30s"), ("LISTEN", "127.0.0.1:0")];
    let program = Program::start_with(path, &[], &variables).expect("a process");
    let line = program.line();
    let addr = line.strip_prefix("listening on ").and_then(|addr| addr.parse().ok());
    (program, addr.expect(&line))
}

#[tokio::test(flavor = "multi_thread")]
async fn both_routes_take_the_lock_of_their_order() {
    let server = start_server();
    server.cli().set::<_, _, ()>("lock:order:7", "another holder").expect("SET");
    let check = async |framework| {
        let (_program, addr) = start(framework, &server);
        let send = async |path| post(addr, path, &[], "").await.status;
        let busy = tokio::join!(send("/orders/7/edit"), send("/orders/7/ship"));
        assert_eq!(busy, (423, 423), "{framework:?}");
        let id = framework as u8;
        for (route, done) in [("edit", "edited"), ("ship", "shipped")] {
            let response = post(addr, &format!("/orders/{id}/{route}"), &[], "").await;
            assert_eq!(response.body, format!("order {id} is {done}\n"), "{framework:?}");
        }
    };
    futures_util::future::join_all(FRAMEWORKS.map(check)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_during_a_request_answers_it_and_frees_its_lock() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let (mut program, addr) = start(framework, &server);
        let edit = tokio::spawn(post(addr, "/orders/7/edit", &[], ""));
        assert_eq!(program.line(), "editing order 7");
        program.terminate();
        assert_eq!(edit.await.expect("no panic").status, 200, "{framework:?}");
        assert!(program.exited_successfully(), "{framework:?}");
        assert_eq!(server.cli().exists("lock:order:7"), Ok(false), "{framework:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_after_a_hang_up_waits_for_the_handler() {
    for framework in FRAMEWORKS {
        let server = start_server();
        let (mut program, addr) = start(framework, &server);
        let mut connection = Connection::open_resetting(addr).await;
        let hang_up = connection.abort_handle();
        let ship = request("POST", "/orders/7/ship", &[], "");
        let sent = tokio::spawn(async move { connection.send(ship).await });
        assert_eq!(program.line(), "shipping order 7");
        hang_up.abort();
        _ = sent.await;
        program.terminate();
        assert!(program.exited_successfully(), "{framework:?}");
        // Work that an exit cuts off leaves its lock busy.
        assert_eq!(server.cli().exists("lock:order:7"), Ok(false), "{framework:?}");
    }
}
