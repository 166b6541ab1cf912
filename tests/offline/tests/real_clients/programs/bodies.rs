//! Runs generated bodies through the public API and the attributes.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::{BoxFuture, Either, join, select, try_join};
use tairlock::{
    Client, Error, OnceAttempt, Values, Versioned, distributed_lock, optimistic_retry, run_once,
};
use tairlock_offline::world::{random, sleep, timeout};

use super::{
    ledger::{Answer, Shared},
    program::{ACCOUNTS, Combinator, Failure, Form, Step, Work},
};
use crate::ms;

#[derive(Debug)]
pub(super) enum Failed {
    Library,
    Own,
}

impl From<Error> for Failed {
    fn from(_: Error) -> Self {
        Self::Library
    }
}

type Outcome<T = u32> = Result<T, Failed>;

/// A caller: its machine, and the runs that it is inside of, the innermost last.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) client: Client,
    pub(super) ledger: Shared,
    pub(super) ttl: Duration,
    pub(super) runs: Vec<Arc<Run>>,
    /// The calls that the innermost body has seen commit.
    pub(super) commits: Arc<Mutex<Vec<usize>>>,
}

/// One run of a body, and what that body has been told.
pub(super) struct Run {
    ledger: Shared,
    work: u32,
    number: u32,
    attempt: OnceAttempt,
    commits: Arc<Mutex<Vec<usize>>>,
    has_failed_call: Mutex<bool>,
}

impl Run {
    fn begin(ledger: &Shared, work: u32, attempt: OnceAttempt) -> Self {
        let number = ledger.with(|it| {
            it.work(work).bodies_begun += 1;
            it.work(work).bodies_begun
        });
        let (commits, has_failed_call) = Default::default();
        Self { ledger: ledger.clone(), work, number, attempt, commits, has_failed_call }
    }

    fn end(&self, outcome: Outcome<()>) -> Outcome {
        self.ledger.with(|ledger| {
            if outcome.is_ok() {
                ledger.work(self.work).successes.insert(self.number);
            } else if !*self.has_failed_call.lock().unwrap() {
                let commits = self.commits.lock().unwrap();
                commits.iter().for_each(|&call| ledger.calls[call].is_disowned = true);
            }
        });
        outcome.map(|()| self.number)
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        self.ledger.with(|it| it.work(self.work).bodies_ended += 1);
    }
}

impl Caller {
    /// Asks for `work` once.
    pub(super) async fn ask(&self, work: &Work) -> Outcome {
        let (it, id, body) = (self.clone(), work.id, work.body.clone());
        let result = match work.form {
            Form::Method => {
                let once = self.client.once(id.to_string()).ttl(self.ttl);
                once.run(|attempt| self.run(id, attempt, &work.body)).await
            }
            Form::Finishing => finishing(it, id, body).await,
            Form::OverLock => over_lock(self, id, &body).await,
            Form::FinishingOverLock => finishing_over_lock(it, id, body).await,
            Form::OverUpdate => over_update(self, id).await,
            Form::OverLockAndUpdate => over_lock_and_update(self, id).await,
            Form::OverUpdateAndLock => over_update_and_lock(self, id).await,
        }?;
        self.ledger.with(|it| it.work(id).results.insert(result));
        Ok(result)
    }

    async fn run(&self, work: u32, attempt: OnceAttempt, body: &Step) -> Outcome {
        let (mut inside, run) = (self.clone(), Arc::new(Run::begin(&self.ledger, work, attempt)));
        inside.runs.push(Arc::clone(&run));
        inside.commits = Arc::clone(&run.commits);
        run.end(inside.step(body).await)
    }

    /// Makes one attempt of a body under `#[optimistic_retry]`.
    async fn compute(&self, work: u32, attempt: &OnceAttempt, list: &mut Vec<usize>) -> Outcome {
        let run = Run::begin(&self.ledger, work, attempt.clone());
        list.push(self.ledger.with(|it| it.begin_call(work, work)));
        sleep(random(|it| it.ms(0, 3))).await;
        run.end(Ok(()))
    }

    fn step<'a>(&'a self, step: &'a Step) -> BoxFuture<'a, Outcome<()>> {
        Box::pin(async move {
            let outcome = self.perform(step).await;
            if let Err(Failed::Library) = outcome {
                self.runs.iter().for_each(|run| *run.has_failed_call.lock().unwrap() = true);
            }
            outcome
        })
    }

