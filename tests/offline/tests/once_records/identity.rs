//! A record says whose it is, and can be reconciled.

use std::time::UNIX_EPOCH;

use tairlock::{Client, Codec, Error, KeyBuilder, OnceStatus, run_once, testing::TestStore};

use crate::{Log, Outcome, RECORD, interrupt, jobs::Jobs as _, next_caller, run, run_of, secs};

const DAY: u64 = 24 * 3_600;

#[run_once(
    key = "order:{id}",
    keep = "24h",
    on_error = retry,
    fingerprint = "{cents}:{currency}",
    using = client
)]
async fn charge(client: Client, id: &'static str, cents: u32, currency: String) -> Outcome {
    Ok(cents)
}

#[tokio::test]
async fn other_arguments_are_an_error_if_both_calls_have_a_fingerprint() {
    let (client, log) = (TestStore::new().client(), Log::start());
    for _ in 0..2 {
        assert_eq!(charge(client.clone(), "1", 30, "EUR".into()).await.unwrap(), 30);
    }
    let other = charge(client.clone(), "1", 30, "USD".into()).await;
    assert!(matches!(other, Err(Error::FingerprintMismatch { .. })), "{other:?}");
    let without = async |key| client.job(key).run(|_| async { Outcome::Ok(5) }).await.unwrap();
    assert_eq!([without("order:1").await, without("order:2").await], [30, 5]);
    assert_eq!(charge(client.clone(), "2", 30, "EUR".into()).await.unwrap(), 5);
    log.assert(&[]);
}

#[tokio::test]
async fn record_names_the_function_that_ran() {
    let client = TestStore::new().client();
    charge(client.clone(), "1", 30, "EUR".into()).await.unwrap();
    let status: OnceStatus<u32> = client.once("order:1").status().await.unwrap();
    let OnceStatus::Done { run, .. } = status else { panic!("{status:?}") };
    assert!(run.name().is_some_and(|name| name.ends_with("charge")), "{run:?}");
}

#[tokio::test]
async fn record_of_another_function_is_refused_in_every_state() {
    #[run_once(
        key = "order:{id}",
        keep = "24h",
        on_busy = skip,
        rerun_unknown = true,
        using = client
    )]
    async fn refund(client: Client, id: u32) -> Outcome<()> {
        unreachable!("the key is that of `charge`")
    }
    let client = &TestStore::new().client();
    let assert_refused = async |id| {
        let error = refund(client.clone(), id).await.unwrap_err();
        let text = error.to_string();
        assert!(text.contains("belongs to `charge`, not to `refund`"), "{text}");
        assert!(
            text.contains("a key of its own") && text.contains("`name = \"charge\"`"),
            "{text}"
        );
        assert!(!error.is_transient() && error.key().is_some(), "{error:?}");
    };
    charge(client.clone(), "1", 30, "EUR".into()).await.unwrap();
    assert_refused(1).await;
    interrupt(&client.job("order:2").name("charge")).await;
    assert_refused(2).await;
    let running = client.job("order:3").name("charge");
    running
        .run(async |_| {
            assert_refused(3).await;
            Outcome::Ok(())
        })
        .await
        .unwrap();
}

#[tokio::test]
async fn renamed_function_keeps_its_records_by_its_old_name() {
    #[run_once(key = "order:{id}", keep = "24h", on_error = retry, name = "charge", using = client)]
    async fn bill(client: Client, id: u32) -> Outcome {
        Ok(0)
    }
    let client = TestStore::new().client();
    charge(client.clone(), "1", 30, "EUR".into()).await.unwrap();
    assert_eq!(bill(client.clone(), 1).await.unwrap(), 30);
    // The rename was deployed before the refusal showed that it needs a `name`.
    client.job("order:2").name("bill").run(|_| async { Outcome::Ok(40) }).await.unwrap();
    assert_eq!(bill(client.clone(), 2).await.unwrap(), 40);
}

#[track_caller]
fn assert_empty_value<T: std::fmt::Debug>(found: Outcome<T>) {
    let Err(Error::Config(error)) = found else { panic!("{found:?}") };
    let text = error.to_string();
    assert!(text.contains("has an empty value") && text.contains("such as `none`"), "{text}");
}

#[tokio::test]
async fn empty_value_in_a_key_is_refused() {
    #[run_once(
        key = "order:{id:raw}",
        keep = "24h",
        on_error = retry,
        on_busy = skip,
        using = client
    )]
    async fn ship(client: Client, id: &'static str) -> Outcome<()> {
        Ok(())
    }
    let client = TestStore::new().client();
    assert_empty_value(charge(client.clone(), "", 30, "EUR".into()).await);
    assert_empty_value(ship(client.clone(), "").await);
    let built = KeyBuilder::new().value("").literal(":order").finish();
    for key in [&built[..], b"order:"] {
        assert_empty_value(client.job(key).run(|_| async { Ok(7) }).await);
        assert_eq!(client.once::<u32>(key).status().await.unwrap(), OnceStatus::Missing);
    }
}

