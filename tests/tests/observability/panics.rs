//! Each call ends as it would have, whichever method of a subscriber or a recorder panics.

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt as _;
use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Recorder,
    SharedString, Unit,
};
use tairlock::{Error, Operation, distributed_lock, testing::Fault};
use tairlock_tests::jobs::Jobs as _;
use tracing::{Event, Metadata, Subscriber, span, subscriber::Interest};
use tracing_core::span::Current;

/// A subscriber and a recorder, which panics in each call of one `method`, or of "all".
#[derive(Clone)]
struct Faulty {
    method: &'static str,
    has_panicked: Arc<AtomicBool>,
    first_span: OnceLock<&'static Metadata<'static>>,
}

impl Faulty {
    fn call(&self, method: &str) {
        // A span or a metric must exist before its other methods can panic.
        let creates = ["enabled", "new_span", "register"].contains(&method);
        if self.method == method || self.method == "all" && !creates {
            self.has_panicked.store(true, Relaxed);
            resume_unwind(Box::new(self.method));
        }
    }

    fn register(&self) -> Arc<Self> {
        self.call("register");
        Arc::new(self.clone())
    }
}

impl Subscriber for Faulty {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn current_span(&self) -> Current {
        self.first_span.get().map_or(Current::none(), |it| Current::new(span::Id::from_u64(1), it))
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        self.call("enabled");
        true
    }

    fn new_span(&self, span: &span::Attributes<'_>) -> span::Id {
        _ = self.first_span.set(span.metadata());
        self.call("new_span");
        span::Id::from_u64(1)
    }

    fn clone_span(&self, id: &span::Id) -> span::Id {
        self.call("clone_span");
        id.clone()
    }

    fn try_close(&self, _: span::Id) -> bool {
        self.call("try_close");
        false
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {
        self.call("record");
    }

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, _: &Event<'_>) {
        self.call("event");
    }

    fn enter(&self, _: &span::Id) {
        self.call("enter");
    }

    fn exit(&self, _: &span::Id) {
        self.call("exit");
    }
}

impl Recorder for Faulty {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {
        self.call("describe");
    }

    fn register_counter(&self, _: &Key, _: &metrics::Metadata<'_>) -> Counter {
        Counter::from_arc(self.register())
    }

    fn describe_gauge(&self, _: KeyName, unit: Option<Unit>, _: SharedString) {
        self.call(if unit.is_some() { "gauge with a unit" } else { "describe" });
    }

    fn register_gauge(&self, _: &Key, _: &metrics::Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.register())
    }

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {
        self.call("describe");
    }

    fn register_histogram(&self, _: &Key, _: &metrics::Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.register())
    }
}

impl CounterFn for Faulty {
    fn increment(&self, _: u64) {
        self.call("count");
    }

    fn absolute(&self, _: u64) {}
}

impl GaugeFn for Faulty {
    fn increment(&self, _: f64) {
        self.call("raise");
    }

    fn decrement(&self, _: f64) {
        self.call("lower");
    }

    fn set(&self, _: f64) {}
}

impl HistogramFn for Faulty {
    fn record(&self, _: f64) {
        self.call("sample");
    }
}

fn with_each_panic(calls: fn()) {
    let methods = "enabled new_span clone_span try_close record event enter exit \
                   describe register count raise lower sample all";
    let fails = |method: &&'static str| {
        let faulty = Faulty { method, has_panicked: Arc::default(), first_span: OnceLock::new() };
        let _subscriber = tracing::subscriber::set_default(faulty.clone());
        let _recorder = metrics::set_default_local_recorder(&faulty);
        let has_failed = catch_unwind(calls).is_err();
        assert!(faulty.has_panicked.load(Relaxed), "{method} was never called");
        has_failed
    };
    crate::recorder::listen();
    assert_eq!(Vec::from_iter(methods.split(' ').filter(fails)), [""; 0]);
}

const WAIT: Duration = Duration::from_secs(2);

fn bug(_: &mut u64) -> Result<(), Error> {
    resume_unwind(Box::new("a bug"))
}

