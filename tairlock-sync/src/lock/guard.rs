//! [`LockGuard`]: holds a lock while it lives.

use std::{cell::Cell, sync::Arc, time::Duration};

use tairlock_core::{
    keys::Ticket,
    lease::outcome::shared_outcome,
    macro_support::reentrancy::HeldLease,
    op::Op,
    options::LockOptions,
    proto::{DropStreak, Grant, LeaseHandle, Release, ReleaseBatch, ReleaseReply, StateMachine},
    telemetry::LeaseTelemetry,
};

use crate::{
    ConfigError, DetachedLease, Error, Key, Lease, LeaseState, LossReason, Operation,
    ReleaseOutcome, Ttl, client::inner::Inner, driver,
};

thread_local! {
    /// The guards that this thread drops in a row.
    static DROPPED: Cell<DropStreak> = const { Cell::new(DropStreak::new()) };
}

/// Records that this thread acquires a lock: the next guard that it drops begins a new row.
pub(super) fn end_drop_streak() {
    DROPPED.set(DropStreak::new());
}

/// Runs a drop, with the time that it may wait for the server: `limit`, or none if this thread has waited for many in a row.
fn in_drop_streak(client: &Inner, limit: Duration, release: impl FnOnce(Duration)) {
    let (clock, mut streak) = (&client.state.clock, DROPPED.get());
    release(if streak.begin(clock.now()) { limit } else { Duration::ZERO });
    streak.end(clock.now());
    DROPPED.set(streak);
}

/// A held lock. Its lease is renewed in the background, and dropping the guard releases the lock.
///
/// The lease can be lost while the guard lives, for example if the process is paused or the server loses its data. Then
/// [`is_held`](Self::is_held) is `false`, and [`wait_lost`](Self::wait_lost) returns the reason.
///
/// A drop, in a panic too, sends the release on a free connection of the pool, and waits for the reply for at most the
/// response timeout. If no connection is free, or the reply is late, the release continues in the background. So do the
/// releases of a thread that drops more than 100 guards in a row. If the process ends at once, the key expires with its TTL. [`Client::close`](crate::Client::close) waits for the releases. If
/// [`min_hold`](crate::Lock::min_hold) is not over, the key stays for the rest of it.
///
/// ```
/// # use std::time::Duration;
/// # fn main() -> Result<(), tairlock_sync::Error> {
/// let client = tairlock_sync::Client::in_memory();
/// let guard = client.lock("job").ttl(Duration::from_secs(5)).acquire()?;
/// assert!(guard.remaining() > Duration::from_secs(4));
/// assert_eq!(guard.release()?, tairlock_sync::ReleaseOutcome::Released);
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "a guard that is dropped at once holds nothing"]
pub struct LockGuard {
    client: Arc<Inner>,
    lease: Lease,
    handle: LeaseHandle,
    /// Whether there is nothing to release any more.
    released: bool,
}

impl LockGuard {
    /// Returns the guard of `grant`, whose lease is renewed from now on. If the client was closed meanwhile, the lease is
    /// released instead.
    pub(crate) fn register(
        client: &Arc<Inner>,
        options: &LockOptions,
        grant: Grant,
        ticket: Option<Ticket>,
    ) -> Result<Self, Error> {
        let clock = &client.state.clock;
        let (telemetry, now) = (LeaseTelemetry::begin(options, &grant, clock), clock.now());
        let ((lease, handle), is_closed) = client.lease_worker.with_manager(|manager| {
            (manager.register(grant, telemetry, ticket, now), manager.is_closing())
        });
        if is_closed {
            return Err(Error::Closed);
        }
        if client.is_quorum() {
            lease.mark_of_quorum();
        }
        Ok(Self { client: Arc::clone(client), lease, handle, released: false })
    }

    /// Returns a share of the lease that an enclosing call holds. It has nothing to release.
    pub(crate) fn shared(client: Arc<Inner>, held: HeldLease) -> Self {
        Self { client, lease: held.lease, handle: held.handle, released: true }
    }

    /// Keeps the key for `min` from now on, even if the guard is released earlier.
    pub(crate) fn set_min_hold(&mut self, min: Duration) {
        if !self.is_shared() {
            let (handle, now) = (self.handle, self.client.state.clock.now());
            let worker = &self.client.lease_worker;
            self.handle = worker.with_manager(|manager| manager.set_min_hold(handle, min, now));
        }
    }

