//! The tasks of a run, which take, hold and release locks through the public API.

use std::{
    cell::RefCell,
    future::{pending, poll_fn},
    pin::{Pin, pin},
    rc::Rc,
    task::Poll,
    time::Duration,
};

use futures_util::future::{Either, select};
use tairlock::{Client, DetachedLease, Error, Lease, Lock, LockGuard, TermGuard};
use tairlock_offline::world::{now, random, sleep, timeout};

use super::{
    checker::{Wish, check},
    profile::Profile,
};
use crate::ms;

/// The kind of the locks of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    ReadWrite,
    Semaphore,
    /// Elections, with an observer on each machine.
    Election,
    /// Plain locks whose leases move from one machine to another.
    Detached,
}

impl Kind {
    /// Returns the lock `key`: all of it, or the smallest part.
    pub(super) fn lock(self, client: &Client, key: &str, is_whole: bool) -> Lock {
        match self {
            Self::ReadWrite if is_whole => client.rw_lock(key).writer(),
            Self::ReadWrite => client.rw_lock(key).reader(),
            Self::Semaphore => client.semaphore(key, 3).permits(if is_whole { 3 } else { 1 }),
            Self::Plain | Self::Election | Self::Detached => client.lock(key),
        }
    }
}

pub(super) const KEYS: [&str; 2] = ["k0", "k1"];

/// A detached lease with its time of arrival, and the call that held it.
type Parcel = (Duration, DetachedLease, usize);

#[derive(Clone)]
pub(super) struct Task {
    pub(super) profile: Profile,
    pub(super) kind: Kind,
    pub(super) keys: usize,
    pub(super) machine: usize,
    pub(super) client: Client,
    pub(super) parcels: Rc<RefCell<Vec<Parcel>>>,
}

enum Guard {
    Lock(LockGuard),
    Term(TermGuard),
}

/// Returns whether all tasks want the same short lease for a moment. A client then transfers it among its tasks.
fn is_burst() -> bool {
    now().as_millis() % 200 < 30
}

fn chance(per_mille: u64) -> bool {
    random(|it| it.chance(per_mille))
}

impl Task {
    pub(super) async fn run(self) {
        for _ in 0..random(|it| it.between(2, 8)) {
            sleep(if chance(400) { Duration::ZERO } else { random(|it| it.ms(0, 300)) }).await;
            let parcel = self.parcels.borrow_mut().extract_if(.., |it| it.0 <= now()).next();
            let wish = parcel
                .as_ref()
                .map_or_else(|| self.wish(), |it| check(|all| all.wish_to_resume(it.2)));
            let call = check(|it| it.begin(self.machine, wish));
            let taken = self.disturbed(call, self.take(call, wish, parcel)).await;
            let lease = |guard: &Guard| match guard {
                Guard::Lock(guard) => guard.lease().clone(),
                Guard::Term(guard) => guard.lease().clone(),
            };
            check(|it| it.returned(call, taken.as_ref().map(|taken| taken.as_ref().map(lease))));
            if let Some(Ok(guard)) = taken {
                self.hold(call, wish, &lease(&guard), &guard).await;
                self.leave(call, wish, guard).await;
                check(|it| it.left(call));
            }
        }
    }

    fn wish(&self) -> Wish {
        let (ttls, is_varied) = (self.profile.ttls, !is_burst() && self.kind != Kind::Election);
        random(|it| {
            let ttl = if is_burst() { ttls[ttls.len() - 1] } else { it.pick(ttls) };
            // A lone caller must find its lock free. At `max_hold`, the lease worker and the guard both release it, so that
            // neither may get a quorum of equal replies, and the next caller waits for a further release.
            let has_limits = self.kind != Kind::Election && !self.profile.has_lone_caller();
            let max = (has_limits && it.chance(400)).then(|| it.ms(ttl, ttl + 40));
            let longest = max.map_or(ttls[ttls.len() - 1], |_| ttl);
            let is_whole =
                !matches!(self.kind, Kind::ReadWrite | Kind::Semaphore) || it.chance(250);
            Wish {
                key: it.below(self.keys),
                ttl: ms(ttl),
                wait: ms(it.pick(&[0, 40, 400, 3_000])),
                renews: !is_varied || it.chance(700),
                min: (is_varied && has_limits && it.chance(150)).then(|| it.ms(1, longest)),
                max,
                is_whole,
                has_fence: is_varied && is_whole && self.profile.quorum.is_none() && it.chance(300),
                resumes: None,
            }
        })
    }

