//! [`World`]: a primary, its replicas and an endpoint, in milliseconds of virtual time.

use std::time::Duration;

use crate::proto::{
    Address,
    replicas::{Counters, Link, Listing},
};

pub(super) type Millis = u64;

/// A set of replicas, with one bit for each.
pub(super) type Set = u8;

pub(super) const REPLICAS: usize = 4;
pub(super) const LAG: Millis = 5_000;
const LINK_TIMEOUT: Millis = 60_000;
const BACKLOG_TTL: Millis = 3_600_000;
const DOWN_AFTER: Millis = 5_000;
const CRASH_INTERVAL: Millis = 10_000;

/// Every process has started long before this time, at which a history begins.
pub(super) const ORIGIN: Millis = 10_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Event {
    /// The replica's link closes.
    Kill(usize),
    /// Its link goes silent, and stays listed until its timeout.
    Freeze(usize),
    /// It acknowledges after [`LAG`] from now on.
    Lag(usize),
    /// It connects again and again, and never loads its copy.
    CrashLoop(usize),
    /// Its late or silent link answers in time again.
    Thaw(usize),
    /// It opens a new link, and loads for this number of seconds.
    Connect(usize, u64),
    /// The same for a replica that is late.
    ConnectLate(usize),
    /// It gets another address, and connects.
    Replace(usize),
    /// No client reaches the server for this number of seconds.
    Outage(u64),
    Backup,
    Snapshot,
    /// The primary restarts from its append-only file.
    Restart,
    /// It restarts from the last snapshot, which keeps its replication ID as the former one.
    Restore,
    /// The replica is promoted, and the endpoint follows after this number of seconds.
    Promote(usize, u64),
    /// The replica and the primary swap their roles, and the endpoint and the others follow at once.
    Switchover(usize),
    /// The replica replaces the primary and all others. It is a new server, and has a new replica of its own.
    Resize(usize),
}

#[derive(Clone, Copy, Default)]
struct Replica {
    port: u16,
    /// Its primary, the end of its loading, and its lag; `None` without a link that works.
    link: Option<(usize, Millis, Millis)>,
    crashes_since: Option<Millis>,
    left_at: Millis,
}

#[derive(Clone, Default)]
pub(super) struct Primary {
    pub(super) text: String,
    snapshot: String,
    term: u32,
    former_term: Option<u32>,
    /// The last time at which the backlog was in use.
    backlog: Option<Millis>,
    pub(super) started: Millis,
    counters: Counters,
    /// The port and the offset of each silent link, and the time of its last sign of life.
    silent: Vec<(u16, u64, Millis)>,
    /// The time of the last write, which also serves as the offset.
    pub(super) written_at: Millis,
}

#[derive(Default)]
pub(super) struct World {
    pub(super) now: Millis,
    pub(super) down_until: Millis,
    pub(super) primaries: Vec<Primary>,
    replicas: [Replica; REPLICAS],
    /// The text that each replica had when it last kept up.
    copies: [String; REPLICAS],
    /// The promoted replica, and the time at which the endpoint moves to it.
    pub(super) promotion: Option<(usize, Millis)>,
    /// The replicas that have ever had a link.
    pub(super) ever: Set,
    /// Whether a replica stays missing for good, because nothing tells that another is its
    /// successor: it was replaced while its silent link was listed, or its primary was replaced.
    pub(super) has_orphan: bool,
    terms: u32,
    ports: u16,
}

impl World {
    pub(super) fn new(replicas: usize) -> Self {
        let primary = Primary { written_at: 1, ..Primary::default() };
        let mut world = Self { primaries: vec![primary], ..Self::default() };
        (0..REPLICAS).for_each(|at| world.rename(at));
        (0..replicas).for_each(|at| world.connect(at, 0, 0));
        world.pass_to(ORIGIN);
        world
    }

    /// Returns the primary that a new connection reaches.
    pub(super) fn endpoint(&self) -> usize {
        self.promotion.is_some_and(|(_, moves_at)| self.now >= moves_at).into()
    }

    pub(super) fn pass_to(&mut self, now: Millis) {
        for at in 0..REPLICAS {
            if let Some(since) = self.replicas[at].crashes_since {
                let crashes = |time| (time - since) / CRASH_INTERVAL;
                (crashes(self.now)..crashes(now))
                    .for_each(|_| self.open_link(self.endpoint(), true));
            }
        }
        self.now = now;
        for (at, primary) in self.primaries.iter_mut().enumerate() {
            primary.silent.retain(|(_, _, since)| now < since + LINK_TIMEOUT);
            if self.replicas.iter().any(|it| it.link.is_some_and(|(of, ..)| of == at)) {
                primary.backlog = Some(now);
            } else if primary.backlog.take_if(|used| now > *used + BACKLOG_TTL).is_some() {
                self.terms += 1;
                (primary.term, primary.former_term) = (self.terms, None);
            }
        }
    }

