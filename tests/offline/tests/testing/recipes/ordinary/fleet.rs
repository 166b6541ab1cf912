//! Three instances, the jobs that reach them, and what an event does to them.

use std::{
    cell::{Cell, RefCell},
    future::pending,
    ops::Range,
    panic::AssertUnwindSafe,
    time::Duration,
};

use anyhow::Result;
use futures_util::{
    FutureExt as _,
    future::{LocalBoxFuture, join_all},
};
use tairlock::{
    Client, Error, Operation,
    testing::{Fault, TestStore},
};
use tokio::sync::{Notify, watch};

use super::{
    BAD_JOBS, Event, HANGS,
    instance::{Instance, Stage},
    outside::{self, REQUEST, Strike, with_ledger},
};
use crate::{recipes::pass, secs};

/// Lower numbers are left to the cases of a recipe's other tests.
pub(crate) const FIRST_JOB: u64 = 100;
/// Jobs arrive in three equal bursts: as the event begins, during it, and after it.
const BURSTS: [Duration; 3] = [secs(0), secs(10), secs(70)];
const REDELIVERY: Duration = secs(20);
const DELIVERIES: usize = 50;

type Task<'a, T = ()> = LocalBoxFuture<'a, T>;

pub(crate) struct Fleet {
    pub(crate) store: TestStore,
    pub(crate) event: Event,
    /// The number of jobs without a backlog.
    pub(crate) usual_jobs: u64,
    /// The time after which a job that still waits for a hung call counts as lost.
    pub(crate) horizon: Duration,
    instances: [RefCell<Instance>; 3],
    deliveries: Cell<usize>,
    strike: watch::Receiver<Option<Strike>>,
    pub(super) hang_up: Notify,
}

impl Fleet {
    pub(super) fn new(event: Event) -> Self {
        let store = TestStore::with_tokio_time();
        if matches!(event, Event::Pause | Event::Failover) {
            store.replicate();
        }
        let instances = [(); 3].map(|()| RefCell::new(Instance::start(&store)));
        let strike = outside::reset(event);
        Self {
            store,
            event,
            usual_jobs: 6,
            horizon: secs(20 * 60),
            instances,
            deliveries: Cell::new(0),
            strike,
            hang_up: Notify::new(),
        }
    }

    pub(crate) fn jobs(&self) -> Range<u64> {
        FIRST_JOB..FIRST_JOB + self.usual_jobs * if self.event == Event::Backlog { 10 } else { 1 }
    }

    /// Returns the jobs that must get done.
    fn good_jobs(&self) -> Range<u64> {
        FIRST_JOB + u64::from(BAD_JOBS.contains(&self.event))..self.jobs().end
    }

    /// Runs a service that does nothing but `handle` its jobs.
    pub(crate) async fn serve(&self, handle: impl AsyncFn(Client, u64) -> Result<()>) {
        self.run(self.deliver_all(handle)).await;
    }

    pub(crate) async fn run(&self, load: impl Future<Output = ()>) {
        self.run_with_loop(load, async |_| pending().await).await;
    }

    /// Runs `main` on each instance, until a good minute after `load` has ended.
    pub(crate) async fn run_with_loop(
        &self,
        load: impl Future<Output = ()>,
        main: impl AsyncFn(Instance),
    ) {
        self.run_boxed(load.boxed_local(), &|instance| main(instance).boxed_local()).await;
    }

