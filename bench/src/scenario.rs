//! The scenarios: callers, their keys, and the subjects that can serve them.

use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::{
    placement::Placement,
    section::{Mode, RATE},
    servers::{Kind, Servers},
    subjects::{
        Setting::{self, Defaults, ShortPause, Tuned},
        Subject::{self, *},
    },
};

/// The factor by which rounds are longer where clients compete for a key.
pub(crate) const CONTENDED_STRETCH: u32 = 5;

/// A load, and the subjects that run it. The first subject is the base of all ratios.
#[derive(Clone)]
pub(crate) struct Scenario {
    pub(crate) title: String,
    /// The name of its chart, if it has one.
    pub(crate) chart: Option<&'static str>,
    pub(crate) subjects: Vec<Subject>,
    pub(crate) server: Kind,
    pub(crate) nodes: usize,
    /// The number of those servers that are killed before the clients start.
    pub(crate) dead: usize,
    pub(crate) clients: usize,
    /// The callers of all clients together.
    pub(crate) callers: usize,
    /// Whether all callers use the same key.
    pub(crate) is_contended: bool,
    /// Whether it counts the scripts of a long queue. Its rounds are long, because a caller waits for seconds.
    pub(crate) is_crowd: bool,
    pub(crate) mode: Mode,
    pub(crate) section: Duration,
    pub(crate) placement: Placement,
    /// The time that is added to each reply of the server.
    pub(crate) round_trip: Duration,
}

impl Scenario {
    /// Returns the factor by which its rounds are longer. Clients that compete need many turns each, and those that poll need
    /// time to spread their pauses.
    pub(crate) const fn stretch(&self) -> u32 {
        if self.is_crowd {
            10
        } else if self.is_contended && self.clients > 1 {
            CONTENDED_STRETCH
        } else {
            1
        }
    }

    /// Returns the time for which callers run before the first round of this `length`. They open
    /// their remaining connections, load scripts, and learn which servers are dead.
    pub(crate) fn warm_up(&self, length: Duration) -> Duration {
        if self.dead == 0 { length / 2 } else { Duration::from_secs(3) }
    }

    pub(crate) fn start_servers(&self) -> Result<Servers> {
        let mut servers = Servers::start(self.server, self.nodes)?;
        servers.kill_last(self.dead)?;
        if self.round_trip.is_zero() { Ok(servers) } else { servers.at_distance(self.round_trip) }
    }
}

/// Returns the scenario of one client whose callers have a key each.
fn own_keys(title: impl Into<String>, callers: usize, subjects: &[Subject]) -> Scenario {
    Scenario {
        title: title.into(),
        chart: None,
        subjects: subjects.to_vec(),
        server: Kind::Redis7,
        nodes: 1,
        dead: 0,
        clients: 1,
        callers,
        is_contended: false,
        is_crowd: false,
        mode: Mode::Exclusive,
        section: Duration::ZERO,
        placement: Placement::TwoCores,
        round_trip: Duration::ZERO,
    }
}

/// Returns the scenario of a single caller on the server's core.
///
/// With two cores, its rate would vary threefold with the core that the kernel chooses for it.
fn alone(title: impl Into<String>, subjects: &[Subject]) -> Scenario {
    Scenario { placement: Placement::OneCore, ..own_keys(title, 1, subjects) }
}

/// Returns the scenario of clients with a caller each, which all use one key.
fn one_key(title: impl Into<String>, clients: usize, subjects: &[Subject]) -> Scenario {
    Scenario { clients, is_contended: true, ..own_keys(title, clients, subjects) }
}

/// Returns a baseline, tairlock, and the other libraries.
fn libraries(baseline: Subject, setting: Setting) -> Vec<Subject> {
    [baseline, Tairlock].into_iter().chain(Subject::other_libraries(setting)).collect()
}

pub(crate) fn all() -> Vec<Scenario> {
    [hosted(), free_locks(), busy_locks(), several_holders(), crowds(), counters(), runs_once()]
        .concat()
}

pub(crate) fn by_title(title: &str) -> Result<Scenario> {
    all().into_iter().find(|scenario| scenario.title == title).context("no such scenario")
}

