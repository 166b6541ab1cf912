//! The updates of the page on Tair, on a stand-in and on the test kit.

use std::time::Duration;

use anyhow::Context as _;
use axum::{Router, body::Body, extract::Path, http::Request, routing::post};
use tairlock::{
    Client, CommandSet, Operation,
    testing::{self, TestStore},
};
use tairlock_axum::{Idempotency, IdempotencyLayer, LockRejection, OnIncomplete};
use tairlock_tests::{
    HANG_TIMEOUT, Server,
    proxy::Fault,
    tair_instance::{Architecture, TairInstance},
    targets::tair,
};
use tower::ServiceExt;

#[tairlock::optimistic_retry(
    keys = ["{{{user}}}:balance", "{{{user}}}:credit:{id}"],
    timeout = "130s"
)]
async fn credit(
    #[value(default = 0)] balance: &mut u64,
    #[value(default = false)] is_credited: &mut bool,
    user: u64,
    id: u64,
    cents: u64,
) -> Result<(), tairlock::Error> {
    if !*is_credited {
        *balance += cents;
        *is_credited = true;
    }
    Ok(())
}

async fn pay_bonus(Path((user, id)): Path<(u64, u64)>) -> Result<(), LockRejection> {
    credit(user, id, 500).await.map_err(|error| LockRejection::from(error).not_executed())
}

// Also give this client to `set_default`, because `credit` uses that one.
fn routes(client: Client) -> Router {
    // `Rerun` lets a retry run after a crash too.
    let idempotency =
        Idempotency::new(client).wait(Duration::from_secs(140)).on_incomplete(OnIncomplete::Rerun);
    let layer = IdempotencyLayer::new(idempotency).global_scope();
    Router::new().route("/bonuses/{user}/{id}", post(pay_bonus)).layer(layer)
}