    async fn run_boxed<'a>(&self, load: Task<'_>, main: &dyn Fn(Instance) -> Task<'a>) {
        let supervise = async |slot: &RefCell<Instance>| loop {
            let instance = slot.borrow().clone();
            self.run_task(&instance, main(instance.clone())).await;
            if !instance.has_reached(Stage::Stopping) {
                with_ledger(|ledger| ledger.ended_loops += 1);
            }
            instance.reaches(Stage::Exited).await;
        };
        tokio::select! {
            biased;
            () = self.play_event().then(|()| pending()) => {}
            () = load.then(|()| pass(secs(65))) => {}
            () = pass(self.horizon), if HANGS.contains(&self.event) => {}
            _ = join_all(self.instances.iter().map(supervise)) => {}
        }
    }

    /// Returns `None` if the task is cut off. As under tokio, a job's panic ends only its task.
    async fn run_task<T>(&self, instance: &Instance, task: Task<'_, T>) -> Option<T> {
        let ended = AssertUnwindSafe(instance.run(task)).catch_unwind().await;
        assert!(ended.is_ok() || self.event == Event::PanickingJob, "a panic in {:?}", self.event);
        ended.ok().flatten()
    }

    /// Calls `arrive` for each job at the time of its burst.
    pub(crate) async fn arrivals(&self, arrive: impl AsyncFn(u64)) {
        let count = self.jobs().count();
        let arrive = &arrive;
        let arrivals = self.jobs().enumerate().map(|(index, job)| {
            pass(BURSTS[index * BURSTS.len() / count]).then(move |()| arrive(job)).boxed_local()
        });
        join_all(arrivals).await;
    }

    pub(crate) async fn deliver_all(&self, handle: impl AsyncFn(Client, u64) -> Result<()>) {
        self.arrivals(async |job| {
            self.deliver(job, async |client| handle(client, job).await).await
        })
        .await;
    }

    /// Offers a job to the instances in turn, until it is done or its outcome is unknown.
    pub(crate) async fn deliver(&self, job: u64, handle: impl AsyncFn(Client) -> Result<()>) {
        for _ in 0..DELIVERIES {
            let instance = self.next_instance();
            let reply =
                self.run_task(&instance, handle(instance.client.clone()).boxed_local()).await;
            match reply.map(|reply| reply.map_err(anyhow::Error::downcast)) {
                Some(Ok(()) | Err(Ok(Error::OutcomeUnknown { .. }))) => return,
                _ => pass(REDELIVERY).await,
            }
        }
        with_ledger(|ledger| ledger.unanswered.push(job));
    }

    pub(super) fn next_instance(&self) -> Instance {
        let turn = self.deliveries.replace(self.deliveries.get() + 1);
        self.instances[turn % self.instances.len()].borrow().clone()
    }

    /// Aims the event at the caller's next write of `key`, for a recipe whose effect is an update.
    pub(crate) fn aim_at_write(&self, key: &str) {
        let fault = match self.event {
            Event::Deployment | Event::Pause | Event::HangUp => Fault::slow(REQUEST * 3 / 4),
            Event::CrashBeforeEffect => Fault::command_lost(),
            Event::CrashAfterEffect | Event::Outage | Event::Failover | Event::Restart => {
                Fault::reply_lost()
            }
            _ => return,
        };
        if outside::strike() {
            let victim = Instance::current().name;
            self.store.inject(fault.on(key).during(Operation::Write).from_machine(victim));
        }
    }

    /// Enters the effects of a recipe that leaves only their sum.
    pub(crate) fn record_sum(&self, effects: u64) {
        let first = self.good_jobs().start;
        (first..first + effects).for_each(outside::record);
    }

    async fn play_event(&self) {
        let strike = self.strike.clone().wait_for(Option::is_some).await.unwrap().clone().unwrap();
        let is_victim = |slot: &RefCell<Instance>| slot.borrow().name == strike.victim;
        let victim = self.instances.iter().position(is_victim).unwrap();
        pass(REQUEST / 2).await;
        match self.event {
            Event::Deployment => {
                for slot in self.instances.iter().cycle().skip(victim).take(self.instances.len()) {
                    let instance = slot.borrow().clone();
                    instance.stage.send_replace(Stage::Stopping);
                    pass(REQUEST / 100).await; // The instance's loop sees the signal first.
                    instance.client.shutdown(secs(15)).await;
                    pass(REQUEST / 100).await; // Its last responses leave.
                    self.replace(slot).await;
                    pass(REQUEST / 2).await;
                }
            }
            Event::CrashBeforeEffect | Event::CrashAfterEffect => {
                self.replace(&self.instances[victim]).await;
            }
            Event::Outage => self.interrupt_server(secs(20)).await,
            Event::Restart => self.interrupt_server(secs(3)).await,
            Event::Failover => {
                self.store.fail_over();
                self.interrupt_server(secs(5)).await;
            }
            Event::Pause => self.store.set_replicas(0),
            Event::HangUp => self.hang_up.notify_waiters(),
            _ => {} // The services and the load play the other events.
        }
    }

    async fn interrupt_server(&self, time: Duration) {
        self.store.inject(Fault::outage());
        pass(time).await;
        self.store.heal();
    }

    async fn replace(&self, slot: &RefCell<Instance>) {
        let old = slot.replace(Instance::start(&self.store));
        self.store.inject(Fault::outage().from_machine(&old.name));
        old.stage.send_replace(Stage::Exited);
        old.client.close().await; // Its retries would otherwise go on for the rest of the test.
    }

    /// Lists the unknown outcomes, whose keys end with their jobs, and returns the jobs to judge.
    pub(super) async fn finish(self) -> Range<u64> {
        let has_struck = self.event == Event::Backlog || self.strike.borrow().is_some();
        assert!(has_struck, "{:?} has met no effect", self.event);
        let mut runs = self.store.client().unknown_runs::<()>("*");
        while let Some(page) = runs.next_page().await.unwrap() {
            for run in page {
                let key = str::from_utf8(run.key()).unwrap();
                let job = key.rsplit(':').next().and_then(|job| job.parse().ok());
                let job = job.unwrap_or_else(|| panic!("{key} is unknown after {:?}", self.event));
                with_ledger(|ledger| ledger.unknown.insert(job));
            }
        }
        Instance::close_all().await;
        self.good_jobs()
    }
}