fn free_locks() -> Vec<Scenario> {
    let all = libraries(Bare, Defaults);
    let with_tuned = [&all[..], &Subject::other_libraries(Tuned)].concat();
    let blocking = [BareBlocking, TairlockSync, Redlock];
    let native = |server, command| Scenario {
        server,
        ..alone(format!("A task alone, with {command}"), &[Bare, Tairlock])
    };
    let tasks = |place: &str, subjects: &[Subject]| {
        own_keys(format!("64 tasks with a key each, {place}"), 64, subjects)
    };
    let round_trip = Duration::from_micros(500);
    vec![
        alone("A task alone, with scripts", &all),
        native(Kind::Redis8, "DELEX"),
        native(Kind::Valkey, "DELIFEQ"),
        native(Kind::TairString, "CAD"),
        Scenario {
            server: Kind::Tls,
            ..alone("A task alone, with TLS", &[Bare, Tairlock, Rslock(Defaults)])
        },
        alone("A thread alone", &blocking),
        Scenario { placement: Placement::CoreEach, ..tasks("on a core of their own", &all) },
        tasks("on two worker threads", &with_tuned),
        Scenario { round_trip, ..tasks("at a round trip of 0.5 ms", &with_tuned) },
        Scenario {
            server: Kind::Tls,
            placement: Placement::CoreEach,
            ..tasks("with TLS, on a core of their own", &[Bare, Tairlock, Rslock(Defaults)])
        },
        Scenario {
            server: Kind::Cluster,
            nodes: 3,
            ..tasks("on a cluster of three", &[BareCluster, TairlockCluster])
        },
        own_keys("64 threads with a key each, on 8 connections", 64, &blocking[..2]),
        Scenario {
            nodes: 3,
            ..own_keys("A task on a quorum of three", 1, &[Bare, Tairlock, Rslock(Defaults)])
        },
        Scenario {
            nodes: 3,
            dead: 1,
            ..own_keys(
                "A task on a quorum with a dead member",
                1,
                &[Bare, Tairlock, Rslock(Defaults)],
            )
        },
        Scenario { nodes: 3, ..own_keys("A thread on a quorum of three", 1, &blocking) },
        Scenario { nodes: 0, ..own_keys("In memory", 1, &[Tairlock, Attribute, TairlockSync]) },
    ]
}

fn busy_locks() -> Vec<Scenario> {
    let all = libraries(Blpop, ShortPause);
    let mut with_polling = all.clone();
    with_polling.insert(2, Polling);
    let tasks = libraries(BareAlone, ShortPause);
    vec![
        Scenario {
            section: Duration::from_millis(1),
            ..one_key("Two clients in a loop, 1 ms under the lock", 2, &with_polling)
        },
        Scenario {
            chart: Some("contention"),
            ..one_key("32 clients in a loop on one lock", 32, &all)
        },
        Scenario { clients: 1, ..one_key("32 tasks of one client in a loop", 32, &tasks) },
    ]
}

fn several_holders() -> Vec<Scenario> {
    let readers = [ScriptPair, Tairlock, Rlock(Defaults), Distkit(Defaults)];
    vec![
        Scenario { mode: Mode::Read, ..alone("A reader alone", &readers) },
        Scenario { mode: Mode::Read, ..one_key("32 readers", 32, &readers) },
        Scenario {
            mode: Mode::Permit,
            ..one_key("64 clients with 8 permits", 64, &[Blpop, BareQueue, Tairlock])
        },
    ]
}

fn crowds() -> Vec<Scenario> {
    let pollers = Scenario {
        is_crowd: true,
        section: Duration::from_millis(20),
        ..one_key("A crowd of 100 clients that poll, 20 ms under the lock", 100, &[Polling])
    };
    let title = format!("A crowd of 200 tasks in 100 clients, with {RATE} permits a second");
    let paced = Scenario {
        is_crowd: true,
        callers: 200,
        mode: Mode::Paced,
        ..one_key(title, 100, &[Tairlock])
    };
    vec![pollers, paced]
}

/// The base is a bare lock and its release, which are two round trips.
fn runs_once() -> Vec<Scenario> {
    vec![own_keys("Work that runs once", 1, &[Bare, FirstRun, Replay])]
}

/// The primary is 0.5 ms away, and its replica 0.5 ms further.
fn hosted() -> Vec<Scenario> {
    let hosted = |work: &str, callers, subjects: &[Subject]| {
        let from = if callers == 1 { "one caller".into() } else { format!("{callers} callers") };
        Scenario {
            server: Kind::Hosted,
            round_trip: Duration::from_micros(500),
            ..own_keys(format!("Hosted: {work} from {from}"), callers, subjects)
        }
    };
    let locks = [BareWait, Tairlock, TairlockSync];
    let with_peers = [&locks[..], &[Unconfirmed], &Subject::other_libraries(Tuned)].concat();
    vec![
        hosted("free locks", 1, &with_peers),
        hosted("free locks", 16, &locks),
        hosted("free locks", 64, &with_peers),
        Scenario {
            server: Kind::Replicated,
            ..hosted("without the memory limit, locks", 64, &locks)
        },
        hosted("free locks", 256, &locks),
        Scenario { mode: Mode::Several, ..hosted("100 locks at once", 1, &locks) },
        Scenario { mode: Mode::Read, ..hosted("read locks", 1, &locks[..2]) },
        Scenario { mode: Mode::Read, ..hosted("read locks", 64, &locks[..2]) },
        hosted("updates", 1, &[IncrWait, Update]),
        hosted("updates", 64, &[IncrWait, Update]),
        hosted("runs", 1, &[BareWait, FirstRun]),
        hosted("runs", 64, &[BareWait, FirstRun]),
    ]
}

fn counters() -> Vec<Scenario> {
    let counter = |(title, clients, callers)| Scenario {
        server: Kind::TairString,
        clients,
        ..one_key(format!("A counter and {title}"), callers, &[LuaIncr, Update, Excas, Watch])
    };
    [("one task", 1, 1), ("64 tasks", 1, 64), ("8 clients of 8 tasks", 8, 64)].map(counter).into()
}
