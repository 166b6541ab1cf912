//! The run of a body under a lock: acquire, run the body, release.

use tairlock_core::{
    macro_support::failure::FailurePolicy,
    scope::reentrancy::{HeldScope, enter},
};

use crate::{Error, Lease, Leases, Lock, LockAll, LockGuard, LockGuards};

/// Runs `body` under `lock`. `policy` decides what to return if the lock is not acquired or is lost.
///
/// A body that blocks cannot be cancelled: it runs to its end, and then the loss is reported.
pub fn hold<L, T, O, F>(lock: L, policy: FailurePolicy<T, O>, body: F) -> T
where
    L: Acquirable,
    O: FnOnce(Error) -> T,
    F: FnOnce(L::View) -> T,
{
    let held = match lock.acquire_locks() {
        Ok(held) => held,
        Err(error) => return policy.not_acquired(error),
    };
    let scope = held.enter();
    policy.on_enter(&scope);
    if let Err(error) = scope.keep_keys() {
        drop(scope);
        return policy.not_acquired(error);
    }
    let output = body(held.lease_view());
    drop(scope);
    match held.release_checked() {
        Some(lost) => policy.lease_lost(output, lost),
        None => output,
    }
}

/// A lock to acquire before a body runs, or several, or none if a condition is false.
pub trait Acquirable {
    /// The locks when they are acquired.
    type Held: HeldLocks<View = Self::View>;
    /// The body's view of the leases.
    type View;

    /// Acquires the locks.
    ///
    /// # Errors
    /// As `Lock::acquire`.
    fn acquire_locks(self) -> Result<Self::Held, Error>;
}

/// The locks that are held while a body runs. A drop releases them.
pub trait HeldLocks {
    /// The body's view of the leases.
    type View;

    /// Returns the view of the leases for the body.
    fn lease_view(&self) -> Self::View;

    /// Marks that the body runs under these locks until the scope is dropped.
    fn enter(&self) -> HeldScope;

    /// Releases the locks. Returns the error of a loss if one was lost before the release.
    fn release_checked(self) -> Option<Error>;
}

impl Acquirable for Lock {
    type Held = LockGuard;
    type View = Lease;

    fn acquire_locks(self) -> Result<LockGuard, Error> {
        self.acquire()
    }
}

impl HeldLocks for LockGuard {
    type View = Lease;

    fn lease_view(&self) -> Lease {
        self.lease().clone()
    }

    fn enter(&self) -> HeldScope {
        enter([self.held()])
    }

    fn release_checked(self) -> Option<Error> {
        let lease = self.lease().clone();
        let state = lease.holder_state();
        let reason = state.loss_after(self.release().ok())?;
        Some(lease.loss_error(reason))
    }
}

/// A lock under a condition: with `None` the body runs without it.
impl<L: Acquirable> Acquirable for Option<L> {
    type Held = Option<L::Held>;
    type View = Option<L::View>;

    fn acquire_locks(self) -> Result<Self::Held, Error> {
        self.map(L::acquire_locks).transpose()
    }
}

impl<H: HeldLocks> HeldLocks for Option<H> {
    type View = Option<H::View>;

    fn lease_view(&self) -> Self::View {
        self.as_ref().map(H::lease_view)
    }

    fn enter(&self) -> HeldScope {
        self.as_ref().map_or_else(|| enter([]), H::enter)
    }

    fn release_checked(self) -> Option<Error> {
        self.and_then(H::release_checked)
    }
}

impl Acquirable for LockAll {
    type Held = LockGuards;
    type View = Leases;

    fn acquire_locks(self) -> Result<LockGuards, Error> {
        self.acquire()
    }
}

impl HeldLocks for LockGuards {
    type View = Leases;

    fn lease_view(&self) -> Leases {
        self.leases().clone()
    }

    fn enter(&self) -> HeldScope {
        enter(self.guards().iter().map(LockGuard::held))
    }

    fn release_checked(self) -> Option<Error> {
        let before = self.leases().clone();
        let states: Vec<_> = before.iter().map(Lease::holder_state).collect();
        let mut each = before.iter().zip(states).zip(self.release_each());
        each.find_map(|((lease, state), released)| {
            let reason = state.loss_after(released.ok())?;
            Some(lease.loss_error(reason))
        })
    }
}
