//! [`DetachedLease`]: a held lock as a value, for another process that goes on with it.

#[cfg(feature = "serde")]
mod serde;

use std::{str::FromStr, time::Duration};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::Lease;
use crate::{
    ConfigError, Confirm, Key, Label, LockKind, Permits, Token, Ttl,
    key::slot::is_companion_key,
    options::{HoldLimits, LockOptions},
    time::Timestamp,
};

/// The first field of the text of a plain lock's lease. Clients without leases of permits read it too.
const FORM: &str = "tairlock-lease-1";
/// The first field of the text of a lease of permits, whose last fields are the lock's kind, its permits, and those that are
/// held.
const PERMITS_FORM: &str = "tairlock-lease-2";

const INVENTED: &str = "no guard has made it; pass the text of `to_secret` unchanged";

/// A held lock without a guard: `LockGuard::detach` returns it, and `Lock::resume` or
/// `Client::resume` makes a guard of it again.
///
/// The value names the kind of the lock: a plain lock, a read/write lock, or a semaphore with its number of permits.
///
/// The value can be sent to another process: as text ([`DetachedLease::to_secret`] and [`str::parse`]), or through serde
/// with the feature `serde`. **Treat the text as a secret**, because whoever has it can take over the lock. `Debug` shows
/// no secret.
///
/// No client renews a detached lease. It ends with its TTL, unless a client resumes it before.
///
/// # Limits
///
/// - The text is not signed. Whoever can edit it can change its fencing token, and for
///   `Client::resume` its options and its permits too.
/// - A client reads the leases of its own release and of older ones, so upgrade the receiver first.
/// - A write lock can be downgraded later only if `Client::resume_writer` has resumed it.
/// - `min_hold` and `max_hold` count the time in transit by the wall clocks of the two machines,
///   and are then wrong by one TTL at most. Nothing else needs synchronised clocks.
/// - If the network delivers an acquire after its lease is over, the old token is stored again. A
///   copy of this value can then be resumed, although others held the lock in between. A database
///   that checks fencing tokens rejects its writes.
/// - Without `confirm`, a promoted replica may have missed a `resume`, so a copy can be resumed
///   again. Both holders have the same fencing token, so a database cannot tell them apart.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "the lock stays busy until its TTL ends or a client resumes it"]
pub struct DetachedLease {
    pub(crate) key: Key,
    pub(crate) token: Token,
    pub(crate) ttl: Ttl,
    pub(crate) renew: bool,
    pub(crate) fence: Option<u64>,
    pub(crate) confirm: Option<Confirm>,
    /// The rest of the shortest and of the longest hold, when the lease was detached.
    pub(crate) hold: HoldLimits,
    /// The wall clock's time in milliseconds. Only the hold limits depend on it.
    pub(crate) detached_at: u64,
}

impl DetachedLease {
    /// Returns the lock's key, with the prefix of the client that detached it.
    #[must_use]
    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the kind of the lock.
    #[must_use]
    pub const fn kind(&self) -> LockKind {
        match self.token.held_permits() {
            Some(permits) => permits.kind,
            None => LockKind::Exclusive,
        }
    }

    /// Returns the number of permits that the lease holds: 1 of a plain lock, and all of a read/write lock for a writer.
    #[must_use]
    pub const fn permits(&self) -> u32 {
        match self.token.held_permits() {
            Some(permits) => permits.count,
            None => 1,
        }
    }

    /// Checks that the lease is that of a writer.
    ///
    /// # Errors
    /// [`ConfigError::NoWriter`].
    #[doc(hidden)]
    pub fn checked_writer(self) -> Result<Self, ConfigError> {
        match self.token.held_permits() {
            Some(Permits::WRITE) => Ok(self),
            _ => Err(ConfigError::NoWriter { kind: self.kind() }),
        }
    }

    /// Checks that the lease is that of a lock of a client with this `prefix` and `label`.
    ///
    /// A resume replaces any string that equals the token, and the release then deletes it. So an
    /// invented text must not pass an application's data off as a lock.
    pub(crate) fn check_for_client(&self, prefix: &[u8], label: &Label) -> Result<(), ConfigError> {
        if !self.key.as_bytes().starts_with(prefix) {
            return Err(
                self.other("its key lacks this client's prefix; use a client with its prefix")
            );
        }
        let origin = self.token.origin().filter(|_| !is_companion_key(self.key.as_bytes()));
        match origin {
            None => Err(self.other(INVENTED)),
            // Applications store bare UUIDs too.
            Some(None) if label.text().is_some() && self.kind() == LockKind::Exclusive => {
                Err(self.other("it has no label, unlike this client; use `Lock::resume`"))
            }
            Some(_) => Ok(()),
        }
    }

