//! Tests that follow the manual's advice on permits, in each form that a web service has for them.

use std::{convert::Infallible, pin::Pin, time::Duration};

use actix_web::{App, HttpResponse, Route, body::MessageBody as _, test, web};
use axum::{Router, body::Body, http::Request, response::Response, routing::get};
use bytes::Bytes;
use futures_util::{
    Stream, StreamExt as _,
    future::join_all,
    stream::{self, LocalBoxStream},
};
use tairlock::{Client, KeyBuilder, Lock, testing::TestStore};
use tairlock_actix::TairlockMiddleware;
use tairlock_axum::TairlockLayer;
use tairlock_tests::HANG_TIMEOUT;
use tairlock_tower::{InvalidLockKey, LockKey, LockLayer, PermitKey, RequestHead};
use tower::{ServiceBuilder, ServiceExt as _};

use crate::start_server;

/// The limit of one tenant. Its number is that of the tenant's plan.
struct Tenant<const ADOPTS: bool = false, const HOURS: u64 = 0> {
    name: String,
    permits: u32,
}

/// A tenant with `adopt_permits(true)` in its options.
type Adopting = Tenant<true>;

/// A tenant with a `max_hold` of one hour in its options.
type Lasting = Tenant<false, 1>;

impl<const ADOPTS: bool, const HOURS: u64> LockKey for Tenant<ADOPTS, HOURS> {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        let name = request.parse_header("x-tenant")?;
        Ok(Self { name, permits: request.parse_header("x-permits")? })
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("lock:tenant:").value(&self.name)
    }

    fn options(mut lock: Lock) -> Lock {
        if ADOPTS {
            lock = lock.adopt_permits(true);
        }
        if HOURS > 0 {
            lock = lock.max_hold(Duration::from_secs(HOURS * 3600));
        }
        lock
    }
}

impl<const ADOPTS: bool, const HOURS: u64> PermitKey for Tenant<ADOPTS, HOURS> {
    fn permits(&self) -> u32 {
        self.permits
    }
}

/// The limit of a tenant whose requests wait for their permit.
struct Patient(Tenant);

impl LockKey for Patient {
    fn from_request(request: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        Tenant::from_request(request).map(Self)
    }

    fn key(&self) -> KeyBuilder {
        self.0.key()
    }

    fn options(lock: Lock) -> Lock {
        lock.wait(Duration::from_secs(60))
    }
}

impl PermitKey for Patient {
    fn permits(&self) -> u32 {
        self.0.permits
    }
}

/// The limit that all tenants share.
struct Total;

impl LockKey for Total {
    fn from_request(_: &impl RequestHead) -> Result<Self, InvalidLockKey> {
        Ok(Self)
    }

    fn key(&self) -> KeyBuilder {
        KeyBuilder::new().literal("lock:total")
    }
}

impl PermitKey for Total {
    fn permits(&self) -> u32 {
        2
    }
}

trait Limit: PermitKey + Send + Sync + 'static {}

impl<K: PermitKey + Send + Sync + 'static> Limit for K {}

#[derive(Clone, Copy, Debug)]
enum Form {
    TowerLayer,
    AxumLayer,
    AxumPermit,
    ActixPermit,
}

const FORMS: [Form; 4] = [Form::TowerLayer, Form::AxumLayer, Form::AxumPermit, Form::ActixPermit];

/// A response whose endless body keeps its permits until it is dropped.
struct Opened {
    status: u16,
    body: LocalBoxStream<'static, Result<Bytes, String>>,
}

/// A request of `tenant`, whose plan has so many `permits`.
#[derive(Clone, Copy)]
struct Call<'a> {
    client: &'a Client,
    tenant: &'a str,
    permits: u32,
}

