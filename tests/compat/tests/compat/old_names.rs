//! Programs of release af42542 still compile, and its names mean what they meant.
#![allow(deprecated)]

use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, mpsc},
    time::Duration,
};

use tairlock_core::{
    BackendError, BackendErrorKind, Key, Label, Permits, Token, Ttl,
    memory::SharedStore,
    op::{EnterMode, Op, PubSubChannel, QueueEntry, Response},
    proto::{Address, Redirect},
    testing::TestServer,
    time::Clock,
};

const SECOND: Duration = Duration::from_secs(1);

/// Compiles only if both are one type.
const fn same<T: ?Sized>(_: Option<&T>, _: Option<&T>) {}

macro_rules! aliases {
    ($($old:ty = $new:ty;)+) => { $(const _: () = same(None::<&$old>, None::<&$new>);)+ };
}

/// The names that both drivers have.
macro_rules! names_of_a_driver {
    ($driver:ident) => {
        mod $driver {
            use ::$driver::*;

            use super::{Arc, RefUnwindSafe, SECOND, UnwindSafe, same};

            aliases! {
                Fault = BackendError;
                FaultKind = BackendErrorKind;
                Release = ReleaseOutcome;
                Wake = WaitMode;
                Written<u8> = FencedSnapshot<u8>;
                doctor::Facts = tairlock_core::doctor::Facts;
                doctor::Replica = tairlock_core::doctor::Replica;
                doctor::Role = tairlock_core::doctor::Role;
                memory::Condition = tairlock_core::memory::Health;
                memory::Ear = tairlock_core::memory::Subscription;
                memory::Store = tairlock_core::memory::Store;
            }

            #[test]
            fn variants_are_patterns() {
                assert!(matches!(BackendErrorKind::Timeout, FaultKind::NoReply));
                assert!(matches!(BackendErrorKind::UnexpectedReply, FaultKind::Protocol));
                assert!(matches!(ReleaseOutcome::HeldByOther, Release::Taken));
                assert!(matches!(ReleaseOutcome::StillHeld, Release::Kept));
                assert!(matches!(LossReason::HeldByOther, LossReason::Taken));
                assert!(matches!(LossReason::KeyMissing, LossReason::Vanished));
                assert!(matches!(Operation::Delete, Operation::Remove));
                assert!(matches!(Operation::Diagnose, Operation::Examine));
                assert!(matches!(ConfigError::ConfirmZeroReplicas, ConfigError::ConfirmedByNobody));
                assert!(matches!(ConfigError::ZeroAttempts, ConfigError::NoAttempts));
            }

            #[test]
            fn methods_forward() {
                assert_eq!(Label::off(), Label::none());
                assert_eq!(Label::host_and_pid(), Label::from_process());
                assert_eq!(Ttl::DEFAULT.certain(), Ttl::DEFAULT.validity());
                assert_eq!(Ttl::DEFAULT.renewal_after(), Ttl::DEFAULT.renew_after());
                assert_eq!(
                    Confirm::replicas(1).within(SECOND),
                    Confirm::replicas(1).timeout(SECOND)
                );
                let error = Fault::new(FaultKind::NoReply, "silence");
                assert!(
                    error.doubts_the_place()
                        && error.is_of_the_line()
                        && !error.is_from_a_replica()
                );
                assert_eq!(error.clone().of_one_node().kind(), BackendErrorKind::NotReady);
                let error = Error::Backend { key: None, operation: Operation::Remove, error };
                assert_eq!(error.fault().map(Fault::kind), Some(BackendErrorKind::Timeout));

                let builder = Client::builder;
                let old = builder().response_deadline(SECOND * 2).connect_deadline(SECOND * 3);
                let new = builder().response_timeout(SECOND * 2).connect_timeout(SECOND * 3);
                let (old, new) =
                    (old.wake(Wake::Poll).no_label(), new.wait_mode(WaitMode::Poll).label(None));
                assert_eq!(format!("{old:?}"), format!("{new:?}"));
                let value = || Client::in_memory().versioned::<u8>("k");
                assert_eq!(
                    format!("{:?}", value().within(SECOND)),
                    format!("{:?}", value().timeout(SECOND))
                );
            }

            #[test]
            fn label_takes_the_arguments_of_both_releases() {
                fn as_released<'a>(label: impl Into<Option<&'a str>>) -> ClientBuilder {
                    Client::builder().label(label)
                }
                let (builder, owned) = (Client::builder, "a".to_owned());
                for labelled in [
                    builder().label("a"),
                    builder().label(Some("a")),
                    builder().label(&owned),
                    builder().label(Arc::<str>::from("a")),
                    builder().label(owned),
                ] {
                    assert_eq!(format!("{labelled:?}"), format!("{:?}", as_released("a")));
                }
            }

            const _: () = {
                const fn is_unwind_safe<T: UnwindSafe + RefUnwindSafe>() {}
                const fn has_codec<T: Coded>() {}
                is_unwind_safe::<Lease>();
                is_unwind_safe::<Leases>();
                is_unwind_safe::<memory::SharedStore>();
                has_codec::<u8>();
            };
        }
    };
}
names_of_a_driver!(tairlock);
names_of_a_driver!(tairlock_sync);

