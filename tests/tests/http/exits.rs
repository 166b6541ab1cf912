//! The rarer exits of an idempotent request, and what each leaves for the retry.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use tairlock::{
    BackendErrorKind, LossReason, Operation,
    testing::{Fault, TestStore},
};
use tairlock_tower::{Idempotency, OnIncomplete, OnLost};
use tokio::sync::Notify;

use crate::with_timeout;

const RECORD: &str = "idempotency:k";
const RECORD_OF_0_1_0: &str = "idempotency:%_:k";
const LOCK: &str = "idempotency:k:lock";
const TTL: Duration = Duration::from_secs(70);
/// The handler's status. It counts as completed work, and can be an error of actix too.
const DECLINED: u16 = 402;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stack {
    Tower,
    Actix,
    /// An inner middleware returns each response as an error.
    ActixErrors,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trouble {
    None,
    BrokenRequest,
    UnreadableOldRecord,
    RefusedBegin,
    HangUp,
    LostLock,
    FailedService,
    BrokenResponse,
    RefusedEnd,
}

type Chunks = BoxStream<'static, io::Result<Bytes>>;

fn body(is_broken: bool) -> Chunks {
    let end = if is_broken { Err(io::Error::other("cut off")) } else { Ok("end".into()) };
    stream::iter([Ok("start".into()), end]).boxed()
}

const fn refusal(operation: Operation) -> Fault {
    Fault::refused(BackendErrorKind::Permission).during(operation)
}

struct Shop {
    store: TestStore,
    idempotency: Idempotency,
    runs: AtomicU32,
    hang_up: Notify,
    go_on: Notify,
}

impl Shop {
    async fn handle(self: Arc<Self>, trouble: Trouble) -> io::Result<Chunks> {
        self.runs.fetch_add(1, Ordering::SeqCst);
        let holder = self.store.client().inspect(LOCK).await.expect("a reply");
        assert_eq!(holder.expect("a lock").remaining(), Some(TTL));
        match trouble {
            Trouble::HangUp => {
                self.hang_up.notify_one();
                self.go_on.notified().await;
            }
            Trouble::LostLock => {
                self.store.lose(LOCK, LossReason::KeyMissing);
                tokio::task::yield_now().await;
            }
            Trouble::FailedService => return Err(io::Error::other("the bank is silent")),
            Trouble::RefusedEnd => self.store.inject(refusal(Operation::Write)),
            _ => {}
        }
        Ok(body(trouble == Trouble::BrokenResponse))
    }

    /// Sends the request, and returns the status, unless the client hangs up.
    async fn put(self: &Arc<Self>, stack: Stack, trouble: Trouble) -> Option<u16> {
        match trouble {
            Trouble::RefusedBegin => self.store.inject(refusal(Operation::Write)),
            Trouble::UnreadableOldRecord => {
                self.store.inject(Fault::slow(Duration::from_millis(1)).on(RECORD));
                self.store.inject(refusal(Operation::Read).on(RECORD_OF_0_1_0));
            }
            _ => {}
        }
        let sent = async {
            match stack {
                Stack::Tower => Arc::clone(self).through_tower(trouble).await,
                _ => Arc::clone(self).through_actix(stack, trouble).await,
            }
        };
        let status = tokio::select! {
            status = with_timeout(self.store.run(sent)) => Some(status),
            () = self.hang_up.notified() => None,
        };
        self.go_on.notify_one();
        self.store.advance(Duration::ZERO).await;
        status
    }

    async fn through_tower(self: Arc<Self>, trouble: Trouble) -> u16 {
        use axum::{
            body::Body,
            http::{Request, Response},
        };
        use tower::{Layer as _, ServiceExt as _, service_fn};

        let layer = tairlock_axum::IdempotencyLayer::new(self.idempotency.clone()).global_scope();
        let service = layer.layer(service_fn(move |_: Request<Body>| {
            let handled = Arc::clone(&self).handle(trouble);
            async move {
                let body = Body::from_stream(handled.await?);
                Response::builder().status(DECLINED).body(body).map_err(io::Error::other)
            }
        }));
        let body = Body::from_stream(body(trouble == Trouble::BrokenRequest));
        let request = Request::put("/").header("idempotency-key", "k").body(body);
        service.oneshot(request.expect("a request")).await.map_or(500, |it| it.status().as_u16())
    }

    async fn through_actix(self: Arc<Self>, stack: Stack, trouble: Trouble) -> u16 {
        use actix_web::{
            App, HttpResponse,
            dev::Payload,
            error::{InternalError, PayloadError},
            test::{TestRequest, init_service, try_call_service},
        };

        let middleware =
            tairlock_actix::IdempotencyMiddleware::new(self.idempotency.clone()).global_scope();
        let app = App::new().wrap_fn(move |request, _| {
            let handled = Arc::clone(&self).handle(trouble);
            async move {
                let response = HttpResponse::PaymentRequired().streaming(handled.await?);
                if stack == Stack::ActixErrors {
                    return Err(InternalError::from_response("declined", response).into());
                }
                Ok(request.into_response(response))
            }
        });
        let app = init_service(app.wrap(middleware)).await;
        let body = body(trouble == Trouble::BrokenRequest).map_err(PayloadError::Io);
        let request = TestRequest::put().insert_header(("idempotency-key", "k")).to_request();
        let (request, _) = request.replace_payload(Payload::Stream { payload: body.boxed_local() });
        match try_call_service(&app, request).await {
            Ok(response) => response.status().as_u16(),
            Err(error) => error.error_response().status().as_u16(),
        }
    }
}

#[actix_web::test]
async fn no_exit_repeats_the_work_unless_reruns_are_allowed() {
    type Options = fn(Idempotency) -> Idempotency;
    let usual: Options = |it| it;
    let small: Options = |it| it.response_limit(1);
    let cancels: Options = |it| it.on_lost(OnLost::Cancel).retry_statuses(true);
    let reruns: Options = |it| it.on_incomplete(OnIncomplete::Rerun);
    // The last columns are the statuses of the request and of its retry, and the handler's runs.
    for (trouble, options, first, retry, runs) in [
        (Trouble::None, usual, Some(DECLINED), DECLINED, 1),
        (Trouble::None, small, Some(DECLINED), 409, 1),
        (Trouble::BrokenRequest, usual, Some(400), DECLINED, 1),
        (Trouble::UnreadableOldRecord, usual, Some(500), DECLINED, 1),
        (Trouble::RefusedBegin, usual, Some(500), DECLINED, 1),
        (Trouble::HangUp, usual, None, DECLINED, 1),
        (Trouble::LostLock, usual, Some(DECLINED), DECLINED, 1),
        (Trouble::LostLock, cancels, Some(422), 422, 1),
        (Trouble::LostLock, reruns, Some(503), DECLINED, 2),
        (Trouble::FailedService, usual, Some(500), 409, 1),
        (Trouble::BrokenResponse, usual, Some(500), 409, 1),
        (Trouble::RefusedEnd, usual, Some(DECLINED), 409, 1),
        (Trouble::RefusedEnd, reruns, Some(500), DECLINED, 2),
    ] {
        for stack in [Stack::Tower, Stack::Actix, Stack::ActixErrors] {
            let store = TestStore::new();
            let shop = Arc::new(Shop {
                idempotency: options(Idempotency::new(store.client()).methods(["PUT"]).ttl(TTL)),
                store,
                runs: AtomicU32::new(0),
                hang_up: Notify::new(),
                go_on: Notify::new(),
            });
            assert_eq!(shop.put(stack, trouble).await, first, "{stack:?}, {trouble:?}");
            assert_eq!(shop.put(stack, Trouble::None).await, Some(retry), "{stack:?}, {trouble:?}");
            assert_eq!(shop.runs.load(Ordering::SeqCst), runs, "{stack:?}, {trouble:?}");
        }
    }
}
