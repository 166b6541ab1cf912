//! Plain functions that end in an async block, and whose return type hides the future.

use std::pin::Pin;

use tairlock::{Error, distributed_lock, optimistic_retry, run_once};

use crate::{LockResult, blocking_client, client, is_locked, is_locked_blocking};

type Reply<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type BoxFuture<T, E> = Reply<Result<T, E>>;

#[tokio::test]
async fn block_behind_an_alias_runs_under_the_lock() {
    #[distributed_lock(key = "alias", using = client())]
    fn aliased() -> Reply<LockResult<bool>> {
        Box::pin(async move { Ok(is_locked("alias").await) })
    }
    #[distributed_lock(key = "alias", using = client())]
    fn own_box() -> BoxFuture<bool, Error> {
        Box::pin(async move { Ok(is_locked("alias").await) })
    }
    #[distributed_lock(key = "alias", using = client(), or_else = |_| false, on_cancel = finish)]
    fn finishing() -> Reply<bool> {
        Box::pin(async move { is_locked("alias").await })
    }
    #[distributed_lock(key = "alias", using = client())]
    fn opaque() -> impl IntoFuture<Output = LockResult<bool>> {
        async move { Ok(is_locked("alias").await) }
    }
    assert!(aliased().await.unwrap());
    assert!(own_box().await.unwrap());
    assert!(finishing().await);
    assert!(opaque().await.unwrap());
}

#[tokio::test]
async fn associated_future_runs_once_and_under_the_lock() {
    trait Job {
        type Future;
        fn start(&mut self, id: u8) -> Self::Future;
    }
    impl Job for () {
        type Future = Reply<LockResult<u8>>;

        #[run_once(
            key = "alias:run",
            keep = "24h",
            on_error = retry,
            using = client(),
            or_else = Err,
            on_cancel = drop
        )]
        #[distributed_lock(key = "alias:job", using = client(), or_else = Err)]
        fn start(&mut self, id: u8) -> Self::Future {
            let key = "alias:job";
            Box::pin(async move {
                assert!(is_locked(key).await);
                Ok(id)
            })
        }
    }
    assert_eq!([().start(1).await.unwrap(), ().start(2).await.unwrap()], [1, 1]);
}

#[tokio::test]
async fn block_behind_an_alias_updates_its_value() {
    type Borrowing<'a> = Pin<Box<dyn Future<Output = LockResult<u8>> + 'a>>;
    #[optimistic_retry(key = "alias:count", default = 0, using = client())]
    fn add(#[value] count: &mut u8, step: &mut u8) -> Borrowing<'_> {
        Box::pin(async move {
            *count += *step;
            Ok(*count)
        })
    }
    assert_eq!([add(&mut 1).await.unwrap(), add(&mut 2).await.unwrap()], [1, 3]);
}

#[test]
fn function_that_returns_its_block_as_a_value_stays_blocking() {
    type Erased = Pin<Box<dyn Send>>;
    macro_rules! assert_blocking {
        ($ty:ty, $($end:tt)*) => {{
            #[distributed_lock(key = "value", using = blocking_client(), or_else = |_| panic!())]
            fn make() -> $ty {
                assert!(is_locked_blocking("value"));
                $($end)*
            }
            let _value = make();
        }};
    }
    assert_blocking!(Pin<Box<dyn Send>>, Box::pin(async {}));
    assert_blocking!(Erased, Box::pin(async {}));
    assert_blocking!(impl IntoFuture, async {});
    assert_blocking!(fn() -> Reply<()>, || Box::pin(async {}));
}

#[test]
fn option_from_a_macro_keeps_the_function_blocking() {
    macro_rules! define {
        ($option:meta) => {
            #[distributed_lock(key = "forwarded", using = blocking_client(), $option)]
            fn make() -> Pin<Box<dyn Send>> {
                assert!(is_locked_blocking("forwarded"));
                Box::pin(async {})
            }
        };
    }
    define!(or_else = |_| panic!());
    let _value = make();
}

#[test]
fn argument_with_the_name_of_an_option_keeps_the_function_blocking() {
    type Boxed = Pin<Box<dyn Send>>;
    #[distributed_lock(key = "named", using = blocking_client(), or_else = |_| panic!(), when = on_cancel == 1)]
    fn make(on_cancel: u8) -> Boxed {
        assert!(is_locked_blocking("named"));
        Box::pin(async {})
    }
    let _value = make(1);
}

#[test]
fn function_that_stores_its_last_block_stays_blocking() {
    type Nothing = ();
    #[distributed_lock(key = "stored", using = blocking_client(), or_else = |_| panic!())]
    #[optimistic_retry(key = "stored:n", default = 0, using = blocking_client(), or_else = |_| panic!())]
    fn store(#[value] _count: &mut u8, slot: &mut Reply<()>) -> Nothing {
        assert!(is_locked_blocking("stored"));
        *slot = Box::pin(async {})
    }
    let mut slot: Reply<()> = Box::pin(async {});
    store(&mut slot);
}