#[test]
fn blocking_calls_refuse_an_empty_value_and_another_name() {
    let client = tairlock_sync::testing::TestStore::new().client();
    assert_empty_value(client.job("order:%_").try_run(|_| Ok(7)));
    let run = |name| client.job("k").name(name).run(|_| Outcome::Ok(7));
    assert_eq!(run("ship").unwrap(), 7);
    assert!(run("bill").unwrap_err().to_string().contains("belongs to `ship`"));
}

#[tokio::test]
async fn key_that_only_resembles_an_empty_value_is_accepted() {
    let client = TestStore::new().machine_with("shop", |it| it.prefix("%_:"));
    for id in ["%_", "_", ":", " "] {
        assert_eq!(charge(client.clone(), id, 30, "EUR".into()).await.unwrap(), 30);
    }
    for key in [&b"jobs::daily"[..], b"network:fe80::", b"digest:\xff%_:", b"number:\0\0\0:"] {
        assert_eq!(client.job(key).run(|_| async { Outcome::Ok(7) }).await.unwrap(), 7);
    }
}

/// Releases up to 0.1.15 accept such a key.
#[tokio::test]
async fn record_under_an_empty_value_can_still_be_reconciled() {
    let store = TestStore::new();
    let client = store.client();
    let record = store
        .machine_with("old", |it| it.prefix("order:%_"))
        .versioned_with(":tairlock:once", Codec::BYTES);
    record.create(&b"begun 01\n".to_vec()).await.unwrap();
    let once = client.job::<u32>("order:%_");
    let OnceStatus::Unknown { run, .. } = once.status().await.unwrap() else {
        panic!("not unknown")
    };
    assert!(once.resolve_run(&run, &7).await.unwrap());
    assert!(once.forget().await.unwrap());
}

#[tokio::test]
async fn doubled_prefix_is_logged_once() {
    let (store, log) = (TestStore::new(), Log::start());
    let client = store.machine_with("shop", |it| it.prefix("shop:"));
    for _ in 0..2 {
        assert!(!client.once::<u32>("shop:order:1").forget().await.unwrap());
    }
    log.assert(&["prefix twice"]);
}

#[tokio::test]
async fn status_follows_a_run_and_resolve_replaces_only_an_unknown_outcome() {
    const NAME: &str = "pay 100%\né=";
    let store = TestStore::new();
    let once = store.client().job::<u32>("k").name(NAME).fingerprint("abc").keep(secs(7 * DAY));
    let operator = &store.machine("operator").once::<u32>("k").wait(secs(0));
    assert_eq!(operator.status().await.unwrap(), OnceStatus::Missing);
    let failed = once.run(|attempt| async move {
        assert!(matches!(operator.status().await?, OnceStatus::Running { .. }));
        attempt.mark_unknown();
        operator.resolve_run(&run_of(operator).await, &2).await.map(|_| 0)
    });
    assert!(failed.await.unwrap_err().is_busy());

    let later_holder = store.client().lock("k").acquire().await.unwrap();
    let OnceStatus::Unknown { run, .. } = operator.status().await.unwrap() else {
        panic!("not unknown")
    };
    _ = later_holder.release().await.unwrap();
    assert_eq!((run.name(), run.holder(), run.resolved_by()), (Some(NAME), Some("test"), None));
    assert_eq!(run.began(), Some(UNIX_EPOCH + secs(1_767_225_600)));
    // The test vector of FIPS 180.
    let sha256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(run.fingerprint(), Some(sha256));

    assert!(operator.resolve_run(&run, &3).await.unwrap());
    assert!(!operator.resolve_run(&run, &4).await.unwrap());
    // The operator has stated no `keep`, so that of the run applies.
    store.advance(secs(6 * DAY)).await;
    let OnceStatus::Done { run, result, .. } = operator.status().await.unwrap() else {
        panic!("not done")
    };
    assert_eq!((result, run.fingerprint(), run.resolved_by()), (3, Some(sha256), Some("operator")));
    assert_eq!(next_caller(&store).await.unwrap(), 3);
    store.advance(secs(2 * DAY)).await;
    assert_eq!(operator.status().await.unwrap(), OnceStatus::Missing);
}

