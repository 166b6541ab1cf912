//! [`History`]: programs and events, and the judges of what happens to them.

use super::{
    client::{Access, Client, Program, Report},
    world::{Event, LAG, Millis, ORIGIN, REPLICAS, Set, World},
};
use crate::error::shortfall::Shortfall;

const PERIOD: Millis = 60_000;

/// The time for the wait that finds a period over, the check, and the next attempt.
const SLACK: Millis = 4_000;

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub(super) replicas: usize,
    pub(super) is_hidden: bool,
    pub(super) has_sentinels: bool,
    pub(super) programs: Vec<Program>,
    /// Each has its second.
    pub(super) events: Vec<(u64, Event)>,
    pub(super) seconds: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The first promise that was broken.
    pub(super) violation: Option<String>,
    /// The writes of the first program that the promoted replica lacks, within the conditions or not.
    pub(super) lost: u32,
    /// The seconds of the first and the last refusal, and the cause of the last.
    pub(super) refusals: Option<(u64, u64, Shortfall)>,
    /// The refusals that the conditions of safety have demanded.
    pub(super) protected: u32,
    /// The old primary's record at the end.
    pub(super) text: String,
}

/// The manual's conditions for one replica, from the last time at which a client saw it acknowledge.
#[derive(Clone, Copy)]
struct Cover {
    /// The replicas that have acknowledged with it, and ever since. Any other one is a stand-in.
    peers: Set,
    /// The time at which it first stopped acknowledging in time.
    left_at: Option<Millis>,
}

struct Judges {
    /// The covers of the stored record, and then those of each client's own.
    covers: Vec<[Option<Cover>; REPLICAS]>,
    /// The time of the last departure. Only a later write can miss that replica.
    departed_at: Millis,
    /// The primary and the time of each client's first refusal since the last departure.
    first_refusals: Vec<Option<(usize, Millis)>>,
    /// The times of the refusals of clients that store, since then.
    refusals: Vec<(usize, Millis)>,
    /// Whether each client has had a write confirmed after a whole period of refusals, since then.
    has_resumed: Vec<bool>,
    /// The last time at which a replica that has ever had a link was not in time.
    missed_at: Millis,
    outcome: Outcome,
}

impl History {
    pub(super) fn play(&self) -> Outcome {
        let mut world = World::new(self.replicas);
        let new = |it: &Program| Client::new(*it, self.is_hidden, self.has_sentinels);
        let mut clients: Vec<_> = self.programs.iter().map(new).collect();
        let mut judges = Judges {
            covers: vec![[None; REPLICAS]; clients.len() + 1],
            departed_at: 0,
            first_refusals: vec![None; clients.len()],
            refusals: Vec::new(),
            has_resumed: vec![false; clients.len()],
            missed_at: 0,
            outcome: Outcome::default(),
        };
        // An event falls between two calls.
        let mut events =
            self.events.iter().map(|(second, it)| (ORIGIN + second * 1_000 - 300, *it)).peekable();
        while world.now < ORIGIN + self.seconds * 1_000 {
            let (number, client) =
                clients.iter_mut().enumerate().min_by_key(|(_, it)| it.due()).unwrap();
            judges.watch(&world);
            if let Some((time, event)) = events.next_if(|(time, _)| *time <= client.due()) {
                world.pass_to(time);
                let text = world.primaries[0].text.clone();
                world.play(event);
                judges.on_event(event, time, world.primaries[0].text != text);
                continue;
            }
            world.pass_to(client.due());
            judges.watch(&world);
            client.step(&mut world);
            for report in std::mem::take(&mut client.reports) {
                judges.on_report(self, number, report, &world);
            }
        }
        Outcome { text: world.primaries[0].text.clone(), ..judges.outcome }
    }
}

impl Judges {
    fn watch(&mut self, world: &World) {
        let in_time = world.in_time(0);
        if world.in_time(world.endpoint()) != world.ever || world.has_orphan {
            self.missed_at = world.now;
        }
        for covers in &mut self.covers {
            for (at, cover) in covers.iter_mut().enumerate() {
                // A replica of a former primary is not promoted any more.
                cover.take_if(|it| in_time & !it.peers != 0 || world.ever >> at & 1 == 0);
                let Some(cover) = cover else { continue };
                cover.peers &= in_time | 1 << at;
                if in_time >> at & 1 == 0 {
                    cover.left_at.get_or_insert(world.now);
                }
            }
        }
    }

