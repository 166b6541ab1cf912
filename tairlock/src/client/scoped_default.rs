//! The default client of a test, which goes before the default client of the program.

use std::{
    cell::RefCell,
    future::Future,
    marker::PhantomData,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use pin_project_lite::pin_project;
use tairlock_core::{sync::lock_ignoring_poison, time::Clock};

use crate::{
    Client,
    runtime::{BoxFuture, Runtime},
};

thread_local! {
    /// The default clients on this thread, the innermost last.
    static OF_THREAD: RefCell<Vec<Scope>> = const { RefCell::new(Vec::new()) };
}

/// The default clients of runtimes. A test has a runtime of its own.
static OF_RUNTIMES: Mutex<Vec<(Runtime, Scope)>> = Mutex::new(Vec::new());

#[derive(Clone, Debug)]
struct Scope {
    id: u64,
    client: Client,
}

impl Scope {
    fn new(client: Client) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self { id: NEXT.fetch_add(1, Ordering::Relaxed), client }
    }
}

/// Returns the default client of the test that calls.
pub(super) fn scoped_default() -> Option<Client> {
    let innermost = |scopes: &Vec<Scope>| scopes.last().map(|scope| scope.client.clone());
    OF_THREAD.try_with(|scopes| innermost(&scopes.borrow())).ok().flatten().or_else(of_runtime)
}

/// Returns the only default client in this runtime. With several, a task that was spawned could belong to any.
fn of_runtime() -> Option<Client> {
    let runtime = Runtime::current()?;
    let scopes = lock_ignoring_poison(&OF_RUNTIMES);
    let mut clients =
        scopes.iter().filter(|(of, _)| *of == runtime).map(|(_, scope)| &scope.client);
    let first = clients.next()?;
    clients.all(|client| Arc::ptr_eq(client.inner(), first.inner())).then(|| first.clone())
}

/// A default client that is known to the tasks of one runtime, until this is dropped.
#[derive(Debug)]
struct RuntimeScope(u64);

impl RuntimeScope {
    /// Registers `scope` for the current runtime, if that ends with the test.
    fn enter(scope: &Scope) -> Self {
        if let Some(runtime) = Runtime::current().filter(|runtime| runtime.can_end()) {
            lock_ignoring_poison(&OF_RUNTIMES).push((runtime, scope.clone()));
        }
        Self(scope.id)
    }
}

impl Drop for RuntimeScope {
    fn drop(&mut self) {
        let mut scopes = lock_ignoring_poison(&OF_RUNTIMES);
        let own = scopes.iter().position(|(_, scope)| scope.id == self.0);
        let removed = own.map(|index| scopes.swap_remove(index));
        drop(scopes);
        drop(removed);
    }
}

/// A default client of this thread, until this is dropped.
#[derive(Debug)]
struct ThreadScope(u64);

impl ThreadScope {
    fn enter(scope: &Scope) -> Self {
        OF_THREAD.with_borrow_mut(|scopes| scopes.push(scope.clone()));
        Self(scope.id)
    }
}

impl Drop for ThreadScope {
    fn drop(&mut self) {
        let remove = |scopes: &RefCell<Vec<Scope>>| {
            let mut scopes = scopes.borrow_mut();
            let own = scopes.iter().position(|scope| scope.id == self.0);
            own.map(|index| scopes.remove(index))
        };
        _ = OF_THREAD.try_with(remove);
    }
}

/// Returns the clock for code that no client belongs to: that of the test's default client.
pub(crate) fn scoped_clock() -> Clock {
    scoped_default().map_or_else(Clock::system, |client| client.inner().state.clock.clone())
}

/// Returns `call` with the default client of the calling test, which it keeps if it moves to another task.
pub(crate) fn inherit_default<T: 'static>(call: BoxFuture<'static, T>) -> BoxFuture<'static, T> {
    match scoped_default() {
        // The call may use another machine's client, and then outlives a crash of the default one.
        Some(client) => {
            Box::pin(WithDefault { stops_at_crash: false, ..with_default(client, call) })
        }
        None => call,
    }
}

/// Runs `future` with `client` as the default client: that of the attributes without `using`, and of
/// [`default_client`](crate::default_client).
///
/// Tests can run at the same time, each with a client of its own. The program's default client is not used, and need not
/// be set.
///
/// ```
/// use tairlock::{distributed_lock, testing::{TestStore, with_default}};
///
/// #[distributed_lock(key = "order:{id}")]
/// async fn settle(id: u64) -> Result<u64, tairlock::Error> {
///     Ok(id)
/// }
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() {
/// let store = TestStore::new();
/// assert_eq!(with_default(store.client(), settle(7)).await.unwrap(), 7);
/// assert_eq!(store.history().len(), 2); // acquired and released
/// # }
/// ```
///
/// # Spawned tasks
/// Tasks and blocking threads of the same tokio runtime have the same default client, while `future` runs. If several of
/// these futures with different clients run in one runtime, wrap each spawned task instead. Do the same for tasks of
/// smol and async-std, whose executors several tests share, and for threads of your own.
///
/// # Cancel safety
/// As `future`.
pub fn with_default<F: Future>(client: Client, future: F) -> WithDefault<F> {
    WithDefault { scope: Scope::new(client), of_runtime: None, stops_at_crash: true, future }
}

pin_project! {
    /// The future of [`with_default`].
    #[derive(Debug)]
    #[must_use = "futures do nothing unless polled"]
    pub struct WithDefault<F> {
        scope: Scope,
        of_runtime: Option<RuntimeScope>,
        stops_at_crash: bool,
        #[pin]
        future: F,
    }
}

impl<F: Future> Future for WithDefault<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if *this.stops_at_crash {
            this.scope.client.inner().state.clock.stop_if_crashed(Some(cx.waker()));
        }
        this.of_runtime.get_or_insert_with(|| RuntimeScope::enter(this.scope));
        let _of_thread = ThreadScope::enter(this.scope);
        let polled = this.future.poll(cx);
        if polled.is_ready() {
            *this.of_runtime = None;
        }
        polled
    }
}

/// Makes `client` the default client of this test, until the result is dropped: as [`with_default`], for a whole test
/// function.
///
/// ```
/// use tairlock::testing::{TestStore, set_default};
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), tairlock::Error> {
/// let store = TestStore::new();
/// let _default = set_default(store.client());
/// let _guard = tairlock::default_client()?.lock("order:7").acquire().await?;
/// store.assert_held("order:7");
/// # Ok(()) }
/// ```
pub fn set_default(client: Client) -> DefaultGuard {
    let scope = Scope::new(client);
    let (of_thread, of_runtime) = (ThreadScope::enter(&scope), RuntimeScope::enter(&scope));
    DefaultGuard { _of_thread: of_thread, _of_runtime: of_runtime, _not_send: PhantomData }
}

/// The default client of a test, set by [`set_default`]. It ends when this is dropped.
#[derive(Debug)]
#[must_use = "the default client ends when this is dropped"]
pub struct DefaultGuard {
    _of_thread: ThreadScope,
    _of_runtime: RuntimeScope,
    /// The guard belongs to the thread that created it.
    _not_send: PhantomData<*const ()>,
}
