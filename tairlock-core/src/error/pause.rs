//! [`Pause`]: a grace period in which writes do not count, as its errors describe it.

use std::time::Duration;

use super::shortfall::{OPT_OUT, Shortfall, await_replicas};
use crate::Ttl;

/// A grace period that has kept a write from counting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pause {
    /// The addresses of the missing replicas; none if the server has never listed them.
    pub(crate) missing: Vec<String>,
    pub(crate) left: Duration,
    /// The reason why no witness has ended it sooner, or why it has not ended in time.
    pub(crate) cause: Shortfall,
    /// The TTL of a lease that has ended during the period, and one that would have outlasted it.
    pub(crate) ttls: Option<(Duration, Duration)>,
}

impl Pause {
    /// Returns this pause as the cause of the loss of a lease with `ttl`, which `lasting` outlasts.
    pub(crate) fn outlasting(&self, ttl: Ttl, lasting: Ttl) -> Shortfall {
        Shortfall::pause(Self {
            ttls: Some((ttl.as_duration(), lasting.as_duration())),
            ..self.clone()
        })
    }

    /// Returns who is missing, and for how much longer that matters.
    pub(crate) fn cause(&self) -> String {
        let who = match &self.missing[..] {
            [] => "a replica is".to_owned(),
            [one] => format!("the replica {one} is"),
            several => format!("the replicas {} are", several.join(" and ")),
        };
        let seconds = self.left.as_millis().div_ceil(1_000);
        let mut text = format!(
            "{who} missing or slow, and may have been promoted, so writes pause for up to {seconds} s more"
        );
        if self.cause != Shortfall::Replicas {
            let (cause, _) = self.cause.explained();
            text += &if seconds == 0 {
                format!(" and as long as {cause}")
            } else {
                format!(" ({cause})")
            };
        }
        text.extend(
            self.ttls.map(|(ttl, _)| format!(", which a `ttl` of {ttl:?} does not outlast")),
        );
        text
    }

    /// Returns the ways out.
    pub(crate) fn remedy(&self) -> String {
        let first = match (self.ttls, &self.cause) {
            (Some((_, lasting)), _) => format!(
                "set `ttl` to {lasting:?}, which a lock without a `ttl` gets by its first renewal"
            ),
            (None, Shortfall::Replicas | Shortfall::SingleShard) => await_replicas!("").to_owned(),
            (None, cause) => cause.explained().1.into_owned(),
        };
        format!("{first}; or {OPT_OUT}")
    }
}
