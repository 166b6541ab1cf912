//! [`LockKind`] and [`Permits`]: locks with several holders, and the part of such a lock that a token stands for.

use std::fmt;

/// The kind of a lock: which holders it can have at the same time.
///
/// All programs must use a key as the same kind of lock. Otherwise an acquire fails with
/// [`Error::OtherKind`](crate::Error::OtherKind).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LockKind {
    /// A plain lock, with one holder.
    Exclusive,
    /// A read/write lock, with one writer or any number of readers.
    ReadWrite,
    /// A semaphore, whose holders share its permits.
    Semaphore {
        /// The number of permits.
        permits: u32,
    },
}

impl LockKind {
    /// The number of permits of a read/write lock. A writer needs all of them, and a reader one.
    const ALL: u32 = u32::MAX;

    /// Returns the number of permits.
    #[must_use]
    #[doc(hidden)]
    pub const fn capacity(self) -> u32 {
        match self {
            Self::Exclusive => 1,
            Self::ReadWrite => Self::ALL,
            Self::Semaphore { permits } => permits,
        }
    }

    /// Returns the name of the kind on the server.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Exclusive => "string",
            Self::ReadWrite => "rw",
            Self::Semaphore { .. } => "semaphore",
        }
    }

    /// Returns whether a caller that wants this kind accepts the kind that it has `found`.
    pub(crate) fn accepts(self, found: Self, adopts_permits: bool) -> bool {
        found == self || (adopts_permits && found.name() == self.name())
    }

    /// Parses the beginning of the lock's state on the server: the name of the kind, and its permits.
    pub(crate) fn parse(state: &str) -> Option<Self> {
        let mut words = state.split(' ');
        match (words.next()?, words.next()) {
            ("string", None) => Some(Self::Exclusive),
            ("rw", Some(_)) => Some(Self::ReadWrite),
            ("semaphore", Some(permits)) => {
                Some(Self::Semaphore { permits: permits.parse().ok()? })
            }
            _ => None,
        }
    }
}

/// Writes the kind with its article, as errors name it.
impl fmt::Display for LockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exclusive => f.write_str("a plain lock"),
            Self::ReadWrite => f.write_str("a read/write lock"),
            Self::Semaphore { permits: 1 } => f.write_str("a semaphore with 1 permit"),
            Self::Semaphore { permits } => write!(f, "a semaphore with {permits} permits"),
        }
    }
}

/// The permits that a token stands for, of a lock with several holders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Permits {
    /// The kind of the lock.
    pub kind: LockKind,
    /// The number of permits.
    pub count: u32,
}

impl Permits {
    /// The permit of a reader.
    pub const READ: Self = Self { kind: LockKind::ReadWrite, count: 1 };
    /// The permits of a writer.
    pub const WRITE: Self = Self { kind: LockKind::ReadWrite, count: LockKind::ALL };

    /// Returns `count` of the permits of a semaphore that has `permits`.
    #[must_use]
    pub const fn of_semaphore(permits: u32, count: u32) -> Self {
        Self { kind: LockKind::Semaphore { permits }, count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_is_read_from_the_state_that_scripts_store() {
        for kind in [LockKind::ReadWrite, LockKind::Semaphore { permits: 8 }] {
            let state = format!("{} {} 3 1700000000000000", kind.name(), kind.capacity());
            assert_eq!(LockKind::parse(&state), Some(kind));
        }
        assert_eq!(LockKind::parse("string"), Some(LockKind::Exclusive));
        for foreign in ["", "hash", "list", "rw", "semaphore", "semaphore x", "string 1"] {
            assert_eq!(LockKind::parse(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn semaphore_is_displayed_with_its_permits() {
        let text = |permits| LockKind::Semaphore { permits }.to_string();
        assert_eq!([text(1), text(8)], ["a semaphore with 1 permit", "a semaphore with 8 permits"]);
    }
}
