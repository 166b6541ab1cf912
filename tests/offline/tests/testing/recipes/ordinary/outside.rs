//! The services that recipes call: a database to read, and a mailer, a printer or a bank.
//!
//! Their state belongs to the test's thread, because the recipes have no argument for it. In a test
//! without an event, they take no time and never fail.

use std::{cell::RefCell, future::pending, io, panic::resume_unwind, sync::Arc, time::Duration};

use anyhow::{Result, bail, ensure};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::Instant,
};

use super::{
    Event, FIRST_JOB,
    instance::{Instance, Stage},
    ledger::Ledger,
};
use crate::{
    recipes::{pass, printed::assert_says},
    secs,
};

pub(super) const REQUEST: Duration = secs(1);
/// This outlasts a lease that is not renewed, but not the shutdown timeout.
const SLOW_REQUEST: Duration = secs(12);

/// The beginning of an event.
#[derive(Clone)]
pub(super) struct Strike {
    pub(super) victim: String,
    time: Instant,
}

struct Outside {
    event: Option<Event>,
    strike: watch::Sender<Option<Strike>>,
    failures_of_dependencies: Vec<Event>,
    has_timeout: bool,
    pool: Arc<Semaphore>,
    requests: usize,
    admitted_requests: usize,
    ledger: Ledger,
}

impl Outside {
    fn new(event: Option<Event>) -> Self {
        Self {
            event,
            strike: watch::Sender::new(None),
            failures_of_dependencies: Vec::new(),
            has_timeout: false,
            pool: Arc::new(Semaphore::new(8)),
            requests: 0,
            admitted_requests: usize::MAX,
            ledger: Ledger::default(),
        }
    }
}

thread_local! {
    static OUTSIDE: RefCell<Outside> = RefCell::new(Outside::new(None));
}

/// Starts anew, and returns the receiver of the event's strike.
pub(super) fn reset(event: Event) -> watch::Receiver<Option<Strike>> {
    OUTSIDE.set(Outside::new(Some(event)));
    OUTSIDE.with_borrow(|it| it.strike.subscribe())
}

/// Returns the events in which a service fails that the recipe has called.
pub(super) fn failures_of_dependencies() -> Vec<Event> {
    OUTSIDE.with_borrow(|it| it.failures_of_dependencies.clone())
}

/// Sets the number of the service's connections, which is otherwise eight.
pub(crate) fn limit_connections(count: usize) {
    OUTSIDE.with_borrow_mut(|it| it.pool = Arc::new(Semaphore::new(count)));
}

/// Gives the services' clients a timeout, for a recipe whose `page` demands one in these `words`.
pub(crate) fn time_out_as_told(page: &str, words: &str) {
    assert_says(page, words);
    OUTSIDE.with_borrow_mut(|it| it.has_timeout = true);
}

/// States how many concurrent requests the recipe's lock admits.
pub(crate) fn expect_at_once(requests: usize) {
    OUTSIDE.with_borrow_mut(|it| it.admitted_requests = requests);
}

pub(crate) fn with_ledger<T>(access: impl FnOnce(&mut Ledger) -> T) -> T {
    OUTSIDE.with_borrow_mut(|it| access(&mut it.ledger))
}

pub(crate) fn record(job: u64) {
    with_ledger(|ledger| ledger.effects.push(job));
}

/// Aims the event at the calling instance. Returns `false` if the event has struck already.
pub(super) fn strike() -> bool {
    let strike = OUTSIDE.with_borrow(|it| it.strike.clone());
    let is_first = strike.borrow().is_none();
    if is_first {
        strike
            .send_replace(Some(Strike { victim: Instance::current().name, time: Instant::now() }));
    }
    is_first
}

fn event() -> Option<Event> {
    OUTSIDE.with_borrow(|it| it.event)
}

