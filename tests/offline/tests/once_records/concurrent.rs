//! A debit that runs beside a failing call is not made twice, whichever of them ends first.

use futures_util::future::{Either, join, select, try_join};
use tairlock::{
    BackendErrorKind, Client, Operation, Values,
    testing::{Fault, TestStore},
};

use crate::{DECLINED, Outcome, assert_unknown, jobs::Jobs as _, ms, next_caller, secs};

/// The ways to write a value.
const WRITES: usize = 4;

async fn write(client: &Client, how: usize) -> Outcome<()> {
    let balance = client.versioned::<i64>("balance").default(0);
    let debit = |balance: &mut i64| {
        *balance -= 30;
        Ok(())
    };
    match how {
        0 => balance.update(debit).await,
        1 => Values::new(balance).update(debit).await,
        2 => balance.overwrite(&-30).await.map(drop),
        _ => client.fenced("balance").set(&-30, 1).await,
    }
}

async fn reserve(client: &Client) -> Outcome<()> {
    client.versioned::<u32>("sold out").update(|_| Ok(())).await
}

/// Runs `body`, whose writes of the balance meet `fault`. It must fail.
async fn fail(fault: Fault, body: impl AsyncFnOnce(&Client) -> Outcome<()>) -> TestStore {
    let store = TestStore::new();
    store.inject(fault.on("balance"));
    store.inject(Fault::slow(ms(10)).on("sold out").always());
    let client = store.client();
    let once = store.client().job("k");
    store.run(once.run(|_| body(&client))).await.expect_err("the body fails");
    store.heal();
    store.advance(secs(2)).await;
    store
}

/// Drops `write` after 10 ms, and returns an error of the body's own.
async fn time_out(client: &Client, write: impl Future<Output = Outcome<()>>) -> Outcome<()> {
    let timer = client.versioned::<u32>("sold out");
    match select(Box::pin(write), Box::pin(timer.read())).await {
        Either::Left((written, _)) => written,
        Either::Right(_) => Err(DECLINED),
    }
}

#[tokio::test]
async fn write_beside_a_failure_leaves_the_outcome_unknown() {
    let slow = || Fault::slow(ms(30)).during(Operation::Write);
    for how in 0..WRITES {
        let dropped =
            fail(slow(), async |it| try_join(write(it, how), reserve(it)).await.map(drop));
        assert_unknown(next_caller(&dropped.await).await);
        let awaited = fail(slow(), async |it| join(reserve(it), write(it, how)).await.0);
        assert_unknown(next_caller(&awaited.await).await);
        let timed_out = fail(slow(), async |it| time_out(it, write(it, how)).await);
        assert_unknown(next_caller(&timed_out.await).await);
    }
}

#[tokio::test]
async fn write_that_is_dropped_before_it_can_take_effect_blocks_no_key() {
    let unread = || Fault::slow(ms(30)).during(Operation::Read);
    let refused = || Fault::refused(BackendErrorKind::NotReady).during(Operation::Write).always();
    for (how, fault) in
        [(0, unread()), (1, unread()), (0, refused()), (1, refused()), (2, refused())]
    {
        let store = fail(fault, async |it| time_out(it, write(it, how)).await).await;
        assert_eq!(next_caller(&store).await.unwrap(), 99, "write {how}");
        assert_eq!(store.client().versioned::<i64>("balance").read().await.unwrap(), None);
    }
}

#[tokio::test]
async fn write_that_outlives_the_body_leaves_the_outcome_unknown() {
    let store = TestStore::new();
    store.inject(Fault::slow(ms(30)).during(Operation::Write).on("balance"));
    let client = store.client();
    let once = store.client().job::<u32>("k");
    let mut kept = Box::pin(write(&client, 2));
    let body = async |_| {
        assert!(futures_util::poll!(&mut kept).is_pending());
        Err(DECLINED)
    };
    store.run(once.run(body)).await.unwrap_err();
    assert_unknown(next_caller(&store).await);
}

#[tokio::test]
async fn locked_write_that_is_dropped_during_its_release_leaves_the_outcome_unknown() {
    #[tairlock::distributed_lock(key = "account", using = client)]
    async fn locked(client: &Client) -> Outcome<()> {
        write(client, 2).await
    }
    let store = TestStore::new();
    store.inject(Fault::slow(ms(30)).on("account").during(Operation::Release));
    store.inject(Fault::slow(ms(10)).on("sold out"));
    let client = store.client();
    store.run(client.job("k").run(|_| time_out(&client, locked(&client)))).await.unwrap_err();
    assert_unknown(next_caller(&store).await);
}
