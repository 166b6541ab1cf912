//! The annotated handlers of actix from `docs/guide/handlers.md` and `docs/guide/idempotency.md`.

use std::{
    rc::Rc,
    sync::{Arc, mpsc::channel},
};

use actix_web::{
    App, HttpMessage as _, HttpRequest, HttpResponse, HttpServer,
    dev::{HttpServiceFactory, Service as _, ServiceRequest},
    get, post,
    web::{self, Data, Json, Path, Query, ReqData},
};
use tairlock::{Client, distributed_lock, optimistic_retry};
use tairlock_actix::{
    Idempotency, IdempotencyMiddleware, LockRejection, Locked, Permit, TairlockMiddleware,
};

use super::{
    Account, Order, Page, Printer, Reports, Transfer, check_busy_then_served, check_handlers,
    check_payments, check_work_beyond_handler,
};
use crate::{fixtures::Probe, rejections::of_kind};

fn tenant(request: &HttpRequest) -> &str {
    let tenant = request.headers().get("x-tenant");
    tenant.and_then(|tenant| tenant.to_str().ok()).unwrap_or("nobody")
}

/// Below the route. The key is made of the path; the client comes from the application's data.
#[post("/orders/{id}/settle")]
#[distributed_lock(key = "order:{id}", using = locks, ttl = 5, lease = lease)]
async fn settle(locks: Data<Client>, id: Path<u64>) -> Result<String, LockRejection> {
    // An `Rc` across an await: the handler is not `Send`, and need not be.
    let receipt = Rc::new(format!("order {id}"));
    actix_web::rt::task::yield_now().await;
    Ok(format!("{receipt}, held: {}", lease.is_held()))
}

/// Above the route, which is the same. The key is made of the JSON body.
#[distributed_lock(key = "account:{transfer.from}", using = locks)]
#[post("/transfers")]
async fn transfer(locks: Data<Client>, transfer: Json<Transfer>) -> Result<String, LockRejection> {
    Ok(format!("{} from {}", transfer.amount, transfer.from))
}

/// The key can be any expression, here of a header and the query.
#[post("/pages")]
#[distributed_lock(key = format!("tenant:{}:{}", tenant(&request), page.name), using = locks)]
async fn publish(
    locks: Data<Client>,
    request: HttpRequest,
    page: Query<Page>,
) -> Result<String, LockRejection> {
    Ok(format!("{} of {}", page.name, tenant(&request)))
}

/// The same handler on actix, below the route.
#[post("/stock/{sku}")]
#[optimistic_retry(key = "stock:{sku}", default = 0, using = locks)]
async fn restock(
    locks: Data<Client>,
    sku: Path<String>,
    #[value] stock: &mut u64,
    more: String,
) -> Result<String, LockRejection> {
    *stock += more.parse::<u64>().unwrap_or(0);
    Ok(stock.to_string())
}

#[post("/orders/{id}/invoice")]
async fn invoice(printer: Data<Printer>, order: Locked<Order>) -> String {
    let print = move || {
        let order = order;
        printer.print(order.0)
    };
    web::block(print).await.expect("no panic")
}

#[get("/export")]
async fn export(printer: Data<Printer>, _permit: Permit<Reports>) -> HttpResponse {
    HttpResponse::Ok().streaming(printer.pages())
}

fn authenticate(request: ServiceRequest) -> ServiceRequest {
    let name = request.headers().get("x-account").and_then(|name| name.to_str().ok());
    request.extensions_mut().insert(Account(name.expect("an account").to_owned()));
    request
}

async fn pay(account: ReqData<Account>) -> String {
    format!("paid by {}", account.0)
}

/// On actix. All workers get clones of one `Idempotency`.
fn payments(idempotency: Idempotency) -> impl HttpServiceFactory {
    let once = IdempotencyMiddleware::new(idempotency)
        .scope(|request| Some(request.extensions().get::<Account>()?.0.clone()));
    let payments = web::resource("/payments").post(pay).wrap(once);
    payments.wrap_fn(|request, inner| inner.call(authenticate(request)))
}

#[distributed_lock(key = "order:{id}", using = locks, wait = 0, or_else = |error| Err(LockRejection::from(error).into()))]
async fn ship(locks: Data<Client>, id: Path<u64>) -> actix_web::Result<String> {
    Ok(format!("order {id} is shipped"))
}

#[optimistic_retry]
async fn count(runs: &mut u32) -> Result<(), LockRejection> {
    *runs += 1;
    Err(of_kind(if *runs == 1 { "conflict" } else { "busy" }).into())
}

#[tokio::test]
async fn conflict_in_a_rejection_is_retried() {
    let mut runs = 0;
    assert_eq!((count(&mut runs).await.is_err(), runs), (true, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn actix_runs_annotated_handlers() {
    let (locks, (send, receive)) = (Client::in_memory(), channel());
    let data = Data::new(locks.clone());
    let probe = Probe::new(locks.clone());
    let printer = Data::new(Printer(Arc::clone(&probe)));
    let idempotency = Idempotency::new(locks.clone()).required(true);
    std::thread::spawn(move || {
        let app = move || {
            let app = App::new().wrap(TairlockMiddleware::new(Client::clone(&data)));
            let app = app.app_data(data.clone()).service(restock);
            let app = app.app_data(printer.clone()).service(invoice).service(export);
            let app = app.service(payments(idempotency.clone()));
            let once = IdempotencyMiddleware::new(idempotency.clone()).global_scope();
            let app = app.service(web::resource("/ship/{id}").post(ship).wrap(once));
            app.service(settle).service(transfer).service(publish)
        };
        actix_web::rt::System::new().block_on(async move {
            let server = HttpServer::new(app).workers(1).disable_signals();
            let server = server.bind("127.0.0.1:0").expect("a free port");
            let addr = server.addrs()[0];
            let running = server.run();
            send.send((addr, running.handle())).expect("the test waits for it");
            running.await.expect("it runs");
        });
    });
    let (addr, handle) = receive.recv().expect("it starts");
    check_handlers(addr, &locks).await;
    check_payments(addr).await;
    check_work_beyond_handler(addr, &probe).await;
    check_busy_then_served(addr, &locks, "order:5", "/ship/5", "order 5 is shipped").await;
    handle.stop(false).await;
}
