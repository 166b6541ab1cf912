//! Which [orphans](super::orphan) keep a guard that the program has given up: its heirs.
//!
//! Each call that may outlive its caller has a [`Position`] in the order of its program, and a guard
//! [covers](Cover) a range of positions. The guard is stored once, with the last orphan in that range.
//! When that orphan ends, it leaves its guards to the orphan before it, if that is in their ranges.

#[cfg(test)]
mod tests;

use std::{
    any::Any,
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, HashSet},
    future::poll_fn,
    mem,
    mem::DropGuard,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll},
};

use super::lock;
use crate::{Key, Lease, process::PerProcess, scope::reentrancy::HeldLease};

/// Numbers the calls, so that a guard knows which began after it.
static CALLS: AtomicU64 = AtomicU64::new(0);
static ORPHANS: PerProcess<Mutex<Orphans>> = PerProcess::new();
/// The number of orphans, so that a release usually takes no mutex.
static COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// The innermost call that is being polled or dropped.
    static CURRENT: RefCell<Option<CallScope>> = const { RefCell::new(None) };
}

/// [`TASK`] and a task's id, or [`BODY`] and the address of a lease. Then come the numbers of nested
/// calls, the outermost first.
type Position = Vec<u64>;

const TASK: u64 = 0;
const BODY: u64 = 1;
/// The length of a position outside of all calls.
const ROOT: usize = 2;

/// Returns the position of `scope`'s own orphan, which is behind all calls inside it.
fn end_of(scope: &[u64]) -> Position {
    [scope, &[u64::MAX]].concat()
}

/// Returns what stands for the task on executors that give their tasks no id.
fn waker_of(cx: &Context<'_>) -> u64 {
    cx.waker().data().addr() as u64
}

/// A call that may outlive its caller, or a term's body. It keeps its position if it moves to a new task.
#[derive(Clone, Debug)]
pub struct CallScope(Arc<Position>);

impl CallScope {
    /// Begins one in the code that is being polled, whose task is [`task`](super::Io::task).
    #[must_use]
    pub fn begin(task: impl FnOnce() -> Option<u64>, cx: &Context<'_>) -> Self {
        let mut position = here(|| task().unwrap_or_else(|| waker_of(cx)));
        position.push(CALLS.fetch_add(1, SeqCst));
        Self(Arc::new(position))
    }

    fn current() -> Option<Self> {
        CURRENT.try_with(|it| it.borrow().clone()).ok()?
    }

    /// Runs one poll of the work, or its drop.
    pub fn during<T>(&self, poll: impl FnOnce() -> T) -> T {
        let outer = CURRENT.try_with(|it| it.replace(Some(self.clone()))).ok().flatten();
        let _restore = DropGuard::new(outer, |outer| _ = CURRENT.try_with(|it| it.replace(outer)));
        poll()
    }
}

/// Returns the position of the code that is being polled or dropped.
fn here(task: impl FnOnce() -> u64) -> Position {
    CallScope::current().map_or_else(|| vec![TASK, task()], |it| it.0.to_vec())
}

/// The moment at which the program has got a guard.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    calls_before: u64,
    waker: u64,
    scope: Option<CallScope>,
}

impl Origin {
    /// Returns the origin of a guard that the code which awaits this has just been granted.
    pub(super) fn current() -> impl Future<Output = Self> {
        poll_fn(|cx| {
            let calls_before = CALLS.load(SeqCst);
            Poll::Ready(Self { calls_before, waker: waker_of(cx), scope: CallScope::current() })
        })
    }

    /// Returns the first position that the guard covers if it ends in `scope`.
    fn first_covered(&self, scope: &[u64]) -> Position {
        // The guard may have moved into calls that began after it.
        let older = scope[ROOT..].iter().take_while(|call| **call < self.calls_before).count();
        let first = [&scope[..ROOT + older], &[self.calls_before]].concat();
        // It may also have been returned by a call, which has left an orphan.
        match &self.scope {
            Some(CallScope(own)) if own[..ROOT] == scope[..ROOT] => {
                first.min([&own[..], &[self.calls_before]].concat())
            }
            _ => first,
        }
    }
}

/// The positions of the calls that began under a guard. An orphan was among them a moment ago.
pub(super) struct Cover {
    from: Position,
    until: Position,
    /// The key of the lock, if an orphan that waits for it is no heir.
    key: Option<Key>,
}

impl Cover {
    /// Returns that of the guard of `lease` which ends now, in `task`; `None` if it has no heir.
    ///
    /// A plain guard has no body. It covers the calls between its grant and this place in the program.
    pub(super) fn of_guard(
        lease: &Lease,
        origin: &Origin,
        task: impl FnOnce() -> Option<u64>,
    ) -> Option<Self> {
        if COUNT.load(SeqCst) == 0 {
            return None;
        } else if lease.has_body() {
            return Self::of_scope(&[BODY, lease.address() as u64]);
        }
        let scope = here(|| task().unwrap_or(origin.waker));
        // Work that takes a second permit, or reads again, may well have begun under the first.
        let key = lease.is_exclusive().then(|| lease.key().clone());
        Self { from: origin.first_covered(&scope), until: end_of(&scope), key }.with_heirs()
    }

