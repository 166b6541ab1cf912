//! [`Pause`]: a grace period in which writes do not count, as its errors describe it.

use std::{borrow::Cow, time::Duration};

/// Begins each remedy for a missing replica. Nobody may be told to repair one, because it may only
/// be loading its data, and a restart makes it begin again.
macro_rules! await_replicas {
    ($rest:literal) => {
        concat!("let a replica that is loading finish, and start one that is down", $rest)
    };
}
pub(crate) use await_replicas;

/// Ends each remedy for a pause or a refusal of the default.
pub(crate) const OPT_OUT: &str = "accept with `Confirm::none()` (for `from_env`: \
                                  TAIRLOCK_CONFIRM=none) that a failover can lose locks and updates";

/// A grace period that has kept a write from counting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    /// The addresses of the missing replicas; none if the server has never listed them.
    pub(super) missing: Vec<String>,
    pub(super) left: Duration,
    /// Why no failure detector has ended it sooner, or why it has not ended in time, and the remedy.
    pub(super) obstacle: Option<(Cow<'static, str>, Cow<'static, str>)>,
    /// The TTL of a lease that has ended during the period, and one that would have outlasted it.
    pub(super) ttls: Option<(Duration, Duration)>,
}

impl Pause {
    /// Returns this as the cause of the loss of a lease with `ttl`, which `lasting` would outlast.
    pub(crate) fn outlasting(&self, ttl: Duration, lasting: Duration) -> Self {
        Self { ttls: (ttl < lasting).then_some((ttl, lasting)), ..self.clone() }
    }

    /// Returns who is missing, and for how much longer that matters.
    pub(super) fn cause(&self) -> String {
        let who = match &self.missing[..] {
            [] => "a replica is".to_owned(),
            [one] => format!("the replica {one} is"),
            several => format!("the replicas {} are", several.join(" and ")),
        };
        let seconds = self.left.as_millis().div_ceil(1_000);
        let until = match &self.obstacle {
            Some((cause, _)) if seconds == 0 => format!("as long as {cause}"),
            Some((cause, _)) => format!("for up to {seconds} s more ({cause})"),
            None => format!("for up to {} s more", seconds.max(1)),
        };
        let ttl = self.ttls.map(|(ttl, _)| format!(", which a TTL of {ttl:?} does not outlast"));
        let ttl = ttl.unwrap_or_default();
        format!("{who} missing or slow, and may have been promoted, so writes pause {until}{ttl}")
    }

    /// Returns the ways out.
    pub(super) fn remedy(&self) -> String {
        let first = match (self.ttls, &self.obstacle) {
            (Some((_, lasting)), _) => format!("set `ttl` to {lasting:?}").into(),
            (None, Some((_, remedy))) => remedy.clone(),
            (None, None) => await_replicas!(", or wait until the pause has ended").into(),
        };
        format!("{first}; or {OPT_OUT}")
    }
}
