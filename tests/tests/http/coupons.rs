//! A customer hangs up while the handler's write is under way, and then redeems the coupon again.

use std::{
    net::{SocketAddr, TcpListener},
    sync::{Arc, Mutex},
    time::Duration,
};

use actix_web::{App, HttpRequest, HttpResponse, HttpServer, dev::Service as _, web};
use axum::{
    Router,
    extract::{Path, Request},
    middleware::{Next, from_fn},
    routing,
};
use tairlock::{Client, Error, distributed_lock, testing::TestStore};
use tairlock_axum::{LockLayer, LockRejection, Locked, OnCancel, TairlockLayer};
use tairlock_tests::HANG_TIMEOUT;
use tokio::sync::{Notify, oneshot};

use crate::{
    fixtures::ItemNoWait,
    http_client::{Connection, post, request},
    with_timeout,
};

/// A database, which executes a statement whether or not its caller still waits.
#[derive(Default)]
struct Table {
    rows: Mutex<Vec<u64>>,
    slow_insert: Mutex<Option<(u64, oneshot::Sender<()>)>>,
    has_slow_insert: Notify,
}

impl Table {
    /// Inserts a row unless there is one. The first insert lasts until [`Table::commit`].
    async fn redeem(&self, id: u64) -> Result<(), Error> {
        if self.rows.lock().unwrap().contains(&id) {
            return Ok(());
        }
        if self.slow_insert.lock().unwrap().is_some() {
            self.rows.lock().unwrap().push(id);
            return Ok(());
        }
        let (reply, replied) = oneshot::channel();
        *self.slow_insert.lock().unwrap() = Some((id, reply));
        self.has_slow_insert.notify_one();
        replied.await.expect("a commit");
        Ok(())
    }

    fn commit(&self) {
        let (id, reply) = self.slow_insert.lock().unwrap().take().expect("an insert");
        self.rows.lock().unwrap().push(id);
        _ = reply.send(());
    }

    fn take_rows(&self) -> usize {
        self.rows.lock().unwrap().drain(..).count()
    }
}

#[derive(Clone)]
struct Shop {
    /// Its clock stands still during a write, however busy the machine is.
    store: TestStore,
    locks: Client,
    table: Arc<Table>,
    has_dropped_request: Arc<Notify>,
}

impl Shop {
    fn new() -> Self {
        let store = TestStore::new();
        Self {
            locks: store.client(),
            store,
            table: Arc::default(),
            has_dropped_request: Arc::default(),
        }
    }

    #[distributed_lock(key = "item:{id}", using = self.locks, wait = 0)]
    async fn by_default(self, id: u64) -> Result<(), Error> {
        self.table.redeem(id).await
    }

    #[distributed_lock(key = "item:{id}", using = self.locks, wait = 0, on_cancel = drop)]
    async fn dropping(self, id: u64) -> Result<(), Error> {
        self.table.redeem(id).await
    }

    #[distributed_lock(key = "item:{id}", using = self.locks, wait = 0, on_cancel = finish)]
    async fn finishing(self, id: u64) -> Result<(), Error> {
        self.table.redeem(id).await
    }

    async fn by_attribute(self, (form, id): (String, u64)) -> Result<(), Error> {
        match &*form {
            "finish" => self.finishing(id).await,
            "drop" => self.dropping(id).await,
            _ => self.by_default(id).await,
        }
    }

    /// Runs `request`, and tells the test after the framework has dropped it.
    async fn watch<F: Future>(self, request: F) -> F::Output {
        struct Signal(Option<Arc<Notify>>);
        impl Drop for Signal {
            fn drop(&mut self) {
                self.0.iter().for_each(|dropped| dropped.notify_one());
            }
        }
        let mut signal = Signal(Some(self.has_dropped_request));
        let response = request.await;
        signal.0.take();
        response
    }

    /// Redeems 20 coupons three times each: with a hang-up, during that write, and after it.
    async fn rows(&self, addr: SocketAddr, route: &str) -> usize {
        for id in 0..20 {
            let path = format!("/{route}/{id}");
            let mut connection = Connection::open_resetting(addr).await;
            let socket = connection.abort_handle();
            let hang_up = async {
                self.table.has_slow_insert.notified().await;
                socket.abort();
                self.has_dropped_request.notified().await;
            };
            let first = connection.send(request("POST", &path, &[], ""));
            tokio::join!(first, with_timeout(hang_up)).0.expect_err("no response");
            assert!(matches!(post(addr, &path, &[], "").await.status, 200 | 423));
            self.table.commit();
            let free = self.locks.lock(format!("item:{id}")).wait(HANG_TIMEOUT);
            let free = self.store.run(free.acquire()).await;
            assert!(free.expect("a release").release().await.expect("in memory").was_held());
            assert_eq!(post(addr, &path, &[], "").await.status, 200);
        }
        self.table.take_rows()
    }