impl Call<'_> {
    /// Sends the request to a route with the limit `K`.
    async fn open<K: Limit>(self, form: Form) -> Opened {
        match form {
            Form::TowerLayer => {
                let service = ServiceBuilder::new().layer(self.layer::<K>()).service_fn(respond);
                opened(service.oneshot(self.request()).await.unwrap().map(Body::new))
            }
            Form::AxumLayer => self.on_axum(get(async || body()).layer(self.layer::<K>())).await,
            Form::AxumPermit => self.on_axum(get(async |_: tairlock_axum::Permit<K>| body())).await,
            Form::ActixPermit => {
                let handler =
                    async |_: tairlock_actix::Permit<K>| HttpResponse::Ok().streaming(events());
                self.on_actix(web::to(handler)).await
            }
        }
    }

    /// Sends the request to a route whose outer layer or left extractor is `A`, and then has `B`.
    async fn open_both<A: Limit, B: Limit>(self, form: Form) -> Opened {
        let layers = ServiceBuilder::new().layer(self.layer::<A>()).layer(self.layer::<B>());
        match form {
            Form::TowerLayer => {
                let service = layers.service_fn(respond);
                opened(service.oneshot(self.request()).await.unwrap().map(Body::new))
            }
            Form::AxumLayer => self.on_axum(get(async || body()).layer(layers)).await,
            Form::AxumPermit => {
                use tairlock_axum::Permit;
                self.on_axum(get(async |_: Permit<A>, _: Permit<B>| body())).await
            }
            Form::ActixPermit => {
                use tairlock_actix::Permit;
                let handler =
                    async |_: Permit<A>, _: Permit<B>| HttpResponse::Ok().streaming(events());
                self.on_actix(web::to(handler)).await
            }
        }
    }

    /// Returns the layer of an instance that was deployed with the number and the options of `K`.
    fn layer<K: Limit>(self) -> LockLayer {
        let limit = K::from_request(&self.request().into_parts().0).expect("a key");
        let key = limit.key().finish();
        let layer = LockLayer::new(self.client.clone(), move |_| Some(key.clone()));
        layer.permits(limit.permits()).options(K::options)
    }

    fn request(self) -> Request<Body> {
        let request = Request::get("/").header("x-tenant", self.tenant);
        request.header("x-permits", self.permits).body(Body::empty()).expect("a request")
    }

    async fn on_axum(self, route: axum::routing::MethodRouter) -> Opened {
        let app = Router::new().route("/", route).layer(TairlockLayer::new(self.client.clone()));
        opened(app.oneshot(self.request()).await.unwrap())
    }

    async fn on_actix(self, route: Route) -> Opened {
        let app = App::new().wrap(TairlockMiddleware::new(self.client.clone())).route("/", route);
        let request = test::TestRequest::get().insert_header(("x-tenant", self.tenant));
        let request = request.insert_header(("x-permits", self.permits)).to_request();
        let response = test::call_service(&test::init_service(app).await, request).await;
        let status = response.status().as_u16();
        let mut body = response.into_body();
        let chunks = stream::poll_fn(move |cx| Pin::new(&mut body).poll_next(cx));
        Opened {
            status,
            body: chunks.map(|chunk| chunk.map_err(|error| error.to_string())).boxed_local(),
        }
    }
}

fn events() -> impl Stream<Item = Result<Bytes, Infallible>> {
    stream::repeat(Ok(Bytes::from("event")))
}

fn body() -> Body {
    Body::from_stream(events())
}

async fn respond(_: Request<Body>) -> Result<Response, Infallible> {
    Ok(Response::new(body()))
}

fn opened(response: Response) -> Opened {
    let status = response.status().as_u16();
    let chunks = response.into_body().into_data_stream();
    Opened {
        status,
        body: chunks.map(|chunk| chunk.map_err(|error| error.to_string())).boxed_local(),
    }
}

