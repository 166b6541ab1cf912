//! [`Capability`]: what some cases need, and some hosted servers lack.

use std::fmt;

/// Something that not every server has. A target states what it lacks, and the cases that need it are listed as skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// `CLIENT TRACKING`. Without it, a holder learns of a loss at its next renewal.
    Tracking,
    /// A command on the record of a fence alone reaches the shard of its lock. twemproxy hashes keys otherwise than a cluster.
    ClusterSlots,
    /// A hash tag ends at the first `}`. For Redis Enterprise, a `}` in a lock's key extends the
    /// tag of its companion keys, which are then in another slot.
    ClusterHashTags,
    /// A read outside of a script reaches the primary. Only such a read tells a TairString's version from 2^53 up.
    PlainReadsOfPrimary,
    /// No key expires while a script runs. Otherwise a write at the moment of the expiry is `MaybeCommitted`.
    NoExpiryInScripts,
    /// `SCAN`, which a listing needs.
    Scan,
}

impl Capability {
    /// Returns whether the case of this name needs the capability.
    #[must_use]
    pub fn is_needed_by(self, case: &str) -> bool {
        self.cases().contains(&case)
    }

    const fn cases(self) -> &'static [&'static str] {
        match self {
            Self::Tracking => &["foreign change is noticed before the renewal"],
            Self::PlainReadsOfPrimary => &["versions are exact at their limits"],
            Self::NoExpiryInScripts => &["no increment is lost to removals"],
            Self::Scan => &["once lists unknown outcomes"],
            Self::ClusterHashTags => &["any bytes are a valid key", "fence record expires"],
            Self::ClusterSlots => &[
                "fence record expires",
                "fence record lasts for its retention",
                "handed over fence has the waiter's retention",
                "invalid fence record is refused",
            ],
        }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tracking => "CLIENT TRACKING",
            Self::PlainReadsOfPrimary => "plain reads of the primary",
            Self::NoExpiryInScripts => "keys that outlast a script",
            Self::Scan => "SCAN",
            Self::ClusterHashTags => "the hash tags of Redis Cluster",
            Self::ClusterSlots => "the hash slots of a cluster",
        })
    }
}