/// The mistake that the page warns of: the id is not checked.
#[tairlock::optimistic_retry(
    keys = ["{{{user}}}:balance", "{{{user}}}:credit:{id}"],
    timeout = "130s"
)]
async fn credit_blindly(
    #[value(default = 0)] balance: &mut u64,
    #[value(default = false)] is_credited: &mut bool,
    user: u64,
    id: u64,
    cents: u64,
) -> Result<(), tairlock::Error> {
    *balance += cents;
    *is_credited = true;
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Form {
    WithoutRemedy,
    WithRemedy,
    BlindNotExecuted,
    BlindRerun,
}

/// The statuses of a bonus whose reply is lost and of its retry, and how often it is booked.
const OUTCOMES: [(Form, [u16; 2], u32); 4] = [
    (Form::WithoutRemedy, [503, 409], 1),
    (Form::WithRemedy, [503, 200], 1),
    (Form::BlindNotExecuted, [503, 200], 2),
    (Form::BlindRerun, [503, 200], 2),
];

fn service(client: &Client, form: Form) -> Router {
    let mut idempotency = Idempotency::new(client.clone()).wait(HANG_TIMEOUT);
    let handler = match form {
        Form::WithRemedy => return routes(client.clone()),
        Form::WithoutRemedy => {
            post(async |Path((user, id))| credit(user, id, 500).await.map_err(LockRejection::from))
        }
        Form::BlindNotExecuted => post(async |Path((user, id))| {
            credit_blindly(user, id, 500)
                .await
                .map_err(|error| LockRejection::from(error).not_executed())
        }),
        Form::BlindRerun => {
            idempotency = idempotency.on_incomplete(OnIncomplete::Rerun);
            post(async |Path((user, id))| {
                credit_blindly(user, id, 500).await.map_err(LockRejection::from)
            })
        }
    };
    let layer = IdempotencyLayer::new(idempotency).global_scope();
    Router::new().route("/bonuses/{user}/{id}", handler).layer(layer)
}

async fn send(service: &Router, id: u64) -> u16 {
    let request = Request::post(format!("/bonuses/7/{id}")).header("idempotency-key", id);
    service.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap().status().as_u16()
}

async fn balance(client: &Client) -> u32 {
    client.versioned::<u32>("{7}:balance").read().await.unwrap().unwrap().value
}

async fn connect(instance: &TairInstance) -> Client {
    let builder = Client::builder().url(instance.url());
    builder.connect_timeout(HANG_TIMEOUT).response_timeout(HANG_TIMEOUT).build().await.unwrap()
}

#[tokio::test]
async fn retry_after_a_lost_reply_books_once_only_if_the_id_is_checked() {
    for (form, statuses, bookings) in OUTCOMES {
        let instance = TairInstance::start(Architecture::Standard, 1);
        let (client, proxy) = (connect(&instance).await, &instance.shards[0].endpoint);
        let (_default, service) = (testing::set_default(client.clone()), service(&client, form));
        assert_eq!(send(&service, 1).await, 200);

        // One script reads the values, and then commits them.
        let script = proxy.texts().into_iter().find(|it| it.contains("{7}:credit")).unwrap();
        let script = script.split(' ').take(2).collect::<Vec<_>>().join(" ");
        proxy.once(&script, Fault::Delay(Duration::ZERO));
        proxy.once(&script, Fault::SwallowAndCut);
        assert_eq!([send(&service, 2).await, send(&service, 2).await], statuses, "{form:?}");
        assert_eq!(balance(&client).await, 500 * (1 + bookings), "{form:?}");
    }
}

#[tokio::test]
async fn test_kit_has_the_same_outcomes() {
    for (form, statuses, bookings) in OUTCOMES {
        let store = TestStore::new();
        let client = store.machine_with("test", |it| it.command_set(CommandSet::Tair));
        let service = service(&client, form);
        assert_eq!(store.run(send(&service, 1)).await, 200);
        store.inject(testing::Fault::disconnected().during(Operation::Write).on("{7}:balance"));
        let found = [store.run(send(&service, 2)).await, store.run(send(&service, 2)).await];
        assert_eq!((found, balance(&client).await), (statuses, 500 * (1 + bookings)), "{form:?}");
    }
}

#[test]
fn blocking_test_kit_loses_the_last_writer_only_as_tair() {
    for set in [CommandSet::Tair, CommandSet::Scripts] {
        let store = tairlock_sync::testing::TestStore::new();
        let value = store.machine_with("a", |it| it.command_set(set)).versioned::<u64>("v");
        value.create(&0).unwrap();
        store.inject(testing::Fault::disconnected().during(Operation::Write));
        match (set, store.run(|| value.update(crate::add))) {
            (CommandSet::Tair, Err(tairlock::Error::MaybeCommitted { .. }))
            | (CommandSet::Scripts, Ok(())) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(value.read().unwrap().unwrap().value, 1);
    }
}

#[tokio::test]
async fn health_check_passes_a_pause_and_a_proxy_but_no_switchover() {
    let instance = TairInstance::start(Architecture::Standard, 1);
    let client = connect(&instance).await;
    let shard = &instance.shards[0];
    drop(client.lock("before").wait(HANG_TIMEOUT).acquire().await.expect("a lock"));
    shard.servers.link(0).stall();
    client.lock("during").try_acquire().await.expect_err("a pause");
    client.check_health(HANG_TIMEOUT).await.expect("a replica is missing");

    shard.endpoint.answer("SET", b"-ERR READONLY you can't write against a read only instance\r\n");
    let error = client.check_health(HANG_TIMEOUT).await.expect_err("a switchover");
    assert!(error.is_transient(), "{error}");

    shard.endpoint.heal();
    instance.change_to(Architecture::Proxy);
    drop(client.lock("behind a proxy").wait(HANG_TIMEOUT).acquire().await.expect("a lock"));
    client.check_health(HANG_TIMEOUT).await.expect("a proxy");
}

#[tokio::test]
async fn layers_inherit_the_clients_ttl() {
    let store = TestStore::new();
    let client = store.machine_with("test", |it| it.ttl(Duration::from_secs(3_600)));
    let locking = tairlock_axum::LockLayer::new(client.clone(), |_| Some("lock:stock"));
    let handler = post(async || std::future::pending::<()>().await);
    let service = Router::new().route("/bonuses/{user}/{id}", handler).route_layer(locking);
    let service = service.layer(IdempotencyLayer::new(Idempotency::new(client)).global_scope());
    tokio::spawn(async move { send(&service, 1).await });
    store.advance(Duration::ZERO).await;
    let mut ttls = Vec::new();
    for entry in store.history().iter().filter(|it| it.operation == Operation::Acquire) {
        let holder = store.client().inspect(entry.key.as_bytes()).await.unwrap().unwrap();
        ttls.push(holder.remaining().unwrap().as_secs());
    }
    assert_eq!(ttls, [3_600; 2]);
}

// Another program has sent `EXSET seats:lear-20:00 100 EX 3600`.
#[tairlock::optimistic_retry(key = "seats:{show:raw}", expire = keep, timeout = "130s")]
async fn take_seat(#[value] left: &mut u32, show: &str) -> anyhow::Result<()> {
    *left = left.checked_sub(1).context("sold out")?;
    Ok(())
}

/// A program's own `EXCAS` under the attribute lost updates, because a conflict is no error reply.
#[tokio::test]
async fn existing_tair_string_keeps_its_expiry_and_every_update() -> anyhow::Result<()> {
    let server = tair(Server::redis7()).start().expect("a server");
    let redis = &mut redis::Client::open(server.url())?.get_connection()?;
    let key = "seats:lear-20:00";
    redis::cmd("EXSET").arg((key, 100, "EX", 3600)).exec(redis)?;

    let mut calls = Vec::new();
    for _instance in 0..8 {
        let builder = Client::builder().url(server.url()).connect_timeout(HANG_TIMEOUT);
        let client = builder.response_timeout(HANG_TIMEOUT).build().await?;
        calls.push(testing::with_default(client, take_seat("lear-20:00")));
    }
    futures_util::future::try_join_all(calls).await?;

    assert_eq!(redis::cmd("EXGET").arg(key).query::<(u32, u64)>(redis)?, (92, 9));
    assert!(redis::cmd("TTL").arg(key).query::<i64>(redis)? > 0);
    Ok(())
}