#[tokio::test]
async fn resolve_obeys_keep_and_fingerprint() {
    let store = TestStore::new();
    let once = store.client().job("k").fingerprint("30");
    interrupt(&once).await;
    let run = run_of(&once).await;
    let other = once.clone().fingerprint("31").resolve_run(&run, &1).await;
    assert!(matches!(other, Err(Error::FingerprintMismatch { .. })), "{other:?}");
    assert!(once.keep(secs(3 * DAY)).resolve_run(&run, &2).await.unwrap());
    store.advance(secs(2 * DAY)).await;
    assert_eq!(next_caller(&store).await.unwrap(), 2);
}

#[tokio::test]
async fn forget_run_removes_no_success() {
    let store = TestStore::new();
    let once = store.client().job("k");
    interrupt(&once).await;
    let unknown = run_of(&once).await;
    // In a task, because the futures of reconciliation must be `Send`.
    let client = store.client();
    let reconciled = tokio::spawn(async move {
        assert!(once.forget_run(&unknown).await?);
        assert_eq!(once.status().await?, OnceStatus::Missing);
        assert!(!once.resolve_run(&unknown, &1).await? && !once.forget().await?);
        assert_eq!(run(client, 7).await?, 7);
        once.forget_run(&unknown).await
    });
    assert!(!reconciled.await.unwrap().unwrap());
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}

/// A failed rerun of release 0.1.2 restores the record without the words that it does not know.
#[tokio::test]
async fn run_recognises_its_record_without_the_description() {
    let store = TestStore::new();
    let once = store.client().job("k");
    let record = store.machine("old").versioned::<()>(RECORD).text().expire(tairlock::Expiry::Keep);
    let strip = |text: &mut String| {
        text.replace_range("begun 0123456789abcdef".len().., "\n");
        Outcome::Ok(7)
    };
    assert_eq!(once.run(|_| record.update(strip)).await.unwrap(), 7);
    assert_eq!(next_caller(&store).await.unwrap(), 7);
}

#[tokio::test]
async fn result_of_another_type_names_the_way_out() {
    let client = TestStore::new().client();
    run(client.clone(), 7).await.unwrap();
    let once = client.job::<bool>("k");
    let error = once.run(|_| async { Outcome::Ok(true) }).await.unwrap_err();
    assert!(error.to_string().contains("after `forget`, it would run a second time"), "{error}");
    assert!(once.forget().await.unwrap());
    assert!(once.run(|_| async { Outcome::Ok(true) }).await.unwrap());
}

#[tokio::test]
async fn second_function_with_the_same_name_and_key_is_refused() {
    struct Mail;
    impl Mail {
        #[tairlock::run_once(key = "send:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(1)
        }
    }
    struct Sms;
    impl Sms {
        #[tairlock::run_once(key = "send:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(2)
        }
    }
    struct Same;
    impl Same {
        #[tairlock::run_once(key = "send:{order}", name = "send", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(3)
        }
    }
    struct Post;
    impl Post {
        #[tairlock::run_once(key = "post:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(4)
        }
    }
    struct Fax(&'static str);
    impl Fax {
        #[tairlock::run_once(key = "{self.0}:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(5)
        }
    }
    struct Telex(&'static str);
    impl Telex {
        #[tairlock::run_once(key = "{self.0}:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(6)
        }
    }
    let _default = tairlock::testing::set_default(TestStore::new().client());
    assert_eq!((Mail.send(1).await.unwrap(), Fax("fax").send(1).await.unwrap()), (1, 5));
    for refused in [Sms.send(1).await, Sms.send(2).await, Telex("fax").send(1).await] {
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("two functions called `send` can both have the key"), "{text}");
    }
    let others =
        [Mail.send(2).await, Same.send(1).await, Post.send(1).await, Telex("telex").send(1).await];
    assert_eq!(others.map(Result::unwrap), [1, 1, 4, 6]);
}

#[tokio::test]
async fn parameter_of_an_impl_makes_another_function_but_that_of_an_argument_does_not() {
    struct Notifier<C>(C);
    impl<C: Send + 'static> Notifier<C> {
        #[tairlock::run_once(key = "send:{order}", keep = "1h", on_error = retry)]
        async fn send(self, order: u32) -> Outcome {
            Ok(1)
        }
    }
    #[tairlock::run_once(key = "job", keep = "1h", on_error = retry, on_cancel = drop)]
    async fn call<F, Work>(body: F) -> Outcome
    where
        for<'a> F: Fn(&'a str) -> Work,
        Work: Future<Output = Outcome>,
    {
        body("").await
    }
    let _default = tairlock::testing::set_default(TestStore::new().client());
    assert_eq!(Notifier(0_u8).send(1).await.unwrap(), 1);
    assert!(matches!(Notifier(0_i8).send(1).await, Err(Error::Config(_))));
    assert_eq!(
        (call(|_| async { Ok(2) }).await.unwrap(), call(|_| async { Ok(3) }).await.unwrap()),
        (2, 2)
    );
}
