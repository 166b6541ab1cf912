//! The service on actix.

use std::{
    sync::{Arc, mpsc::channel},
    thread,
};

use actix_web::{
    App, HttpResponse, HttpServer, ResponseError as _,
    dev::ServiceRequest,
    get,
    middleware::DefaultHeaders,
    post,
    rt::System,
    web::{self, Data, Path, resource, scope},
};
use tairlock::distributed_lock;
use tairlock_actix::{
    IdempotencyMiddleware, LockRejection, Locked, Permit, TairlockMiddleware,
    idempotency::ExecutionMark,
    mode::{Read, Write},
};

use super::{LINKS, Service, endless, streamed};
use crate::{
    fixtures::{Item, ItemNoWait, Page, Probe, Report, Slug, book, book_by_value, debit_and_book},
    rejections,
};

type AppState = Data<Arc<Probe>>;

pub(super) fn serve(probe: Arc<Probe>) -> Service {
    let (send, receive) = channel();
    thread::spawn(move || {
        let app = move || {
            let account = |request: &ServiceRequest| {
                let account = request.headers().get("x-account");
                let account = account.map_or(Ok("guest"), |account| account.to_str()).ok()?;
                Some(account.to_owned()).filter(|account| account != "unknown")
            };
            let idempotency = IdempotencyMiddleware::new(probe.idempotency.clone()).scope(account);
            let unscoped =
                IdempotencyMiddleware::new(probe.idempotency.clone()).compare_authorization();
            let global = unscoped.clone().global_scope();
            let guarded = scope("/guarded").wrap(idempotency.clone());
            let guarded = guarded.service(no_wait).service(short_wait).service(delegating);
            let closure = |state: AppState, _item: Locked<Item>, _upload: String| async move {
                state.run_handler().await.to_string()
            };
            let guarded = guarded.route("/closure/{id}", web::post().to(closure));
            let export = async |_: Permit<Report>| HttpResponse::Ok().streaming(endless());
            let once = || web::post().to(idempotent);
            let outer = DefaultHeaders::new().add(("x-outer", "1"));
            App::new()
                .app_data(Data::new(Arc::clone(&probe)))
                .wrap(TairlockMiddleware::new(probe.locks.clone()))
                .app_data(probe.rejection_handler.clone())
                .app_data(web::PayloadConfig::new(2 << 20))
                .service(attribute)
                .service(extractor)
                .service(no_wait)
                .service(short_wait)
                .service(lock_word)
                .service(extract_word)
                .service(panic_under_attribute)
                .service(panic_under_extractor)
                .service(run)
                .service(reject)
                .service(read_page)
                .service(write_page)
                .service(report)
                .service(attribute_report)
                .service(resource("/once").wrap(idempotency.clone()).wrap(outer).route(once()))
                .service(resource("/other").wrap(idempotency.clone()).route(once()))
                .service(resource("/unscoped").wrap(unscoped).route(once()))
                .service(resource("/global").wrap(global).route(once()))
                .route("/closure/{id}", web::post().to(closure))
                .route("/export", web::post().to(export))
                .service(two_locks)
                .service(guarded)
                .service(scope("/nested").wrap(idempotency).route("/once", once()))
        };
        System::new().block_on(async move {
            let server = HttpServer::new(app).workers(2).disable_signals();
            let server = server.bind("127.0.0.1:0").expect("a free port");
            let addr = server.addrs()[0];
            let running = server.run();
            send.send((addr, running.handle())).expect("the test waits for it");
            running.await.expect("it runs");
        });
    });
    let (addr, handle) = receive.recv().expect("it starts");
    // The stop is ordered at once; its future would only wait for the end.
    Service { addr, stop: Some(Box::new(move || drop(handle.stop(false)))) }
}

#[post("/attribute/{id}")]
#[distributed_lock(key = "item:{id}", using = state.locks, wait = 50)]
async fn attribute(state: AppState, id: Path<u64>) -> Result<String, LockRejection> {
    state.run_handler().await;
    Ok(format!("item {id}"))
}

#[post("/extractor/{id}")]
async fn extractor(state: AppState, item: Locked<Item>) -> String {
    state.run_handler().await;
    format!("item {}", item.0)
}

#[post("/no-wait/{id}")]
async fn no_wait(state: AppState, item: Locked<ItemNoWait>) -> String {
    state.run_handler().await;
    format!("item {}", item.0.0)
}

#[post("/short-wait/{id}")]
#[distributed_lock(key = "item:{id}", using = state.locks, wait = "20ms")]
async fn short_wait(state: AppState, id: Path<u64>) -> Result<String, LockRejection> {
    state.run_handler().await;
    Ok(format!("item {id}"))
}

#[get("/page/{id}")]
async fn read_page(state: AppState, _page: Locked<Page, Read>) -> String {
    state.run_handler().await.to_string()
}

#[post("/page/{id}")]
async fn write_page(state: AppState, _page: Locked<Page, Write>) -> String {
    state.run_handler().await.to_string()
}

#[post("/report")]
async fn report(state: AppState, _permit: Permit<Report>) -> String {
    state.run_handler().await.to_string()
}

#[post("/attribute-report")]
#[distributed_lock(key = "report", permits = Report::PERMITS, using = state.locks, wait = 0)]
async fn attribute_report(state: AppState) -> Result<String, LockRejection> {
    Ok(state.run_handler().await.to_string())
}

