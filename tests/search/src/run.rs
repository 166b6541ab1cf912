//! [`Run`]: one scenario on virtual time.

use std::{cell::RefCell, rc::Rc, time::Duration};

use tairlock::Client;
use tairlock_offline::{
    random::Random,
    world::{now, simulate, sleep, sleep_until, spawn},
};

use crate::{
    client::Setup,
    history::{Call, History},
    ledger::Ledger,
    loads::exponential,
    ms,
    scenario::{START, Scenario},
    servers::{Latency, Servers, with},
    trouble::{Kind, Trouble},
    work::{Instance, LEADER, Work},
};

/// A call that takes longer than this counts as failed.
const LONGEST_CALL: Duration = ms(25_000);

pub struct Run {
    scenario: Scenario,
    clients: Vec<Client>,
    ledger: Ledger,
    history: RefCell<History>,
}

impl Run {
    /// Plays `scenario` until all calls from before `end` have ended.
    pub fn play(scenario: &Scenario, end: Duration) -> History {
        let scenario = scenario.clone();
        simulate(scenario.seed, async move {
            let run = Rc::new(Self::start(scenario).await);
            run.warm_up().await;
            for trouble in run.scenario.troubles.clone() {
                run.spawn(async move |run| trouble.play(&run.scenario).await);
                if trouble.kind == Kind::Burst {
                    run.spawn(async move |run| run.burst(trouble).await);
                }
            }
            run.spawn(async |run| run.stand_by().await);
            run.offer_traffic(end).await;
            with(|it| (it.latency, it.cost) = (Latency::NEAR, Duration::ZERO));
            let history = run.history.take();
            // The backlog of a small server must not delay the auditor.
            with(|it| it.nodes.iter_mut().for_each(|it| it.busy_until = now()));
            run.instance(&Setup::PLAIN.connect(u64::MAX).await).audit().await;
            History { breach: run.ledger.first_breach(), ..history }
        })
    }

    async fn start(scenario: Scenario) -> Self {
        Servers::start(scenario.seed, scenario.members, scenario.replicas);
        with(|it| (it.front, it.is_redis_70) = (scenario.front, scenario.is_redis_70));
        with(|it| it.hides_replicas = scenario.hides_replicas);
        with(|it| {
            (it.is_restricted, it.primary().memory) = (scenario.is_restricted, scenario.memory)
        });
        let mut clients = Vec::new();
        for number in 0..if scenario.is_short_lived { 0 } else { scenario.clients } {
            clients.push(scenario.setup.connect(scenario.seed << 8 | number as u64).await);
        }
        Self { scenario, clients, ledger: Ledger::default(), history: RefCell::default() }
    }

    fn spawn(self: &Rc<Self>, task: impl AsyncFnOnce(Rc<Self>) + 'static) {
        let run = Rc::clone(self);
        drop(spawn(Box::pin(async move { task(run).await })));
    }

    fn instance<'a>(&'a self, client: &'a Client) -> Instance<'a> {
        Instance { client, scenario: &self.scenario, ledger: &self.ledger }
    }

    /// Opens connections and loads scripts while the server is fast, as a service has that has run for a while.
    async fn warm_up(self: &Rc<Self>) {
        for client in 0..self.scenario.clients {
            self.scenario.works.iter().for_each(|_| self.call(client, None));
            if self.scenario.has_leader {
                self.spawn(async move |run| run.campaign(client).await);
            }
        }
        sleep_until(START).await;
        with(|it| (it.latency, it.cost) = (self.scenario.latency, self.scenario.cost()));
    }

