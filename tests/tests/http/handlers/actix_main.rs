//! The `main` for actix in `docs/guide/handlers.md`, as a process that gets SIGTERM during a body.
//!
//! With the server inside `select!`, the body was cut off, and its lock stayed busy.
#![allow(clippy::print_stdout, reason = "the example of the guide prints")]

use actix_web::web::{Data, Path};
use tairlock::{Client, distributed_lock};
use tairlock_actix::LockRejection;
use tairlock_tests::{HANG_TIMEOUT, program::Program};

use crate::{http_client::post, start_server, with_timeout};

use actix_web::{App, HttpServer, rt};
use std::{env, time::Duration};
use tokio::signal::unix::{SignalKind, signal};

#[actix_web::main]
async fn main() -> anyhow::Result<()> {
    let client = Client::from_env().await?;
    let mut sigterm = signal(SignalKind::terminate())?;
    let data = Data::new(client.clone());
    let server = HttpServer::new(move || App::new().app_data(data.clone()).service(edit));
    let server = server.disable_signals().shutdown_timeout(5).bind(env::var("LISTEN")?)?;
    println!("listening on {}", server.addrs()[0]);
    let server = server.run();
    let handle = server.handle();
    rt::spawn(server); // In `select!`, the signal would drop the server and its work.

    tokio::select! {
        _ = sigterm.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    let is_clean = client.shutdown(Duration::from_secs(15)).await;
    handle.stop(true).await;
    anyhow::ensure!(is_clean, "some work did not finish");
    Ok(())
}

/// The work on order 1 lasts for as long as the test holds the lock `gate`.
#[actix_web::post("/orders/{id}")]
#[distributed_lock(key = "lock:order:{id}", using = client, on_cancel = finish)]
async fn edit(client: Data<Client>, id: Path<u64>) -> Result<String, LockRejection> {
    if *id == 1 {
        println!("the work begins");
        drop(client.lock("gate").wait(HANG_TIMEOUT).acquire().await?);
    }
    Ok("edited".to_owned())
}

const IS_SERVICE: &str = "ACTIX_MAIN_IS_SERVICE";

/// A signal reaches a whole process, so the test runs itself again as the service.
fn start_service(url: &str) -> Program {
    let path = env::current_exe().unwrap();
    let test = "handlers::actix_main::sigterm_during_a_body_lets_it_finish_and_frees_its_lock";
    let variables = [
        (IS_SERVICE, "1"),
        ("LISTEN", "127.0.0.1:0"),
        ("TAIRLOCK_URL", url),
        ("TAIRLOCK_TIMEOUT", "20s"),
        ("TAIRLOCK_TTL", "10m"),
    ];
    let arguments = ["--exact", test, "--nocapture"];
    Program::start_with(path.to_str().unwrap(), &arguments, &variables).unwrap()
}

/// Returns the rest of the next line with `text`, because the test harness prints lines too.
fn await_text(service: &Program, text: &str) -> String {
    loop {
        if let Some((_, rest)) = service.line().split_once(text) {
            return rest.to_owned();
        }
    }
}

#[test]
fn sigterm_during_a_body_lets_it_finish_and_frees_its_lock() -> anyhow::Result<()> {
    if env::var_os(IS_SERVICE).is_some() {
        return main();
    }
    let server = start_server();
    let mut service = start_service(&server.url());
    let addr = await_text(&service, "listening on ").parse()?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let builder = Client::builder().url(server.url()).connect_timeout(HANG_TIMEOUT);
        let client = builder.response_timeout(HANG_TIMEOUT).ttl(HANG_TIMEOUT).build().await?;
        let gate = client.lock("gate").acquire().await?;
        let request = tokio::spawn(post(addr, "/orders/1", &[], ""));
        await_text(&service, "the work begins");

        service.terminate();
        // The rejection of a new request shows that the shutdown has begun.
        with_timeout(async { while post(addr, "/orders/2", &[], "").await.status != 503 {} }).await;
        drop(gate);

        assert_eq!(with_timeout(request).await?.kind_or_body(), "edited");
        assert!(service.exited_successfully());
        assert!(client.inspect("lock:order:1").await?.is_none());
        Ok(())
    })
}
