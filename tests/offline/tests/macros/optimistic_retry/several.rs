//! `keys` and `guard`: several values in one update, and a commit that needs its lock.

use tairlock::{Client, ConfigError, Error, Lease, Values, distributed_lock, optimistic_retry};

use crate::{LockResult, blocking_client};

#[optimistic_retry(keys = ["account:{from}", "account:{to}"], default = 100, using = client)]
async fn transfer(
    #[value] a: &mut i64,
    #[value] b: &mut i64,
    client: &Client,
    (from, to): (u8, u8),
    cents: i64,
) -> LockResult<i64> {
    *a -= cents;
    tokio::task::yield_now().await;
    *b += cents;
    Ok(*a)
}

#[tokio::test]
async fn concurrent_transfers_keep_the_sum() {
    let client = Client::in_memory();
    let tasks = [((1, 2), 1), ((2, 3), 10), ((3, 1), 30)].map(|(accounts, cents)| {
        let client = client.clone();
        tokio::spawn(async move { transfer(&client, accounts, cents).await })
    });
    for task in tasks {
        task.await.unwrap().unwrap();
    }
    let all = Values::new([1, 2, 3].map(|id| client.versioned::<i64>(format!("account:{id}"))));
    let balances = all.read().await.unwrap().into_iter().map(|it| it.unwrap().value);
    assert_eq!(Vec::from_iter(balances), [129, 91, 80]);
    let error = transfer(&client, (1, 1), 5).await.unwrap_err();
    assert!(matches!(error, Error::Config(ConfigError::DuplicateValue { .. })), "{error}");
}

#[tokio::test]
async fn function_changes_as_many_as_twelve_values() {
    #[optimistic_retry(
        keys = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"],
        default = 1,
        using = client
    )]
    #[allow(clippy::too_many_arguments, reason = "this is the limit")]
    async fn sum_up(
        #[value] a: &mut u8,
        #[value] b: &mut u8,
        #[value] c: &mut u8,
        #[value] d: &mut u8,
        #[value] e: &mut u8,
        #[value] f: &mut u8,
        #[value] g: &mut u8,
        #[value] h: &mut u8,
        #[value] i: &mut u8,
        #[value] j: &mut u8,
        #[value] k: &mut u8,
        #[value] l: &mut u8,
        client: &Client,
    ) -> LockResult {
        *l += *a + *b + *c + *d + *e + *f + *g + *h + *i + *j + *k;
        Ok(())
    }
    let client = Client::in_memory();
    sum_up(&client).await.unwrap();
    assert_eq!(client.versioned::<u8>("l").read().await.unwrap().unwrap().value, 12);
}

#[test]
fn blocking_function_changes_values_of_different_types() {
    #[optimistic_retry(keys = ["several:cart", "several:orders"], using = blocking_client())]
    fn check_out(
        #[value] cart: &mut Option<String>,
        #[value] orders: &mut Vec<String>,
    ) -> LockResult<usize> {
        orders.extend(cart.take());
        Ok(orders.len())
    }
    let cart = blocking_client().versioned::<String>("several:cart");
    cart.create(&"tea".to_owned()).unwrap();
    assert!(
        matches!(check_out(), Err(Error::NotFound { key }) if key.as_bytes() == b"several:orders")
    );
    blocking_client().versioned::<Vec<String>>("several:orders").create(&Vec::new()).unwrap();
    assert_eq!([check_out().unwrap(), check_out().unwrap()], [1, 1]);
    assert_eq!(cart.read().unwrap(), None);
}

#[tokio::test]
async fn guard_is_the_lease_of_the_attribute_above_or_an_argument() {
    #[optimistic_retry(key = "total", default = 0, guard = lease, using = client)]
    async fn add(#[value] total: &mut u32, client: &Client, lease: &Lease) -> LockResult<u32> {
        *total += 1;
        Ok(*total)
    }
    #[distributed_lock(key = "lock", lease = lease, on_lost = finish, using = client)]
    #[optimistic_retry(key = "total", guard = lease, using = client)]
    async fn double(#[value] total: &mut u32, client: &Client, is_late: bool) -> LockResult<u32> {
        if is_late {
            client.force_release("lock").await?;
        }
        *total *= 2;
        Ok(*total)
    }
    let client = Client::in_memory();
    let guard = client.lock("other").acquire().await.unwrap();
    assert_eq!(add(&client, guard.lease()).await.unwrap(), 1);
    assert_eq!(double(&client, false).await.unwrap(), 2);
    assert!(double(&client, true).await.unwrap_err().is_lost());
    assert_eq!(add(&client, guard.lease()).await.unwrap(), 3);
}

#[tokio::test]
async fn tuple_by_hand_can_be_spawned_and_refuses_what_it_cannot_commit() {
    let client = Client::in_memory();
    let (a, b) = (client.versioned::<u8>("a").default(1), client.versioned::<String>("b"));
    let spawned = tokio::spawn(async move {
        let both = Values::new((&a, b.optional()));
        both.update(|(a, b)| Ok::<_, Error>(b.replace(a.to_string()))).await?;
        let foreign = Values::new((&a, Client::in_memory().versioned::<u8>("c"))).read().await;
        assert!(matches!(foreign, Err(Error::Config(ConfigError::ValueOfOtherClient { .. }))));
        both.read().await
    });
    assert_eq!(spawned.await.unwrap().unwrap().1.unwrap().value, "1");
}

#[test]
fn nested_update_of_one_of_the_values_fails_at_once() {
    let [a, b] =
        ["several:a", "several:b"].map(|key| blocking_client().versioned::<u8>(key).default(0));
    let both = tairlock_sync::Values::new((&a, &b));
    let inner = both.update(|_| b.update(|_| Ok::<_, Error>(())));
    assert!(matches!(inner, Err(Error::WouldDeadlock { .. })), "{inner:?}");
    let outer = b.update(|_| both.update(|_| Ok::<_, Error>(())));
    assert!(matches!(outer, Err(Error::WouldDeadlock { .. })), "{outer:?}");
}
