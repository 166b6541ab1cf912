//! The actix handlers of `docs/guide/handlers.md` and of the crate's documentation, under the
//! idempotency middleware.
//!
//! With an inner function that took extractors, the retry after a busy lock got 409 if the handler
//! had read something first, and sent a second mail if it had queued one.

use std::sync::Mutex;

use actix_web::{App, test};
use tairlock_actix::{Idempotency, IdempotencyMiddleware};

use actix_web::web::{Data, Json, Path};
use actix_web::{HttpResponse, post};
use tairlock::{Client, distributed_lock};
use tairlock_actix::LockRejection;

#[post("/orders/{id}")]
#[distributed_lock(key = "lock:order:{id}", using = client)]
async fn edit(client: Data<Client>, id: Path<u64>) -> Result<Json<u64>, LockRejection> {
    check_address(*id).await;
    queue_mail(*id);
    Ok(Json(*id))
}

#[post("/orders/{id}/ship")]
async fn ship(client: Data<Client>, id: Path<u64>) -> Result<HttpResponse, LockRejection> {
    check_address(*id).await; // This only reads.
    match ship_order(Client::clone(&client), *id).await {
        Err(error) if error.is_busy() => Err(LockRejection::from(error).not_executed()),
        result => Ok(HttpResponse::Ok().body(result?)),
    }
}

#[distributed_lock(key = "lock:order:{id}", using = client, on_cancel = finish)]
async fn ship_order(client: Client, id: u64) -> Result<String, tairlock::Error> {
    queue_mail(id);
    Ok(format!("order {id} is shipped"))
}

/// The mistake that the page warns of: a busy lock inside the handler is not marked.
#[post("/orders/{id}/unmarked")]
async fn unmarked(client: Data<Client>, id: Path<u64>) -> Result<String, LockRejection> {
    check_address(*id).await;
    Ok(ship_order(Client::clone(&client), *id).await?)
}

static MAILS: Mutex<Vec<u64>> = Mutex::new(Vec::new());

async fn check_address(_order: u64) {
    tokio::task::yield_now().await;
}

fn queue_mail(order: u64) {
    MAILS.lock().unwrap().push(order);
}

#[actix_web::test]
async fn retry_after_a_busy_lock_is_served_with_one_mail() {
    // A lock inside a handler fails only after five minutes.
    tokio::time::pause();
    let store = tairlock::testing::TestStore::with_tokio_time();
    let client = store.client();
    let middleware = IdempotencyMiddleware::new(Idempotency::new(client.clone())).global_scope();
    let app = App::new().app_data(Data::new(client.clone())).wrap(middleware);
    let app = test::init_service(app.service(edit).service(ship).service(unmarked)).await;
    for (key, path, status_of_retry) in [
        ("lock:order:7", "/orders/7", 200),
        ("lock:order:8", "/orders/8/ship", 200),
        ("lock:order:9", "/orders/9/unmarked", 409),
    ] {
        let send = async || {
            let request = test::TestRequest::post().uri(path);
            let request = request.insert_header(("idempotency-key", path));
            test::call_service(&app, request.to_request()).await.status()
        };
        let guard = client.lock(key).acquire().await.unwrap();
        assert_eq!(send().await, 423, "{path}");
        assert!(guard.release().await.unwrap().was_held());
        assert_eq!(send().await, status_of_retry, "{path}");
    }
    assert_eq!(*MAILS.lock().unwrap(), [7, 8]);
}