/// A test cannot kill the tasks of an instance, so it cuts them off from everything.
fn ensure_alive() -> Result<()> {
    let has_exited = event().is_some() && Instance::current().has_reached(Stage::Exited);
    ensure!(!has_exited, "the process has exited");
    Ok(())
}

/// Notes that the recipe must meet `failure`, and returns whether that is the present event.
fn meets(failure: Event) -> bool {
    OUTSIDE.with_borrow_mut(|it| {
        if !it.failures_of_dependencies.contains(&failure) {
            it.failures_of_dependencies.push(failure);
        }
    });
    event() == Some(failure)
}

/// Lets the first call in the event `hang` wait for ever, or for its client's timeout.
async fn hang_once(hang: Event) -> Result<()> {
    if meets(hang) && strike() {
        if !OUTSIDE.with_borrow(|it| it.has_timeout) {
            pending::<()>().await;
        }
        pass(secs(20)).await;
        bail!("the call has timed out");
    }
    Ok(())
}

/// Fails or panics for the bad job.
pub(crate) fn accept(job: u64) -> Result<()> {
    let [fails, panics] = [Event::FailingJob, Event::PanickingJob].map(meets);
    if job == FIRST_JOB && (fails || panics) {
        strike();
        ensure!(panics, "the service rejects this job");
        resume_unwind(Box::new("an unexpected reply"));
    }
    Ok(())
}

/// Calls the service that is down in the event `failure`, for a minute from its first call.
fn reach(failure: Event) -> Result<()> {
    ensure_alive()?;
    if meets(failure) {
        strike();
        let since = OUTSIDE.with_borrow(|it| it.strike.borrow().as_ref().unwrap().time);
        ensure!(since.elapsed() >= secs(60), io::Error::from(io::ErrorKind::ConnectionRefused));
    }
    Ok(())
}

/// Asks the database.
pub(crate) async fn query() -> Result<()> {
    if event().is_some() {
        pass(REQUEST / 100).await;
    }
    hang_once(Event::HungQuery).await?;
    reach(Event::FailedQueries)
}

/// Waits for one of the service's connections.
pub(crate) async fn connect() -> Result<Connection> {
    let permit = OUTSIDE.with_borrow(|it| Arc::clone(&it.pool)).acquire_owned().await?;
    hang_once(Event::HungConnect).await?;
    reach(Event::Refusals)?;
    Ok(Connection(permit))
}

/// Connects and has the job's effect, as a client with a pool does in one call.
pub(crate) async fn send(job: u64) -> Result<()> {
    connect().await?.send(job).await
}

pub(crate) struct Connection(OwnedSemaphorePermit);

impl Connection {
    pub(crate) async fn send(self, job: u64) -> Result<()> {
        accept(job)?;
        self.request(async move { record(job) }).await
    }

    /// Lets the service do `work`. In an event, it goes on if the caller is dropped or killed.
    pub(crate) async fn request<T: Send + 'static>(
        self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let Some(event) = event() else { return Ok(work.await) };
        hang_once(Event::HungRequest).await?;
        let mut time = REQUEST;
        match event {
            Event::Deployment | Event::Outage if strike() => time = SLOW_REQUEST,
            Event::CrashBeforeEffect if strike() => pass(REQUEST).await,
            Event::CrashAfterEffect
            | Event::Pause
            | Event::Failover
            | Event::Restart
            | Event::HangUp => _ = strike(),
            _ => {}
        }
        ensure_alive()?;
        OUTSIDE.with_borrow_mut(|it| {
            it.requests += 1;
            it.ledger.overlaps += usize::from(it.requests > it.admitted_requests);
        });
        let at_the_service = tokio::spawn(async move {
            let _until_the_reply = self.0;
            pass(time).await;
            let reply = work.await;
            OUTSIDE.with_borrow_mut(|it| it.requests -= 1);
            reply
        });
        let reply = at_the_service.await?;
        ensure_alive()?;
        Ok(reply)
    }
}
