//! [`Confirm`]: the replicas that must acknowledge a grant before it counts.

use std::time::Duration;

use crate::{ConfigError, Ttl};

/// The replicas that must acknowledge a grant, and every renewal, before it counts.
///
/// A server replies before its replicas have the write. If the server then fails and a replica is promoted, the lock
/// is free there, although its holder relies on it. With confirmation, a holder relies only on what the replicas have
/// acknowledged.
///
/// Versioned values have an option of their own, `Versioned::confirm`.
///
/// Confirmation is not consensus. Sentinels and clusters may promote a replica that lacks a write which `n` other
/// replicas acknowledged. Require as many replicas as can be promoted, or use a fence (`LockGuard::fence`). Under
/// sentinels, [`Confirm::connected_of`] requires all of them and still goes on after the loss of a server.
///
/// ```
/// # use std::time::Duration;
/// # extern crate tairlock_core as tairlock;
/// use tairlock::Confirm;
///
/// let by_one = Confirm::replicas(1).timeout(Duration::from_millis(200));
/// let on_disk = Confirm::aof(1); // in the server's own append-only file, and in one replica's
/// assert_ne!(by_one, on_disk);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub struct Confirm {
    scope: Scope,
    timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Scope {
    None,
    Replicas(u32),
    ConnectedOf(u32),
    Aof(u32),
}

impl Confirm {
    /// The default timeout, if a third of the TTL is not less.
    const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

    /// Requires `count` replicas, at least 1, to have the write in memory (`WAIT`).
    ///
    /// 0 is rejected with [`ConfigError::ConfirmZeroReplicas`] before a command is sent.
    pub const fn replicas(count: u32) -> Self {
        Self { scope: Scope::Replicas(count), timeout: None }
    }

    /// Requires every connected replica to have the write in memory, of a primary that has `count` replicas when all
    /// servers are up. Under sentinels, this survives the loss of a server.
    ///
    /// If fewer than `count` are connected, at least one must be, and the sentinels must vouch for the primary after the
    /// write: a majority of them answers, and none doubts the primary or is replacing it. A grant, and the record that a run
    /// has begun, are tried again within the call's `wait`. Without sentinels, all `count` replicas must acknowledge.
    ///
    /// Give all servers the same `replica-priority`. Otherwise the sentinels may promote a replica that has lost its link,
    /// and lacks confirmed writes. The doctor reports that.
    ///
    /// 0 is rejected with [`ConfigError::ConfirmZeroReplicas`] before a command is sent.
    pub const fn connected_of(count: u32) -> Self {
        Self { scope: Scope::ConnectedOf(count), timeout: None }
    }

    /// Requires the write on disk: in the server's own append-only file, and in those of `replicas` replicas
    /// (`WAITAOF`).
    ///
    /// `replicas` may be 0. Redis and Valkey support this from 7.2 on.
    ///
    /// With `appendfsync everysec`, the default, a server writes to disk once a second. The timeout must then exceed
    /// one second, and the TTL must be at least three times the timeout.
    pub const fn aof(replicas: u32) -> Self {
        Self { scope: Scope::Aof(replicas), timeout: None }
    }

    /// Requires no confirmation: for one lock of a client that requires it for all others.
    pub const fn none() -> Self {
        Self { scope: Scope::None, timeout: None }
    }

    /// Sets how long the replicas have to acknowledge: 1 ms to a third of the lock's TTL, rounded up to whole
    /// milliseconds.
    ///
    /// Defaults to 1 s, or to a third of the TTL if that is less. Any other value is rejected with
    /// [`ConfigError::ConfirmOutOfRange`] before a command is sent.
    ///
    /// The time is part of the lease. Servers may exceed it by up to 100 ms. With [`connected_of`](Self::connected_of), the
    /// question to the sentinels may add the client's response timeout.
    pub const fn timeout(self, limit: Duration) -> Self {
        Self { timeout: Some(limit), ..self }
    }

    /// Returns the confirmation; `None` if none is required.
    #[must_use]
    pub(crate) fn enabled(self) -> Option<Self> {
        (self.scope != Scope::None).then_some(self)
    }

    /// Sets the default timeout for a lock of this TTL, unless a timeout is set.
    pub(crate) fn resolve(self, ttl: Ttl) -> Self {
        self.timeout(self.timeout.unwrap_or_else(|| Self::DEFAULT_TIMEOUT.min(most(ttl))))
    }

    /// Checks the timeout and the number of replicas for a lock of this TTL.
    pub(crate) fn checked(self, ttl: Ttl) -> Result<(), ConfigError> {
        if matches!(self.scope, Scope::Replicas(0) | Scope::ConnectedOf(0)) {
            return Err(ConfigError::ConfirmZeroReplicas);
        }
        let most = most(ttl);
        match self.timeout.filter(|given| !(Duration::from_millis(1)..=most).contains(given)) {
            Some(given) => Err(ConfigError::ConfirmOutOfRange { given, most }),
            None => Ok(()),
        }
    }

