//! [`Turn`]: the right to run the command, which is the lock and, with `--once`, the record of the run.

use tairlock::{
    __private::{Run, Start},
    Client, Codec, Error, Expiry, Lock, LockGuard, Once,
};
use tairlock_core::once::{OnceRecord, RECORD_SUFFIX};

use super::{signals::Signals, supervisor::End};
use crate::{
    arguments::RunArguments,
    exit_code,
    output::{report, shown, with_flags},
};

/// The result of a command is that it has succeeded. It is stored as JSON stores `()`, so a program can share the key.
const SUCCESS: Codec<()> = Codec::new("a success", |()| Ok(b"null".to_vec()), |_| Ok(()));

/// The right to run the command.
#[derive(Debug)]
pub(super) enum Turn<'a> {
    Locked(LockGuard),
    Once(Run<'a, ()>),
}

/// Returns the work of `--once`, if that is given.
pub(super) fn once(arguments: &RunArguments, client: &Client) -> Option<Once<()>> {
    arguments.once.then(|| {
        let once = client.once_with(arguments.key.as_encoded_bytes(), SUCCESS);
        // The longest time stands for `forever`.
        once.keep(arguments.keep.min(Expiry::LONGEST)).rerun_unknown(arguments.rerun_unknown)
    })
}

/// Warns if the server has not taken the success of `--once`. The library only logs that, and the command line has no log.
pub(super) async fn check_recorded(arguments: &RunArguments, client: &Client) {
    let key = arguments.key.as_encoded_bytes();
    let record = client.versioned_with([key, RECORD_SUFFIX].concat(), OnceRecord::CODEC);
    // A record that is missing has expired after a short `--keep`.
    if !record.read().await.is_ok_and(|found| found.is_none_or(|it| it.value.result().is_some())) {
        let key = shown(key);
        report(&format!(
            "the server has not confirmed the success of \"{key}\"; later calls may find its outcome unknown"
        ));
    }
}

impl<'a> Turn<'a> {
    /// Waits for `lock`. Returns `None` if the command of `once` has already succeeded.
    pub(super) async fn take(
        lock: &Lock,
        once: Option<&'a Once<()>>,
    ) -> Result<Option<Self>, Error> {
        let Some(once) = once else { return Ok(Some(Self::Locked(lock.acquire().await?))) };
        Ok(match once.start(lock).await? {
            Start::Stored(()) => None,
            Start::Begun(run) => Some(Self::Once(run)),
        })
    }

    pub(super) const fn guard(&self) -> &LockGuard {
        match self {
            Self::Locked(guard) => guard,
            Self::Once(run) => run.guard(),
        }
    }

    /// Records the `end` of the command, and releases the lock. A failure changes no exit code, because the command has ended.
    pub(super) async fn finish(self, end: &End, signals: &Signals) {
        let finished = match self {
            Self::Locked(guard) => guard.release().await.map(drop).map_err(Some),
            Self::Once(run) => {
                let code = match end {
                    End::Exited(outcome) => Some(outcome.code),
                    End::Lost(_) => None,
                };
                // A command that was ended had no say. A shell reports that of its own child by a code from 128 on,
                // and many programs catch the signal and exit with a code of their own, in the middle of their work.
                if code.is_none_or(|code| code >= exit_code::SIGNAL) || signals.has_termination() {
                    run.attempt().mark_unknown();
                }
                run.finish(if code == Some(0) { Ok(()) } else { Err(None) }).await
            }
        };
        if let Err(Some(error)) = finished {
            report(&with_flags(&error));
        }
    }
}
