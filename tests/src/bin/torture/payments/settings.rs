//! [`Settings`]: the configuration of a payment service.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use tairlock::Confirm;

use super::servers::endpoint::GRACE;

/// The form of a client that has only a URL and a prefix.
pub(super) const DEFAULT: &str = "default";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(super) url: String,
    pub(super) prefix: String,
    /// The form of `confirm`, as the command line spells it, or [`DEFAULT`].
    pub(super) form: String,
    pub(super) log: PathBuf,
    pub(super) times: Times,
    pub(super) mishaps: Mishaps,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Times {
    /// The TTL of a payment, if not the default.
    pub(super) ttl: Option<Duration>,
    /// The `wait` of a payment and the `timeout` of a debit, if not the defaults.
    pub(super) wait: Option<Duration>,
    pub(super) connect: Option<Duration>,
    /// The time between the beginning of a run and its debit.
    pub(super) bank_delay: Duration,
}

/// What goes wrong in the service itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Mishaps {
    None,
    /// The bank declines or replies late, and bodies fail midway.
    FailingBodies,
    /// Each request also reaches a second instance, and unknown outcomes are rerun. Runs make no
    /// debit, so their end is the first write that a fault meets.
    Duplicates,
    /// The planted fault: the service removes the records of some payments that it has made.
    ForgottenRecords,
}

impl Settings {
    pub(super) fn confirm(&self) -> Option<Confirm> {
        Some(match &*self.form {
            DEFAULT => return None,
            "none" => Confirm::none(),
            "1" => Confirm::replicas(1),
            "connected-of:2" => Confirm::connected_of(2),
            "degrading:1" => Confirm::degrading(1),
            "degrading:1:8s" => Confirm::degrading_after(1, GRACE),
            other => panic!("no such form: {other}"),
        })
    }
}