    pub(super) fn play(&mut self, event: Event) {
        let in_time = self.in_time(0);
        for at in (0..REPLICAS).filter(|at| in_time >> at & 1 == 1) {
            self.copies[at].clone_from(&self.primaries[0].text);
        }
        match event {
            Event::Outage(seconds) => self.down_until = self.now + seconds * 1_000,
            Event::Backup => self.open_link(self.endpoint(), false),
            Event::Snapshot => self.primaries[0].snapshot = self.primaries[0].text.clone(),
            Event::Restart | Event::Restore => self.restart(event == Event::Restore),
            Event::Promote(at, delay) if self.promotion.is_none() && self.ever >> at & 1 == 1 => {
                self.terms += 1;
                self.primaries.push(Primary {
                    text: self.copies[at].clone(),
                    term: self.terms,
                    former_term: Some(self.primaries[0].term),
                    backlog: Some(self.now),
                    written_at: 1,
                    ..Primary::default()
                });
                self.unlink(at);
                self.promotion = Some((at, self.now + delay * 1_000));
            }
            Event::Switchover(at) | Event::Resize(at)
                if self.promotion.is_none() && in_time >> at & 1 == 1 =>
            {
                self.switch(at, event == Event::Resize(at));
            }
            Event::Kill(at)
            | Event::Freeze(at)
            | Event::Lag(at)
            | Event::CrashLoop(at)
            | Event::Thaw(at)
            | Event::Connect(at, _)
            | Event::ConnectLate(at)
            | Event::Replace(at)
                if self.promotion.is_none_or(|(promoted, _)| promoted != at) =>
            {
                self.play_on(at, event);
            }
            _ => {}
        }
    }

    fn play_on(&mut self, at: usize, event: Event) {
        let (now, Replica { port, link, .. }) = (self.now, self.replicas[at]);
        match (event, link) {
            (Event::Kill(_), _) => self.unlink(at),
            (Event::CrashLoop(_), _) => {
                self.unlink(at);
                self.replicas[at].crashes_since = Some(now);
                self.ever |= 1 << at;
            }
            (Event::Freeze(_), Some((of, loaded_at, lag))) if now >= loaded_at => {
                let primary = &mut self.primaries[of];
                primary.silent.push((port, primary.written_at.min(now - lag), now));
                self.unlink(at);
            }
            (Event::Lag(_), Some((of, loaded_at, _))) => {
                self.replicas[at].link = Some((of, loaded_at, LAG))
            }
            (Event::Thaw(_), Some((of, loaded_at, _))) => {
                self.replicas[at].link = Some((of, loaded_at, 0))
            }
            (Event::Thaw(_), None) => {
                let thawed = self.primaries[0].silent.extract_if(.., |it| it.0 == port).next();
                if thawed.is_some() {
                    self.replicas[at] =
                        Replica { port, link: Some((0, now, 0)), ..Replica::default() };
                }
            }
            (Event::Connect(_, seconds), _) => self.connect(at, seconds * 1_000, 0),
            (Event::ConnectLate(_), _) => self.connect(at, LAG, LAG),
            (Event::Replace(_), _) => {
                let mut silent = self.primaries.iter().flat_map(|it| &it.silent);
                self.has_orphan |= silent.any(|it| it.0 == port);
                self.rename(at);
                self.connect(at, 4_000, 0);
            }
            _ => {}
        }
    }

    /// Returns the replicas of a primary that acknowledge at once.
    pub(super) fn in_time(&self, of: usize) -> Set {
        self.having(of, self.now)
    }

    /// Returns the replicas of a primary whose links work, and have brought a write of that time.
    pub(super) fn having(&self, of: usize, written_at: Millis) -> Set {
        let has = |at: &usize| {
            self.replicas[*at].link.is_some_and(|(primary, loaded_at, lag)| {
                primary == of && self.now >= loaded_at.max(written_at + lag)
            })
        };
        (0..REPLICAS).filter(has).fold(0, |set, at| set | 1 << at)
    }

    /// Returns the replicas that have a write of that time, even if their links have gone silent since.
    pub(super) fn holding(&self, of: usize, written_at: Millis) -> Set {
        let silent = &self.primaries[of].silent;
        let has = |at: &usize| {
            silent.iter().any(|it| it.0 == self.replicas[*at].port && it.1 >= written_at)
        };
        (0..REPLICAS).filter(has).fold(self.having(of, written_at), |set, at| set | 1 << at)
    }

    /// Returns the reply to a `WAIT` on a connection whose last write was at that time.
    pub(super) fn acks(&self, of: usize, written_at: Millis) -> u32 {
        let silent = self.primaries[of].silent.iter().filter(|it| it.1 >= written_at);
        self.having(of, written_at).count_ones() + u32::try_from(silent.count()).unwrap()
    }

