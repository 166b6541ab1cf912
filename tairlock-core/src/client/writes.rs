//! [`WritePolicy`]: the confirmation of a client's writes, and its warnings about them.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::{
    Confirm, Expiry, Key,
    scope::reentrancy::confirm_of_runs,
    telemetry::misuse::{log_created_with_keep, log_nothing_to_confirm_by, log_unconfirmed_write},
    value::{ValueRequest, WriteConfirm},
};

/// What a client does about the writes that are no part of a lease or of a record.
#[derive(Debug, Default)]
pub(crate) struct WritePolicy {
    confirm: Option<Confirm>,
    /// `None` if the program has not chosen.
    confirm_writes: Option<bool>,
    has_warned_of_confirm: AtomicBool,
    has_warned_of_keep: AtomicBool,
}

impl WritePolicy {
    pub(super) fn new(confirm: Option<Confirm>, confirm_writes: Option<bool>) -> Self {
        if confirm.is_none() && confirm_writes == Some(true) {
            log_nothing_to_confirm_by();
        }
        Self { confirm, confirm_writes, ..Self::default() }
    }

    /// Decides the confirmation of one write of `client`, which has these keys, each with its own
    /// option. It must be called in the caller's task.
    ///
    /// A key has its own confirmation, or else that of the enclosing runs, or else that of a client
    /// with `confirm_writes`. The strictest one applies to the write.
    ///
    /// Without the second rule, a run credits a wallet, a failover loses the credit, and the run is
    /// recorded as done on the new primary.
    pub(crate) fn confirmation<'a>(
        &self,
        client: usize,
        keys: impl IntoIterator<Item = (&'a Key, Option<Confirm>)>,
    ) -> Option<WriteConfirm> {
        let inherited = confirm_of_runs(client).map(|confirm| WriteConfirm {
            confirm,
            is_inherited: true,
            spares_unchanged: self.confirm_writes != Some(true),
        });
        let of_client = self.confirm.filter(|_| self.confirm_writes == Some(true));
        let default = inherited.or(of_client.map(WriteConfirm::from));
        let mut undecided = None;
        let each = keys.into_iter().filter_map(|(key, own)| match own {
            Some(own) => own.enabled().map(WriteConfirm::from),
            None => {
                undecided.get_or_insert(key);
                default
            }
        });
        let strictest = each.reduce(WriteConfirm::union);
        if let (Some(key), None) = (undecided, strictest)
            && self.confirm.is_some()
            && self.confirm_writes.is_none()
            && is_first(&self.has_warned_of_confirm)
        {
            log_unconfirmed_write(key);
        }
        strictest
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
