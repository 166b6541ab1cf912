//! [`Scenario`]: all that a seed decides.

use std::time::Duration;

use tairlock::{CommandSet, Confirm};
use tairlock_offline::random::Random;

use crate::{
    client::Setup,
    hosting, membership, ms,
    servers::{Front, Latency, Memory},
    trouble::{Fate, Kind, Trouble},
    work::Work,
};

/// The beginning of the traffic, and of the first trouble.
pub const START: Duration = ms(2_000);
pub const ONSET: Duration = ms(6_000);

/// The grace period of `degrading_after`.
pub const GRACE: Duration = ms(6_000);

/// That of the default confirmation, which is the longest pause.
pub const DEFAULT_GRACE: Duration = ms(60_000);

/// The TTL of a lease that states none.
const DEFAULT_TTL: Duration = ms(10_000);

/// The timeout of `confirm`, in the seeds that set one.
pub const CONFIRM_TIMEOUT: Duration = ms(3_000);

/// Seeds that differ by a multiple of this number have the same scenario, with other arrivals,
/// latencies and pauses.
pub const STREAM: u64 = 1 << 40;

#[derive(Clone, Debug)]
pub struct Scenario {
    pub seed: u64,
    /// More than one are a quorum.
    pub members: usize,
    pub replicas: u32,
    pub has_spare_replicas: bool,
    pub hides_replicas: bool,
    pub front: Front,
    pub is_redis_70: bool,
    /// The limit of a server under `volatile-lru`.
    pub memory: Option<Memory>,
    /// Whether the user has `+@all -@dangerous +info`.
    pub is_restricted: bool,
    /// Whether each call has a client of its own, as in a cron job.
    pub is_short_lived: bool,
    pub latency: Latency,
    /// What a server can execute, as a multiple of the load; `None` has no limit.
    pub capacity: Option<f64>,
    pub clients: usize,
    pub setup: Setup,
    /// The kinds of calls, which take turns.
    pub works: Vec<Work>,
    /// The calls in a second. They arrive at random, whether or not earlier ones have ended.
    pub rate: u32,
    /// Whether the seed has drawn a load of 20 or more calls a second, and not light work.
    pub is_loaded: bool,
    pub ttl: Duration,
    /// Otherwise `ttl` is the default, which a renewal may raise.
    pub states_ttl: bool,
    pub wait: Duration,
    /// Whether each client also wants to lead: by an election, or on a quorum by a lock.
    pub has_leader: bool,
    pub troubles: Vec<Trouble>,
}

impl Scenario {
    /// Returns two clients that wait for no replica, on one healthy server.
    pub fn calm(seed: u64) -> Self {
        Self {
            seed,
            members: 1,
            replicas: 0,
            has_spare_replicas: true,
            hides_replicas: false,
            front: Front::Direct,
            is_redis_70: true,
            memory: None,
            is_restricted: false,
            is_short_lived: false,
            latency: Latency::NEAR,
            capacity: None,
            clients: 2,
            setup: Setup::PLAIN,
            works: Work::ALL.into(),
            rate: 10,
            is_loaded: false,
            ttl: DEFAULT_TTL,
            states_ttl: true,
            wait: ms(3_000),
            has_leader: false,
            troubles: Vec::new(),
        }
    }

    pub fn draw(seed: u64) -> Self {
        let (it, mut scenario) = (&mut Random::new(seed % STREAM), Self::calm(seed));
        scenario.setup.is_pooled = it.chance(400);
        scenario.setup.response_timeout = ms(it.pick(&[500, 1_000, 1_000, 1_000, 1_000, 2_000]));
        scenario.setup.connect_timeout = scenario.setup.response_timeout.max(ms(1_000));
        scenario.ttl = ms(it.pick(&[1_000, 2_000, 10_000, 10_000, 30_000, 30_000]));
        scenario.wait = ms(it.pick(&[0, 3_000, 3_000, 10_000]));
        scenario.is_redis_70 = it.chance(500);
        let is_loaded = it.chance(450);
        match it.below(10) {
            0..2 => scenario.members = it.pick(&[3, 3, 5]),
            2..4 => scenario.draw_replicas(it),
            4..8 if !is_loaded => scenario.draw_replicas(it),
            _ => {}
        }
        if is_loaded {
            scenario.draw_load(it)
        } else {
            scenario.draw_light_work(it)
        }
        scenario.troubles.push(Trouble::draw(it, &scenario, ONSET));
        if it.chance(350) {
            let at = ONSET + it.ms(0, 6_000);
            scenario.troubles.push(Trouble::draw(it, &scenario, at));
        }
        // With streams of their own, these draws leave all else that a seed decides as it is.
        scenario.draw_provider(&mut Random::new((seed % STREAM) ^ 1 << 62));
        scenario.draw_defaults(&mut Random::new((seed % STREAM) ^ 1 << 61));
        membership::draw(&mut Random::new((seed % STREAM) ^ 1 << 60), &mut scenario);
        hosting::draw(&mut Random::new((seed % STREAM) ^ 1 << 59), &mut scenario);
        scenario
    }