    /// Returns whether it is a share of the lease that an enclosing call holds.
    pub(crate) const fn is_shared(&self) -> bool {
        self.released
    }

    /// Returns the error for the owner of a lost lease.
    pub(crate) fn loss(&self) -> Option<Error> {
        match self.state() {
            LeaseState::Lost(reason) => Some(Error::Lost { key: self.key().clone(), reason }),
            _ => None,
        }
    }

    /// Returns the lease for the scope of a body.
    pub(crate) fn held(&self) -> HeldLease {
        HeldLease { client: self.client.id(), lease: self.lease.clone(), handle: self.handle }
    }

    /// Returns the lock's key, prefix included.
    #[must_use]
    pub fn key(&self) -> &Key {
        self.lease.key()
    }

    /// Returns a view of the lease that can be cloned and moved elsewhere.
    #[must_use]
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Returns the fencing token, if [`Lock::fence`](crate::Lock::fence) requested one: a number that increases with
    /// every grant of the key. The store that is written to must reject a lower one than it has seen.
    #[must_use]
    pub fn fence(&self) -> Option<u64> {
        self.lease.fence()
    }

    /// Returns whether the lock is certainly still held. No I/O: the local clock decides.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.lease.is_held()
    }

    /// Returns how long the lock is certainly still held if nothing renews it.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.lease.remaining()
    }

    /// Returns the state of the lease. Once lost, it stays lost.
    #[must_use]
    pub fn state(&self) -> LeaseState {
        self.lease.state()
    }

    /// Blocks until the lease is lost, and returns the reason; `None` if it is not lost within `timeout`.
    ///
    /// For a thread that watches while another works: [`LockGuard::lease`] can be cloned for it.
    #[must_use]
    pub fn wait_lost(&self, timeout: Duration) -> Option<LossReason> {
        self.lease.wait_lost(timeout)
    }

    /// Renews the lease at once for `ttl`, and returns how long the lock is certainly held then.
    ///
    /// Use it before work that must not lose the lock during an outage of the server, before [`detach`](Self::detach), or
    /// for a lock without renewal ([`renew`](crate::Lock::renew)). `ttl` is the lease's TTL from now on if it is longer than
    /// the previous one. A shorter `ttl` never shortens the lease. [`max_hold`](crate::Lock::max_hold) still ends it.
    /// If the reply to an earlier renewal was lost, only that one's TTL is certain: it may still arrive, and shorten the key's.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let guard = client.lock("report").acquire()?;
    /// let held = guard.extend(Duration::from_secs(60))?;
    /// assert!(held > Duration::from_secs(59));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Backend`] if no renewal was confirmed within the response timeout,
    /// plus the timeout of `confirm`; the lock is held for [`remaining`](Self::remaining) then.
    /// [`Error::Config`] for a `ttl` outside 10 ms to 24 days.
    /// [`Error::Closed`].
    pub fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        let ttl = Ttl::new(ttl)?;
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        let (worker, now) = (&self.client.lease_worker, self.client.state.clock.now());
        let extension = worker.with_manager(|manager| manager.extend(self.handle, ttl, now));
        extension.wait(&self.lease, &self.client.state.clock)
    }

    /// Ends the guard without releasing the lock, and returns the lease as a value for [`Client::resume`].
    ///
    /// Use it to pass a lock on to another process, or to keep it while this one restarts. No client renews the lease until
    /// one resumes it. At least two thirds of the TTL are left normally; call [`extend`](Self::extend) before for more. Until
    /// the TTL ends, the lock is busy for all others, and [`Client::close`](crate::Client::close) does not release it.
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Config`] for a guard that shares the lease of an enclosing call
    /// ([`reentrant`](crate::Lock::reentrant)). [`Error::Closed`].
    ///
    /// [`Client::resume`]: crate::Client::resume
    pub fn detach(mut self) -> Result<DetachedLease, Error> {
        if self.is_shared() {
            return Err(ConfigError::SharedLease.into());
        }
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        let (client, now) = (Arc::clone(&self.client), self.client.state.clock.now());
        let detached = client
            .lease_worker
            .with_manager(|manager| manager.detach(&self.lease, self.handle, now))?;
        self.released = true;
        Ok(detached)
    }

    /// Releases the lock, and returns the outcome.
    ///
    /// # Errors
    /// [`Error::Backend`] if the server rejects the release, for example without the permission. A lost reply is no
    /// error but [`ReleaseOutcome::Unknown`]. [`Error::Closed`] in a process that was forked from the holder's.
    pub fn release(mut self) -> Result<ReleaseOutcome, Error> {
        if self.is_shared() {
            return Ok(shared_outcome(self.state()));
        }
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        let client = Arc::clone(&self.client);
        let reply = Self::send_release(&client, self.start_release());
        self.finish_release(reply)
    }

    /// Releases several locks of one client with one request. Returns the results in the order of the guards.
    pub(crate) fn release_all(mut guards: Vec<Self>) -> Vec<Result<ReleaseOutcome, Error>> {
        let Some(client) = guards.first().map(|guard| Arc::clone(&guard.client)) else {
            return Vec::new();
        };
        let own = guards.iter().filter(|guard| !guard.is_shared() && !client.state.is_forked());
        let releases = ReleaseBatch::new(own.map(Self::start_release).collect());
        let mut replies = Self::send_release(&client, releases).into_iter();
        let finish = |guard: &mut Self| {
            if guard.is_shared() {
                return Ok(shared_outcome(guard.state()));
            }
            // After a fork, there is none.
            replies.next().map_or(Err(Error::Closed), |reply| guard.finish_release(reply))
        };
        guards.iter_mut().map(finish).collect()
    }

    /// Releases guards of one client whose outcomes no caller takes, the last one first. That is one round trip of at most
    /// `limit`, as for a single guard. With no time for it, the lease manager releases them.
    pub(crate) fn drop_all(mut guards: Vec<Self>, limit: Duration) {
        // After a fork, the other process holds the locks.
        guards.retain(|guard| !guard.released && !guard.client.state.is_forked());
        guards.reverse();
        let Some(client) = guards.first().map(|guard| Arc::clone(&guard.client)) else { return };
        in_drop_streak(&client, limit, |limit| {
            let releases = ReleaseBatch::new(guards.iter().map(Self::start_release).collect());
            let replies = Self::try_send_release(&client, releases, limit);
            let mut replies = replies.into_iter().flatten();
            guards.iter_mut().for_each(|guard| guard.finish_drop(replies.next()));
        });
    }

    /// Sends the release if there is time, and a free connection.
    fn try_send_release<M: StateMachine<Channel = ()>>(
        client: &Inner,
        release: M,
        limit: Duration,
    ) -> Option<M::Output> {
        driver::try_drive_sequential(release, &client.state.clock, |op, timeout| {
            let send = || client.commands.execute_if_free(op, timeout.min(limit));
            (!limit.is_zero()).then(send).flatten()
        })
    }

    /// Ends a release that has no caller. Without a reply, the lease manager sends it.
    fn finish_drop(&mut self, reply: Option<ReleaseReply>) {
        self.released = true;
        if let Some(reply) = reply {
            _ = self.finish_release(reply);
        } else {
            let (lease, handle, now) = (&self.lease, self.handle, self.client.state.clock.now());
            let worker = &self.client.lease_worker;
            worker.with_manager(|manager| manager.release_in_background(lease, handle, now));
        }
    }

    fn send_release<M: StateMachine<Channel = ()>>(client: &Inner, release: M) -> M::Output {
        let clock = &client.state.clock;
        let send = |op: &Op, timeout| client.commands.execute(op, timeout);
        clock.begin().run(|| driver::drive_sequential(release, clock, send))
    }

    fn start_release(&self) -> Release {
        let now = self.client.state.clock.now();
        self.client
            .lease_worker
            .with_manager(|manager| manager.start_release(&self.lease, self.handle, now))
    }

    fn finish_release(&mut self, reply: ReleaseReply) -> Result<ReleaseOutcome, Error> {
        self.released = true;
        let (worker, now) = (&self.client.lease_worker, self.client.state.clock.now());
        let finished = worker.with_manager(|manager| manager.finish_release(reply, now));
        finished.map_err(|error| {
            let key = Some(self.lease.key().clone());
            Error::Backend { key, operation: Operation::Release, error }
        })
    }
}

/// The guard makes one bounded round trip if a connection is free; otherwise the lease manager releases.
impl Drop for LockGuard {
    fn drop(&mut self) {
        // After a fork, the other process holds the lock.
        if self.released || self.client.state.is_forked() {
            return;
        }
        let client = Arc::clone(&self.client);
        in_drop_streak(&client, Duration::MAX, |limit| {
            let reply = Self::try_send_release(&client, self.start_release(), limit);
            self.finish_drop(reply);
        });
    }
}
