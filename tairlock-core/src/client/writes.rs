//! [`WritePolicy`]: the confirmation of a client's writes, and its warnings about them.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::{
    Confirm, Expiry, Key,
    scope::reentrancy::confirm_of_runs,
    telemetry::misuse::log_created_with_keep,
    value::{ValueRequest, WriteConfirm},
};

/// What a client does about the writes that are no part of a lease or of a record.
#[derive(Debug, Default)]
pub(crate) struct WritePolicy {
    confirm: Option<Confirm>,
    spares_writes: bool,
    has_warned_of_keep: AtomicBool,
}

impl WritePolicy {
    pub(super) fn new(confirm: Option<Confirm>, spares_writes: bool) -> Self {
        Self { confirm, spares_writes, ..Self::default() }
    }

    /// Decides the confirmation of one write of `client`, which has these keys, each with its own
    /// option. It must be called in the caller's task. `is_alone` tells whether the server of a key
    /// is known to have no replica.
    ///
    /// A key has its own confirmation, or else that of the enclosing runs, or else that of the
    /// client. The strictest one applies to the write.
    ///
    /// Without the second rule, a run credits a wallet, a failover loses the credit, and the run is
    /// recorded as done on the new primary.
    pub(crate) fn confirmation<'a>(
        &self,
        client: usize,
        keys: impl IntoIterator<Item = (&'a Key, Option<Confirm>)>,
        is_alone: impl Fn(&Key) -> bool,
    ) -> Option<WriteConfirm> {
        let of_runs = confirm_of_runs(client);
        let of_client = self.confirm.filter(|_| !self.spares_writes);
        let each = keys.into_iter().filter_map(|(key, own)| match own {
            Some(own) => own.enabled().map(WriteConfirm::from),
            None => of_runs.or(of_client).map(|confirm| WriteConfirm {
                confirm,
                is_inherited: of_runs.is_some() || confirm.is_automatic(),
                spares_unchanged: self.spares_writes,
                is_alone: confirm.is_automatic() && is_alone(key),
                has_timeout: false,
            }),
        });
        each.reduce(WriteConfirm::union)
    }

    /// Takes a write that has created the value of `request`.
    pub(crate) fn on_created(&self, request: &ValueRequest) {
        if request.expiry == Expiry::Keep && is_first(&self.has_warned_of_keep) {
            log_created_with_keep(&request.key);
        }
    }
}

fn is_first(has_warned: &AtomicBool) -> bool {
    // The load keeps the writers of all threads from competing for one cache line.
    !has_warned.load(Ordering::Relaxed) && !has_warned.swap(true, Ordering::Relaxed)
}
