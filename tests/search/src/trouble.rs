//! [`Trouble`]: something that goes wrong for a while, or a lasting change of the replicas.

use std::time::Duration;

use tairlock::CommandSet;
use tairlock_offline::{
    random::Random,
    world::{now, sleep, sleep_until},
};

use crate::{
    ms,
    scenario::Scenario,
    servers::{Front, Latency, Node, Refusal, Replica, Servers, with},
};

const ERRORS: [&str; 6] = [
    "ERR DISABLE You can't write or read against a disable instance",
    "THROTTLED request throttled",
    "ERR purple teapot",
    "SCALING the cache is being resized",
    "LOADING Redis is loading the dataset in memory",
    "READONLY You can't write against a read only replica.",
];

#[derive(Clone, Copy, Debug)]
pub struct Trouble {
    pub kind: Kind,
    pub at: Duration,
    pub lasts: Duration,
    /// The one member of a quorum that it hits; `None` for all servers.
    pub member: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// The server executes nothing, and then all that has arrived.
    Stall,
    /// It closes its connections, and comes back with its data but without its scripts.
    Restart,
    /// It answers with an error. With `true`, it first closes its connections, so that new ones open during the error.
    Errors(Refusal, bool),
    /// It is at its limit of connections.
    Full,
    /// Its replies take this long.
    Slow(Duration),
    /// A firewall forgets the open connections.
    Silence,
    /// As many calls as its duration has arrive at once.
    Burst,
    /// A cache fills the server at once, which then evicts all keys with an expiry twice a second.
    Eviction,
    PausedReplica,
    DeadReplica,
    LaggingReplica(Duration),
    /// After its cause has lasted for this time, a replica is promoted, and the address moves.
    Failover(Cause, Duration, Fate),
    /// One more replica attaches, loads its copy until the trouble ends, and stays.
    NewReplica,
    /// The newest replica never confirms a write in time again.
    LostReplica(Loss),
    /// No call arrives. With `true`, the clients' background tasks cannot reach the server either.
    Quiet(bool),
}

/// How a replica is lost for good.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Loss {
    Retired,
    /// It stays connected, and acknowledges nothing.
    Hung,
    /// It acknowledges each write after this time.
    Late(Duration),
    /// It connects again and again, and dies before it has loaded its copy.
    CrashLoop,
}

/// What precedes a failover.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cause {
    StalledPrimary,
    StalledReplication,
    /// The newest replica is promoted first. The old primary keeps the others, and the address.
    EarlyPromotion,
}

/// What becomes of the old primary.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fate {
    Dies,
    /// It accepts writes on this many of 1,000 open connections, until the trouble ends.
    StaysOpen(u64),
    /// A proxy leads its connections to the new one.
    IsLeft,
}

impl Fate {
    /// Draws one that the deployment and the clients of `scenario` allow.
    pub fn draw(it: &mut Random, scenario: &Scenario) -> Self {
        let fate = match scenario.front {
            Front::Direct => it.pick(&[Self::Dies, Self::StaysOpen(500), Self::StaysOpen(1_000)]),
            Front::KnownProxy | Front::HiddenProxy | Front::EchoingProxy => Self::IsLeft,
        };
        // A client that gets no replication ID needs an endpoint that closes its old connections,
        // as the manual says.
        let sends_no_info =
            scenario.setup.command_set != CommandSet::Detect && scenario.front == Front::Direct;
        if sends_no_info || scenario.hides_replicas { Self::Dies } else { fate }
    }
}

impl Kind {
    pub const fn concerns_replicas(self) -> bool {
        matches!(self, Self::PausedReplica | Self::DeadReplica | Self::LaggingReplica(_))
            || matches!(self, Self::Failover(..) | Self::NewReplica | Self::LostReplica(_))
    }
}

impl Loss {
    pub async fn play(self) {
        let on_newest = |change: &dyn Fn(&mut Replica)| {
            with(|it| change(it.primary().replicas.last_mut().expect("a replica")))
        };
        match self {
            Self::Retired => drop(with(|it| it.primary().replicas.pop())),
            Self::Hung => on_newest(&|it| it.pause(ms(3_600_000))),
            Self::Late(lag) => on_newest(&|it| it.distance = lag),
            Self::CrashLoop => loop {
                with(|it| it.primary().replicas.pop());
                sleep(ms(4_000)).await;
                with(|it| it.primary().attach_replica(ms(5_000)));
                sleep(ms(3_000)).await;
            },
        }
    }
}

impl Trouble {
    pub const fn new(kind: Kind, at: Duration, lasts: Duration) -> Self {
        Self { kind, at, lasts, member: None }
    }

