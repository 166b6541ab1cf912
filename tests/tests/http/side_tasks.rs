//! A handler on actix debits, loses its client, and calls `rt::spawn` before it credits. That call
//! used to panic, because the body had left its `LocalSet`.

use std::{
    future::pending,
    net::{SocketAddr, TcpListener},
    thread,
};

use actix_web::{
    App, HttpMessage as _, HttpRequest, HttpServer,
    dev::{ServerHandle, Service as _},
    rt, web,
};
use futures_util::FutureExt as _;
use tairlock::{Client, Error, distributed_lock, run_once};
use tairlock_actix::{LockRejection, Locked, TairlockMiddleware};
use tairlock_tests::HANG_TIMEOUT;
use tokio::sync::{
    mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    oneshot,
};

use crate::{
    fixtures::ItemNoWait,
    http_client::{Connection, request},
    with_timeout,
};

/// The steps of one transfer after its debit. The channel closes when the body and its tasks are gone.
type Steps = UnboundedReceiver<&'static str>;
/// Resolves when actix has dropped the request.
type Reset = oneshot::Receiver<()>;
type Path = web::Path<(String, u64)>;

#[derive(Clone)]
struct Bank {
    locks: Client,
    debits: UnboundedSender<Steps>,
    never_ends: bool,
}

impl Bank {
    async fn transfer(self, reset: Reset) -> Result<String, Error> {
        let ((steps, observed), worker) = (unbounded_channel(), thread::current().id());
        self.debits.send(observed).expect("the test listens");
        _ = reset.await;
        assert_eq!(rt::spawn(async { thread::current().id() }).await.expect("a task"), worker);
        let of_mail = self.locks.lock("mail").wait(HANG_TIMEOUT).acquire().await?;
        _ = steps.send("credit");
        let (_body, has_ended) = oneshot::channel::<()>();
        rt::spawn(async move {
            let _guard = of_mail;
            _ = has_ended.await;
            _ = steps.send("mail");
        });
        if self.never_ends { pending().await } else { Ok(String::new()) }
    }

    #[distributed_lock(key = "item:{id}", using = self.locks, on_cancel = finish)]
    async fn locked(self, id: u64, reset: Reset) -> Result<String, Error> {
        self.transfer(reset).await
    }

    #[distributed_lock(key = "item:{id}", using = self.locks, on_cancel = finish_on_clone)]
    async fn on_clone(&self, id: u64, reset: Reset) -> Result<String, Error> {
        self.clone().transfer(reset).await
    }

    #[run_once(
        key = "item:{id}",
        keep = "24h",
        on_error = retry,
        using = self.locks,
        on_cancel = finish
    )]
    async fn once(self, id: u64, reset: Reset) -> Result<String, Error> {
        self.transfer(reset).await
    }
}

async fn by_attribute(bank: web::ThinData<Bank>, path: Path) -> Result<String, LockRejection> {
    let (_handler, reset) = oneshot::channel();
    Ok(match &*path.0 {
        "lock" => bank.0.locked(path.1, reset).await,
        "clone" => bank.0.on_clone(path.1, reset).await,
        _ => bank.0.once(path.1, reset).await,
    }?)
}

async fn by_extractor(
    bank: web::ThinData<Bank>,
    path: Path,
    request: HttpRequest,
    lock: Locked<ItemNoWait>,
) -> Result<String, LockRejection> {
    let reset = request.extensions_mut().remove().expect("the outer middleware has inserted it");
    let work = bank.0.transfer(reset);
    Ok(match &*path.0 {
        "plain" => work.await,
        "to-end" => lock.into_lock().run_to_end(work).await,
        _ => rt::spawn(lock.into_lock().run(work)).await.expect("no panic"),
    }?)
}

const FINISHING: [&str; 5] =
    ["attribute/lock", "attribute/clone", "attribute/once", "extractor/plain", "extractor/to-end"];

struct Service {
    locks: Client,
    debits: UnboundedReceiver<Steps>,
    addr: SocketAddr,
    server: ServerHandle,
}

impl Service {
    fn start(never_ends: bool) -> Self {
        let (locks, (sender, debits)) = (Client::in_memory(), unbounded_channel());
        let bank = Bank { locks: locks.clone(), debits: sender, never_ends };
        let app = move || {
            App::new()
                .app_data(web::ThinData(bank.clone()))
                .wrap(TairlockMiddleware::new(bank.locks.clone()))
                .wrap_fn(|request, inner| {
                    let (connection, reset) = oneshot::channel::<()>();
                    request.extensions_mut().insert(reset);
                    inner.call(request).inspect(|_| drop(connection))
                })
                .route("/attribute/{form}/{id}", web::post().to(by_attribute))
                .route("/extractor/{form}/{id}", web::post().to(by_extractor))
        };
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addr = listener.local_addr().expect("an address");
        let server = HttpServer::new(app).workers(1).disable_signals().listen(listener);
        let running = server.expect("a server").run();
        let server = running.handle();
        tokio::spawn(running);
        Self { locks, debits, addr, server }
    }

    async fn reset_after_the_debit(&mut self, form: &str, id: u64) -> Steps {
        let mut connection = Connection::open_resetting(self.addr).await;
        let steps = tokio::select! {
            _ = connection.send(request("POST", &format!("/{form}/{id}"), &[], "")) => None,
            steps = self.debits.recv() => steps,
        };
        connection.disconnect().await;
        steps.expect("a debit, and no response")
    }
}

async fn assert_that_each_debit_gets_its_credit() {
    for form in FINISHING.into_iter().chain(["extractor/spawned"]) {
        let mut service = Service::start(false);
        for id in 0..30 {
            let mut steps = service.reset_after_the_debit(form, id).await;
            assert_eq!(steps.recv().await, Some("credit"), "{form}");
            assert_eq!(steps.recv().await, Some("mail"), "{form}");
            let lock = service.locks.lock(format!("item:{id}")).wait(HANG_TIMEOUT);
            drop(lock.acquire().await.expect("a release"));
        }
        service.server.stop(false).await;
    }
}

#[actix_web::test]
async fn thirty_resets_give_thirty_credits() {
    with_timeout(assert_that_each_debit_gets_its_credit()).await;
}

/// Under `#[tokio::main]`, actix starts its workers in another way.
#[tokio::test]
async fn thirty_resets_give_thirty_credits_without_a_system() {
    with_timeout(assert_that_each_debit_gets_its_credit()).await;
}

#[actix_web::test]
async fn end_of_the_worker_drops_side_tasks_and_keeps_the_key() {
    for form in FINISHING {
        let mut service = Service::start(true);
        let mut steps = with_timeout(service.reset_after_the_debit(form, 1)).await;
        assert_eq!(with_timeout(steps.recv()).await, Some("credit"), "{form}");
        service.server.stop(false).await;
        assert_eq!(with_timeout(steps.recv()).await, None, "{form}");
        // Releases are sent in their order, so one of the body would be complete after this one.
        drop(service.locks.lock("later").acquire().await.expect("a free lock"));
        drop(service.locks.lock("later").wait(HANG_TIMEOUT).acquire().await.expect("a release"));
        // The handler of an extractor stays among the worker's own tasks, so its side tasks end as
        // they do without a reset.
        let keys: &[_] =
            if form.starts_with("extractor") { &["item:1"] } else { &["item:1", "mail"] };
        for key in keys {
            assert!(service.locks.inspect(key).await.expect("in memory").is_some(), "{form} {key}");
        }
    }
}
