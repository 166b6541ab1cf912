//! [`LockSet`]: several locks as one, in one order for every caller; and [`Leases`], once they are held.

use std::{
    fmt,
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use event_listener::{Event, EventListener};

use super::expiry::ExpiryTimer;
use crate::{
    ConfigError, Confirm, Error, Key, Lease, LockKind, LossReason, Permits,
    options::{HoldLimits, LockOptions},
    time::{Clock, Timestamp},
};

/// The locks of one call that acquires several, with their options.
///
/// The locks are sorted by the bytes of their keys, and each key is there once. Two calls acquire their common locks in the
/// same order, and therefore cannot deadlock.
#[derive(Clone, Debug)]
pub struct LockSet(Vec<LockOptions>);

impl LockSet {
    /// The largest number of locks that one call may give.
    pub const MAX_LEN: usize = 1_000_000;

    /// Creates the set of `locks`. A lock that is given twice counts once, with the options of the first, and with the fence
    /// and the confirmation that either asks for. The permits of one semaphore add up.
    ///
    /// # Errors
    /// [`ConfigError::NoKeys`] if there is no lock, [`ConfigError::DuplicateKey`] if two of them have the same key in
    /// different modes, [`ConfigError::OverLimit`] for more than [`LockSet::MAX_LEN`]; otherwise the error of a lock.
    pub fn new(locks: impl IntoIterator<Item = Result<LockOptions, Error>>) -> Result<Self, Error> {
        let check = |count| ConfigError::check_limit("locks in one call", count, Self::MAX_LEN);
        let locks = locks.into_iter();
        check(locks.size_hint().0)?;
        let mut locks = locks.take(Self::MAX_LEN + 1).collect::<Result<Vec<_>, _>>()?;
        check(locks.len())?;
        locks.sort_by(|a, b| a.key.cmp(&b.key));
        let mut set: Vec<LockOptions> = Vec::with_capacity(locks.len());
        for lock in locks {
            match set.last_mut().filter(|last| last.key == lock.key) {
                None => set.push(lock),
                Some(last) => {
                    last.permits = sum(&lock.key, last.permits, lock.permits)?;
                    last.fence |= lock.fence;
                    last.confirm =
                        last.confirm.into_iter().chain(lock.confirm).reduce(Confirm::union);
                }
            }
        }
        if set.is_empty() { Err(ConfigError::NoKeys.into()) } else { Ok(Self(set)) }
    }

    /// Returns the locks with their options, in the order in which they are acquired.
    #[must_use]
    pub fn locks(&self) -> &[LockOptions] {
        &self.0
    }

    /// Changes the options of each lock by `change`.
    ///
    /// # Errors
    /// The first error of `change`.
    #[doc(hidden)]
    pub fn change(
        self,
        change: impl Fn(LockOptions) -> Result<LockOptions, ConfigError>,
    ) -> Result<Self, ConfigError> {
        self.0.into_iter().map(change).collect::<Result<_, _>>().map(Self)
    }

    /// Checks the options of each lock.
    ///
    /// # Errors
    /// As [`LockOptions::checked`].
    pub fn checked(&self) -> Result<&Self, ConfigError> {
        self.0.iter().try_for_each(|lock| lock.checked().map(drop))?;
        Ok(self)
    }

    /// Returns the options of the locks that remain after the first `held` ones, in a call that began at `began`. The wait
    /// for each lock is the rest of its whole wait.
    ///
    /// The options have no `min_hold`, because the caller may never receive the lock. It applies once all locks are held.
    ///
    /// The iterator is lazy: on a quorum, a driver asks again for each lock and takes only the first.
    pub fn remaining(
        &self,
        held: usize,
        began: Timestamp,
        now: Timestamp,
    ) -> impl Iterator<Item = LockOptions> {
        self.0.iter().skip(held).map(move |lock| LockOptions {
            wait: lock.wait.saturating_sub(now.since(began)),
            has_default_wait: false,
            hold: HoldLimits { min: None, ..lock.hold },
            ..lock.clone()
        })
    }

    /// Returns the set with [`LockOptions::with_long_wait`] for each lock.
    pub(crate) fn with_long_wait(&self) -> Self {
        Self(self.0.iter().cloned().map(LockOptions::with_long_wait).collect())
    }

    /// Returns how long a blocking call that has failed waits for the release of its locks: for the rest of the `response` timeout
    /// that a call may add to its wait. A server that has used more than half of it is too slow for that.
    #[must_use]
    pub(crate) fn rollback_time(
        &self,
        began: Timestamp,
        response: Duration,
        now: Timestamp,
    ) -> Duration {
        let wait = self.0.iter().map(|lock| lock.wait).max().unwrap_or_default();
        let left = response.saturating_sub(now.since(began).saturating_sub(wait));
        if left >= response / 2 { left } else { Duration::ZERO }
    }

    /// Maps the error of one lock to the error of the set: the wait counts from the beginning of the call.
    #[must_use]
    pub(crate) fn map_error(&self, error: Error, began: Timestamp, now: Timestamp) -> Error {
        let waits = |key: &Key| self.0.iter().any(|lock| lock.key == *key && !lock.wait.is_zero());
        match error {
            Error::Busy { key, kind } if waits(&key) => {
                Error::TimedOut { key, kind, waited: now.since(began), never_expires: false }
            }
            Error::TimedOut { key, kind, never_expires, .. } => {
                Error::TimedOut { key, kind, waited: now.since(began), never_expires }
            }
            error => error,
        }
    }
}

/// Returns the permits for a key that is given with both `one` and `other`.
fn sum(
    key: &Key,
    one: Option<Permits>,
    other: Option<Permits>,
) -> Result<Option<Permits>, ConfigError> {
    match (one, other) {
        (Some(Permits { kind: kind @ LockKind::Semaphore { .. }, count }), Some(more))
            if more.kind == kind =>
        {
            let wanted = u64::from(count) + u64::from(more.count);
            let too_many = |_| ConfigError::PermitsOutOfRange { wanted, permits: kind.capacity() };
            Ok(Some(Permits { kind, count: wanted.try_into().map_err(too_many)? }))
        }
        _ if one == other => Ok(one),
        _ => Err(ConfigError::DuplicateKey { key: key.to_string() }),
    }
}

/// The leases of several locks that were acquired together: a clonable view.
#[derive(Clone)]
pub struct Leases {
    /// Ordered by key.
    leases: Arc<[Lease]>,
    /// The prefix of the client's keys.
    prefix: Arc<[u8]>,
}

impl Leases {
    /// Creates the view of leases of a client whose keys begin with `prefix`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_prefix(prefix: Arc<[u8]>, leases: impl IntoIterator<Item = Lease>) -> Self {
        let mut leases: Vec<_> = leases.into_iter().collect();
        leases.sort_by(|a, b| a.key().cmp(b.key()));
        Self { leases: leases.into(), prefix }
    }

    /// Returns the lease of `key`: the key as it was given to the client, or with the client's prefix, as [`Lease::key`] has
    /// it. If both readings name a lease, the second one counts.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&Lease> {
        let find = |key: &[u8]| {
            let at = self.leases.binary_search_by(|lease| lease.key().as_bytes().cmp(key));
            self.leases.get(at.ok()?)
        };
        find(key.as_ref()).or_else(|| find(&[&self.prefix, key.as_ref()].concat()))
    }

    /// Returns the leases, ordered by key.
    pub fn iter(&self) -> std::slice::Iter<'_, Lease> {
        self.leases.iter()
    }

    /// Returns whether all leases are certainly still valid.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.iter().all(Lease::is_held)
    }

    /// Returns the time for which all leases are certainly valid without a renewal.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.iter().map(Lease::remaining).min().unwrap_or_default()
    }

    /// Resolves with the key and the reason when one of the leases is lost.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing: a later call returns the loss at once.
    pub async fn lost(&self) -> (Key, LossReason) {
        let (mut watches, activity) = (Vec::new(), self.clock().watch());
        poll_fn(|cx| activity.poll(cx, |cx| self.poll_lost(&mut watches, cx))).await
    }

    /// Blocks the thread until one of the leases is lost, for at most `limit`; `None` if none is lost by then.
    #[must_use]
    pub fn wait_lost(&self, limit: Duration) -> Option<(Key, LossReason)> {
        struct Woken(Event);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.notify(usize::MAX);
            }
        }
        let clock = self.clock();
        let limit = clock.now() + limit;
        let woken = Arc::new(Woken(Event::new()));
        let waker = Waker::from(Arc::clone(&woken));
        let mut watches = Vec::new();
        loop {
            let listener = woken.0.listen();
            if let Poll::Ready(lost) =
                self.poll_lost(&mut watches, &mut Context::from_waker(&waker))
            {
                return Some(lost);
            }
            if clock.now() >= limit {
                return None;
            }
            // The clock ends a lease, even if no thread of the client runs.
            let end = self.iter().filter_map(Lease::expires_at).min();
            clock.wait(listener, end.unwrap_or(limit).min(limit));
        }
    }

    /// Returns the clock of the leases, which are of one client.
    fn clock(&self) -> Clock {
        self.leases.first().map_or_else(Clock::system, |lease| lease.clock().clone())
    }

    fn poll_lost(
        &self,
        watches: &mut Vec<(Option<EventListener>, ExpiryTimer)>,
        cx: &mut Context<'_>,
    ) -> Poll<(Key, LossReason)> {
        watches.resize_with(self.leases.len(), Default::default);
        for (lease, (listener, timer)) in self.iter().zip(watches) {
            if let Poll::Ready(reason) = lease.poll_lost_or_expired(listener, timer, cx) {
                return Poll::Ready((lease.key().clone(), reason));
            }
        }
        Poll::Pending
    }
}

