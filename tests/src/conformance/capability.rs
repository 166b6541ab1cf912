//! [`Capability`]: what some cases need, and some hosted servers lack.

use std::fmt;

/// Something that not every server has. A target states what it lacks, and the cases that need it are listed as skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// `CLIENT TRACKING`. Without it, a client polls, and stands in no queue.
    Tracking,
    /// The scripts of read/write locks and semaphores, which Tair's proxy refuses.
    Permits,
    /// A command on the record of a fence alone reaches the shard of its lock. twemproxy hashes keys otherwise than a cluster.
    ClusterSlots,
    /// A read outside of a script reaches the primary. Only such a read tells a TairString's version from 2^53 up.
    PlainReadsOfPrimary,
    /// No key expires while a script runs. Otherwise a write at the moment of the expiry is `MaybeCommitted`.
    NoExpiryInScripts,
}

impl Capability {
    /// Returns whether the case of this name needs the capability.
    #[must_use]
    pub fn is_needed_by(self, case: &str) -> bool {
        self.cases().contains(&case)
    }

    const fn cases(self) -> &'static [&'static str] {
        match self {
            Self::Tracking => &[
                "waiting clients are counted",
                "handed over fence has the waiter's retention",
                "foreign change is noticed before the renewal",
                "waiting writer is not passed by readers",
                "writer becomes a reader without a gap",
                "resized semaphore hands its permits over",
            ],
            Self::Permits => &[
                "readers exclude writers and no readers",
                "waiting writer is not passed by readers",
                "semaphore grants all its permits",
                "permits of the dead are free after their ttl",
                "key is one kind of lock",
                "handed over fence has the waiter's retention",
                "writer becomes a reader without a gap",
                "resized semaphore hands its permits over",
                "permits have holders fences and hold limits",
                "detached permits are resumed once",
                "locks of all kinds are acquired together",
                "key of several locks has one mode",
                "guarded write needs a writer",
            ],
            Self::PlainReadsOfPrimary => &["versions are exact at their limits"],
            Self::NoExpiryInScripts => &["no increment is lost to removals"],
            Self::ClusterSlots => &[
                "fence record expires",
                "fence record lasts for its retention",
                "invalid fence record is refused",
            ],
        }
    }
}

impl fmt::Display for Capability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tracking => "CLIENT TRACKING",
            Self::Permits => "the scripts of permits",
            Self::PlainReadsOfPrimary => "plain reads of the primary",
            Self::NoExpiryInScripts => "keys that outlast a script",
            Self::ClusterSlots => "the hash slots of a cluster",
        })
    }
}