    /// Returns that of a term whose `body` has ended; `None` if it has no heir.
    pub(super) fn of_term(body: &CallScope) -> Option<Self> {
        Self::of_scope(&body.0)
    }

    fn of_scope(scope: &[u64]) -> Option<Self> {
        Self { from: scope.to_vec(), until: end_of(scope), key: None }.with_heirs()
    }

    fn with_heirs(self) -> Option<Self> {
        let all = lock(ORPHANS.own());
        let mut covered = all.0.range::<Position, _>(&self.from..&self.until);
        covered.any(|(_, orphan)| !orphan.has_awaited(self.key.as_ref())).then_some(self)
    }

    /// Drops `guard` when its heirs have ended.
    pub(super) fn keep(self, guard: Arc<dyn Any + Send + Sync>) {
        let order = (self.from, CALLS.fetch_add(1, SeqCst));
        let guards = Guards::from([(order, (self.key, guard))]);
        with_orphans(|all| all.leave(&self.until, guards));
    }
}

/// Guards with their [`Cover::key`], by the first position that they cover and a unique number.
type Guards = BTreeMap<(Position, u64), (Option<Key>, Arc<dyn Any + Send + Sync>)>;

#[derive(Default)]
struct Orphans(BTreeMap<Position, Estate>);

/// What one orphan keeps.
#[derive(Default)]
struct Estate {
    guards: Guards,
    /// The keys that it has found busy.
    awaited: HashSet<Key>,
}

impl Estate {
    fn has_awaited(&self, key: Option<&Key>) -> bool {
        key.is_some_and(|key| self.awaited.contains(key))
    }
}

impl Orphans {
    /// Leaves each of `guards` to its last heir before `end`, and returns those that have none.
    fn leave(&mut self, end: &Position, mut guards: Guards) -> Vec<Guards> {
        let mut free = Vec::new();
        for (position, heir) in self.0.range_mut::<Position, _>(..end).rev() {
            free.push(guards.split_off(&(position.clone(), 0)));
            let mut refused = Guards::new();
            if !heir.awaited.is_empty() {
                refused.extend(guards.extract_if(.., |_, it| heir.has_awaited(it.0.as_ref())));
            }
            // Only the smaller part moves, or thousands of orphans would take quadratic time.
            if guards.len() > heir.guards.len() {
                mem::swap(&mut guards, &mut heir.guards);
            }
            heir.guards.extend(mem::replace(&mut guards, refused));
            if guards.is_empty() {
                break;
            }
        }
        free.push(guards);
        free
    }

    fn end(&mut self, position: &Position) -> Vec<Guards> {
        let guards = self.0.remove(position).unwrap_or_default().guards;
        self.leave(position, guards)
    }

    fn on_wait(&mut self, position: &Position, key: &Key) -> Vec<Guards> {
        let Some(orphan) = self.0.get_mut(position) else { return Vec::new() };
        if !orphan.awaited.insert(key.clone()) {
            return Vec::new();
        }
        let refused = orphan.guards.extract_if(.., |_, it| it.0.as_ref() == Some(key)).collect();
        self.leave(position, refused)
    }
}

/// Drops the guards that `change` frees, outside of the mutex, because a guard's drop looks for heirs.
fn with_orphans(change: impl FnOnce(&mut Orphans) -> Vec<Guards>) {
    let free = change(&mut lock(ORPHANS.own()));
    drop(free);
}

/// Takes a wait for the lock `key` by the code that is being polled, if that `is_busy`.
///
/// An orphan that waits for a lock has not begun under it. That guard was one of a sibling under
/// `join!`, and the orphan would wait for itself.
pub(super) fn on_wait(key: &Key, is_busy: impl FnOnce() -> bool) {
    if COUNT.load(SeqCst) > 0
        && let Some(CallScope(scope)) = CallScope::current()
        && is_busy()
    {
        for depth in ROOT + 1..=scope.len() {
            with_orphans(|all| all.on_wait(&end_of(&scope[..depth]), key));
        }
    }
}

/// The entries of an orphan. Its drop frees the guards that no other orphan keeps.
#[derive(Debug)]
pub(super) struct Heir(BTreeSet<Position>);

impl Heir {
    /// Enters the orphan of `call`, which began in the bodies of `leases`, and is dropped in `task`.
    pub(super) fn new(call: &CallScope, leases: &[HeldLease], task: Option<u64>) -> Self {
        let own = end_of(&call.0);
        let under = |held: &HeldLease| [&[BODY, held.lease.address() as u64], &own[..]].concat();
        let mut positions = BTreeSet::from_iter(leases.iter().map(under));
        // Otherwise: the caller is spawned with its guard after the call has begun, and that guard
        // finds no heir in the new task.
        positions.extend(task.map(|task| [&[TASK, task], &own[ROOT..]].concat()));
        positions.insert(own);
        lock(ORPHANS.own()).0.extend(positions.iter().map(|it| (it.clone(), Estate::default())));
        COUNT.fetch_add(1, SeqCst);
        Self(positions)
    }
}

impl Drop for Heir {
    fn drop(&mut self) {
        self.0.iter().for_each(|position| with_orphans(|all| all.end(position)));
        COUNT.fetch_sub(1, SeqCst);
    }
}
