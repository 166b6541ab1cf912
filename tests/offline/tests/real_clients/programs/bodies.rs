//! Runs generated bodies through the public API and the attributes.

use std::{sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, Either, join, select, try_join};
use tairlock::{
    Client, Error, OnceAttempt, Values, Versioned, distributed_lock, optimistic_retry, run_once,
    testing::with_default,
};
use tairlock_offline::world::{random, sleep, timeout};
use tairlock_tower::Idempotency;

use super::{
    ledger::{Answer, Shared},
    program::{ACCOUNTS, Combinator, Failure, Form, Step, Work},
    requests,
    run::{Failed, Outcome, Run, cancellable},
};
use crate::{jobs::Jobs as _, ms};

/// A caller: its machine, and the runs that it is inside of, the innermost last.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) client: Client,
    pub(super) ledger: Shared,
    pub(super) ttl: Duration,
    pub(super) runs: Vec<Arc<Run>>,
}

impl Caller {
    /// Asks for `work` once.
    pub(super) async fn ask(&self, work: &Work) -> Outcome {
        let goes_on = matches!(
            work.form,
            Form::Request | Form::Finishing | Form::FinishingOverLock | Form::OverUpdate
        );
        let cut_off = if goes_on { Vec::new() } else { vec![work.id] };
        let result = cancellable(&self.ledger, cut_off, Box::pin(self.call(work))).await?;
        self.ledger.with(|it| it.book_result(work.id, result));
        Ok(result)
    }

    async fn call(&self, work: &Work) -> Outcome {
        let (it, id, body) = (self.clone(), work.id, work.body.clone());
        match work.form {
            Form::Request => {
                let idempotency = Idempotency::new(self.client.clone()).ttl(self.ttl);
                requests::send(idempotency, id, move || it.clone().handle(id, body.clone())).await
            }
            Form::Method => {
                let once = self.client.job(id.to_string()).ttl(self.ttl);
                once.run(|attempt| self.run(id, attempt, &work.body)).await
            }
            Form::Finishing => finishing(it, id, body).await,
            Form::OverLock => over_lock(self, id, &body).await,
            Form::FinishingOverLock => finishing_over_lock(it, id, body).await,
            Form::OverUpdate => over_update(it, id).await,
            Form::OverLockAndUpdate => over_lock_and_update(self, id).await,
            Form::OverUpdateAndLock => over_update_and_lock(self, id).await,
        }
    }