    /// Returns the number of required acknowledgements, the server's own append-only file included.
    pub(crate) const fn required(self) -> u32 {
        match self.scope {
            Scope::None => 0,
            Scope::Replicas(count) | Scope::ConnectedOf(count) => count,
            Scope::Aof(replicas) => replicas.saturating_add(1),
        }
    }

    /// Returns the number of required replicas.
    pub(crate) const fn replica_count(self) -> u32 {
        match self.scope {
            Scope::None => 0,
            Scope::Replicas(count) | Scope::ConnectedOf(count) | Scope::Aof(count) => count,
        }
    }

    /// Returns whether the write must be in append-only files, not only in memory.
    pub(crate) const fn is_aof(self) -> bool {
        matches!(self.scope, Scope::Aof(_))
    }

    /// Returns whether the replicas that are connected will do, if sentinels vouch for the primary.
    pub(crate) const fn accepts_connected(self) -> bool {
        matches!(self.scope, Scope::ConnectedOf(_))
    }

    /// Returns whether a write that was confirmed like this has all the copies that `other` requires.
    pub(crate) const fn covers(self, other: Self) -> bool {
        let is_one_certain = self.accepts_connected() && !other.accepts_connected();
        let replicas = if is_one_certain { 1 } else { self.replica_count() };
        replicas >= other.replica_count() && (self.is_aof() || !other.is_aof())
    }

    /// Returns a confirmation that covers both.
    pub(crate) fn union(self, other: Self) -> Self {
        if self.covers(other) {
            self
        } else if other.covers(self) {
            other
        } else {
            // One requires the disk or a fixed number, and the other more replicas.
            let scope = if self.is_aof() || other.is_aof() { Scope::Aof } else { Scope::Replicas };
            let scope = scope(self.replica_count().max(other.replica_count()));
            Self { scope, timeout: self.timeout.max(other.timeout) }
        }
    }

    /// Returns the timeout in whole milliseconds, rounded up.
    pub(crate) fn effective_timeout(self) -> Duration {
        let limit = self.timeout.unwrap_or(Self::DEFAULT_TIMEOUT);
        Duration::from_millis(
            u64::try_from(limit.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX),
        )
    }
}

/// Returns the confirmation by the append-only files of the primary and of all replicas that `confirm` counts.
pub const fn on_disk(confirm: Confirm) -> Confirm {
    Confirm { scope: Scope::Aof(confirm.replica_count()), ..confirm }
}

/// Returns the longest timeout for this TTL. The rest of the lease leaves time for a second attempt.
fn most(ttl: Ttl) -> Duration {
    ttl.as_duration() / 3
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ttl(ms: u64) -> Ttl {
        Ttl::new(Duration::from_millis(ms)).unwrap()
    }

    #[test]
    fn confirm_timeout_is_bounded_by_the_ttl() {
        let ms = Duration::from_millis;
        for (given, of, fits) in [
            (None, 10_000, Ok(1_000)),
            (None, 300, Ok(100)),
            (None, 10, Ok(4)),
            (Some(ms(200)), 600, Ok(200)),
            (Some(Duration::from_micros(1_001)), 600, Ok(2)),
            (Some(ms(201)), 600, Err(200)),
            (Some(ms(0)), 600, Err(200)),
            (Some(Duration::from_micros(999)), 600, Err(200)),
            (Some(Duration::MAX), 600, Err(200)),
        ] {
            let plain = Confirm::replicas(1);
            let confirm = given.map_or(plain, |given| plain.timeout(given));
            match (confirm.checked(ttl(of)), fits) {
                (Ok(()), Ok(limit)) => {
                    assert_eq!(confirm.resolve(ttl(of)).effective_timeout(), ms(limit))
                }
                (Err(ConfigError::ConfirmOutOfRange { most, .. }), Err(limit)) => {
                    assert_eq!(most, ms(limit));
                }
                other => panic!("{given:?} of {of}: {other:?}"),
            }
        }
    }

    #[test]
    fn connected_replicas_cover_no_fixed_number_above_one() {
        let (connected, fixed) = (Confirm::connected_of, Confirm::replicas);
        for (one, other, both) in [
            (connected(2), fixed(1), connected(2)),
            (connected(2), fixed(2), fixed(2)),
            (connected(3), fixed(2), fixed(3)),
            (connected(3), connected(2), connected(3)),
            (connected(2), Confirm::aof(0), Confirm::aof(2)),
        ] {
            assert_eq!((one.union(other), other.union(one)), (both, both));
        }
    }

    #[test]
    fn confirm_needs_at_least_one_replica() {
        assert_eq!(Confirm::replicas(0).checked(ttl(600)), Err(ConfigError::ConfirmZeroReplicas));
        let of_none = Confirm::connected_of(0).checked(ttl(600));
        assert_eq!(of_none, Err(ConfigError::ConfirmZeroReplicas));
        assert_eq!(Confirm::aof(0).checked(ttl(600)), Ok(()));
        assert_eq!((Confirm::aof(0).required(), Confirm::aof(2).required()), (1, 3));
        assert_eq!((Confirm::none().enabled(), Confirm::none().checked(ttl(600))), (None, Ok(())));
    }
}
