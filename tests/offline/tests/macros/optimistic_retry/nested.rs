//! `#[optimistic_retry]` inside of a body that updates a value, and other writes in there.

use tairlock::{Client, Error, optimistic_retry};

use super::{number, number_blocking, put, put_blocking};
use crate::{LockResult, blocking_client, client};

#[tokio::test]
async fn nested_update_would_deadlock() {
    #[optimistic_retry(key = "{key}", using = client())]
    async fn inner(#[value] n: &mut u64, key: &str) -> LockResult {
        *n += 1;
        tokio::task::yield_now().await;
        Ok(())
    }
    #[optimistic_retry(key = "nested", using = client())]
    async fn outer(#[value] n: &mut u64, key: &str) -> LockResult {
        tokio::task::yield_now().await;
        inner(key).await?;
        *n += 10;
        Ok(())
    }
    put("nested", 1).await;
    put("beside", 1).await;
    let nested = outer("nested").await;
    assert!(matches!(nested, Err(Error::WouldDeadlock { .. })), "{nested:?}");
    // Another task may update the same value.
    let (nested, beside) = tokio::join!(outer("beside"), inner("nested"));
    assert!(matches!(nested, Err(Error::Config(_))), "{nested:?}");
    beside.unwrap();
    assert_eq!((number("nested").await, number("beside").await), (2, 1));
}

#[test]
fn nested_blocking_update_would_deadlock() {
    #[optimistic_retry(key = "nested", using = blocking_client())]
    fn outer(#[value] n: &mut u64) -> Result<(), Error> {
        *n += 1;
        let value = blocking_client().versioned::<u64>("nested");
        value.update(|n| {
            *n += 1;
            Ok(())
        })
    }
    put_blocking("nested", 1);
    let nested = outer();
    assert!(matches!(nested, Err(Error::WouldDeadlock { .. })), "{nested:?}");
    assert_eq!(number_blocking("nested"), 1);
}

#[tokio::test]
async fn slow_body_does_not_stop_others() {
    #[optimistic_retry(key = "slow", using = client)]
    async fn add(#[value] n: &mut u64, client: &Client, is_stuck: bool) -> LockResult {
        if is_stuck {
            std::future::pending::<()>().await;
        }
        *n += 1;
        Ok(())
    }
    let client = Client::in_memory();
    client.versioned::<u64>("slow").create(&0).await.unwrap();
    let slow = add(&client, true);
    let fast = async {
        tokio::task::yield_now().await;
        add(&client, false).await
    };
    tokio::select! {
        _ = slow => panic!("it never ends"),
        added = fast => added.unwrap(),
    }
}

