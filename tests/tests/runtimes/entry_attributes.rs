//! Functions of thirty shapes, run under the attributes that start each runtime.
//!
//! Every shape must hold its lock in every runtime, and so must the entry functions themselves: above the lock, an
//! entry attribute leaves a plain function behind.

use std::{fmt::Display, future::Future, pin::Pin, sync::Arc};

use async_trait::async_trait;
use macro_rules_attribute::apply;
use tairlock::{Client, Error, distributed_lock, optimistic_retry};

type LockResult<T = ()> = Result<T, Error>;

/// The client of this test. All runtimes poll a test on its own thread.
fn own() -> Client {
    thread_local!(static CLIENT: Client = Client::in_memory());
    CLIENT.with(Clone::clone)
}

/// Returns whether the lock `e` is held.
async fn held() -> LockResult<bool> {
    Ok(own().lock("e").try_acquire().await?.is_none())
}

struct Shop(u8);

impl Shop {
    #[distributed_lock(key = "e", when = self.0 == 1, using = own())]
    async fn shared(&self) -> LockResult<bool> {
        held().await
    }
    #[distributed_lock(key = "e", using = own())]
    async fn exclusive(&mut self) -> LockResult<bool> {
        self.0 += 1;
        held().await
    }
    #[distributed_lock(key = "e", using = own())]
    async fn owned(mut self) -> LockResult<bool> {
        self.0 += 1;
        Ok(held().await? && self.0 == 2)
    }
    #[distributed_lock(key = "e", using = own())]
    async fn arc(self: Arc<Self>) -> LockResult<bool> {
        held().await
    }
    #[distributed_lock(key = "e", using = own())]
    async fn boxed(self: Box<Self>) -> LockResult<bool> {
        held().await
    }
    #[distributed_lock(key = "e", using = own())]
    async fn pinned(self: Pin<&mut Self>) -> LockResult<bool> {
        held().await
    }
}

#[async_trait(?Send)]
trait Stock {
    async fn pattern(&self, parts: (u8, String)) -> LockResult<bool>;
    #[distributed_lock(key = "e", using = own())]
    async fn provided(&self) -> LockResult<bool> {
        held().await
    }
}

#[async_trait(?Send)]
impl Stock for Shop {
    #[distributed_lock(keys = ["e", "e:{order}:{note}"], lease = leases, using = own())]
    async fn pattern(&self, (order, mut note): (u8, String)) -> LockResult<bool> {
        note.push('!');
        Ok(held().await? && leases.is_held() && note == "n!" && order == 7)
    }
}

#[distributed_lock(key = "e", using = own(), or_else = |error| panic!("{error}"))]
async fn unit() {
    assert!(held().await.unwrap());
}
#[distributed_lock(key = "e", using = own(), on_busy = skip, or_else = |error| panic!("{error}"))]
async fn skipped() -> Option<bool> {
    held().await.ok()
}
#[distributed_lock(key = "e", using = own())]
async fn anyhow() -> anyhow::Result<bool> {
    Ok(held().await?)
}
#[distributed_lock(keys = ["e", "e:{name}"], using = own())]
async fn borrowed(name: &str) -> LockResult<bool> {
    Ok(held().await? && name == "a")
}
#[distributed_lock(keys = ["e", name.as_str()], using = own())]
async fn string(mut name: String) -> LockResult<bool> {
    name.push('!');
    Ok(held().await? && name == "a!")
}
#[distributed_lock(keys = ["e", "e:{a}:{b}"], using = own())]
async fn tuple((a, mut b): (u8, u8), _: u8) -> LockResult<bool> {
    b += a;
    Ok(held().await? && b == 3)
}
#[expect(clippy::multiple_bound_locations, reason = "both places must be kept")]
#[distributed_lock(keys = ["e", "e:{value}"], using = own())]
async fn generic<T: Display, const N: usize>(value: T) -> LockResult<bool>
where
    T: Clone,
{
    Ok(held().await? && value.to_string().len() == N)
}
#[distributed_lock(keys = ["e", "e:{value}"], using = own())]
async fn argument(value: impl Display) -> LockResult<bool> {
    Ok(held().await? && value.to_string() == "5")
}
#[distributed_lock(key = "e", using = own())]
async fn opaque() -> LockResult<impl Fn() -> bool> {
    let held = held().await?;
    Ok(move || held)
}
#[distributed_lock(key = "e", using = own())]
async fn lent(value: &mut Vec<bool>) -> LockResult<&mut bool> {
    value.push(held().await?);
    value.last_mut().ok_or(Error::Closed)
}
#[distributed_lock(key = "e", using = own())]
async fn callback(run: impl AsyncFnOnce() -> LockResult<bool>) -> LockResult<bool> {
    run().await
}
#[distributed_lock(key = "e", using = own())]
#[allow(clippy::manual_async_fn)]
fn future() -> impl Future<Output = LockResult<bool>> {
    async move { held().await }
}
#[distributed_lock(key = "e", using = own())]
fn pinned_future() -> Pin<Box<dyn Future<Output = LockResult<bool>>>> {
    Box::pin(async move { held().await })
}
#[distributed_lock(key = "e", using = own())]
#[distributed_lock(key = "e:2", using = own())]
async fn two_locks() -> LockResult<bool> {
    held().await
}
#[distributed_lock(key = "e", lease = lease, fence = true, using = own())]
async fn lease() -> LockResult<bool> {
    Ok(held().await? && lease.fence().is_some())
}
#[distributed_lock(key = "e", using = own())]
#[optimistic_retry(key = "e:n", default = 0, using = own())]
async fn retry_below(#[value] n: &mut u8) -> LockResult<bool> {
    *n = n.wrapping_add(1);
    held().await
}
#[optimistic_retry(key = "e:n", default = 0, using = own())]
#[distributed_lock(key = "e", using = own())]
#[expect(deprecated, reason = "the lock is below the update on purpose")]
async fn retry_above(#[value] n: &mut u8) -> LockResult<bool> {
    *n = n.wrapping_add(1);
    held().await
}
#[distributed_lock(key = "e", using = own())]
async fn early_return(value: u8) -> LockResult<bool> {
    if value == 1 {
        return held().await;
    }
    Err(Error::Closed)
}
#[distributed_lock(key = "e", on_lost = finish, renew = false, ttl = 60, using = own())]
async fn finishing() -> LockResult<bool> {
    held().await
}
#[tracing::instrument]
#[distributed_lock(key = "e", using = own())]
async fn instrumented(value: u8) -> LockResult<bool> {
    Ok(held().await? && value == 1)
}
macro_rules! made {
    ($name:ident, $key:literal, $body:block) => {
        #[distributed_lock(key = $key, using = own())]
        async fn $name() -> LockResult<bool> $body
    };
}
made!(made_by_macro, "e", { held().await });

