//! Signatures that compile in every edition, and get no warning.
#![deny(deprecated)]
#![allow(dead_code, unused_variables, async_fn_in_trait)]

use futures_util::{
    future::{BoxFuture, Shared},
    stream::{BoxStream, Buffered},
};
use std::{cell::Cell, future::Future, rc::Rc, sync::Arc};
use tairlock::{distributed_lock, optimistic_retry, run_once};
use tracing::instrument;

type Output<T = u8> = Result<T, tairlock::Error>;
fn send(_: impl Send) {}

fn any<T>() -> T {
    unimplemented!()
}

struct Job<T> {
    id: u8,
    rest: T,
}

struct Ticket(u8, Rc<u8>);
struct Secret;
#[derive(Clone)]
struct Service<T>(T);

#[distributed_lock(key = "{id}")]
async fn not_send(Job { id, .. }: Job<Rc<u8>>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn not_sync(Job { id, .. }: Job<Cell<u8>>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn through(Job { id, .. }: &Job<Cell<u8>>) -> Output {
    Ok(*id)
}

#[distributed_lock(key = "{id}")]
async fn through_ref(&Job { ref id, .. }: &Job<Cell<u8>>) -> Output {
    Ok(*id)
}

#[distributed_lock(key = "{id}")]
async fn generic<T>(Job { id, .. }: Job<T>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn generic_send<T: Send>(Job { id, .. }: Job<T>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn opaque((id, _): (u8, impl Send)) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn lends((Job { id, .. }, _): (&mut Job<u8>, String)) -> Output<&mut u8> {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn borrowed(Job { id, .. }: Job<&str>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn higher(
    Job { id, .. }: Job<(
        Shared<BoxFuture<'static, &'static str>>,
        Buffered<BoxStream<'static, BoxFuture<'static, u8>>>,
    )>,
) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn either((Ok((id, _)) | Err((_, id))): Result<(u8, String), (String, u8)>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn whole(Ticket(id, _local): Ticket) -> Output {
    Ok(id)
}

#[distributed_lock(key = "k")]
async fn nothing(Job { .. }: Job<String>, (..): (u8, u8), [_, tail @ ..]: [String; 3]) -> Output {
    Ok(0)
}

#[distributed_lock(key = "{id}")]
async fn configured(
    #[cfg(any())] (id, _): (u8, Gone),
    #[cfg(all())]
    #[allow(unused_mut)]
    (mut id, _): (u8, u8),
) -> Output {
    #![allow(unused)]
    Ok(id)
}

#[distributed_lock(key = "{id}")]
async fn recursive((id, _): (u8, String)) -> Output {
    if id > 0 { Box::pin(recursive((id - 1, any()))).await } else { Ok(0) }
}

#[distributed_lock(key = "{id}")]
async fn callback(
    (id, f, _): (u8, for<'a> fn(&'a str) -> &'a str, Box<dyn Fn(&str) + Send>),
) -> Output {
    f(&String::new());
    Ok(id)
}

#[distributed_lock(key = "{id}")]
#[run_once(key = "o:{id}", keep = "24h", on_error = retry)]
#[optimistic_retry(key = "v:{id}")]
async fn stacked(#[value] n: &mut u8, Job { id, .. }: Job<String>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}", on_cancel = finish)]
async fn finish_not_send((id, _): (u8, Rc<u8>)) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}", on_cancel = finish)]
async fn finish_borrowed(Job { id, .. }: Job<&str>) -> Output {
    Ok(id)
}

#[run_once(key = "{id}", keep = "24h", on_error = retry, on_cancel = finish)]
async fn finish_generic<Body: Send + Unpin>(Job { id, .. }: Job<Body>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}", on_cancel = finish, or_else = |_| id)]
async fn finish_or_else(Job { id, .. }: Job<String>) -> u8 {
    id
}

#[distributed_lock(key = "{id}", on_cancel = finish)]
#[instrument(skip(s), fields(next = id + 1), err, ret)]
async fn finish_below((id, s, _): (u8, Secret, Secret)) -> Output {
    Ok(id)
}

#[instrument(skip(s))]
#[distributed_lock(key = "{id}", on_cancel = finish)]
async fn finish_above((id, s, _): (u8, Secret, Secret)) -> Output {
    Ok(id)
}

#[distributed_lock(key = "{id}", on_cancel = finish)]
#[cold]
async fn finish_foreign((id, _): (u8, String)) -> Output {
    Ok(id)
}

#[distributed_lock(key = "k")]
#[instrument(skip(_0))]
async fn skipped(_: Secret, _: u8) -> Output {
    Ok(0)
}

macro_rules! instrumented {
    ($name:ident, $option:meta) => {
        #[distributed_lock(key = "k")]
        #[instrument($option)]
        async fn $name(_: Secret, id: u8) -> Output {
            Ok(id)
        }
    };
}
instrumented!(skips_named, skip(id));
instrumented!(skips_unnamed, skip(_0));

// Like that of await-tree, this `instrument` rejects the options of tracing.
mod other_instrument {
    use tokio::main as instrument;

    #[tairlock::distributed_lock(key = "k")]
    #[instrument(flavor = "current_thread")]
    async fn unnamed(_: u8) -> super::Output {
        Ok(0)
    }
}

impl<T: Send + Sync> Service<T> {
    #[distributed_lock(key = "{id}", on_cancel = finish)]
    async fn short(Job { id, .. }: Job<Arc<T>>) -> Output {
        Ok(id)
    }
}

impl<Body: Send> Service<Body> {
    #[distributed_lock(key = "{id}", on_cancel = finish)]
    async fn long(Job { id, .. }: Job<Body>) -> Output {
        Ok(id)
    }
}

trait Handle {
    fn handle(&self, job: Ticket) -> impl Future<Output = Output> + Send;
}

impl Handle for Secret {
    #[distributed_lock(key = "{id}")]
    async fn handle(&self, Ticket(id, _): Ticket) -> Output {
        Ok(id)
    }
}

trait Provided {
    #[distributed_lock(key = "{id}")]
    async fn provided(&self, (id, _): (u8, String)) -> Output {
        Ok(id)
    }
}

#[async_trait::async_trait]
trait Boxed {
    async fn boxed(&self, job: Job<String>) -> Output;
}

#[async_trait::async_trait]
impl Boxed for Service<u8> {
    #[distributed_lock(key = "{id}", on_cancel = finish_on_clone)]
    async fn boxed(&self, Job { id, .. }: Job<String>) -> Output {
        Ok(id)
    }
}

macro_rules! made {
    ($name:ident, $pat:pat, $ty:ty, $result:expr) => {
        #[distributed_lock(key = "k")]
        async fn $name($pat: $ty) -> Output {
            Ok($result)
        }
    };
}

made!(made, Job { id, .. }, Job<String>, id);
made!(made_through, Job { id, .. }, &Job<u8>, *id);

// The user's braces must not bring the captures of edition 2018.
impl Job<Rc<u8>> {
    #[optimistic_retry(key = "k", or_else = { let rest = &self.rest; move |_| Some(**rest) })]
    fn disjoint(&mut self, #[value] n: &mut u8) -> Option<u8> {
        self.id += 1;
        None
    }

    #[optimistic_retry(key = "k", or_else = { let rest = &self.rest; move |_| Some(**rest) })]
    async fn disjoint_async(&mut self, #[value] n: &mut u8) -> Option<u8> {
        self.id += 1;
        None
    }
}

#[distributed_lock(key = "k", or_else = |_| 0)]
#[allow(clippy::all)]
fn nested(job: Job<String>) -> impl Future<Output = u8> {
    async move { job.id }
}

// `or_else` with `&mut self` and an owned argument.
impl Service<String> {
    #[distributed_lock(key = "{id}", or_else = { let (name, id) = (self.0.clone(), id.clone()); move |error| format!("{} {} {}", name, id, error.is_busy()) })]
    fn own(&mut self, id: String) -> String {
        self.0.clear();
        id
    }

    #[run_once(
        key = "{id}",
        keep = "24h",
        on_error = retry,
        on_cancel = finish,
        or_else = { let id = id.clone(); move |_| Err(id) }
    )]
    async fn own_once(id: String) -> Result<String, String> {
        Ok(id)
    }
}

impl<Body: Send> Service<Body> {
    #[distributed_lock(key = "{id}", on_cancel = finish)]
    async fn boxed_parameter(Job { id, .. }: Job<Box<Body>>) -> Output {
        Ok(id)
    }
}

#[derive(Clone, Copy)]
struct Point {
    x: u8,
    y: u8,
}
struct State<T>(T);
struct Json<T>(T);
type Borrowed<'a> = &'a Job<String>;

#[distributed_lock(key = "k")]
async fn nothing_to_drop(
    Point { x, .. }: Point,
    Job { id, .. }: Borrowed<'_>,
    (name, _, ..): (String, &mut String, u8),
    [head, tail @ ..]: [String; 3],
    _: String,
) -> Output {
    Ok(0)
}

// It is not `Copy`, and has no destructor. An attribute cannot tell it from a type with a guard.
struct Claims {
    user: u64,
    expires: u64,
}

#[distributed_lock(key = "{user}")]
async fn of_integers(Claims { user, .. }: Claims) -> Output {
    Ok(0)
}

#[run_once(key = "{start}", keep = "24h", on_error = retry, on_cancel = finish)]
async fn of_a_range(std::ops::Range { start, .. }: std::ops::Range<u8>) -> Output {
    Ok(start)
}

#[distributed_lock(key = "k", on_cancel = finish)]
async fn extractors(State(Job { id, .. }): State<Job<String>>, Json(_): Json<String>) -> Output {
    Ok(id)
}

#[distributed_lock(key = "k")]
fn blocking(Job { id, .. }: Job<String>) -> Output {
    Ok(id)
}

// These stay `async fn`s, whose frames keep the rest.
#[distributed_lock(key = "k", or_else = Err)]
async fn with_or_else(Job { id, .. }: Job<String>) -> Output {
    Ok(id)
}

#[run_once(key = "k", keep = "24h", on_error = retry, on_cancel = drop)]
async fn once(Job { id, .. }: Job<String>) -> Output {
    Ok(id)
}

#[optimistic_retry]
async fn retry(Job { id, .. }: Job<String>) -> Output {
    Ok(id)
}

fn spawned<T>() {
    send(not_send(any()));
    send(not_sync(any()));
    send(through(any()));
    send(through_ref(any()));
    send(generic::<T>(any()));
    send(higher(any()));
    send((
        generic_send::<u8>(any()),
        opaque((1, 1)),
        lends(any()),
        borrowed(any()),
        recursive(any()),
        callback(any()),
        stacked(any()),
        finish_below(any()),
    ));
}

/// The attributes ask rustc for the output of a future, which must not fail for these types.
pub mod unwritten_outputs {
    use std::{future::Future, pin::Pin};

    use futures_util::future::LocalBoxFuture;
    use tairlock::{Error, distributed_lock, optimistic_retry};

    type BoxFuture<T> = Box<dyn Future<Output = T>>;

    #[distributed_lock(key = "k")]
    pub fn pinned_outside() -> Pin<BoxFuture<Result<(), Error>>> {
        Box::pin(async { Ok(()) })
    }

    #[distributed_lock(key = "k")]
    pub fn opaque_future() -> Pin<Box<impl Future>> {
        Box::pin(async { Ok::<_, Error>(()) })
    }

    #[optimistic_retry]
    pub fn opaque_output() -> LocalBoxFuture<'static, Result<impl Sized, Error>> {
        Box::pin(async { Ok(()) })
    }
}