/// The list of the API does not keep the order of variants.
#[test]
fn severities_keep_their_order() {
    use ::tairlock::doctor::Severity;
    assert!([Severity::Notice, Severity::Warning, Severity::Critical].is_sorted());
}

#[test]
fn internal_methods_of_errors_forward() {
    let moved = BackendError::from_server("MOVED", "7 :2").redirect(&Address::new("a", 1));
    assert_eq!(moved, Some(Redirect::Moved { slot: 7, to: Address::new("a", 2) }));
    assert!(BackendError::from_server("TRYAGAIN", "later").is_slot_moving());
    let error = BackendError::new(BackendErrorKind::Timeout, "silence").with_address("a:1");
    assert!(error.to_string().starts_with("a:1: silence") && !error.is_slot_moving());
    assert_eq!(error.without_disconnect().kind(), BackendErrorKind::NotReady);
}

#[test]
fn internal_methods_of_tokens_and_stores_forward() {
    let clock = || Clock::of_test(Arc::clone(TestServer::new(1).clock()));
    let token = Token::generate_by(&Label::none(), &clock());
    assert_eq!(token, Token::generate_at(&Label::none(), &clock()));
    assert_eq!(token.clone().with_permits(Some(Permits::READ)).permits(), Some(Permits::READ));

    let store = Arc::new(SharedStore::with_clock(clock()));
    let key = Key::new("k").expect("a key");
    let acquire = Op::Acquire { key: key.clone(), token: token.clone(), ttl: Ttl::DEFAULT };
    let delivery = TestServer::new(1).deliver("a", &acquire, SECOND, |op| store.apply(op));
    assert_eq!((delivery.reply, store.with(|it| it.applied())), (Ok(Response::Granted), 1));

    let (on_change, events) = mpsc::channel();
    let on_message = on_change.clone();
    let listener = store.listen(Arc::new(move |_| _ = on_change.send("change")));
    listener.apply(&Op::Inspect(key.clone())).expect("a holder");
    let channel = PubSubChannel::generate();
    let _open = store.subscribe(channel.clone(), Arc::new(move |_| _ = on_message.send("offer")));
    let entry = QueueEntry::without_queue(&key, &Token::from_bytes("b"), Ttl::DEFAULT, None);
    let entry = QueueEntry { mode: EnterMode::Join(None), channel: Some(channel), ..entry };
    store.apply(&Op::Enter(entry)).expect("queued");
    store.apply(&Op::Release { key, token }).expect("released");
    assert_eq!(Vec::from_iter(events.try_iter()), ["offer", "change"]);
}

#[tokio::test]
async fn quorum_of_stores_needs_a_majority() {
    use ::tairlock::{Client, ConfigError, Error};
    let stores: [Arc<SharedStore>; 3] = Default::default();
    let mut guards = Vec::new();
    for store in &stores[..2] {
        let quorum =
            Client::builder().quorum_stores(stores.clone()).build().await.expect("a client");
        let blocking = ::tairlock_sync::Client::builder()
            .quorum_stores(stores.clone())
            .build()
            .expect("a client");
        let key = format!("k{}", guards.len());
        let _held = quorum.lock(&key).acquire().await.expect("a free lock");
        assert!(blocking.lock(&key).try_acquire().expect("votes").is_none());

        // One member after the other is taken by another client.
        let one = Client::builder().store(Arc::clone(store)).build().await.expect("a client");
        for key in ["async", "blocking"] {
            guards.push(one.lock(key).acquire().await.expect("a free lock"));
        }
        let has_majority = guards.len() == 2;
        let (guard, blocking) =
            (quorum.lock("async").try_acquire().await, blocking.lock("blocking").try_acquire());
        let (guard, blocking) = (guard.expect("votes"), blocking.expect("votes"));
        assert_eq!((guard.is_some(), blocking.is_some()), (has_majority, has_majority));
        if let (Some(guard), Some(blocking)) = (guard, blocking) {
            assert!(
                guard.release().await.expect("votes").was_held()
                    && blocking.release().expect("votes").was_held()
            );
        }
    }
    let twice = Client::builder().quorum_stores([0, 0, 1].map(|at| Arc::clone(&stores[at])));
    assert!(matches!(twice.build().await, Err(Error::Config(ConfigError::DuplicateServer { .. }))));
}

#[test]
fn within_is_the_timeout_of_the_attribute() {
    use ::tairlock_sync::{Client, ConfigError, Error, optimistic_retry};

    #[optimistic_retry(key = "k", default = 0, within = within, using = Client::in_memory())]
    fn add(#[value] count: &mut u8, within: Duration) -> Result<(), Error> {
        *count += 1;
        Ok(())
    }

    #[optimistic_retry(within = "20ms", max_attempts = u32::MAX)]
    fn conflict(client: &Client) -> Result<u64, Error> {
        client.versioned::<u8>("k").compare_and_set(&1, 1)
    }

    add(SECOND * 100).expect("an update");
    assert!(matches!(add(Duration::ZERO), Err(Error::Config(ConfigError::ZeroTimeout { .. }))));
    let client = Client::in_memory();
    client.versioned::<u8>("k").create(&0).expect("created");
    assert!(matches!(conflict(&client), Err(Error::Exhausted { .. })));
}