#[post("/word/{word}")]
#[distributed_lock(key = "word:{word}", using = state.locks, lease = lease)]
async fn lock_word(state: AppState, word: Path<String>) -> Result<String, LockRejection> {
    Ok(lease.key().to_string())
}

#[post("/word-extractor/{word}")]
async fn extract_word(word: Locked<Slug>) -> String {
    word.lease().key().to_string()
}

#[post("/panic/{id}")]
#[distributed_lock(key = "item:{id}", using = state.locks)]
async fn panic_under_attribute(state: AppState, id: Path<u64>) -> Result<String, LockRejection> {
    state.run_handler().await;
    panic!("item {id}, as the test expects");
}

#[post("/panic-extractor/{id}")]
async fn panic_under_extractor(state: AppState, item: Locked<Item>) -> String {
    state.run_handler().await;
    panic!("item {}, as the test expects", item.0);
}

#[post("/run/{id}")]
async fn run(state: AppState, item: Locked<Item>) -> Result<String, LockRejection> {
    let id = item.0;
    let work = async {
        state.run_handler().await;
        Ok(format!("item {id}"))
    };
    item.into_lock().run(work).await
}

/// Calls another handler after its own side effect.
#[post("/delegating/{id}")]
async fn delegating(state: AppState, id: Path<u64>) -> Result<String, LockRejection> {
    #[distributed_lock(key = "item:{id}", using = state.locks, wait = 0)]
    async fn other(state: AppState, id: Path<u64>) -> Result<String, LockRejection> {
        Ok(format!("item {id}"))
    }
    state.run_handler().await;
    other(state, id).await
}

#[post("/two/{id}")]
async fn two_locks(_item: Locked<Item>, _page: Locked<Page>) -> HttpResponse {
    HttpResponse::Ok().finish()
}

#[get("/reject/{kind}")]
async fn reject(state: AppState, kind: Path<String>) -> Result<String, LockRejection> {
    Err(LockRejection::new(rejections::of_kind(&kind), state.rejection_handler.clone()))
}

async fn idempotent(
    state: AppState,
    mark: Option<web::ReqData<ExecutionMark>>,
    body: String,
) -> HttpResponse {
    let booking = async || book(&state.locks).await.map_err(LockRejection::from).expect_err("busy");
    let debiting = async || debit_and_book(&state.locks).await.map_err(LockRejection::from);
    if body == "book at once" {
        drop(state.start());
        let busy = book_by_value(&state.locks).await.expect_err("busy");
        return HttpResponse::from_error(LockRejection::from(busy));
    }
    let nth = state.run_handler().await;
    match body.as_str() {
        "fail" => HttpResponse::InternalServerError().finish(),
        "fail at first" if !mark.is_some_and(|it| it.is_rerun()) => {
            HttpResponse::BadGateway().finish()
        }
        "debit, refuse" => {
            _ = debiting().await;
            HttpResponse::TooManyRequests().insert_header(("retry-after", "1")).finish()
        }
        "debit, 423" => HttpResponse::new(debiting().await.expect_err("busy").status_code()),
        "debit, nothing done" => {
            HttpResponse::from_error(debiting().await.expect_err("busy").not_executed())
        }
        "refuse" => HttpResponse::Unauthorized().finish(),
        "later" => HttpResponse::ServiceUnavailable().insert_header(("retry-after", "1")).finish(),
        "lost" => HttpResponse::from_error(LockRejection::from(rejections::of_kind("lost"))),
        "book" => HttpResponse::from_error(booking().await),
        "book, own error" => HttpResponse::new(booking().await.status_code()),
        "lost, nothing done" => HttpResponse::from_error(
            LockRejection::from(rejections::of_kind("lost")).not_executed(),
        ),
        "book, nothing done" => HttpResponse::from_error(booking().await.not_executed()),
        // As an application's own error type responds.
        "absent" | "conflict" | "exhausted" | "unavailable" => {
            LockRejection::from(rejections::of_kind(&body)).error_response()
        }
        "3" | "14" | "16" => HttpResponse::Ok().insert_header(("grpc-status", body)).finish(),
        "endless" => HttpResponse::Ok().streaming(streamed::endless()),
        "panic" => panic!("as the test expects"),
        "long" => {
            let chunks = streamed::chunks().map(|chunk| Ok::<_, actix_web::Error>(chunk.into()));
            HttpResponse::Ok().streaming(Chunks(chunks.into_iter()))
        }
        _ => HttpResponse::Created()
            .insert_header(("location", format!("/things/{nth}")))
            .insert_header(("x-message-id", "7"))
            .insert_header(("set-cookie", "a=b"))
            .append_header(("link", LINKS[0]))
            .append_header(("link", LINKS[1]))
            .append_header(("link", LINKS[2]))
            .body(format!("thing {nth}: {body}")),
    }
}

type Chunk = Result<bytes::Bytes, actix_web::Error>;

struct Chunks(std::array::IntoIter<Chunk, { streamed::CHUNKS }>);

impl futures_core::Stream for Chunks {
    type Item = Chunk;

    fn poll_next(
        mut self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Chunk>> {
        std::task::Poll::Ready(self.0.next())
    }
}