    /// Draws a trouble that `scenario` can meet.
    pub fn draw(it: &mut Random, scenario: &Scenario, at: Duration) -> Self {
        let lasts = ms(it.pick(&[400, 1_500, 2_000, 3_000, 5_000, 10_000]));
        let member = (scenario.members > 1 && it.chance(400)).then(|| it.below(scenario.members));
        let refusal = Refusal { line: it.pick(&ERRORS), is_total: it.chance(500) };
        let kind = match it.below(if scenario.replicas > 0 { 26 } else { 12 }) {
            0..4 => Kind::Stall,
            4 => Kind::Restart,
            5..8 => Kind::Errors(refusal, it.chance(300)),
            8 => Kind::Full,
            9 => Kind::Slow(scenario.timeout().mul_f64(it.pick(&[0.6, 0.9, 1.5]))),
            10 => Kind::Silence,
            11 => Kind::Burst,
            12..15 => Kind::PausedReplica,
            15..17 => Kind::DeadReplica,
            // The manual promises to survive one failover at a time.
            number if number == 17 || scenario.has_failover() => {
                Kind::LaggingReplica(ms(it.pick(&[20, 300, 600, 1_500])))
            }
            _ => {
                let cause = it.pick(&[Cause::StalledPrimary, Cause::StalledReplication]);
                let fate = Fate::draw(it, scenario);
                let delay = it.ms(0, 2_500);
                return Self {
                    kind: Kind::Failover(cause, delay, fate),
                    at,
                    lasts: delay + lasts,
                    member,
                };
            }
        };
        Self { kind, at, lasts, member }
    }

    pub fn end(&self) -> Duration {
        self.at + self.lasts
    }

    /// Lets it happen at its time, and ends it.
    pub async fn play(self, scenario: &Scenario) {
        sleep_until(self.at).await;
        let end = self.end();
        let close = || with(|it| it.close(|socket| self.hits(socket.node)));
        let replica = |change: &dyn Fn(&mut Replica)| {
            with(|it| _ = it.primary().replicas.first_mut().map(change))
        };
        match self.kind {
            Kind::Stall => self.on_nodes(|it| it.stalled_until = it.stalled_until.max(end)),
            Kind::Restart => {
                close();
                self.on_nodes(|it| it.restart(end));
            }
            Kind::Errors(refusal, closes) => {
                self.on_nodes(|it| it.refusal = Some((refusal, end)));
                if closes {
                    close();
                }
            }
            Kind::Full => self.on_nodes(|it| it.closed_until = it.closed_until.max(end)),
            Kind::Slow(time) => {
                with(|it| it.latency = Latency::of(time));
                sleep_until(end).await;
                with(|it| it.latency = scenario.latency);
            }
            Kind::Silence => {
                with(|it| it.sockets.iter_mut().for_each(|it| it.is_silent |= self.hits(it.node)))
            }
            // These change only the traffic.
            Kind::Burst | Kind::Quiet(false) => {}
            Kind::Quiet(true) => {
                close();
                self.on_nodes(|it| it.closed_until = it.closed_until.max(end));
            }
            Kind::Eviction => {
                sleep(with(|it| it.primary().memory.as_mut().expect("a limit").fill())).await;
                while now() < end {
                    with(Servers::evict);
                    sleep(ms(500)).await;
                }
            }
            Kind::NewReplica => with(|it| it.primary().attach_replica(self.lasts)),
            Kind::LostReplica(loss) => loss.play().await,
            Kind::PausedReplica => replica(&|it| it.pause(self.lasts)),
            Kind::DeadReplica => {
                with(|it| it.primary().replicas.pop());
                sleep_until(end).await;
                with(|it| it.primary().attach_replicas(scenario.replicas));
            }
            Kind::LaggingReplica(lag) => {
                replica(&|it| it.distance = lag);
                sleep_until(end).await;
                replica(&|it| it.distance = Replica::NEAR);
            }
            Kind::Failover(cause, delay, fate) => {
                self.fail_over(scenario, cause, delay, fate).await
            }
        }
    }

    fn hits(&self, node: usize) -> bool {
        self.member.is_none_or(|member| member == node)
    }

    fn on_nodes(&self, change: impl Fn(&mut Node)) {
        with(|it| {
            let hit = it.nodes.iter_mut().enumerate().filter(|(at, _)| self.hits(*at));
            hit.for_each(|(_, node)| change(node));
        });
    }

    async fn fail_over(self, scenario: &Scenario, cause: Cause, delay: Duration, fate: Fate) {
        let Some(promoted) = self.promote(scenario, cause, delay).await else { return };
        let old = with(|it| it.move_address(promoted));
        let mut random = Random::new(scenario.seed);
        with(|it| match fate {
            Fate::Dies => it.close(|_| true),
            Fate::StaysOpen(share) => it.close(|_| !random.chance(share)),
            Fate::IsLeft => it.switch(),
        });
        // A managed service may have spare replicas. Otherwise the old primary becomes one.
        if scenario.has_spare_replicas {
            with(|it| it.primary().attach_replicas(scenario.most_replicas()));
        }
        sleep_until(self.end()).await;
        with(|it| {
            it.demote(old);
            it.primary().attach_replicas(scenario.most_replicas());
        });
    }

    /// Lets the `cause` last for `delay`, and returns the promoted node, if there is one.
    async fn promote(self, scenario: &Scenario, cause: Cause, delay: Duration) -> Option<usize> {
        let beyond = delay + ms(10);
        match cause {
            Cause::StalledPrimary => {
                self.on_nodes(|it| it.stalled_until = it.stalled_until.max(now() + beyond))
            }
            Cause::StalledReplication => {
                self.on_nodes(|it| it.replicas.iter_mut().for_each(|it| it.pause(beyond)))
            }
            Cause::EarlyPromotion => {
                let promoted = with(Servers::promote);
                sleep(delay).await;
                return promoted;
            }
        }
        sleep(delay).await;
        with(|it| {
            // After a grace period a write has one copy, which the manual does not promise to keep.
            if it.primary().replicas.iter().any(|it| it.silence() >= scenario.grace()) {
                return None;
            }
            it.primary().keep_best_replica();
            it.promote()
        })
    }
}
