//! The rows of the table: one call of each feature, as an application writes it.

use std::{
    convert::Infallible,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use tairlock::{Confirm, testing::TestStore};
use tairlock_core::time::Clock;
use tairlock_tower::{Idempotency, IdempotencyLayer};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::{body::Body, outcome::Caller};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    LockedBody,
    Election,
    Update,
    MultiKeyUpdate,
    GuardedUpdate,
    Once,
    /// A run with the default `on_cancel`, which a locked function calls.
    RunUnderLock,
    RunUnderGuard,
    Request,
}

impl Feature {
    /// Returns whether it is about futures, and has no blocking form.
    pub(crate) const fn is_async_only(self) -> bool {
        matches!(self, Self::RunUnderLock | Self::RunUnderGuard | Self::Request)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Driver {
    Async,
    Blocking,
}

/// Defines a module with a call of each feature, for one driver.
macro_rules! calls {
    ($module:ident, $krate:ident, [$($async:tt)?], [$($await:tt)*], $run:ident $(, $on_cancel:ident)?) => {
        mod $module {
            use $krate::{Client, Error, distributed_lock, optimistic_retry, run_once};

            use super::{Body, Feature};

            pub(super) $($async)? fn call(feature: Feature, client: &Client, body: &Body, nth: u32) -> Result<(), Error> {
                match feature {
                    Feature::LockedBody => locked(client, body)$($await)*,
                    Feature::Election => client.election("job").run_while_leader(|_| body.$run())$($await)*,
                    Feature::Update => update(client, body)$($await)*,
                    Feature::MultiKeyUpdate => transfer(client, body, nth)$($await)*,
                    Feature::GuardedUpdate => guarded(client, body, nth)$($await)*,
                    Feature::Once => once(client, body)$($await)*.map(|receipt| assert_eq!(receipt, 7)),
                    _ => unreachable!("it has no blocking form, and so no place here"),
                }
            }

            #[distributed_lock(key = "job", wait = 20, using = client)]
            $($async)? fn locked(client: &Client, body: &Body) -> Result<(), Error> {
                body.$run()$($await)*;
                Ok(())
            }

            #[optimistic_retry(key = "total", default = 0, timeout = 20, using = client)]
            $($async)? fn update(#[value] total: &mut u32, client: &Client, body: &Body) -> Result<(), Error> {
                *total += 1;
                body.$run()$($await)*;
                Ok(())
            }

            #[optimistic_retry(keys = ["total", format!("part:{nth}")], default = 0, timeout = 20, using = client)]
            $($async)? fn transfer(
                #[value] total: &mut u32,
                #[value] part: &mut u32,
                client: &Client,
                body: &Body,
                nth: u32,
            ) -> Result<(), Error> {
                *total += 1;
                body.$run()$($await)*;
                *part += 1;
                Ok(())
            }

            // Each caller of a crowd has its own lock, so that they meet at the value.
            #[distributed_lock(key = format!("job:{nth}"), lease = lease, using = client)]
            #[optimistic_retry(key = "total", default = 0, guard = lease, timeout = 20, using = client)]
            $($async)? fn guarded(#[value] total: &mut u32, client: &Client, body: &Body, nth: u32) -> Result<(), Error> {
                *total += 1;
                body.$run()$($await)*;
                Ok(())
            }

            #[run_once(key = "job", keep = "24h", on_error = retry, wait = 20, using = client $(, on_cancel = $on_cancel)?)]
            $($async)? fn once(client: &Client, body: &Body) -> Result<u32, Error> {
                body.$run()$($await)*;
                Ok(7)
            }
        }
    };
}

calls!(asynchronous, tairlock, [async], [.await], run, drop);
calls!(blocking, tairlock_sync, [], [], run_blocking);

#[tairlock::run_once(key = "job", keep = "24h", on_error = retry, wait = 20, using = client)]
async fn finishing_run(client: tairlock::Client, body: Body) -> Result<(), tairlock::Error> {
    body.run().await;
    Ok(())
}

#[tairlock::distributed_lock(key = "account", wait = 20, using = client)]
async fn run_under_lock(client: tairlock::Client, body: Body) -> Result<(), tairlock::Error> {
    finishing_run(client, body).await
}

async fn run_under_guard(client: tairlock::Client, body: Body) -> Result<(), tairlock::Error> {
    let _guard = client.lock("account").wait(Duration::from_secs(20)).acquire().await?;
    finishing_run(client, body).await
}

pub(crate) async fn request(client: tairlock::Client, body: Body) -> Caller {
    let handler = service_fn(move |_: Request<Full<Bytes>>| {
        let body = body.clone();
        async move {
            body.run().await;
            Ok::<_, Infallible>(Response::new(Full::new(Bytes::from("receipt"))))
        }
    });
    let layer = IdempotencyLayer::new(Idempotency::new(client).wait(Duration::from_secs(20)))
        .global_scope();
    let request = Request::post("/pay").header("idempotency-key", "job").body(Full::default());
    let Ok(response) = layer.layer(handler).oneshot(request.unwrap()).await;
    let status = response.status().as_u16();
    let text = response.into_body().collect().await.unwrap().to_bytes();
    match (status, String::from_utf8_lossy(&text)) {
        (200, text) if text == "receipt" => Caller::Success,
        (409, text) if text.contains("unfinished") => Caller::OutcomeUnknown,
        (503, text) if text.contains("overtaken") => Caller::Lost,
        (_, text) => Caller::Other(text.into()),
    }
}

/// One instance of the application.
pub(crate) struct Machine {
    client: Client,
    clock: Clock,
}

#[derive(Clone)]
enum Client {
    Async(tairlock::Client),
    Blocking(tairlock_sync::Client),
}

impl Machine {
    pub(crate) fn new(store: &TestStore, name: &str, driver: Driver, confirms: bool) -> Self {
        let none = Confirm::none();
        let client = match driver {
            Driver::Async => Client::Async(
                store.machine_with(name, |it| if confirms { it } else { it.confirm(none) }),
            ),
            Driver::Blocking => {
                let store = tairlock_sync::testing::TestStore::of_server(store.server());
                Client::Blocking(
                    store.machine_with(name, |it| if confirms { it } else { it.confirm(none) }),
                )
            }
        };
        Self { client, clock: Clock::of_test(store.server().virtual_clock().clone()) }
    }

    pub(crate) fn body(&self, time: Duration) -> Body {
        Body::new(self.clock.clone(), time)
    }

    /// Returns the call of the `nth` caller.
    pub(crate) fn call(
        &self,
        feature: Feature,
        body: &Body,
        nth: u32,
    ) -> BoxFuture<'static, Caller> {
        let body = body.clone();
        match self.client.clone() {
            Client::Async(client) if feature == Feature::Request => request(client, body).boxed(),
            Client::Async(client) if feature == Feature::RunUnderLock => {
                run_under_lock(client, body).map(Caller::from).boxed()
            }
            Client::Async(client) if feature == Feature::RunUnderGuard => {
                run_under_guard(client, body).map(Caller::from).boxed()
            }
            Client::Async(client) => {
                async move { asynchronous::call(feature, &client, &body, nth).await.into() }.boxed()
            }
            Client::Blocking(client) => {
                self.on_thread(move || blocking::call(feature, &client, &body, nth).into())
            }
        }
    }

    /// Calls `shutdown`, or `close` if there is no `grace`.
    pub(crate) fn stop(&self, grace: Option<Duration>) -> BoxFuture<'static, bool> {
        match (self.client.clone(), grace) {
            (Client::Async(client), None) => async move { client.close().await }.boxed(),
            (Client::Async(client), Some(grace)) => {
                async move { client.shutdown(grace).await }.boxed()
            }
            (Client::Blocking(client), None) => self.on_thread(move || client.close()),
            (Client::Blocking(client), Some(grace)) => {
                self.on_thread(move || client.shutdown(grace))
            }
        }
    }

    /// Runs `call` on a thread. The clock stands still unless that thread waits.
    fn on_thread<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> BoxFuture<'static, T> {
        let (activity, (sender, ended)) = (self.clock.begin(), tokio::sync::oneshot::channel());
        std::thread::spawn(move || {
            activity.run(|| _ = sender.send(catch_unwind(AssertUnwindSafe(call))))
        });
        async { ended.await.unwrap().unwrap_or_else(|panic| std::panic::resume_unwind(panic)) }
            .boxed()
    }
}
