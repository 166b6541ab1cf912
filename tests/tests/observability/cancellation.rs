//! What is logged and counted when a caller is dropped.

use futures_util::future::poll_immediate;
use redis::Commands as _;
use tairlock::{Client, Error, distributed_lock, testing::TestStore};
use tairlock_tests::{HANG_TIMEOUT, Proxy, real_time::wait_until};
use tokio::task::yield_now;

use crate::{recorder, scrape::count, server};

fn store() -> TestStore {
    recorder::listen();
    TestStore::new()
}

/// Polls `call` until it waits for something other than the in-memory store, and drops it.
async fn cancel(call: impl Future) {
    let mut call = Box::pin(call);
    for _ in 0..20 {
        assert!(poll_immediate(&mut call).await.is_none());
        yield_now().await;
    }
}

/// With tairlock's own spans filtered out, the rest of the body was logged outside of its request.
#[tokio::test]
async fn body_that_finishes_after_a_hang_up_keeps_its_callers_span() {
    use tokio::sync::oneshot::{Receiver, Sender, channel};
    use tracing::{Instrument as _, Level, Span};
    use tracing_subscriber::{filter::Targets, layer::SubscriberExt as _};

    #[distributed_lock(key = "span", using = client, on_cancel = finish)]
    async fn finishing(
        client: Client,
        gate: Receiver<()>,
        seen: Sender<Span>,
    ) -> Result<(), Error> {
        _ = gate.await;
        _ = seen.send(Span::current());
        Ok(())
    }
    let store = store();
    let only_own = Targets::new().with_target(module_path!(), Level::INFO);
    let _subscriber =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(only_own));
    let ((open, gate), (seen, span)) = (channel(), channel());
    cancel(finishing(store.client(), gate, seen).instrument(tracing::info_span!("request"))).await;
    drop(open);
    let span = span.await.expect("the body finishes");
    assert_eq!(span.metadata().map(tracing::Metadata::name), Some("request"));
}

/// The second release found the key gone, or taken, and raised the alert for work without its lock.
#[tokio::test(flavor = "multi_thread")]
async fn release_that_was_sent_and_dropped_is_no_loss() {
    recorder::listen();
    let server = server();
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    for (name, losses) in [("sent-then-free", 0.0), ("sent-then-taken", 0.0), ("never-sent", 1.0)] {
        // A client that polls watches no key, so only the release can find a loss.
        let builder = Client::builder().url(proxy.url()).wait_mode(tairlock::WaitMode::Poll);
        let builder = builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT);
        let client = builder.build().await.expect("a client");
        let warm = client.lock("loads-the-script").acquire().await.expect("a free lock");
        assert!(warm.release().await.expect("a reply").was_held());
        let guard = client.lock(name).name(name).ttl(HANG_TIMEOUT * 10).acquire().await;
        let mut release = Box::pin(guard.expect("a free lock").release());
        proxy.hold();
        if name == "never-sent" {
            let () = server.cli().del(name).expect("DEL");
        } else {
            cancel(&mut release).await;
        }
        wait_until("the key is gone", || !server.cli().exists::<_, bool>(name).expect("EXISTS"));
        if name == "sent-then-taken" {
            let () = server.cli().set(name, "the next holder").expect("SET");
        }
        drop(release);
        proxy.release();
        wait_until("the hold has ended", || !recorder::outcomes("tairlock.hold", name).is_empty());
        assert_eq!(count("tairlock_losses_total", name, &[]), losses, "{name}");
        let unknown = count("tairlock_releases_total", name, &[("outcome", "unknown")]);
        assert_eq!(unknown, 1.0 - losses, "{name}");
    }
}