    fn handle(self, work: u32, body: Step) -> BoxFuture<'static, (Outcome, bool)> {
        Box::pin(async move {
            let run = Run::begin(&self.ledger, work, None);
            (self.run_as(&run, &body).await, run.seen(|it| it.is_marked))
        })
    }

    async fn run(&self, work: u32, attempt: OnceAttempt, body: &Step) -> Outcome {
        self.run_as(&Run::begin(&self.ledger, work, Some(attempt)), body).await
    }

    async fn run_as(&self, run: &Arc<Run>, body: &Step) -> Outcome {
        let mut inside = self.clone();
        inside.runs.push(Arc::clone(run));
        run.end(inside.step(body).await)
    }

    /// Makes one attempt of a body under `#[optimistic_retry]`.
    async fn compute(&self, work: u32, attempt: &OnceAttempt, list: &mut Vec<usize>) -> Outcome {
        let run = Run::begin(&self.ledger, work, Some(attempt.clone()));
        let call = self.ledger.with(|it| it.begin_call(work, work));
        self.ledger.with(|it| it.work(work).updates.insert(run.number, call));
        list.push(call);
        self.note_commit();
        sleep(random(|it| it.ms(0, 3))).await;
        run.end(Ok(()))
    }

    fn step<'a>(&'a self, step: &'a Step) -> BoxFuture<'a, Outcome<()>> {
        Box::pin(async move {
            let is_call = !matches!(
                step,
                Step::Charge(_) | Step::Sleep(_) | Step::Both(..) | Step::Timeout(..)
            );
            let around = self.runs.iter().filter(|_| is_call).map(|run| run.work).collect();
            cancellable(&self.ledger, around, Box::pin(self.perform(step))).await
        })
    }

    async fn perform(&self, step: &Step) -> Outcome<()> {
        let (client, run) = (&self.client, self.runs.last().expect("a body is in a run"));
        match step {
            Step::Charge(step) => {
                run.mark_unknown();
                sleep(random(|it| it.ms(0, 30))).await;
                self.ledger.with(|it| {
                    let call = it.begin_call(run.work, *step);
                    (it.calls[call].effects, it.calls[call].is_charge) = (1, true);
                });
                sleep(random(|it| it.ms(0, 30))).await;
                if random(|it| it.chance(400)) { Err(Failed) } else { Ok(()) }
            }
            Step::Debit(step) => {
                let account = self.account(*step);
                let debit = async |call| {
                    account
                        .update(|it| {
                            it.push(call);
                            Ok(())
                        })
                        .await
                };
                self.write(*step, debit).await
            }
            Step::Transfer(step) => {
                let both = Values::new((self.account(*step), self.account(step + 1)));
                let add =
                    |call, (from, to): &mut (Vec<_>, Vec<_>)| (from.push(call), to.push(call));
                self.write(*step, async |call| both.update(|it| Ok(_ = add(call, it))).await).await
            }
            Step::Take(step) => {
                // Without a key, the attribute pauses on the clock of the default client.
                self.write(*step, async |call| {
                    with_default(client.clone(), take(client, call)).await
                })
                .await
            }
            Step::Fails(_) | Step::Declines if run.number > 2 => Ok(()),
            Step::Fails(Failure::NotFound) => {
                client.versioned::<u32>("missing").update(|_| Ok(())).await
            }
            Step::Fails(Failure::Invalid) => client.inspect("").await.map(drop).map_err(Into::into),
            Step::Fails(Failure::Unhealthy) => Ok(client.check_health(ms(1)).await?),
            Step::Declines => Err(Failed),
            Step::Sleep(time) => {
                sleep(*time).await;
                Ok(())
            }
            Step::Both(how, parts) => {
                let [left, right] = parts.each_ref().map(|part| self.step(part));
                match how {
                    Combinator::Sequence => left.await.map(|()| right)?.await,
                    Combinator::Join => {
                        let (left, right) = join(left, right).await;
                        left.and(right)
                    }
                    Combinator::TryJoin => try_join(left, right).await.map(drop),
                    Combinator::Select => match select(left, right).await {
                        Either::Left((first, _)) | Either::Right((first, _)) => first,
                    },
                }
            }
            Step::Timeout(limit, part) => {
                timeout(*limit, self.step(part)).await.unwrap_or(Err(Failed))
            }
            Step::Locked(part) => locked(self, part).await,
            Step::Once(work) => self.ask(work).await.map(drop),
        }
    }

    /// Books the call of `write`, which gets its number.
    async fn write(
        &self,
        step: u32,
        write: impl AsyncFnOnce(usize) -> Result<(), Error>,
    ) -> Outcome<()> {
        let run = self.runs.last().expect("a body is in a run");
        let call = self.ledger.with(|it| it.begin_call(run.work, step));
        let result = write(call).await;
        self.ledger.with(|it| it.end_call(call, Answer::of(&result)));
        result?;
        self.note_commit();
        Ok(())
    }

    fn note_commit(&self) {
        self.runs.iter().for_each(|run| run.seen(|it| it.has_commit = true));
    }

    fn account(&self, step: u32) -> Versioned<Vec<usize>> {
        self.client.versioned(format!("account:{}", step as usize % ACCOUNTS)).default(Vec::new())
    }
}

#[optimistic_retry]
async fn take(client: &Client, call: usize) -> Result<(), Error> {
    let account = client.versioned::<Vec<usize>>("account:0");
    let found = account.read().await?;
    sleep(random(|it| it.ms(0, 30))).await;
    let Some(mut found) = found else { return account.create(&vec![call]).await.map(drop) };
    found.value.push(call);
    account.compare_and_set(&found.value, found.version).await.map(drop)
}

#[distributed_lock(key = "stock", wait = "100ms", ttl = it.ttl, reentrant = true, using = it.client)]
async fn locked(it: &Caller, step: &Step) -> Outcome<()> {
    it.step(step).await
}

#[run_once(
    key = "{id}",
    keep = "24h",
    ttl = it.ttl,
    on_cancel = finish,
    attempt = attempt,
    using = it.client
)]
async fn finishing(it: Caller, id: u32, body: Step) -> Outcome {
    it.run(id, attempt, &body).await
}

#[run_once(key = "{id}", keep = "24h", ttl = it.ttl, attempt = attempt, using = it.client, on_cancel = drop)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn over_lock(it: &Caller, id: u32, body: &Step) -> Outcome {
    it.run(id, attempt, body).await
}

#[run_once(
    key = "{id}",
    keep = "24h",
    ttl = it.ttl,
    on_cancel = finish,
    attempt = attempt,
    using = it.client
)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn finishing_over_lock(it: Caller, id: u32, body: Step) -> Outcome {
    it.run(id, attempt, &body).await
}

#[run_once(key = "{id}", keep = "24h", ttl = it.ttl, attempt = attempt, using = it.client)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
async fn over_update(#[value] list: &mut Vec<usize>, it: Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}

#[run_once(key = "{id}", keep = "24h", ttl = it.ttl, attempt = attempt, using = it.client, on_cancel = drop)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
async fn over_lock_and_update(#[value] list: &mut Vec<usize>, it: &Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}

#[expect(deprecated, reason = "this order is slow, and must still be safe")]
#[run_once(key = "{id}", keep = "24h", ttl = it.ttl, attempt = attempt, using = it.client, on_cancel = drop)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn over_update_and_lock(#[value] list: &mut Vec<usize>, it: &Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}
