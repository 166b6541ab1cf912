//! The callers of the ordinary programs, which repeat a call only where the manual allows that.

use std::time::Duration;

use anyhow::Result;
use tairlock::{Error, testing::with_default};
use tokio::{task::JoinSet, time::Instant};

use super::{Event, Fleet, ledger::NO_REPLY, outside::with_ledger};
use crate::{
    recipes::{pass, refusal::is_refusal},
    secs,
};

const RETRY_PAUSE: Duration = secs(2);
/// The time after which a caller gives up. It is within the fleet's horizon.
const PERSISTENCE: Duration = secs(15 * 60);

#[derive(Clone, Copy)]
pub(crate) struct Caller {
    /// The time after which it hangs up.
    pub(crate) patience: Duration,
    /// Whether it calls again if it has got no reply, because the work is safe to repeat.
    repeats_silence: bool,
    /// The value whose write is the program's effect, if that has no other.
    value: Option<&'static str>,
}

impl Caller {
    /// It outwaits any trouble, and repeats only what has certainly had no effect.
    pub(crate) const CAREFUL: Self =
        Self { patience: secs(5 * 60), repeats_silence: false, value: None };
    /// It is behind a gateway, and its calls are safe to repeat.
    pub(crate) const GATEWAY: Self =
        Self { patience: secs(60), repeats_silence: true, value: None };
    /// It starts a worker again that has not got through its jobs.
    pub(crate) const SUPERVISOR: Self = Self { patience: PERSISTENCE, ..Self::GATEWAY };

    pub(crate) const fn hanging_up_after(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Aims the events at the write of `value`.
    pub(crate) const fn writing(self, value: &'static str) -> Self {
        Self { value: Some(value), ..self }
    }

    /// Calls `program` with each job of `fleet`, and enters the last reply into the ledger.
    pub(crate) async fn call_each<F>(self, fleet: &Fleet, program: impl Fn(u64) -> F)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let call = async |job| answer(job, self.call(fleet, || program(job)).await);
        fleet.run(fleet.arrivals(call)).await;
    }

    /// Calls `program` on the instances in turn, and returns its last reply.
    pub(crate) async fn call<F>(self, fleet: &Fleet, program: impl Fn() -> F) -> Option<Result<()>>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let began = Instant::now();
        loop {
            let reply = self.call_once(fleet, program()).await;
            let may_repeat = match &reply {
                None => self.repeats_silence,
                Some(Ok(())) => false,
                Some(Err(error)) => match error.downcast_ref::<Error>() {
                    Some(error) => error.is_transient() || matches!(error, Error::Closed),
                    None => is_refusal(error),
                },
            };
            if !may_repeat || began.elapsed() >= PERSISTENCE {
                return reply;
            }
            pass(RETRY_PAUSE).await;
        }
    }

    /// Runs `call` in a task of its own, as a server does, and aborts that task at a hang-up.
    async fn call_once(
        self,
        fleet: &Fleet,
        call: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Option<Result<()>> {
        let instance = fleet.next_instance();
        if let Some(value) = self.value {
            with_default(instance.client.clone(), async { fleet.aim_at_write(value) }).await;
        }
        let mut task = JoinSet::new();
        task.spawn(async move { instance.run(call).await });
        tokio::select! {
            biased;
            ended = task.join_next() => {
                let ended = ended.unwrap();
                assert!(ended.is_ok() || fleet.event == Event::PanickingJob, "{ended:?}");
                ended.ok().flatten()
            }
            () = fleet.hang_up.notified() => None,
            () = pass(self.patience) => None,
        }
    }
}

/// Enters the `reply` that the caller of `job` has got, if any, into the ledger.
pub(crate) fn answer(job: u64, reply: Option<Result<()>>) {
    let name = |error: anyhow::Error| match error.downcast_ref::<Error>() {
        Some(error) => format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
        None => error.to_string(),
    };
    with_ledger(|ledger| match reply {
        Some(Ok(())) => ledger.errors.remove(&job),
        Some(Err(error)) => ledger.errors.insert(job, name(error)),
        None => ledger.errors.insert(job, NO_REPLY.to_owned()),
    });
}