    fn on_event(&mut self, event: Event, time: Millis, has_lost_record: bool) {
        if has_lost_record {
            self.covers[0] = [None; REPLICAS];
        }
        match event {
            Event::Backup | Event::Snapshot | Event::Thaw(_) => return,
            // Another replica has its place, and stands in for the others.
            Event::Replace(_) => self.covers.fill([None; REPLICAS]),
            _ => {}
        }
        // A late replica is missed once it has loaded its copy.
        let loads = match event {
            Event::ConnectLate(_) => LAG,
            Event::Outage(seconds) => seconds * 1_000,
            _ => 0,
        };
        self.departed_at = self.departed_at.max(time + loads);
        self.first_refusals.fill(None);
        self.refusals.clear();
        self.has_resumed.fill(false);
    }

    fn on_report(&mut self, history: &History, client: usize, report: Report, world: &World) {
        let (now, program) = (world.now, history.programs[client]);
        let second = (now - ORIGIN) / 1_000;
        let violation = match report {
            Report::Saw(0, peers) => {
                let row = if program.access == Access::Stores { 0 } else { client + 1 };
                for at in (0..REPLICAS).filter(|at| (peers & world.in_time(0)) >> at & 1 == 1) {
                    self.covers[row][at] = Some(Cover { peers, left_at: None });
                }
                None
            }
            Report::Confirmed(0, acked) => {
                self.has_resumed[client] |= self.first_refusals[client]
                    .is_some_and(|(_, first)| now + SLACK > first + PERIOD);
                let is_lost = world.promotion.is_some() && client == 0;
                self.outcome.lost += u32::from(is_lost);
                let is_unsafe =
                    !history.has_sentinels && self.is_covered(program, client, acked, world);
                is_unsafe.then_some("a write counts without a replica that may be promoted")
            }
            Report::Refused(of, written_at, cause) => {
                let first = self.outcome.refusals.take().map_or(second, |it| it.0);
                self.outcome.refusals = Some((first, second, cause));
                self.outcome.protected +=
                    u32::from(self.is_covered(program, client, world.in_time(0), world));
                // Another client's text replaces the copy of one that only reads, and a patient
                // write may get a late acknowledgement before the pause has ended.
                let keeps_its_number =
                    !program.is_short && !program.is_patient && program.access != Access::Reads;
                if written_at >= self.departed_at && self.is_overdue(history, client, of, world) {
                    Some("a pause outlasts its bound")
                } else if self.has_resumed[client] && of == 0 && keeps_its_number {
                    Some("a pause that has ended refuses a write")
                } else {
                    (now > self.missed_at + SLACK && program.confirm.is_automatic())
                        .then_some("writes pause although no replica is missing")
                }
            }
            _ => None,
        };
        if let Some(violation) = violation {
            self.outcome
                .violation
                .get_or_insert(format!("second {second}, program {client}: {violation}"));
        }
    }

    /// Returns whether the conditions protect a replica that is not among those which have `acked`.
    fn is_covered(&self, program: Program, client: usize, acked: Set, world: &World) -> bool {
        let holds = |row: usize, at: usize| {
            let promotion = world.promotion.filter(|(promoted, _)| *promoted == at);
            let reached_at = promotion.map_or(world.now, |(_, moves_at)| moves_at.min(world.now));
            self.covers[row][at].is_some_and(|it| {
                acked & !it.peers == 0
                    && it.left_at.is_some_and(|left_at| reached_at < left_at + PERIOD)
            })
        };
        (0..REPLICAS).filter(|at| acked >> at & 1 == 0).any(|at| match program.access {
            Access::Stores => holds(0, at),
            Access::Reads => holds(0, at) && (program.is_short || holds(client + 1, at)),
            Access::Nothing => !program.is_short && holds(client + 1, at),
        })
    }

    /// A pause ends a period after the first miss. Programs that live for one call add four gaps.
    fn is_overdue(&mut self, history: &History, client: usize, of: usize, world: &World) -> bool {
        let (now, program) = (world.now, history.programs[client]);
        let first = &mut self.first_refusals[client];
        first.take_if(|(primary, _)| *primary != of);
        let (_, first) = *first.get_or_insert((of, now));
        if program.access == Access::Stores {
            self.refusals.push((of, now));
        }
        let times: Vec<_> = self.refusals.iter().filter(|it| it.0 == of).map(|it| it.1).collect();
        let watched = || {
            let mut gaps: Vec<_> = times.windows(2).map(|it| it[1] - it[0]).collect();
            gaps.sort_unstable();
            gaps.iter().rev().skip(4).sum()
        };
        let has_writer = history.programs.iter().any(|it| it.access == Access::Stores);
        let lasted = match program.access {
            Access::Stores if program.is_short => watched(),
            _ if program.is_short => 0,
            // Each text of another client replaces its copy.
            Access::Reads if has_writer => (now - first).min(watched()),
            _ => now - first,
        };
        lasted > PERIOD + SLACK && of == world.endpoint() && !program.is_cut_off
    }
}