#[expect(unused_qualifications, reason = "each crate has these names")]
mod web {
    use http::Request;
    use tairlock::{Client, Error, KeyBuilder};
    use tairlock_tower::{idempotency::*, *};

    use super::same;

    aliases! {
        Refused = LockRejection;
        Refusal = Rejection;
        Answers = RejectionHandler;
        Held<Order> = RequestLock<Order>;
        Until = ReleaseOn;
        Unfinished = OnIncomplete;
        AnswerBody<()> = LockBody<()>;
        BadKey = InvalidLockKey;
        Stored = StoredResponse;
        Entry = Admission;
        Run = Execution;
        Ended = Completion;
        tairlock_axum::Refused = tairlock_axum::LockRejection;
        tairlock_axum::AnswerBody<()> = LockBody<()>;
        tairlock_axum::Until = ReleaseOn;
        tairlock_actix::Refused = tairlock_actix::LockRejection;
        tairlock_actix::Idempotent = tairlock_actix::IdempotencyMiddleware;
        tairlock_actix::IdempotentService<()> = tairlock_actix::IdempotencyService<()>;
    }

    macro_rules! names_of_a_framework {
        ($($framework:ident),+) => {$(
            aliases! {
                $framework::Answers = RejectionHandler;
                dyn $framework::Asked = dyn Asked;
                $framework::BadKey = InvalidLockKey;
                $framework::Held<Order> = RequestLock<Order>;
                $framework::Refusal = Rejection;
                $framework::Unfinished = OnIncomplete;
                $framework::idempotency::Stored = StoredResponse;
            }
            const _: fn($framework::Locked<Order>) -> Held<Order> = $framework::Locked::into_held;
            const _: fn(&$framework::Refused) -> &Refusal = $framework::Refused::refusal;
            const _: fn(&'static str) -> BadKey = $framework::BadKey;
        )+};
    }
    names_of_a_framework!(tairlock_axum, tairlock_actix);

    struct Order;

    impl LockKey for Order {
        fn from_request(_: &impl RequestHead) -> Result<Self, BadKey> {
            Err(BadKey("no order"))
        }

        fn key(&self) -> KeyBuilder {
            KeyBuilder::new().literal("order")
        }
    }

    const _: fn(Client) -> LockLayer =
        |client| LockLayer::of::<Order>(client).answers(Answers::default()).until(Until::Head);

    #[test]
    fn variants_are_patterns() {
        assert!(matches!(ReleaseOn::ResponseHead, Until::Head));
        assert!(matches!(ReleaseOn::ResponseBody, Until::Body));
        assert!(matches!(OnIncomplete::Reject, Unfinished::Refuse));
        assert!(matches!(OnIncomplete::Rerun, Unfinished::RunAgain));
        assert!(matches!(Completion::TooLarge, Ended::NotKept));
        assert!(matches!(Completion::Discarded, Ended::Undone));
    }

    /// A constant is a pattern only if its type derives `PartialEq`.
    #[test]
    fn variants_are_values() {
        assert!(matches!(Refusal::BodyBroken, Rejection::RequestBodyError));
        assert!(matches!(Refusal::AnswerBroken, Rejection::ResponseBodyError));
    }

    #[tokio::test]
    async fn lock_of_a_request() {
        let client = Client::in_memory();
        let _held = Held::of(&client, Order).await.expect("a free lock");
        assert!(client.lock("order").try_acquire().await.expect("a reply").is_none());
        let refused = Refused::from(Error::Closed);
        assert_eq!(Problem::of(refused.refusal()), Problem::of_error(&Error::Closed));
        assert_eq!(Answers::default().answer(refused.refusal()).status(), 503);
    }

    #[tokio::test]
    async fn idempotent_request_by_hand() {
        let idempotency = Idempotency::new(Client::in_memory()).keep(|status| status != 404);
        let idempotency = idempotency.unfinished(Unfinished::Refuse).answers(Answers::default());
        let (request, ()) =
            Request::post("/").header(HEADER, "pay-1").body(()).expect("a request").into_parts();
        let key =
            idempotency.key_of(&request, Some("acme".into())).expect("a valid key").expect("a key");
        assert_eq!(key, "idempotency:acme:pay-1");

        let enter = || idempotency.enter(key.clone(), Fingerprint::of("POST", "/", None, b""));
        let Ok(Entry::Execute(mut run)) = enter().await else { panic!("the request is new") };
        run.begin().await.expect("begun");
        assert_eq!(run.cover(async { 7 }).await.expect("the lock is held"), 7);
        run.end(Ended::Recorded(Stored::new(201, "paid".into()))).await.expect("recorded");
        assert!(matches!(enter().await, Ok(Entry::Replay(stored)) if stored.body == "paid"));
    }
}