    /// Returns the lease with the options of `lock`, whose hold limits count from `unix_ms`.
    pub(crate) fn for_lock(self, lock: &LockOptions, unix_ms: u64) -> Result<Self, ConfigError> {
        if self.key != lock.key {
            return Err(self.other("this lock has another key; pass the text of its own guard"));
        }
        if self.token.held_permits() != lock.permits {
            return Err(self.other("this lock is of another kind; use `Client::resume`"));
        }
        if self.token.origin().is_none() {
            return Err(self.other(INVENTED));
        }
        let LockOptions { ttl, renew, confirm, hold, .. } = *lock;
        Ok(Self { ttl, renew, confirm, hold, detached_at: unix_ms, ..self })
    }

    fn other(&self, reason: &'static str) -> ConfigError {
        ConfigError::OtherLease { key: self.key.to_string(), reason }
    }

    /// Returns the fence of the grant, if one was issued. The resumed guard has the same.
    #[must_use]
    pub const fn fence(&self) -> Option<u64> {
        self.fence
    }

    /// Returns the duration of the lease: how long after the last renewal the lock ends unless a client resumes it.
    #[must_use]
    pub const fn ttl(&self) -> Duration {
        self.ttl.as_duration()
    }

    /// Returns the value as printable ASCII text without spaces, which [`str::parse`] reads. The text is a secret.
    #[must_use]
    pub fn to_secret(&self) -> String {
        let encode = |bytes| percent_encode(bytes, NON_ALPHANUMERIC);
        let number = |number: Option<u64>| number.map_or_else(String::new, |it| it.to_string());
        let time = |time: Option<Duration>| number(time.map(millis));
        let (acks, acks_timeout) = self.confirm.map_or_else(Default::default, |confirm| {
            // Earlier releases read `r02` as 2 replicas, which is stricter, and would reject another letter.
            // They read `r002` as they do `r02`. The text has no room for a grace period.
            let scope = match (confirm.is_aof(), confirm.accepts_connected()) {
                (true, _) => "f",
                (false, true) if confirm.degrades() => "r00",
                (false, true) => "r0",
                (false, false) => "r",
            };
            (format!("{scope}{}", confirm.replica_count()), Some(confirm.effective_timeout()))
        });
        let HoldLimits { min, max } = self.hold;
        let (form, permits) = match self.token.held_permits() {
            Some(Permits { kind, count }) => {
                (PERMITS_FORM, format!(":{}:{}:{count}", kind.name(), kind.capacity()))
            }
            None => (FORM, String::new()),
        };
        let fields = [
            form.to_owned(),
            self.ttl.as_millis().to_string(),
            u8::from(self.renew).to_string(),
            number(self.fence),
            acks,
            time(acks_timeout),
            time(min),
            time(max),
            self.detached_at.to_string(),
            encode(self.key.as_bytes()).to_string(),
            encode(self.token.as_bytes()).to_string(),
        ];
        fields.join(":") + &permits
    }

    fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.split(':').collect();
        let [ttl, renew, fence, acks, acks_timeout, min, max, detached_at, key, token] =
            *fields.get(1..11)?
        else {
            return None;
        };
        let permits = match (*fields.first()?, fields.get(11..)?) {
            (FORM, []) => None,
            (PERMITS_FORM, [kind, capacity, count]) => Some(Permits {
                kind: LockKind::parse(&format!("{kind} {capacity}"))?,
                count: count.parse().ok()?,
            }),
            _ => return None,
        };
        let number = |text: &str| match text {
            "" => Some(None),
            text => text.parse::<u64>().ok().map(Some),
        };
        let time = |text| Some(number(text)?.map(Duration::from_millis));
        let ttl = Ttl::new(time(ttl)??).ok()?;
        let confirm = match (acks.split_at_checked(1), time(acks_timeout)?) {
            _ if acks.is_empty() => None,
            (Some(("r", count)), Some(timeout)) => {
                let form = match count.as_bytes() {
                    [b'0', b'0', ..] => Confirm::degrading,
                    [b'0', ..] => Confirm::connected_of,
                    _ => Confirm::replicas,
                };
                Some(form(count.parse().ok()?).timeout(timeout))
            }
            (Some(("f", count)), Some(timeout)) => {
                Some(Confirm::aof(count.parse().ok()?).timeout(timeout))
            }
            _ => return None,
        };
        confirm.map_or(Ok(()), |confirm| confirm.checked(ttl)).ok()?;
        let token: Vec<u8> = percent_decode_str(token).collect();
        let detached = Self {
            key: Key::new(percent_decode_str(key).collect::<Vec<u8>>()).ok()?,
            token: Token::from_bytes(token).for_permits(permits),
            ttl,
            renew: renew == "1",
            fence: number(fence)?,
            confirm,
            hold: HoldLimits { min: time(min)?, max: time(max)? },
            detached_at: number(detached_at)??,
        };
        let is_token = (1..=Token::MAX_LEN).contains(&detached.token.as_bytes().len());
        let is_held = (1..=detached.kind().capacity()).contains(&detached.permits());
        (is_token && is_held).then_some(detached)
    }
}

impl FromStr for DetachedLease {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::parse(text).ok_or(ConfigError::InvalidDetachedLease)
    }
}