/// Declares the tests of one driver. `$await` follows each of its calls.
macro_rules! repeated_writes {
    ($module:ident, $krate:ident, #[$test:meta], [$($async:tt)?], [$($await:tt)*]) => {
        mod $module {
            use $krate::{Client, ConfigError, Error, Values, optimistic_retry};

            fn add_ten(n: &mut i64) -> Result<(), Error> {
                *n += 10;
                Ok(())
            }

            /// Writes `to` in one of five ways.
            $($async)? fn credit(client: &Client, way: u8) -> Result<(), Error> {
                let to = client.versioned("to").default(0);
                match way {
                    0 => to.update(add_ten)$($await)*,
                    1 => Values::new((to,)).update(|(it,)| add_ten(it))$($await)*,
                    2 => to.create(&10)$($await)*.map(drop),
                    3 => to.overwrite(&10)$($await)*.map(drop),
                    _ => client.fenced("fenced").set(&10, 1)$($await)*,
                }
            }

            #[optimistic_retry(key = "from", default = 50, max_attempts = most, using = client)]
            $($async)? fn one(
                #[value] from: &mut i64,
                client: &Client,
                way: u8,
                most: u32,
            ) -> Result<(), Error> {
                *from -= 10;
                client.versioned::<i64>("to").read()$($await)*?;
                credit(client, way)$($await)*
            }

            #[optimistic_retry(keys = ["from"], default = 50, using = client)]
            $($async)? fn several(
                #[value] from: &mut i64,
                client: &Client,
                way: u8,
            ) -> Result<(), Error> {
                *from -= 10;
                credit(client, way)$($await)*
            }

            #[optimistic_retry]
            $($async)? fn keyless(client: &Client, way: u8, runs: &mut u32) -> Result<u64, Error> {
                *runs += 1;
                credit(client, way)$($await)*?;
                client.versioned("from").compare_and_set(&40, 1)$($await)*
            }

            $($async)? fn number(client: &Client, key: &str) -> Option<i64> {
                client.versioned(key).read()$($await)*.unwrap().map(|it| it.value)
            }

            #[$test]
            $($async)? fn write_in_a_body_that_may_run_again_is_refused() {
                for way in 0..5 {
                    let client = &Client::in_memory();
                    let results = [one(client, way, 2)$($await)*, several(client, way)$($await)*];
                    for error in results.map(Result::unwrap_err) {
                        let Error::Config(ConfigError::WriteInsideUpdate { key, .. }) = &error
                        else {
                            panic!("{error}")
                        };
                        assert_eq!(key, if way < 4 { "to" } else { "fenced" });
                        assert!(error.to_string().contains("together by `keys`"), "{error}");
                    }
                    assert_eq!(number(client, "from")$($await)*, None);
                    assert_eq!(number(client, "to")$($await)*, None);

                    one(client, way, 1)$($await)*.unwrap();
                    assert_eq!(number(client, "from")$($await)*, Some(40));
                    assert_eq!(number(client, "to")$($await)*, (way < 4).then_some(10));
                }
            }

            #[$test]
            $($async)? fn conflict_on_a_value_that_was_just_created_is_retried() {
                #[optimistic_retry]
                $($async)? fn add(client: &Client, runs: &mut u64) -> Result<u64, Error> {
                    let value = client.versioned::<i64>("to");
                    _ = value.create(&0)$($await)*;
                    let found = value.read()$($await)*?.unwrap();
                    *runs += 1;
                    // The first attempt has an outdated version.
                    value.compare_and_set(&(found.value + 1), found.version + 2 - *runs)$($await)*
                }
                let client = &Client::in_memory();
                add(client, &mut 0)$($await)*.unwrap();
                assert_eq!(number(client, "to")$($await)*, Some(1));
            }

            #[$test]
            $($async)? fn conflict_after_a_write_is_not_retried() {
                for way in 0..5 {
                    let client = &Client::in_memory();
                    let mut runs = 0;
                    let error = keyless(client, way, &mut runs)$($await)*.unwrap_err();
                    let is_stopped = matches!(error, Error::Config(ConfigError::ConflictAfterWrite));
                    assert!(is_stopped && error.to_string().contains("that write stays"), "{error}");
                    assert_eq!(runs, 1);
                    assert_eq!(number(client, "to")$($await)*, (way < 4).then_some(10));
                }
            }
        }
    };
}

repeated_writes!(asynchronous, tairlock, #[tokio::test], [async], [.await]);
repeated_writes!(blocking, tairlock_sync, #[test], [], []);

#[tokio::test]
async fn run_inside_a_body_may_write_because_it_is_not_repeated() {
    #[tairlock::run_once(key = "bonus:{id}", keep = "24h", on_error = unknown, using = client)]
    async fn bonus(client: Client, id: u8) -> LockResult {
        client
            .versioned::<u64>("points")
            .update_or(0, |points| {
                *points += 10;
                Ok(())
            })
            .await
    }
    #[optimistic_retry(key = "order", default = 0, using = client)]
    async fn keyed(#[value] n: &mut u64, client: &Client) -> LockResult {
        *n += 1;
        bonus(client.clone(), 1).await
    }
    #[optimistic_retry]
    async fn keyless(client: &Client, runs: &mut u64) -> LockResult<u64> {
        bonus(client.clone(), 2).await?;
        let order = client.versioned::<u64>("order");
        let version = order.read().await?.unwrap().version;
        *runs += 1;
        order.compare_and_set(&2, version + 2 - *runs).await
    }
    let store = tairlock::testing::TestStore::new();
    let client = store.client();
    store.inject(tairlock::testing::Fault::conflict().on("order").times(1));
    store.run(keyed(&client)).await.unwrap();
    store.run(keyless(&client, &mut 0)).await.unwrap();
    assert_eq!(client.versioned::<u64>("points").read().await.unwrap().unwrap().value, 20);
}