    /// Starts a call. Without `work`, the kinds take turns.
    fn call(self: &Rc<Self>, client: usize, work: Option<usize>) {
        let (began, number) = (now(), self.history.borrow().calls.len());
        let work = self.scenario.works[work.unwrap_or(number) % self.scenario.works.len()];
        self.history.borrow_mut().calls.push(Call { began, end: None });
        self.spawn(async move |run| {
            let seed = run.scenario.seed << 8 ^ (number as u64 + 1) << 32;
            let own = run.scenario.is_short_lived.then(|| run.scenario.setup.unconnected(seed).0);
            let instance = run.instance(own.as_ref().unwrap_or_else(|| &run.clients[client]));
            let end = Box::pin(instance.call(work, number)).await;
            let end = end.map(|()| now() - began).map_err(|error| format!("{work:?}: {error}"));
            if with(|it| it.is_traced) {
                let (now, began) = (now().as_secs_f64(), began.as_secs_f64());
                println!("{now:.3} call {number} of client {client} from {began:.3}: {end:.3?}");
            }
            // A plain read is the only call that needs no confirmation.
            let is_confirmed = work != Work::Read;
            if is_confirmed && end.is_ok() && run.scenario.confirms_behind_echo() {
                let text = format!("at {:.3?}, an echoed WAIT confirms a {work:?}", now());
                run.history.borrow_mut().false_confirmation.get_or_insert(text);
            }
            let end = match end {
                Err(error) if is_confirmed && run.scenario.expects(&error) => Ok(now() - began),
                end => end,
            };
            if let Some(call) = run.history.borrow_mut().calls.get_mut(number) {
                call.end = Some(end);
            }
            if let Some(own) = own {
                own.shutdown(ms(5_000)).await;
            }
        });
    }

    /// The traffic outlasts `end`, so that the last calls that count meet the same load as the others.
    async fn offer_traffic(self: &Rc<Self>, end: Duration) {
        let (mut arrivals, mut ended) = (Random::new(self.scenario.seed ^ 1 << 63), 0);
        let needs_leader = self.scenario.has_leader && !self.scenario.confirms_behind_echo();
        while now() < end + LONGEST_CALL {
            let gap = exponential(&mut arrivals);
            sleep(Duration::from_micros((gap * 1e6) as u64) / self.scenario.rate).await;
            let (client, work) =
                (arrivals.below(self.scenario.clients), arrivals.below(self.scenario.works.len()));
            // The draws come first, so that the later calls are those of the control.
            if self.scenario.is_quiet_at(now()) {
                continue;
            }
            self.call(client, Some(work));
            if needs_leader && self.ledger.holders(LEADER) == 0 {
                self.incident("nobody leads".into());
            }
            let calls = &self.history.borrow().calls;
            ended += calls[ended..].iter().take_while(|it| it.end.is_some()).count();
            if calls[ended].began >= end {
                break;
            }
        }
    }

    async fn burst(self: &Rc<Self>, trouble: Trouble) {
        sleep_until(trouble.at).await;
        for number in 0..(trouble.lasts * self.scenario.rate).as_secs() as usize {
            self.call(number % self.scenario.clients, None);
            sleep(Duration::from_micros(10)).await;
        }
    }

    fn incident(&self, text: String) {
        self.history.borrow_mut().incidents.push((now(), text));
    }

    /// A candidate that gets an error is gone, as under `run_while_leader`. A lock has no such promise, and is asked for again.
    async fn campaign(&self, client: usize) {
        loop {
            match self.instance(&self.clients[client]).lead().await {
                Ok(()) => self.incident("the leader loses its lease".into()),
                Err(error) if self.scenario.expects(&error.to_string()) => return,
                Err(error) if self.scenario.members > 1 => {
                    self.incident(format!("a standby fails: {error}"))
                }
                Err(error) => loop {
                    self.incident(format!("a candidate has given up: {error}"));
                    sleep(ms(5_000)).await;
                },
            }
            sleep(ms(100)).await;
        }
    }

    /// While a replica is away, one confirmed caller waits for a free lock. Its first attempt may keep that lock busy, but
    /// afterwards a caller that needs no replica must get it.
    async fn stand_by(&self) {
        let Scenario { troubles, capacity: None, latency, .. } = &self.scenario else { return };
        let [trouble @ Trouble { kind: Kind::DeadReplica | Kind::PausedReplica, .. }] =
            troubles[..]
        else {
            return;
        };
        if latency.rare > ms(100) || self.scenario.is_short_lived {
            return;
        }
        let bystander = Setup::PLAIN.connect(u64::MAX - 1).await;
        sleep_until(trouble.at + ms(1)).await;
        let waiter = self.clients[0].lock("job").ttl(self.scenario.ttl).wait(ms(30_000));
        drop(spawn(async move { drop(waiter.acquire().await) }));
        sleep(ms(3_600)).await;
        while now() + ms(500) < trouble.end().min(trouble.at + self.scenario.grace()) {
            if let Err(error) = bystander.lock("job").wait(Duration::ZERO).acquire().await {
                let harm = format!("at {:.3?}, a call without `confirm` fails: {error}", now());
                self.history.borrow_mut().harm.get_or_insert(harm);
            }
            sleep(ms(330)).await;
        }
    }
}
