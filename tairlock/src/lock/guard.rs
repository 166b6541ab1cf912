//! [`LockGuard`]: holds a lock while it lives.

use std::{sync::Arc, time::Duration};

use tairlock_core::{
    keys::Ticket,
    lease::outcome::shared_outcome,
    macro_support::reentrancy::HeldLease,
    options::LockOptions,
    proto::{Grant, LeaseHandle, Release, ReleaseBatch, ReleaseReply, StateMachine},
    telemetry::LeaseTelemetry,
};

use crate::{
    ConfigError, DetachedLease, Error, Key, Lease, LeaseState, LossReason, Operation,
    ReleaseOutcome, Ttl,
    backend::{self, ConnectionRole},
    client::inner::Inner,
    driver::{self, tracked::Tracked},
    runtime::Runtime,
};

/// A held lock. Its lease is renewed in the background, and dropping the guard releases the lock.
///
/// The lease can be lost while the guard lives, for example if the process is paused or the server loses its data. Then
/// [`is_held`](Self::is_held) is `false`, and [`lost`](Self::lost) returns the reason.
///
/// A dropped guard is released in the background, also outside of a runtime, in a panic, and while a runtime shuts down.
/// If the process ends at once, the key expires with its TTL. [`Client::close`](crate::Client::close) waits for the
/// releases. If [`min_hold`](crate::Lock::min_hold) is not over, the key stays for the rest of it.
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

    /// Resolves when the lease is lost, with the reason.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn lost(&self) -> LossReason {
        self.lease.lost().await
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
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let client = tairlock::Client::in_memory();
    /// let guard = client.lock("report").acquire().await?;
    /// let held = guard.extend(Duration::from_secs(60)).await?;
    /// assert!(held > Duration::from_secs(59));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Lost`] if the lease is lost. [`Error::Backend`] if no renewal was confirmed within the response timeout,
    /// plus the timeout of `confirm`; the lock is held for [`remaining`](Self::remaining) then.
    /// [`Error::Config`] for a `ttl` outside 10 ms to 24 days.
    /// [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The extension goes on if the future is dropped.
    pub async fn extend(&self, ttl: Duration) -> Result<Duration, Error> {
        let ttl = Ttl::new(ttl)?;
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        let (worker, now) = (&self.client.lease_worker, self.client.state.clock.now());
        let extension = worker.with_manager(|manager| manager.extend(self.handle, ttl, now));
        let clock = &self.client.state.clock;
        let timer = async {
            match Runtime::current() {
                Some(runtime) => runtime.sleep_past(clock, extension.deadline()).await,
                // The lease manager ends the wait.
                None => std::future::pending().await,
            }
        };
        Tracked::new(clock, extension.finish(&self.lease, timer)).await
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
    ///
    /// # Cancel safety
    /// The lease ends when this is called. If the future is dropped, the release is sent again in the background.
    pub async fn release(mut self) -> Result<ReleaseOutcome, Error> {
        if self.is_shared() {
            return Ok(shared_outcome(self.state()));
        }
        if self.client.state.is_forked() {
            return Err(Error::Closed);
        }
        let client = Arc::clone(&self.client);
        let reply = Self::send_release(&client, &mut self.start_release()).await;
        self.finish_release(reply)
    }

    /// Drops guards, the last one first. Only blocking code waits for their releases, for at most `limit`.
    pub(crate) fn drop_all(guards: Vec<Self>, _limit: Duration) {
        guards.into_iter().rev().for_each(drop);
    }

    /// Releases several locks of one client with one request. Returns the results in the order of the guards.
    pub(crate) async fn release_all(mut guards: Vec<Self>) -> Vec<Result<ReleaseOutcome, Error>> {
        let Some(client) = guards.first().map(|guard| Arc::clone(&guard.client)) else {
            return Vec::new();
        };
        let own = guards.iter().filter(|guard| !guard.is_shared() && !client.state.is_forked());
        let mut releases = ReleaseBatch::new(own.map(Self::start_release).collect());
        let mut replies = Self::send_release(&client, &mut releases).await.into_iter();
        let finish = |guard: &mut Self| {
            if guard.is_shared() {
                return Ok(shared_outcome(guard.state()));
            }
            // After a fork, there is none.
            replies.next().map_or(Err(Error::Closed), |reply| guard.finish_release(reply))
        };
        guards.iter_mut().map(finish).collect()
    }

    fn start_release(&self) -> Release {
        let now = self.client.state.clock.now();
        let worker = &self.client.lease_worker;
        worker.with_manager(|manager| manager.start_release(&self.lease, self.handle, now))
    }

    async fn send_release<M: StateMachine<Channel = ()>>(
        client: &Inner,
        release: &mut M,
    ) -> M::Output {
        let clock = &client.state.clock;
        let driving = driver::drive_sequential(release, clock, |op, timeout| {
            let backend = &*client.backend;
            async move { backend::execute(backend, ConnectionRole::Commands, &op, timeout).await }
        });
        Tracked::new(clock, driving).await
    }

    fn finish_release(&mut self, reply: ReleaseReply) -> Result<ReleaseOutcome, Error> {
        self.released = true;
        let (worker, now) = (&self.client.lease_worker, self.client.state.clock.now());
        let finished = worker.with_manager(|manager| manager.finish_release(reply, now));
        self.lease.end_watch();
        finished.map_err(|error| {
            let key = Some(self.lease.key().clone());
            Error::Backend { key, operation: Operation::Release, error }
        })
    }
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        // After a fork, the other process holds the lock.
        if !self.released && !self.client.state.is_forked() {
            let (lease, handle, now) = (&self.lease, self.handle, self.client.state.clock.now());
            let release = |manager: &mut tairlock_core::proto::LeaseManager<_>| {
                manager.release_in_background(lease, handle, now);
            };
            self.client.lease_worker.with_manager(release);
            lease.end_watch();
        }
    }
}
