//! [`Claim`]: a request for a slice of time, in which other clients leave a versioned value alone.

use std::time::Duration;

/// A request for the slice of time behind all that were claimed. The TTL of the claim's key is the end of the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The time until the slice begins if there is no other. Frequent writers notice the key meanwhile.
    pub notice: Duration,
    /// The length of the slice.
    pub length: Duration,
}

impl Claim {
    /// The time by which every slice ends. A claim of a later one is refused.
    pub(crate) const MAX_AHEAD: Duration = Duration::from_secs(1);
    /// The shortest timeout of a request about claims. A timeout costs a blocking client its connection.
    pub(crate) const MIN_TIMEOUT: Duration = Duration::from_millis(100);

    /// Returns the claim in whole milliseconds, as a server has them. A slice gets up to one more, because timers are late.
    #[must_use]
    pub const fn rounded(self) -> Self {
        const fn whole(time: Duration) -> Duration {
            Duration::new(time.as_secs(), time.subsec_millis() * 1_000_000)
        }
        let length = whole(self.length).saturating_add(Duration::from_millis(1));
        Self { notice: whole(self.notice), length }
    }
}