impl Lease {
    /// Returns the lease as a value, with its terms; `min` is the rest of the shortest hold.
    pub(crate) fn to_detached(
        &self,
        ttl: Ttl,
        renew: bool,
        confirm: Option<Confirm>,
        min: Option<Duration>,
        now: Timestamp,
    ) -> DetachedLease {
        let end = self.lock().max_hold_at;
        let max = (end != Timestamp::NEVER).then(|| end.since(now));
        DetachedLease {
            key: self.key().clone(),
            token: self.token().clone().for_permits(self.permits()),
            ttl,
            renew,
            fence: self.fence(),
            // The default is that of the client which resumes the lease.
            confirm: confirm
                .filter(|it| !it.is_automatic())
                .map(|it| it.resolve(ttl).with_grace_of(None)),
            hold: HoldLimits { min, max },
            detached_at: self.clock().unix_micros() / 1_000,
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn detached() -> DetachedLease {
        let ms = |ms| Some(Duration::from_millis(ms));
        DetachedLease {
            key: Key::new(b"a:b%\xff\n").unwrap(),
            token: Token::generate(&Label::new("me: é").unwrap()),
            ttl: Ttl::DEFAULT,
            renew: true,
            fence: Some(7),
            confirm: Some(Confirm::aof(2).timeout(Duration::from_millis(300))),
            hold: HoldLimits { min: None, max: ms(60_000) },
            detached_at: 1_700_000_000_000,
        }
    }

    #[test]
    fn detached_lease_round_trips_as_text() {
        let full = detached();
        let replicas = Some(Confirm::replicas(1).timeout(Duration::from_millis(5)));
        let bare = DetachedLease {
            fence: None,
            confirm: None,
            renew: false,
            hold: HoldLimits { min: Some(Duration::from_millis(9)), max: None },
            ..detached()
        };
        for lease in [full, DetachedLease { confirm: replicas, ..detached() }, bare] {
            let text = lease.to_secret();
            assert!(text.bytes().all(|byte| byte.is_ascii_graphic()), "{text}");
            assert_eq!(text.parse(), Ok(lease));
        }
    }

    #[test]
    fn connected_replicas_are_a_number_that_earlier_releases_read() {
        for (form, text) in [(Confirm::connected_of(2), "r02"), (Confirm::degrading(2), "r002")] {
            let confirm = Some(form.timeout(Duration::from_millis(5)));
            let lease = DetachedLease { confirm, ..detached() };
            assert_eq!(lease.to_secret().split(':').nth(4), Some(text));
            assert_eq!(lease.to_secret().parse(), Ok(lease));
        }
    }

    fn with_permits(permits: Permits) -> DetachedLease {
        let token = detached().token.for_permits(Some(permits));
        DetachedLease { token, ..detached() }
    }

    #[test]
    fn text_names_the_kind_and_the_permits() {
        for permits in [Permits::READ, Permits::WRITE, Permits::of_semaphore(8, 3)] {
            let text = with_permits(permits).to_secret();
            let lease: DetachedLease = text.parse().unwrap();
            assert_eq!((lease.kind(), lease.permits()), (permits.kind, permits.count));
            assert_eq!(lease.token.held_permits(), Some(permits), "{text}");
            assert_eq!(lease.checked_writer().is_ok(), permits == Permits::WRITE);
        }
        let too_many = with_permits(Permits::of_semaphore(2, 3)).to_secret();
        assert_eq!(too_many.parse::<DetachedLease>(), Err(ConfigError::InvalidDetachedLease));
    }

    /// Texts of the first release, of which some are still under way.
    #[test]
    fn text_of_a_plain_lock_keeps_its_form() {
        let text = "tairlock-lease-1:10000:1:7::::60000:1700000000000:import%3A7:me";
        let lease: DetachedLease = text.parse().unwrap();
        assert_eq!((lease.kind(), lease.permits()), (LockKind::Exclusive, 1));
        assert_eq!(lease.to_secret(), text);
    }

    #[test]
    fn changed_text_is_no_detached_lease() {
        let text = detached().to_secret();
        let without_token = text.rsplit_once(':').unwrap().0;
        for text in [
            "",
            "tairlock-lease-1",
            without_token,
            &format!("{without_token}:"),
            &format!("{text}:"),
            &text.replacen("-1", "-2", 1),
            &text.replacen("10000", "1", 1),
            &text.replacen("f2", "x2", 1),
            &text.replacen("f2", "é", 1),
            &text.replacen("300", "9999", 1),
        ] {
            let error = text.parse::<DetachedLease>().unwrap_err();
            assert_eq!(error, ConfigError::InvalidDetachedLease, "{text}");
        }
    }

    #[test]
    fn debug_of_detached_lease_shows_no_secret() {
        let lease = detached();
        let whole = String::from_utf8(lease.token.as_bytes().to_vec()).unwrap();
        let secret = whole.rsplit_once('/').unwrap().1;
        assert!(!format!("{lease:?} {lease:#?}").contains(secret));
    }
}