    /// Most clients have only a URL, and many of those state no TTL either.
    fn draw_defaults(&mut self, it: &mut Random) {
        // Behind an echo the default goes on unconfirmed, and the manual says that a failover
        // then loses writes.
        if !it.chance(600) || self.front == Front::EchoingProxy && self.has_failover() {
            return;
        }
        self.setup.confirm = None;
        if self.ttl == DEFAULT_TTL || self.replicas > 0 && it.chance(600) {
            self.ttl = DEFAULT_TTL;
            self.states_ttl = false;
        }
    }

    /// A provider may hide the replicas, and its proxy may answer `WAIT` by itself.
    fn draw_provider(&mut self, it: &mut Random) {
        self.hides_replicas = self.replicas > 0 && it.chance(300);
        if !self.hides_replicas {
            return;
        }
        if self.front != Front::Direct && it.chance(650) {
            self.front = Front::EchoingProxy;
        }
        // Without a replication ID, a client cannot notice that an old connection leads to a
        // replaced primary. So the manual requires that a failover closes those.
        for trouble in &mut self.troubles {
            if let Kind::Failover(_, _, fate) = &mut trouble.kind {
                *fate = Fate::Dies;
            }
        }
    }

    fn draw_replicas(&mut self, it: &mut Random) {
        self.replicas = it.pick(&[1, 1, 2]);
        self.has_spare_replicas = it.chance(600);
        self.front = if it.chance(650) {
            Front::Direct
        } else {
            it.pick(&[Front::KnownProxy, Front::HiddenProxy, Front::HiddenProxy])
        };
        let confirm = it.pick(&[
            Confirm::replicas(self.replicas),
            Confirm::degrading_after(self.replicas, GRACE),
        ]);
        self.setup.confirm =
            Some(if it.chance(200) { confirm.timeout(CONFIRM_TIMEOUT) } else { confirm });
        if !self.is_redis_70 && it.chance(300) {
            self.setup.command_set = CommandSet::Valkey;
        }
        // As the manual advises.
        self.ttl = GRACE * 2 + ms(10_000);
    }

    /// Many calls of one kind on keys of their own, which a slow or a small server may not carry.
    fn draw_load(&mut self, it: &mut Random) {
        use Work::{Lock, Payment, Read, Transfer, Update};
        self.is_loaded = true;
        let work = it.pick(&[Lock, Lock, Lock, Payment, Payment, Update, Transfer, Read]);
        self.works = vec![if self.members > 1 { Lock } else { work }];
        (self.clients, self.rate) = (it.pick(&[1, 1, 2, 4]), it.pick(&[20, 30, 45, 70, 110]));
        // This bounds the time that a seed takes.
        self.rate = self.rate.min(270 / self.works[0].requests());
        self.capacity = it.chance(550).then(|| it.pick(&[0.5, 1.25, 1.5, 2.0, 3.0]));
        let shares: &[f64] = match self.capacity {
            Some(_) => &[0.002, 0.002, 0.03, 0.1, 0.3],
            None => &[0.03, 0.2, 0.4, 0.5, 0.55, 0.6, 0.6, 0.8],
        };
        self.draw_latency(it, shares);
    }

    /// Few calls of all kinds, also on shared keys.
    fn draw_light_work(&mut self, it: &mut Random) {
        if self.members > 1 {
            self.works = vec![Work::Lock, Work::SharedLock];
        } else if it.chance(400) {
            self.works = vec![it.pick(&[Work::LockedUpdate, Work::Payment, Work::SharedUpdate])];
        }
        (self.clients, self.rate) = (it.pick(&[2, 2, 3]), it.pick(&[2, 4, 8]));
        self.has_leader = it.chance(600);
        self.draw_latency(it, &[0.002, 0.002, 0.03, 0.03, 0.1]);
    }

    /// The longest usual round trip is one of these `shares` of the timeout.
    fn draw_latency(&mut self, it: &mut Random, shares: &[f64]) {
        let longest = self.timeout().mul_f64(it.pick(shares));
        let shortest = longest.mul_f64(it.pick(&[1.0, 0.05, 0.6, 0.3]));
        let rare = longest.max(self.timeout().mul_f64(it.pick(&[0.0, 0.0, 0.3, 0.6, 0.6, 0.9])));
        self.latency = Latency { shortest, longest, rare };
    }