    async fn take(&self, call: usize, wish: Wish, parcel: Option<Parcel>) -> Result<Guard, Error> {
        let (client, key) = (&self.client, KEYS[wish.key]);
        if let Some((_, lease, ..)) = parcel {
            return client.resume(lease).await.map(Guard::Lock);
        }
        if self.kind == Kind::Election {
            let election = client.election(key).payload(call.to_string());
            return election.ttl(wish.ttl).wait(wish.wait).campaign().await.map(Guard::Term);
        }
        let mut lock = self.kind.lock(client, key, wish.is_whole).ttl(wish.ttl).wait(wish.wait);
        lock = lock.renew(wish.renews).fence(wish.has_fence).fair(!chance(50));
        lock = wish.min.into_iter().fold(lock, Lock::min_hold);
        lock = wish.max.into_iter().fold(lock, Lock::max_hold);
        if chance(70) {
            lock = lock.poll_interval(random(|it| it.ms(1, 100)));
        }
        lock.acquire().await.map(Guard::Lock)
    }

    /// Awaits `future`, unless it is cancelled after some time or some polls. It may also lie unpolled for a while.
    async fn disturbed<F: Future>(&self, call: usize, future: F) -> Option<F::Output> {
        let mut future = pin!(poll_tagged(call, future));
        if self.profile.is_undisturbed() || chance(640) {
            return Some(future.await);
        }
        if chance(500) {
            let longest = random(|it| it.pick(&[2, 20, 60]));
            return timeout(random(|it| it.ms(0, longest)), future).await;
        }
        if let Some(output) = poll_times(random(|it| it.between(1, 7)), future.as_mut()).await {
            return Some(output);
        }
        if chance(700) {
            return None;
        }
        let time = random(|it| it.ms(1, 3_000));
        check(|it| it.unpolled(call, now() + time));
        sleep(time).await;
        if chance(500) { Some(future.await) } else { None }
    }

    /// Works until the body ends. Half of the bodies end with their lease, as under the attribute.
    async fn hold(&self, call: usize, wish: Wish, lease: &Lease, guard: &Guard) {
        let longest = if is_burst() { 2 } else { wish.ttl.as_millis() as u64 * 2 };
        let mut longest = if chance(300) { longest } else { longest / 8 };
        let work = async {
            while let (Guard::Lock(guard), true) = (guard, chance(200)) {
                sleep(random(|it| it.ms(0, longest / 2))).await;
                let ttl = random(|it| it.pick(self.profile.ttls));
                // The work goes on for long enough that a late renewal with the earlier TTL can arrive.
                longest = if is_burst() { longest } else { longest.max(ttl) };
                // The holder may go on before the extension has ended.
                timeout(random(|it| it.ms(0, 20)), guard.extend(ms(ttl))).await;
            }
            sleep(random(|it| it.ms(0, longest))).await;
        };
        let lost = async { if chance(500) { lease.lost().await } else { pending().await } };
        let is_lost = matches!(select(pin!(lost), pin!(work)).await, Either::Left(_));
        check(|it| it.worked(call, is_lost));
    }

    async fn leave(&self, call: usize, wish: Wish, guard: Guard) {
        let release = async |guard| match guard {
            Guard::Lock(guard) => LockGuard::release(guard).await,
            Guard::Term(guard) => TermGuard::resign(guard).await,
        };
        match guard {
            Guard::Lock(guard) if self.kind == Kind::Detached && chance(500) => {
                let Ok(lease) = guard.detach() else { return };
                check(|it| it.detached(call));
                for _ in 0..random(|it| it.between(1, 2)) {
                    let longest =
                        wish.ttl.as_millis() as u64 * 2 / if chance(800) { 16 } else { 1 };
                    let copy = lease.to_secret().parse().expect("the text of a lease");
                    let arrival = now() + random(|it| it.ms(0, longest));
                    self.parcels.borrow_mut().push((arrival, copy, call));
                }
            }
            // On a quorum, the next call could meet the key of a release that is still under way.
            _ if chance(250) && !self.profile.has_lone_caller() => {}
            _ if chance(300) && !self.profile.is_undisturbed() => {
                timeout(random(|it| it.ms(0, 3)), release(guard)).await;
            }
            _ => {
                let outcome = release(guard).await;
                check(|it| it.released(call, &outcome));
            }
        }
    }
}

/// Polls `future` so that the tokens which it draws have the number of its call.
async fn poll_tagged<F: Future>(call: usize, future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|cx| {
        check(|it| it.tag(call));
        future.as_mut().poll(cx)
    })
    .await
}

/// Polls `future` at most so many times.
async fn poll_times<F: Future>(mut polls: u64, mut future: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|cx| {
        polls -= 1;
        match future.as_mut().poll(cx) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}