    /// Asserts that only the routes that have chosen `drop` redeem a coupon twice.
    async fn assert_safe(&self, addr: SocketAddr, routes: &[&str]) {
        let shared =
            ["attribute/default", "attribute/finish", "attribute/drop", "extractor", "closure"];
        for route in shared.iter().chain(routes) {
            let expected = if route.ends_with("/drop") { 40 } else { 20 };
            assert_eq!(self.rows(addr, route).await, expected, "{route}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn axum_handler_redeems_each_coupon_once() {
    use axum::Extension;

    let shop = Shop::new();
    let attribute = async |Extension(shop): Extension<Shop>, Path(path): Path<(String, u64)>| {
        shop.by_attribute(path).await.map_err(LockRejection::from)
    };
    let extractor = async |Extension(shop): Extension<Shop>, item: Locked<ItemNoWait>| {
        shop.table.redeem(item.0.0).await.map_err(LockRejection::from)
    };
    let closure = |Extension(shop): Extension<Shop>, Path(id), _: Locked<ItemNoWait>| async move {
        shop.table.redeem(id).await.map_err(LockRejection::from)
    };
    let plain = async |Extension(shop): Extension<Shop>, Path(id): Path<u64>| {
        shop.table.redeem(id).await.map_err(LockRejection::from)
    };
    let layer = LockLayer::new(shop.locks.clone(), |request| {
        Some(format!("item:{}", request.uri.path().rsplit('/').next()?))
    });
    let layer = layer.options(|lock| lock.wait(Duration::ZERO));
    let watch = |Extension(shop): Extension<Shop>, request: Request, next: Next| {
        shop.watch(next.run(request))
    };
    let app = Router::new()
        .route("/attribute/{form}/{id}", routing::post(attribute))
        .route("/extractor/{id}", routing::post(extractor))
        .route("/closure/{id}", routing::post(closure))
        .route(
            "/layer/drop/{id}",
            routing::post(plain).layer(layer.clone().on_cancel(OnCancel::Drop)),
        )
        .route("/layer/default/{id}", routing::post(plain).layer(layer))
        .layer(TairlockLayer::new(shop.locks.clone()))
        .layer(from_fn(watch))
        .layer(Extension(shop.clone()));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr = listener.local_addr().expect("an address");
    tokio::spawn(axum::serve(listener, app).into_future());
    shop.assert_safe(addr, &["layer/default", "layer/drop"]).await;
}

#[actix_web::test]
async fn actix_handler_redeems_each_coupon_once() {
    use tairlock_actix::{LockRejection, Locked, TairlockMiddleware};
    type Path = web::Path<(String, u64)>;

    async fn attribute(shop: web::ThinData<Shop>, path: Path) -> Result<String, LockRejection> {
        shop.0.by_attribute(path.into_inner()).await?;
        Ok(String::new())
    }
    // Neither the request nor the response is `Send`.
    async fn extractor(
        shop: web::ThinData<Shop>,
        _: HttpRequest,
        item: Locked<ItemNoWait>,
    ) -> Result<HttpResponse, LockRejection> {
        shop.table.redeem(item.0.0).await?;
        Ok(HttpResponse::Ok().finish())
    }
    let closure = |shop: web::ThinData<Shop>, id: web::Path<u64>, _: Locked<ItemNoWait>| async move {
        shop.table.redeem(*id).await.map(|()| "").map_err(LockRejection::from)
    };
    let shop = Shop::new();
    let served = shop.clone();
    let app = move || {
        let shop = served.clone();
        App::new()
            .app_data(web::ThinData(shop.clone()))
            .wrap(TairlockMiddleware::new(shop.locks.clone()))
            .wrap_fn(move |request, inner| shop.clone().watch(inner.call(request)))
            .route("/attribute/{form}/{id}", web::post().to(attribute))
            .route("/extractor/{id}", web::post().to(extractor))
            .route("/closure/{id}", web::post().to(closure))
    };
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let addr = listener.local_addr().expect("an address");
    let server = HttpServer::new(app).workers(1).disable_signals().listen(listener);
    let server = server.expect("a server").run();
    let handle = server.handle();
    actix_web::rt::spawn(server);
    shop.assert_safe(addr, &[]).await;
    handle.stop(false).await;
}