impl FromIterator<Lease> for Leases {
    fn from_iter<I: IntoIterator<Item = Lease>>(leases: I) -> Self {
        Self::with_prefix(Arc::default(), leases)
    }
}

impl<'a> IntoIterator for &'a Leases {
    type Item = &'a Lease;
    type IntoIter = std::slice::Iter<'a, Lease>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(key: &str, permits: Option<Permits>) -> Result<LockOptions, Error> {
        Ok(LockOptions { permits, ..LockOptions::new(Key::new(key)?) })
    }

    fn lock_set(keys: &[&str]) -> Result<LockSet, Error> {
        LockSet::new(keys.iter().map(|key| options(key, None)))
    }

    #[test]
    fn lock_set_is_sorted_deduplicated_and_not_empty() {
        let all = lock_set(&["b", "a", "b", "Z"]).unwrap();
        let keys: Vec<_> = all.locks().iter().map(|lock| lock.key.to_string()).collect();
        assert_eq!(keys, ["Z", "a", "b"]);
        assert!(matches!(lock_set(&[]), Err(Error::Config(ConfigError::NoKeys))));
        assert!(matches!(lock_set(&["a", ""]), Err(Error::Config(ConfigError::EmptyKey))));
    }

    #[test]
    fn repeated_lock_has_the_stronger_confirmation() {
        let with = |confirm| options("k", None).map(|lock| lock.confirm(confirm));
        let (none, one, two) = (Confirm::none(), Confirm::replicas(1), Confirm::replicas(2));
        for (a, b, both) in
            [(none, one, one), (one, two, two), (two, Confirm::aof(0), Confirm::aof(2))]
        {
            for pair in [[a, b], [b, a]] {
                assert_eq!(LockSet::new(pair.map(with)).unwrap().locks()[0].confirm, Some(both));
            }
        }
    }

    #[test]
    fn list_is_refused_only_above_a_million_locks() {
        let lock = options("k", None);
        let error = LockSet::new(std::iter::from_fn(|| Some(lock.clone()))).unwrap_err();
        assert!(matches!(error, Error::Config(ConfigError::OverLimit { max: 1_000_000, .. })));
        let longest = LockSet::new(std::iter::repeat_n(lock, 1_000_000)).unwrap();
        assert_eq!(longest.locks().len(), 1);
    }

    #[test]
    fn rollback_has_the_rest_of_the_response_timeout() {
        let (all, began) = (lock_set(&["a"]).unwrap(), Timestamp::from_nanos(0));
        let ms = Duration::from_millis;
        for (late, left) in [(0, 1_000), (120, 880), (500, 500), (501, 0)] {
            let now = began + all.locks()[0].wait + ms(late);
            assert_eq!(all.rollback_time(began, ms(1_000), now), ms(left));
        }
    }

    #[test]
    fn key_has_one_mode_and_permits_add_up() {
        let (read, write) = (Some(Permits::READ), Some(Permits::WRITE));
        let two = |count| Some(Permits::of_semaphore(2, count));
        let three = Some(Permits::of_semaphore(3, 1));
        for (one, other, both) in [
            (None, None, Some(None)),
            (read, read, Some(read)),
            (two(1), two(1), Some(two(2))),
            (two(1), three, None),
            (read, write, None),
            (None, write, None),
            (read, two(1), None),
        ] {
            let set = LockSet::new([options("k", one), options("a", None), options("k", other)]);
            match (set, both) {
                (Ok(set), Some(both)) => assert_eq!(set.locks()[1].permits, both),
                (Err(Error::Config(ConfigError::DuplicateKey { key })), None) => {
                    assert_eq!(key, "k");
                }
                (set, _) => panic!("{one:?} and {other:?}: {set:?}"),
            }
        }
        let too_many = LockSet::new([options("k", two(2)), options("k", two(1))]).unwrap();
        let error = too_many.checked().unwrap_err();
        assert_eq!(error, ConfigError::PermitsOutOfRange { wanted: 3, permits: 2 });
        let most = [u32::MAX, 1].map(|count| Some(Permits::of_semaphore(u32::MAX, count)));
        let error = LockSet::new(most.map(|permits| options("k", permits))).unwrap_err();
        let Error::Config(error) = error else { panic!("{error}") };
        assert_eq!(error, ConfigError::PermitsOutOfRange { wanted: 1 << 32, permits: u32::MAX });
    }

    #[test]
    fn waits_count_from_the_beginning_of_the_call() {
        let (all, began) = (lock_set(&["a", "b"]).unwrap(), Timestamp::from_nanos(0));
        let rest: Vec<_> = all.remaining(1, began, began + Duration::from_secs(2)).collect();
        let [rest] = &rest[..] else { panic!("one is left") };
        assert_eq!((rest.key.as_bytes(), rest.wait), (&b"b"[..], Duration::from_secs(1)));
        let now = began + Duration::from_secs(5);
        assert_eq!(all.remaining(0, began, now).next().unwrap().wait, Duration::ZERO);
        let busy = Error::Busy { key: rest.key.clone(), kind: LockKind::Exclusive };
        let error = all.map_error(busy, began, now);
        assert!(
            matches!(error, Error::TimedOut { waited, .. } if waited == Duration::from_secs(5))
        );
    }

    #[test]
    fn busy_lock_without_a_wait_stays_busy() {
        let at_once = options("b", None).map(|lock| LockOptions { wait: Duration::ZERO, ..lock });
        let (all, now) =
            (LockSet::new([options("a", None), at_once]).unwrap(), Timestamp::default());
        let busy = Error::Busy { key: Key::new("b").unwrap(), kind: LockKind::Exclusive };
        assert!(matches!(all.map_error(busy, now, now), Error::Busy { .. }));
    }

    #[test]
    fn remaining_locks_keep_max_hold_but_no_min_hold() {
        let (min, max) = (Some(Duration::from_secs(1)), Some(Duration::from_secs(60)));
        let hold = HoldLimits { min, max };
        let all = LockSet::new([options("a", None).map(|lock| LockOptions { hold, ..lock })]);
        let now = Timestamp::default();
        let first = all.unwrap().remaining(0, now, now).next().unwrap();
        assert_eq!(first.hold, HoldLimits { min: None, max });
    }
}
