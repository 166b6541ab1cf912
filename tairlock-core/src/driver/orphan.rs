//! [`Orphan`]: a call that goes on without its caller, and keeps the locks under which it began.
//!
//! A caller reads a balance under a lock, and is cancelled while its run writes it. If the lock
//! ended with the caller, the run would overwrite the next holder's deposit.

use std::{
    any::Any,
    cell::RefCell,
    collections::{HashMap, HashSet},
    future::poll_fn,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll},
};

use event_listener::EventListener;

use super::lock;
use crate::{
    Key, Lease,
    process::PerProcess,
    scope::reentrancy::{HeldLease, HeldScope, enclosing_locks, enter},
};

/// Numbers the calls that may outlive their callers, so that a guard knows which began after it.
static CALLS: AtomicU64 = AtomicU64::new(0);
/// The orphans of each holder, with the numbers of their calls.
static ORPHANS: PerProcess<Mutex<HashMap<Holder, Heirs>>> = PerProcess::new();
/// Their count, so that a release usually takes no mutex.
static COUNT: AtomicUsize = AtomicUsize::new(0);

type Heirs = Vec<(u64, Weak<Kept>)>;

thread_local! {
    /// The terms and the orphans that are being polled.
    static POLLED: RefCell<Vec<Weak<Kept>>> = const { RefCell::new(Vec::new()) };
}

/// Identifies the code that holds a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    /// The body of a function or a request, by the address of its lease.
    Body(usize),
    /// A task with a plain guard, which has no scope.
    Task(u64),
}

/// The moment at which the program has got a guard or begun a call, and the task that was polled.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    calls_before: u64,
    /// It stands for the task on executors that give their tasks no id.
    waker: u64,
}

impl Origin {
    fn of(cx: &Context<'_>) -> Self {
        Self { calls_before: CALLS.load(SeqCst), waker: cx.waker().data().addr() as u64 }
    }

    /// Returns the origin of the call that awaits this.
    pub(super) fn current() -> impl Future<Output = Self> {
        poll_fn(|cx| Poll::Ready(Self::of(cx)))
    }

    /// Returns the origin of a guard that orphans have got, which no further call counts as later.
    pub(super) const fn of_inherited(self) -> Self {
        Self { calls_before: u64::MAX, ..self }
    }
}

/// The guards that stay until a term's body or an orphan has ended, with all orphans that it leaves.
#[derive(Debug, Default)]
pub struct Kept {
    inherited: Mutex<Inherited>,
    holders: Vec<Holder>,
    /// The task of an orphan's caller. The orphan goes on in its name, because its guards and its
    /// own orphans may be older than the move.
    task: Option<u64>,
    outer: Vec<Arc<Self>>,
}

#[derive(Debug, Default)]
struct Inherited {
    /// The last that has a guard releases its lock. An exclusive plain one has its key beside it.
    guards: Vec<(Option<Key>, Arc<dyn Any + Send + Sync>)>,
    /// The keys for which the work has waited.
    awaited: HashSet<Key>,
}

impl Kept {
    /// Runs one `poll` of the work.
    pub fn during<T>(self: &Arc<Self>, poll: impl FnOnce() -> T) -> T {
        struct Leave;
        impl Drop for Leave {
            fn drop(&mut self) {
                _ = POLLED.try_with(|all| all.borrow_mut().pop());
            }
        }
        _ = POLLED.try_with(|all| all.borrow_mut().push(Arc::downgrade(self)));
        let _leave = Leave;
        poll()
    }

    /// Takes the `guard` of `lease`.
    pub(super) fn add(&self, lease: &Lease, guard: Arc<dyn Any + Send + Sync>) {
        let key = (lease.is_exclusive() && !lease.has_body()).then(|| lease.key().clone());
        let inherited = &mut *lock(&self.inherited);
        if key.as_ref().is_none_or(|key| !inherited.awaited.contains(key)) {
            inherited.guards.push((key, guard));
        }
    }

    fn on_wait(&self, key: &Key) {
        let mut inherited = lock(&self.inherited);
        inherited.awaited.insert(key.clone());
        let given_up: Vec<_> =
            inherited.guards.extract_if(.., |it| it.0.as_ref() == Some(key)).collect();
        drop(inherited);
        drop(given_up);
        self.outer.iter().for_each(|outer| outer.on_wait(key));
    }
}

/// Takes a wait for the lock `key` by the code that is being polled.
///
/// An orphan that waits for a lock has not begun under it. That guard was one of a sibling under
/// `join!`, and the orphan would wait for itself.
pub(super) fn on_wait(key: &Key) {
    if COUNT.load(SeqCst) > 0 {
        polled().iter().filter_map(Weak::upgrade).for_each(|kept| kept.on_wait(key));
    }
}

