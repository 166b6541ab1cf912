//! Signatures of every kind on an `async fn`.

use std::{any::Any, fmt::Display, pin::Pin, rc::Rc, sync::Arc};

use tairlock::{Client, distributed_lock};

use crate::{LockResult, assert_send, client};

struct Service {
    locks: Client,
    calls: u32,
}

impl Service {
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn shared(&self) -> LockResult<u32> {
        tokio::task::yield_now().await;
        Ok(self.calls)
    }
    #[distributed_lock(key = "s:recv:{self.calls}", using = self.locks)]
    async fn exclusive(&mut self) -> LockResult<&mut u32> {
        self.calls += 1;
        tokio::task::yield_now().await;
        Ok(&mut self.calls)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn owned(mut self) -> LockResult<Self> {
        self.calls += 1;
        Ok(self)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn part(self) -> LockResult<Client> {
        tokio::task::yield_now().await;
        Ok(self.locks)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn arc(self: Arc<Self>) -> LockResult<u32> {
        Ok(self.calls)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    #[allow(clippy::needless_arbitrary_self_type)]
    async fn reference(self: &Self) -> LockResult<u32> {
        Ok(self.calls)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn rc(self: Rc<Self>) -> LockResult<u32> {
        Ok(self.calls)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn boxed(self: Box<Self>) -> LockResult<Self> {
        Ok(*self)
    }
    #[distributed_lock(key = "s:recv", using = self.locks)]
    async fn pinned(mut self: Pin<&mut Self>) -> LockResult<u32> {
        self.as_mut().calls += 1;
        Ok(self.calls)
    }
    // `self` stays `self`, also inside a macro's arguments.
    #[distributed_lock(key = "s:macros", using = self.locks)]
    async fn in_macros(&self) -> LockResult<String> {
        Ok(format!("{} {:?}", self.calls, vec![self.shared().await.is_ok()]))
    }
}

#[tokio::test]
async fn every_receiver_is_supported() {
    let mut service = Service { locks: Client::in_memory(), calls: 0 };
    assert_eq!(service.shared().await.unwrap(), 0);
    assert_eq!(service.reference().await.unwrap(), 0);
    *service.exclusive().await.unwrap() += 1;
    assert_eq!(service.in_macros().await.unwrap(), "2 [true]");
    let service = service.owned().await.unwrap();
    let mut service = Box::new(service).boxed().await.unwrap();
    assert_eq!(Pin::new(&mut service).pinned().await.unwrap(), 4);
    let rc = Rc::new(service);
    assert_eq!(Rc::clone(&rc).rc().await.unwrap(), 4);
    let arc = Arc::new(Rc::into_inner(rc).unwrap());
    assert_eq!(Arc::clone(&arc).arc().await.unwrap(), 4);
    Arc::into_inner(arc).unwrap().part().await.unwrap();
}

#[tokio::test]
async fn self_works_in_macros() {
    macro_rules! implement {
        ($ty:ident, $this:ident, $arg:ident, $method:ident) => {
            impl $ty {
                #[distributed_lock(key = "s:m28:{self.0}:{count}", using = client())]
                async fn written(&self, count: u8) -> LockResult<u8> {
                    Ok(self.0 + count)
                }
                #[distributed_lock(key = "s:m28:{count}", using = client())]
                async fn $method(&$this, $arg: u8) -> LockResult<u8> {
                    Ok($this.0 + $arg)
                }
            }
        };
    }
    struct Number(u8);
    implement!(Number, self, count, given);
    assert_eq!(Number(1).written(2).await.unwrap(), 3);
    assert_eq!(Number(1).given(2).await.unwrap(), 3);
}

#[tokio::test]
async fn results_are_coerced() {
    #[distributed_lock(key = "s:m08", using = client())]
    async fn tail(x: u8) -> LockResult<Box<dyn Any + Send>> {
        if x == 0 {
            return Ok(Box::new("zero"));
        }
        tokio::task::yield_now().await;
        Ok(Box::new(x))
    }
    type Later = Pin<Box<dyn Fn() -> u8 + Send>>;
    #[distributed_lock(key = "s:m08", using = client())]
    async fn alias() -> LockResult<Later> {
        Ok(Box::pin(|| 7))
    }
    #[distributed_lock(key = "s:m08", using = client())]
    async fn reference<'a>(x: &'a u8) -> LockResult<&'a (dyn Display + Sync)> {
        Ok(x)
    }
    assert!(tail(0).await.unwrap().is::<&str>());
    assert!(tail(1).await.unwrap().is::<u8>());
    assert_eq!(alias().await.unwrap()(), 7);
    assert_eq!(reference(&7).await.unwrap().to_string(), "7");
}

#[tokio::test]
async fn impl_trait_in_arguments_and_result() {
    #[distributed_lock(key = "s:m09:{x}", using = client())]
    async fn body(
        x: impl Display + Send,
        f: impl AsyncFn(u8) -> u8,
    ) -> LockResult<impl Fn() -> u8> {
        let x = x.to_string();
        let y = f(1).await;
        Ok(move || y + x.len() as u8)
    }
    assert_eq!(body("abc", async |x| x + 1).await.unwrap()(), 5);
}

#[tokio::test]
async fn borrow_of_argument_can_be_returned() {
    #[distributed_lock(key = "s:m10", using = client())]
    async fn body(values: &mut Vec<u8>) -> LockResult<&mut u8> {
        values.push(1);
        tokio::task::yield_now().await;
        Ok(values.last_mut().unwrap())
    }
    #[distributed_lock(key = "s:m13:{other}", using = client())]
    async fn shared<'a, 'b>(values: &'a mut u32, other: &'b str) -> LockResult<(&'a u32, &'b str)> {
        Ok((values, other))
    }
    let mut values = vec![];
    *assert_send(body(&mut values)).await.unwrap() = 5;
    assert_eq!(values, [5]);
    assert_eq!(shared(&mut 3, "x").await.unwrap(), (&3, "x"));
}

#[tokio::test]
async fn mut_arguments_can_be_changed() {
    #[distributed_lock(key = "s:m11:{s}", using = client())]
    async fn body(mut s: String, (mut a, b): (u8, u8), [mut c, ..]: [u8; 3]) -> LockResult<String> {
        s.push('!');
        a += b;
        c += a;
        Ok(format!("{s}{c}"))
    }
    #[distributed_lock(key = "s:m12", using = client())]
    async fn shorter(mut s: &str) -> LockResult<usize> {
        let owned = s.repeat(2);
        tokio::task::yield_now().await;
        if s.len() < 5 {
            s = &owned;
        }
        Ok(s.len())
    }
    assert_eq!(body("s".into(), (1, 2), [3, 4, 5]).await.unwrap(), "s!6");
    assert_eq!(shorter("abc").await.unwrap(), 6);
}

#[tokio::test]
async fn arguments_and_nested_result_are_kept() {
    #[distributed_lock(key = "s:m15", using = client())]
    async fn body(a: u8, b: u8) -> Result<Result<u8, String>, tairlock::Error> {
        Ok(a.checked_sub(b).ok_or_else(|| "negative".to_owned()))
    }
    assert_eq!(body(3, 1).await.unwrap(), Ok(2));
    assert!(body(1, 3).await.unwrap().is_err());
}

#[tokio::test]
async fn never_type_is_supported() {
    #[distributed_lock(key = "s:m07", using = client(), or_else = |_| panic!("not acquired"))]
    async fn body() -> ! {
        panic!("ran")
    }
    assert!(tokio::spawn(async { body().await }).await.unwrap_err().is_panic());
}

#[tokio::test]
async fn cfg_on_arguments_and_generics_is_kept() {
    #[distributed_lock(key = "s:m20:{a}", using = client())]
    async fn body<#[cfg(any())] T, #[cfg(not(any()))] U: Default>(
        #[cfg(any())] absent: T,
        #[cfg(not(any()))] a: u8,
        #[allow(unused_mut)] mut b: u8,
    ) -> LockResult<(u8, u8, U)> {
        Ok((a, b, U::default()))
    }
    assert_eq!(body::<u16>(1, 2).await.unwrap(), (1, 2, 0));
}

#[tokio::test]
async fn return_stays_in_closures_and_async_blocks() {
    #[distributed_lock(key = "s:m33", using = client())]
    async fn body(x: Result<u8, tairlock::Error>) -> LockResult<Vec<u8>> {
        #[allow(clippy::needless_return)]
        let one = || {
            return 1;
        };
        let two = async {
            if one() == 1 {
                return 2;
            }
            3
        };
        Ok(vec![one(), two.await, x?])
    }
    assert_eq!(body(Ok(3)).await.unwrap(), [1, 2, 3]);
    assert!(matches!(body(Err(tairlock::Error::Closed)).await, Err(tairlock::Error::Closed)));
}

#[tokio::test]
async fn generics_traits_and_recursion_compile() {
    trait Greet {
        const NAME: &'static str;
        async fn greet(&self, times: usize) -> LockResult<String>;
        #[distributed_lock(key = "s:trait:{Self::NAME}", using = client())]
        async fn default(&self) -> LockResult<&'static str> {
            Ok(Self::NAME)
        }
    }
    impl<T: Display + Sync> Greet for Vec<T> {
        const NAME: &'static str = "vec";
        #[distributed_lock(key = "s:trait:{times}", using = client())]
        async fn greet(&self, times: usize) -> LockResult<String> {
            tokio::task::yield_now().await;
            Ok(self.iter().map(ToString::to_string).collect::<String>().repeat(times))
        }
    }
    #[distributed_lock(key = "s:generic:{N}:{t}", using = client())]
    async fn generic<'a, T, const N: usize>(t: &'a T, values: [T; N]) -> LockResult<(&'a T, usize)>
    where
        T: Display + Send,
    {
        Ok((t, values.len()))
    }
    #[distributed_lock(key = "s:recursive:{n}", using = client())]
    async fn recursive(n: u32) -> LockResult<u32> {
        if n == 0 { Ok(0) } else { Ok(1 + Box::pin(recursive(n - 1)).await?) }
    }
    assert_eq!(vec![1, 2].greet(2).await.unwrap(), "1212");
    assert_eq!(vec![1].default().await.unwrap(), "vec");
    assert_eq!(generic(&1, [2, 3]).await.unwrap(), (&1, 2));
    assert_eq!(assert_send(recursive(5)).await.unwrap(), 5);
}

/// Functions that call each other, each under the lock of its level.
macro_rules! nested_functions {
    ($innermost:ident) => {
        #[distributed_lock(key = "s:level:{level}", using = client())]
        async fn $innermost(level: u8) -> LockResult<u8> {
            tokio::task::yield_now().await;
            Ok(level)
        }
    };
    ($outer:ident $inner:ident $($rest:ident)*) => {
        #[distributed_lock(key = "s:level:{level}", using = client())]
        async fn $outer(level: u8) -> LockResult<u8> {
            $inner(level + 1).await
        }
        nested_functions!($inner $($rest)*);
    };
}

/// The compiler refuses types that are nested too deeply. Thirty plain functions reach its limit.
#[tokio::test]
async fn twenty_four_nested_locked_functions_compile() {
    nested_functions!(d1 d2 d3 d4 d5 d6 d7 d8 d9 d10 d11 d12 d13 d14 d15 d16 d17 d18 d19 d20 d21 d22 d23 d24);
    assert_eq!(tokio::spawn(d1(1)).await.unwrap().unwrap(), 24);
}

#[tokio::test]
async fn impl_trait_argument_may_elide_a_lifetime() {
    trait Executor<'c> {}
    impl<'c> Executor<'c> for &'c str {}

    #[distributed_lock(key = "s:elided", using = client())]
    async fn reference(names: impl IntoIterator<Item = &str>) -> LockResult<usize> {
        Ok(names.into_iter().count())
    }
    #[distributed_lock(key = "s:elided", using = client())]
    async fn placeholder(executor: Option<&impl Executor<'_>>) -> LockResult<bool> {
        Ok(executor.is_some())
    }
    #[distributed_lock(key = "s:elided", using = client())]
    async fn callbacks(
        one: &impl Fn(&str) -> &str,
        other: impl Into<Option<fn(&str) -> usize>>,
    ) -> LockResult<Option<usize>> {
        Ok(other.into().map(|other| other(one(" a "))))
    }
    assert_eq!(assert_send(reference(["a", "b"])).await.unwrap(), 2);
    assert!(assert_send(placeholder(Some(&"pool"))).await.unwrap());
    assert_eq!(callbacks(&str::trim, str::len as fn(&str) -> usize).await.unwrap(), Some(1));
}