    /// Returns the time that a reply has, which a short TTL and a quorum shorten.
    pub fn timeout(&self) -> Duration {
        self.setup.response_timeout.min(self.ttl / 3) / if self.members > 1 { 3 } else { 1 }
    }

    /// Returns the time that a server needs for one request.
    pub fn cost(&self) -> Duration {
        let load = f64::from(self.rate * self.works[0].requests());
        self.capacity.map_or(Duration::ZERO, |it| Duration::from_secs_f64(1.0 / (it * load)))
    }

    /// Returns whether even the idle server takes more than 60 % of the timeout for some replies.
    pub fn has_slow_replies(&self) -> bool {
        self.latency.rare > self.timeout().mul_f64(0.6)
    }

    /// Returns whether the server is small, as `docs/design/overload.md` defines it. In the time
    /// that its slowest reply leaves of the timeout, its spare capacity is less than eight calls
    /// for each client, or a quorum cannot execute one batch of releases.
    pub fn has_small_server(&self) -> bool {
        let left = self.timeout() - self.latency.rare;
        let calls = left.as_secs_f64() * f64::from(self.rate);
        self.capacity.is_some_and(|it| (it - 1.0) * calls < 8.0 * self.clients as f64)
            || self.members > 1 && self.cost() * 200 > left
    }

    /// Returns whether the calls that arrive behind a slow reply on the only connection are more
    /// than the server executes in the rest of the timeout. `docs/design/overload.md` explains why
    /// no concurrency limit fits then.
    pub fn has_head_of_line_blocking(&self) -> bool {
        let (slowest, left) = (self.latency.rare, self.timeout() - self.latency.rare);
        // Without the millisecond, rounding would excuse the seeds in which both are equal.
        let is_too_slow = self.capacity.is_some_and(|it| slowest > left.mul_f64(it) + ms(1));
        is_too_slow && self.clients == 1 && !self.setup.is_pooled
    }

    /// Returns whether the clients ask for a confirmation that they cannot get.
    pub fn confirms_behind_echo(&self) -> bool {
        self.front == Front::EchoingProxy && self.setup.states_confirmation()
    }

    /// Returns whether `error` is the refusal of such a confirmation, which is the right answer.
    pub fn expects(&self, error: &str) -> bool {
        self.confirms_behind_echo() && error.contains("answers WAIT by itself")
    }

    pub fn has_failover(&self) -> bool {
        self.troubles.iter().any(|it| matches!(it.kind, Kind::Failover(..)))
    }

    /// Returns the number of replicas after all new ones have joined.
    pub fn most_replicas(&self) -> u32 {
        self.replicas + self.troubles.iter().filter(|it| it.kind == Kind::NewReplica).count() as u32
    }

    /// Returns the time for which the clients wait for a missing replica at least.
    pub const fn grace(&self) -> Duration {
        if self.setup.confirm.is_some() { GRACE } else { DEFAULT_GRACE }
    }

    pub fn is_quiet_at(&self, time: Duration) -> bool {
        let mut quiet = self.troubles.iter().filter(|it| matches!(it.kind, Kind::Quiet(_)));
        quiet.any(|it| (it.at..it.end()).contains(&time))
    }

    /// Gives `lease` the TTL by its `setter`, if the scenario states one.
    pub fn with_ttl<T>(&self, lease: T, setter: fn(T, Duration) -> T) -> T {
        if self.states_ttl { setter(lease, self.ttl) } else { lease }
    }

    /// Returns the time by which the effects of the troubles must have ended: 10 s after them, plus 1.5 times what the
    /// spare capacity needs for their backlog. A replica that is lost for good adds one pause, and an
    /// eviction one TTL.
    pub fn recovery_deadline(&self) -> Duration {
        let end = self.troubles.iter().map(Trouble::end).max().unwrap_or(ONSET);
        let evicts = self.troubles.iter().any(|it| it.kind == Kind::Eviction);
        let doubt = if evicts { self.ttl } else { Duration::ZERO };
        let backlog = doubt + self.troubles.iter().map(|it| it.lasts).sum::<Duration>();
        let spare = self.capacity.map(|it| it - 1.0).filter(|&it| it > 0.0);
        let is_lost = self.troubles.iter().any(|it| matches!(it.kind, Kind::LostReplica(_)));
        let pause = if is_lost { self.grace() } else { Duration::ZERO };
        end + pause
            + doubt
            + ms(10_000)
            + spare.map_or(Duration::ZERO, |it| backlog.mul_f64(1.5 / it))
    }
}
