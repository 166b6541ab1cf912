//! Failed assertions say what is held, by whom, and since when.

use std::panic::{AssertUnwindSafe, catch_unwind};

use tairlock::{
    BackendErrorKind,
    testing::{Outcome, TestStore},
};

use crate::secs;

pub(crate) fn message(assertion: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(assertion)).expect_err("the assertion fails");
    *panic.downcast::<String>().expect("a message")
}

#[tokio::test]
async fn message_names_the_holder_and_its_time() {
    let store = TestStore::new();
    store.advance(secs(3)).await;
    let _guard = store.machine("b").lock("order:7").acquire().await.unwrap();
    store.advance(secs(2)).await;
    let text = message(|| store.assert_released("order:7"));
    assert_eq!(
        text,
        "expected `order:7` to be released, but \"b\" has held it for 2s, since 3s; its lease ends in 8s unless it is \
         renewed\n  3s  b  acquire  order:7  granted"
    );
    assert_eq!(message(|| store.assert_all_released()).lines().count(), 3);
    let text = message(|| store.assert_held_by("order:7", "c"));
    assert!(text.starts_with("expected \"c\" to hold `order:7`, but \"b\" has held it"), "{text}");
    let text = message(|| store.assert_held("order:8"));
    assert_eq!(text, "expected a machine to hold `order:8`, but it is free");
    let text = message(|| drop(store.hold("order:7")));
    assert!(text.starts_with("expected `order:7` to be free for `hold`, but \"b\" has"), "{text}");
}

/// The test kit gives up after ten seconds of real time, so the cases run side by side.
#[cfg(feature = "large")]
#[test]
#[expect(clippy::disallowed_methods, reason = "real time is the subject")]
fn test_that_stands_still_fails_with_its_cause() {
    use std::task::{Context, Waker};

    fn fails_with(expected: &str, test: impl AsyncFnOnce(TestStore)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let text = message(|| runtime.block_on(async { test(TestStore::new()).await }));
        assert!(text.contains(expected), "{text}");
    }
    std::thread::scope(|scope| {
        scope.spawn(|| {
            fails_with("no call waits for the lock for 10s", async |store| {
                store.wait_for_waiter("k").await
            })
        });
        fails_with("does not poll it; spawn the call", async |store| {
            let _held = store.hold("k");
            let lock = store.client().lock("k").wait(secs(1));
            let mut waiting = Box::pin(lock.acquire());
            assert!(waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
            // Another call within the first ten seconds gives it ten more.
            let other = store.machine("b");
            tokio::spawn(async move {
                tokio::time::sleep(secs(1)).await;
                other.inspect("k").await
            });
            store.advance(secs(2)).await;
        });
    });
}

#[test]
fn outcome_of_a_command_is_named() {
    let failed = Outcome::Failed(BackendErrorKind::Timeout);
    let outcomes = [Outcome::Missing, Outcome::HeldByOther, Outcome::Conflict, failed];
    let names = ["missing", "held by another", "conflict", "failed: Timeout"];
    assert_eq!(outcomes.map(|it| it.to_string()), names);
}

#[tokio::test]
async fn lock_under_a_prefix_is_not_taken_for_released() {
    let store = TestStore::new();
    let shop = store.machine_with("b", |client| client.prefix("shop:"));
    let guard = shop.lock("order").acquire().await.unwrap();
    let text = message(|| store.assert_released("order"));
    assert!(text.starts_with("expected `shop:order` to be released"), "{text}");
    _ = guard.release().await.unwrap();
    store.assert_released("order");
}
