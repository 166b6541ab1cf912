//! `#[run_once]` on async and blocking functions, alone and above the other attributes.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use tairlock::{Client, ConfigError, Error, distributed_lock, optimistic_retry, run_once};

use crate::{LockResult, assert_send, blocking_client, client, jobs::Jobs as _};

struct Shop {
    client: Client,
    payments: AtomicU32,
}

impl Shop {
    #[run_once(key = "invoice:{id}", keep = "24h", using = self.client, attempt = attempt, on_cancel = drop)]
    async fn pay(&self, id: &str, outcome: String) -> anyhow::Result<u32> {
        let payment = self.payments.fetch_add(1, Ordering::SeqCst);
        tokio::task::yield_now().await;
        if outcome == "timeout" {
            attempt.mark_unknown();
        }
        anyhow::ensure!(outcome == "paid", outcome);
        Ok(payment)
    }
}

#[tokio::test]
async fn method_runs_until_it_succeeds_or_its_outcome_is_unknown() {
    let shop = Shop { client: Client::in_memory(), payments: AtomicU32::new(0) };
    let pay = |id, outcome: &str| assert_send(shop.pay(id, outcome.to_owned()));
    assert_eq!(pay("a", "declined").await.unwrap_err().to_string(), "declined");
    assert_eq!([pay("a", "paid").await.unwrap(), pay("a", "paid").await.unwrap()], [1, 1]);
    assert_eq!(pay("b", "timeout").await.unwrap_err().to_string(), "timeout");
    let error = pay("b", "paid").await.unwrap_err();
    assert!(matches!(error.downcast_ref(), Some(Error::OutcomeUnknown { .. })), "{error}");
    assert!(shop.client.once::<u32>("invoice:b").forget().await.unwrap());
    assert_eq!(pay("b", "paid").await.unwrap(), 3);
}

#[test]
fn blocking_function_is_skipped_while_busy_and_reruns_after_a_panic() {
    #[run_once(
        key = "once:tick",
        keep = "24h",
        on_busy = skip,
        rerun_unknown = true,
        using = blocking_client()
    )]
    fn tick(number: u32) -> LockResult<Option<u32>> {
        assert!(number > 0, "on purpose");
        Ok(Some(number))
    }
    let guard = blocking_client().lock("once:tick").acquire().unwrap();
    assert_eq!(tick(1).unwrap(), None);
    drop(guard);
    assert!(std::panic::catch_unwind(|| tick(0)).is_err());
    assert_eq!([tick(2).unwrap(), tick(3).unwrap()], [Some(2), Some(2)]);
}

#[tokio::test]
async fn update_and_lock_below_it_run_once() {
    #[run_once(key = "once:deposit:{id}", keep = "24h", on_error = retry, using = client())]
    #[optimistic_retry(key = "once:balance", default = 0, using = client())]
    async fn deposit(#[value] balance: &mut u32, id: u32) -> LockResult<u32> {
        *balance += id;
        Ok(*balance)
    }
    #[run_once(key = "once:report", keep = "24h", on_error = retry, codec = text, using = client())]
    #[distributed_lock(key = "once:printer", using = client())]
    async fn report(text: &'static str) -> LockResult<String> {
        Ok(text.to_owned())
    }
    for (id, balance) in [(1, 1), (2, 3), (1, 1), (4, 7)] {
        assert_eq!(deposit(id).await.unwrap(), balance);
    }
    assert_eq!([report("a").await.unwrap(), report("b").await.unwrap()], ["a", "a"]);
}

#[tokio::test]
async fn nested_call_and_bad_options_fail_at_once() {
    #[run_once(key = key, keep = keep, on_error = retry, wait = "1h", using = client())]
    async fn nested(key: &'static str, keep: Duration) -> LockResult {
        client().job(key).run(|_| async { unreachable!("its lock is held") }).await
    }
    let hour = Duration::from_secs(3_600);
    assert!(matches!(nested("once:nested", hour).await, Err(Error::WouldDeadlock { .. })));
    assert!(matches!(nested("", hour).await, Err(Error::Config(ConfigError::EmptyKey))));
    let error = nested("once:nested", Duration::ZERO).await.unwrap_err();
    assert!(matches!(error, Error::Config(ConfigError::ExpiryOutOfRange { .. })), "{error}");
}

#[tokio::test]
async fn method_of_an_async_trait_runs_once() {
    #[async_trait::async_trait]
    trait Mailer {
        async fn send(&self, text: &str) -> LockResult<usize>;
    }
    #[async_trait::async_trait]
    impl Mailer for Client {
        #[run_once(key = "mail", keep = "24h", on_error = retry, using = self, on_cancel = drop)]
        async fn send(&self, text: &str) -> LockResult<usize> {
            Ok(text.len())
        }
    }
    let mailer = Client::in_memory();
    assert_eq!([mailer.send("a").await.unwrap(), mailer.send("bb").await.unwrap()], [1, 1]);
}