/// Runs a function of each shape.
async fn run_every_shape() {
    let mut count = 0;
    let mut check = |shape: &str, held: bool| {
        assert!(held, "{shape} ran without its lock");
        count += 1;
    };
    macro_rules! check {
        ($($call:expr),* $(,)?) => { $(check(stringify!($call), $call);)* };
    }
    unit().await;
    let mut results = vec![];
    check!(
        true,
        Shop(1).shared().await.unwrap(),
        Shop(1).exclusive().await.unwrap(),
        Shop(1).owned().await.unwrap(),
        Arc::new(Shop(1)).arc().await.unwrap(),
        Box::new(Shop(1)).boxed().await.unwrap(),
        Pin::new(&mut Shop(1)).pinned().await.unwrap(),
        Shop(1).pattern((7, "n".to_owned())).await.unwrap(),
        Shop(1).provided().await.unwrap(),
        skipped().await.unwrap(),
        anyhow().await.unwrap(),
        borrowed("a").await.unwrap(),
        string("a".to_owned()).await.unwrap(),
        tuple((1, 2), 3).await.unwrap(),
        generic::<_, 2>("ab").await.unwrap(),
        argument(5).await.unwrap(),
        opaque().await.unwrap()(),
        *lent(&mut results).await.unwrap(),
        callback(held).await.unwrap(),
        future().await.unwrap(),
        pinned_future().await.unwrap(),
        two_locks().await.unwrap(),
        lease().await.unwrap(),
        retry_below().await.unwrap(),
        retry_above().await.unwrap(),
        early_return(1).await.unwrap(),
        finishing().await.unwrap(),
        instrumented(1).await.unwrap(),
        made_by_macro().await.unwrap(),
        !held().await.unwrap(),
    );
    assert_eq!(count, 30);
}

/// Tests under one entry attribute: above the lock, and below it.
macro_rules! entries {
    ($($runtime:ident: #[$entry:meta];)*) => { $(
        mod $runtime {
            use super::*;

            #[$entry]
            async fn every_shape_holds_its_lock() {
                run_every_shape().await;
            }

            #[$entry]
            #[distributed_lock(key = "e", using = own())]
            async fn lock_below_the_entry() -> LockResult {
                assert!(held().await?);
                Ok(())
            }

            #[distributed_lock(key = "e", using = own())]
            #[$entry]
            async fn lock_above_the_entry() -> LockResult {
                assert!(held().await?);
                Ok(())
            }

            #[$entry]
            #[optimistic_retry]
            async fn retry_below_the_entry() -> LockResult {
                // The first attempt meets a conflict.
                let value = own().versioned::<u8>("e:entry");
                if value.read().await?.is_none() {
                    value.create(&1).await?;
                    value.create(&1).await?;
                }
                Ok(())
            }
        }
    )* };
}

entries! {
    tokio_test: #[tokio::test];
    actix_test: #[actix_web::test];
    async_std_test: #[async_std::test];
    smol_test: #[apply(smol_macros::test!)];
}

#[apply(smol_macros::test!)]
#[distributed_lock(key = "e", using = own())]
async fn lock_is_held_beside_an_executor(executor: &smol_macros::LocalExecutor<'_>) -> LockResult {
    assert!(executor.spawn(held()).await?);
    Ok(())
}

/// Programs whose `main` is locked, below the entry attribute and above it. Each is called as a function.
macro_rules! programs {
    ($($runtime:ident: #[$entry:meta];)*) => { $(
        mod $runtime {
            mod lock_below {
                use super::super::*;

                #[$entry]
                #[distributed_lock(key = "e", using = own())]
                async fn main() -> LockResult<bool> {
                    held().await
                }

                #[test]
                fn main_holds_its_lock() {
                    assert!(main().unwrap());
                }
            }

            mod lock_above {
                use super::super::*;

                #[distributed_lock(key = "e", using = own())]
                #[$entry]
                async fn main() -> LockResult<bool> {
                    held().await
                }

                #[test]
                fn main_holds_its_lock() {
                    assert!(main().unwrap());
                }
            }
        }
    )* };
}

programs! {
    tokio_main: #[tokio::main];
    actix_main: #[actix_web::main];
    async_std_main: #[async_std::main];
    smol_main: #[apply(smol_macros::main!)];
}