#[test]
fn async_calls_end_as_usual() {
    use tairlock::{Client, testing::TestStore};
    use tokio::sync::Barrier;

    #[distributed_lock(key = "k", using = client, on_busy = skip, wait = WAIT, on_cancel = finish)]
    async fn job(client: Client) -> Result<Option<u8>, Error> {
        tokio::task::yield_now().await;
        Ok(Some(7))
    }

    #[distributed_lock(key = "finishing", using = client, on_cancel = finish)]
    async fn meet_twice(client: Client, barrier: Arc<Barrier>) -> Result<(), Error> {
        barrier.wait().await;
        barrier.wait().await;
        client.versioned("finished").overwrite(&true).await.map(drop)
    }

    #[tokio::main(flavor = "current_thread")]
    async fn calls() {
        let store = TestStore::new();
        let client = store.client();
        assert_eq!(store.run(job(client.clone())).await.unwrap(), Some(7));
        let elsewhere = store.hold("k");
        assert_eq!(store.run(job(client.clone())).await.unwrap(), None);
        drop(elsewhere);

        // The body of a cancelled call goes on in its caller's span.
        let barrier = Arc::new(Barrier::new(2));
        let call = tokio::spawn(meet_twice(client.clone(), Arc::clone(&barrier)));
        store.run(barrier.wait()).await;
        call.abort();
        assert!(call.await.unwrap_err().is_cancelled());
        store.run(barrier.wait()).await;
        store.advance(WAIT).await;
        assert!(client.versioned::<bool>("finished").read().await.unwrap().is_some());

        let value = client.versioned::<u64>("stock").default(0);
        let panic = AssertUnwindSafe(value.update(bug)).catch_unwind().await.unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"a bug"));

        let once = client.job::<u8>("job");
        let unrecorded = once.run(async |_| {
            store.inject(Fault::outage().during(Operation::Write));
            Ok::<_, Error>(7)
        });
        assert_eq!(store.run(unrecorded).await.unwrap(), 7);
        store.heal();
        assert!(store.run(client.shutdown(WAIT * 10)).await);
        store.assert_all_released();
    }
    with_each_panic(calls);
}

#[test]
fn blocking_calls_end_as_usual() {
    use tairlock_sync::Client;

    #[distributed_lock(key = "k", using = client, on_busy = skip)]
    fn job(client: &Client) -> Result<Option<u8>, Error> {
        Ok(Some(7))
    }

    with_each_panic(|| {
        let client = Client::in_memory();
        assert_eq!(job(&client).unwrap(), Some(7));
        let guard = client.lock("k").try_acquire().unwrap().expect("a free lock");
        assert_eq!(job(&client).unwrap(), None);
        drop(guard);

        let value = client.versioned::<u64>("stock").default(0);
        let panic = catch_unwind(AssertUnwindSafe(|| value.update(bug))).unwrap_err();
        assert_eq!(panic.downcast_ref(), Some(&"a bug"));
        assert_eq!(client.job("job").run(|_| Ok::<_, Error>(7)).unwrap(), 7);
        assert_eq!(job(&client).unwrap(), Some(7));
    });
}

/// A wait that outlives the scope of its subscriber has the last reference to that subscriber.
#[tokio::test]
async fn subscriber_that_panics_in_its_drop_fails_no_call() {
    use tracing_subscriber::{Layer, layer::SubscriberExt as _, registry};

    struct FailedFlush(Arc<AtomicBool>);

    impl<S: Subscriber> Layer<S> for FailedFlush {}

    impl Drop for FailedFlush {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
            resume_unwind(Box::new("the flush has failed"));
        }
    }

    crate::recorder::listen();
    let store = tairlock::testing::TestStore::new();
    let elsewhere = store.hold("flush");
    let lock = store.client().lock("flush").wait(WAIT);
    let mut call = Box::pin(lock.acquire());
    let has_panicked = Arc::new(AtomicBool::new(false));
    let subscriber = registry().with(FailedFlush(Arc::clone(&has_panicked)));
    let polled = tracing::subscriber::with_default(subscriber, || (&mut call).now_or_never());
    assert!(polled.is_none() && !has_panicked.load(Relaxed));
    drop(elsewhere);
    drop(store.run(call).await.expect("a free lock"));
    assert!(has_panicked.load(Relaxed));
}

/// OpenTelemetry and Prometheus would append `_ratio` to its name, so that its alert never fires.
#[test]
fn no_gauge_has_a_unit() {
    let has_panicked = Arc::default();
    let recorder =
        Faulty { method: "gauge with a unit", has_panicked, first_span: OnceLock::new() };
    metrics::with_local_recorder(&recorder, tairlock_core::telemetry::describe);
    assert!(!recorder.has_panicked.load(Relaxed));
}