    /// Returns the number of replicas that sentinels know, unless one that is not among these
    /// `replicas` could be promoted.
    pub(super) fn vouch(&self, replicas: &[Address]) -> Option<u32> {
        let mut known =
            (0..REPLICAS).filter(|at| self.ever >> at & 1 == 1).map(|at| self.replicas[at]);
        let is_harmless = |it: Replica| {
            replicas.contains(&address(it.port))
                || (it.link.is_none() && self.now >= it.left_at + DOWN_AFTER)
        };
        (self.promotion.is_none() && known.all(is_harmless)).then_some(self.ever.count_ones())
    }

    pub(super) fn listing(&self, of: usize, has_counters: bool) -> Listing {
        let (now, primary) = (self.now, &self.primaries[of]);
        let link = |port, offset| Link { address: address(port), is_online: offset > 0, offset };
        let mut links: Vec<_> = primary.silent.iter().map(|it| link(it.0, it.1)).collect();
        // The newest comes first, so that the order of a tie does not favour the in-sync replicas.
        for replica in self.replicas.iter().rev() {
            match replica.link {
                Some((primary, ..)) if primary != of => {}
                Some((_, loaded_at, _)) if now < loaded_at => links.push(link(replica.port, 0)),
                Some((.., lag)) => {
                    links.push(link(replica.port, primary.written_at.min(now - lag)))
                }
                None => {}
            }
        }
        let counters = Counters {
            departures: primary.counters.syncs - links.len() as u64,
            uptime: Duration::from_secs((now - primary.started) / 1_000),
            ..primary.counters
        };
        Listing {
            term: primary.term.to_string().into(),
            former_term: primary.former_term.map(|it| it.to_string().into()),
            has_backlog: primary.backlog.is_some(),
            links,
            is_node: Some(false),
            counters: has_counters.then_some(counters),
        }
    }

    fn restart(&mut self, from_snapshot: bool) {
        let old = std::mem::take(&mut self.primaries[0]);
        let backlog = old.backlog.filter(|_| from_snapshot).map(|_| self.now);
        self.terms += 1;
        self.primaries[0] = Primary {
            text: if from_snapshot { old.snapshot.clone() } else { old.text },
            snapshot: old.snapshot,
            term: self.terms,
            former_term: backlog.map(|_| old.term),
            backlog,
            started: self.now,
            written_at: 1,
            ..Primary::default()
        };
        for at in 0..REPLICAS {
            if let Some((0, _, lag)) = self.replicas[at].link {
                self.open_link(0, true);
                self.replicas[at].link = Some((0, self.now + 2_000, lag));
            }
        }
    }

    /// Puts the replica `at` in the place of the primary, which no client reaches any more.
    fn switch(&mut self, at: usize, is_resize: bool) {
        let followers = if is_resize { 1 << at } else { self.in_time(0) };
        self.has_orphan |= is_resize || followers != self.ever;
        self.terms += 1;
        self.primaries[0] = Primary {
            text: self.copies[at].clone(),
            term: self.terms,
            former_term: Some(self.primaries[0].term),
            backlog: Some(self.now),
            // Connections tell two processes apart by their start.
            started: if is_resize { self.now - 70_000 } else { self.terms.into() },
            written_at: 1,
            ..Primary::default()
        };
        if is_resize {
            // The promotion makes its own replica connect a second time.
            self.open_link(0, true);
        }
        self.rename(at);
        self.ever = 0;
        for at in 0..REPLICAS {
            self.unlink(at);
            if followers >> at & 1 == 1 {
                self.connect(at, 0, 0);
            }
        }
    }

    fn connect(&mut self, at: usize, loads: Millis, lag: Millis) {
        let of = self.endpoint();
        self.open_link(of, true);
        self.unlink(at);
        self.replicas[at].link = Some((of, self.now + loads, lag));
        self.ever |= 1 << at;
    }

    /// Redis takes a new replication ID when it creates a backlog.
    fn open_link(&mut self, of: usize, is_replica: bool) {
        let primary = &mut self.primaries[of];
        if primary.backlog.replace(self.now).is_none() {
            self.terms += 1;
            (primary.term, primary.former_term) = (self.terms, None);
        }
        primary.counters.syncs += 1;
        primary.counters.psyncs += u64::from(is_replica);
    }

    fn unlink(&mut self, at: usize) {
        self.replicas[at] =
            Replica { port: self.replicas[at].port, left_at: self.now, ..Replica::default() };
    }

    fn rename(&mut self, at: usize) {
        self.ports += 1;
        self.replicas[at].port = self.ports;
    }
}

fn address(port: u16) -> Address {
    Address::new("replica", port)
}