/// Returns the task in whose name the code is being polled, if that is not its own.
fn acting_task() -> Option<u64> {
    polled().iter().rev().find_map(|kept| kept.upgrade()?.task)
}

impl Drop for Kept {
    fn drop(&mut self) {
        for holder in &self.holders {
            let mut all = lock(ORPHANS.own());
            let heirs = all.entry(*holder).or_default();
            heirs.retain(|(_, kept)| kept.strong_count() > 0);
            if heirs.is_empty() {
                all.remove(holder);
            }
            COUNT.fetch_sub(1, SeqCst);
        }
    }
}

/// Returns the orphans that began under `lease`, whose guard the program has had since `origin`.
///
/// A plain guard has no scope. It covers the calls that began after it, in the `task` that ends it.
pub(super) fn heirs(
    lease: &Lease,
    origin: Origin,
    task: impl FnOnce() -> Option<u64>,
) -> Vec<Arc<Kept>> {
    if COUNT.load(SeqCst) == 0 {
        return Vec::new();
    }
    let holder = match lease.has_body() {
        true => Holder::Body(lease.address()),
        false => Holder::Task(acting_task().or_else(task).unwrap_or(origin.waker)),
    };
    let all = lock(ORPHANS.own());
    let later = all.get(&holder).into_iter().flatten().filter(|it| it.0 >= origin.calls_before);
    later.filter_map(|(_, kept)| kept.upgrade()).collect()
}

/// The locks under which a call has begun. It does not keep them, because a call that is stored
/// may never go on.
#[derive(Debug)]
pub struct CallerLocks {
    origin: Origin,
    enclosing: Vec<HeldLease>,
    outer: Vec<Weak<Kept>>,
}

impl CallerLocks {
    /// Returns the locks of the code that is being polled.
    #[must_use]
    pub fn current() -> Self {
        let origin = Origin { calls_before: CALLS.fetch_add(1, SeqCst), waker: 0 };
        Self { origin, enclosing: enclosing_locks(), outer: polled() }
    }

    /// Records that the caller polls the call.
    pub fn on_poll(&mut self, cx: &Context<'_>) {
        self.origin.waker = Origin::of(cx).waker;
    }

    /// Returns whether a function or a request holds a lock around the call.
    #[must_use]
    pub const fn are_enclosing(&self) -> bool {
        !self.enclosing.is_empty()
    }

    /// Takes the loss of the caller, whose `task` is [the present one](super::Io::task).
    #[must_use]
    pub fn inherit(&mut self, task: Option<u64>) -> Orphan {
        let bodies = self.enclosing.iter().map(|held| Holder::Body(held.lease.address()));
        let task = acting_task().or(task).unwrap_or(self.origin.waker);
        let holders = bodies.chain([Holder::Task(task)]).collect();
        // The caller may have become an orphan itself since this call began.
        let outer = self.outer.iter().cloned().chain(polled()).filter_map(|it| it.upgrade());
        let (inherited, task) = (Mutex::default(), Some(task));
        let kept = Arc::new(Kept { inherited, holders, task, outer: outer.collect() });
        for holder in &kept.holders {
            let heir = (self.origin.calls_before, Arc::downgrade(&kept));
            lock(ORPHANS.own()).entry(*holder).or_default().push(heir);
            COUNT.fetch_add(1, SeqCst);
        }
        Orphan { enclosing: self.enclosing.drain(..).map(|held| (held, None)).collect(), kept }
    }
}

fn polled() -> Vec<Weak<Kept>> {
    POLLED.try_with(|all| all.borrow().clone()).unwrap_or_default()
}

/// A call without its caller. The locks that the caller gives up last until this is dropped.
#[derive(Debug)]
pub struct Orphan {
    enclosing: Vec<(HeldLease, Option<EventListener>)>,
    kept: Arc<Kept>,
}

impl Orphan {
    /// Runs one `poll` of the call, with the scope in which a nested acquire finds the caller's locks.
    pub fn during<T>(&mut self, poll: impl FnOnce(&mut Self, HeldScope) -> T) -> T {
        let scope = enter(self.enclosing.iter().map(|(held, _)| held.clone()));
        Arc::clone(&self.kept).during(|| poll(self, scope))
    }

    /// Is ready when a lock is lost whose loss would have ended the caller.
    pub fn poll_lost(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut ending = self.enclosing.iter_mut().filter(|it| !it.0.lease.outlives_loss());
        let is_lost = ending.any(|(held, watch)| held.lease.watch_shared(watch, cx).is_ready());
        if is_lost { Poll::Ready(()) } else { Poll::Pending }
    }
}