/// The three steps of `docs/guide/semaphores.md`, while a request with the old number goes on.
#[actix_web::test]
async fn number_of_permits_changes_under_running_requests() {
    let server = start_server();
    let connect = async || {
        let builder = Client::builder().url(server.url()).response_timeout(HANG_TIMEOUT);
        builder.connect_timeout(HANG_TIMEOUT).ttl(Duration::from_secs(600)).build().await
    };
    let old = connect().await.expect("a client");
    let other = connect().await.expect("a client");
    // In a rollout, another instance has the new number. A new plan brings it to the same one.
    for (change, new) in [("rollout", &other), ("plan", &old)] {
        for form in FORMS {
            let tenant = &format!("{change}-{form:?}");
            let key = format!("lock:tenant:{tenant}");
            let call = |client, permits| Call { client, tenant, permits };
            let mut running = vec![call(&old, 3).open::<Tenant>(form).await];
            assert_eq!(call(new, 5).open::<Tenant>(form).await.status, 500, "{tenant}");

            // Steps 1 and 2: the old number still applies.
            for permits in [3, 5, 5] {
                running.push(call(new, permits).open::<Adopting>(form).await);
            }
            assert_eq!(statuses(&running), [200, 200, 200, 429], "{tenant}");

            // Step 3.
            let resized = new.semaphore(&key, 3).resize(5).await.expect("it is resized");
            for _ in 0..3 {
                running.push(call(new, 5).open::<Adopting>(form).await);
            }
            assert_eq!(statuses(&running[4..]), [200, 200, 429], "{tenant}");

            // Without holders, a new number needs no third step.
            running.clear();
            let all = resized.wait(HANG_TIMEOUT).acquire_many(5).await.expect("they are released");
            assert!(all.release().await.expect("the server answers").was_held());
            for _ in 0..2 {
                running.push(call(new, 1).open::<Adopting>(form).await);
            }
            assert_eq!(statuses(&running), [200, 429], "{tenant}");
        }
    }
}

fn statuses(responses: &[Opened]) -> Vec<u16> {
    responses.iter().map(|response| response.status).collect()
}

/// The stream used to go on without its permit after five minutes.
#[actix_web::test]
async fn stream_keeps_its_permit_while_it_flows_and_ends_with_it() {
    /// Reads after each of the `pauses`, and expects the end so many seconds after the last one.
    async fn check<K: Limit>(form: Form, pauses: &[u64], end: u64) {
        let store = TestStore::new();
        let call = Call { client: &store.client(), tenant: "ada", permits: 1 };
        let mut first = call.open::<K>(form).await;
        for &pause in pauses {
            store.advance(Duration::from_secs(pause)).await;
            assert_eq!(first.body.next().await, Some(Ok("event".into())), "{form:?}");
        }
        store.advance(Duration::from_secs(end - 1)).await;
        assert_eq!(call.open::<K>(form).await.status, 429, "{form:?} {end}");
        store.advance(Duration::from_secs(3)).await;
        assert_eq!(call.open::<K>(form).await.status, 200, "{form:?} {end}");
        let error = first.body.next().await.expect("no regular end").expect_err("no event");
        assert!(error.contains("`max_hold`"), "{error}");
    }
    for form in FORMS {
        check::<Tenant>(form, &[299, 299, 299], 300).await;
        check::<Lasting>(form, &[600], 3000).await;
    }
}

#[actix_web::test]
async fn busy_tenant_blocks_no_other_if_its_own_permit_comes_first() {
    async fn status_of_another<A: Limit, B: Limit>(form: Form) -> u16 {
        let store = TestStore::new();
        let busy = Call { client: &store.client(), tenant: "busy", permits: 1 };
        let running = busy.open_both::<A, B>(form).await;
        assert_eq!(running.status, 200);
        let another = async {
            store.advance(Duration::from_secs(1)).await;
            Call { tenant: "quiet", ..busy }.open_both::<A, B>(form).await
        };
        tokio::select! {
            biased;
            _ = join_all([(); 3].map(|()| busy.open_both::<A, B>(form))) => panic!("none waits"),
            response = another => response.status,
        }
    }
    for form in FORMS {
        assert_eq!(status_of_another::<Patient, Total>(form).await, 200, "{form:?}");
        assert_eq!(status_of_another::<Total, Patient>(form).await, 429, "{form:?}");
    }
}