    async fn perform(&self, step: &Step) -> Outcome<()> {
        let (client, run) = (&self.client, self.runs.last().expect("a body is in a run"));
        match step {
            Step::Charge(step) => {
                run.attempt.mark_unknown();
                sleep(random(|it| it.ms(0, 30))).await;
                self.ledger.with(|it| {
                    let call = it.begin_call(run.work, *step);
                    it.calls[call].effects = 1;
                });
                sleep(random(|it| it.ms(0, 30))).await;
                if random(|it| it.chance(400)) { Err(Failed::Own) } else { Ok(()) }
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
            Step::Fails(_) | Step::Declines if run.number > 2 => Ok(()),
            Step::Fails(Failure::NotFound) => {
                client.versioned::<u32>("missing").update(|_| Ok(())).await
            }
            Step::Fails(Failure::Invalid) => client.inspect("").await.map(drop).map_err(Into::into),
            Step::Fails(Failure::Unhealthy) => Ok(client.check_health(ms(1)).await?),
            Step::Declines => Err(Failed::Own),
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
                timeout(*limit, self.step(part)).await.unwrap_or(Err(Failed::Own))
            }
            Step::Locked(part) => {
                // If the function is dropped during its release, the enclosing body never learns of these commits.
                let inside = Self { commits: Arc::default(), ..self.clone() };
                let mut told = Told { from: &inside, to: self, is_withheld: false };
                let outcome = locked(&inside, part, &mut told.is_withheld).await;
                told.is_withheld = false;
                outcome
            }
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
        self.commits.lock().unwrap().extend(result.is_ok().then_some(call));
        Ok(result?)
    }

    fn account(&self, step: u32) -> Versioned<Vec<usize>> {
        self.client.versioned(format!("account:{}", step as usize % ACCOUNTS)).default(Vec::new())
    }
}

#[distributed_lock(key = "stock", wait = "100ms", ttl = it.ttl, reentrant = true, using = it.client)]
async fn locked(it: &Caller, step: &Step, has_ended: &mut bool) -> Outcome<()> {
    let outcome = it.step(step).await;
    *has_ended = true;
    outcome
}

/// Passes the commits that a locked body has seen on to the body around it, unless the lock has withheld its result.
struct Told<'a> {
    from: &'a Caller,
    to: &'a Caller,
    is_withheld: bool,
}

impl Drop for Told<'_> {
    fn drop(&mut self) {
        if !self.is_withheld {
            self.to.commits.lock().unwrap().append(&mut self.from.commits.lock().unwrap());
        }
    }
}

#[run_once(key = "{id}", ttl = it.ttl, on_cancel = finish, attempt = attempt, using = it.client)]
async fn finishing(it: Caller, id: u32, body: Step) -> Outcome {
    it.run(id, attempt, &body).await
}

#[run_once(key = "{id}", ttl = it.ttl, attempt = attempt, using = it.client)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn over_lock(it: &Caller, id: u32, body: &Step) -> Outcome {
    it.run(id, attempt, body).await
}

#[run_once(key = "{id}", ttl = it.ttl, on_cancel = finish, attempt = attempt, using = it.client)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn finishing_over_lock(it: Caller, id: u32, body: Step) -> Outcome {
    it.run(id, attempt, &body).await
}

#[run_once(key = "{id}", ttl = it.ttl, attempt = attempt, using = it.client)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
async fn over_update(#[value] list: &mut Vec<usize>, it: &Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}

#[run_once(key = "{id}", ttl = it.ttl, attempt = attempt, using = it.client)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
async fn over_lock_and_update(#[value] list: &mut Vec<usize>, it: &Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}

#[expect(deprecated, reason = "this order is slow, and must still be safe")]
#[run_once(key = "{id}", ttl = it.ttl, attempt = attempt, using = it.client)]
#[optimistic_retry(key = "account:0", default = Vec::new(), using = it.client)]
#[distributed_lock(key = "customer", ttl = it.ttl, using = it.client)]
async fn over_update_and_lock(#[value] list: &mut Vec<usize>, it: &Caller, id: u32) -> Outcome {
    it.compute(id, &attempt, list).await
}
