//! [`Client`]: a program that drives the machine against a [`World`], as `driver/redis/` does.

use std::time::Duration;

use super::world::{Millis, ORIGIN, Set, World};
use crate::{
    Confirm,
    error::shortfall::Shortfall,
    proto::{Replication, replicas::*},
    time::Timestamp,
};

const ROUND_TRIP: Millis = 2;

/// What the user may do with the record.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Access {
    Stores,
    Reads,
    Nothing,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Program {
    /// The seconds between two calls, and until the first one.
    pub(super) every: u64,
    pub(super) from: u64,
    /// Whether each call has a process of its own.
    pub(super) is_short: bool,
    /// The seconds for which a call tries.
    pub(super) wait: u64,
    /// Whether it keeps waiting for its one write, as an update does.
    pub(super) is_patient: bool,
    pub(super) access: Access,
    pub(super) confirm: Confirm,
    /// Whether its new connections never follow the endpoint's move.
    pub(super) is_cut_off: bool,
}

/// What a step of a client shows to the judges.
#[derive(Debug)]
pub(super) enum Report {
    /// These replicas of a primary have acknowledged in time, and the record has learnt of it.
    Saw(usize, Set),
    /// A write counts on a primary, and these replicas have it.
    Confirmed(usize, Set),
    /// An attempt on a primary was refused, which has last written at that time.
    Refused(usize, Millis, Shortfall),
}

enum Job {
    Revise(Revision),
    Prepare(ReplicaWait),
    Wait(ReplicaWait),
}

/// A caller or the background task, with its confirming connection.
#[derive(Default)]
struct Task {
    due: Option<Millis>,
    job: Option<Job>,
    /// The request under way, and the time at which it was sent.
    sent: Option<(Request, Millis)>,
    /// The answers to the questions that precede its `WAIT`, which the server gives at once.
    early: Option<(Vec<Link>, Option<ReplicationPoll>)>,
    /// Whether the last list of replicas is older than its `WAIT`.
    has_early_list: bool,
    written_at: Millis,
    /// The replicas that have acknowledged the job's write in time, and at all.
    timely: Set,
    acked: Set,
}

pub(super) struct Client {
    pub(super) program: Program,
    machine: Replicas,
    is_hidden: bool,
    has_sentinels: bool,
    /// The primary that its connections lead to, its start, and the time of their opening.
    connection: Option<(usize, Millis, Millis)>,
    tasks: [Task; 2],
    /// The end of the present call, and the start of the next one.
    deadline: Option<Millis>,
    next_call: Millis,
    pub(super) reports: Vec<Report>,
}

fn at(time: Millis) -> Timestamp {
    Timestamp::default() + Duration::from_millis(time)
}

fn millis(time: Timestamp) -> Millis {
    u64::try_from(time.since(Timestamp::default()).as_millis()).unwrap()
}

impl Client {
    pub(super) fn new(program: Program, is_hidden: bool, has_sentinels: bool) -> Self {
        let next_call = ORIGIN + program.from * 1_000;
        let tasks = [Task { due: Some(next_call), ..Task::default() }, Task::default()];
        let (machine, reports) = (Replicas::new(has_sentinels), Vec::new());
        Self {
            program,
            machine,
            is_hidden,
            has_sentinels,
            connection: None,
            tasks,
            deadline: None,
            next_call,
            reports,
        }
    }

    pub(super) fn due(&self) -> Millis {
        self.tasks.iter().filter_map(|it| it.due).min().expect("a call")
    }

    /// Lets the task go on that is due.
    pub(super) fn step(&mut self, world: &mut World) {
        let number = usize::from(self.tasks[0].due != Some(world.now));
        if self.connection.is_some_and(|(of, started, _)| world.primaries[of].started != started) {
            self.disconnect();
        }
        if world.now < world.down_until {
            self.disconnect();
            self.tasks[number].due = match number {
                0 => Some(world.down_until),
                _ => self
                    .machine
                    .next_background_step(self.record(), at(world.now))
                    .map(|_| world.now + 500),
            };
            self.deadline = None;
            return;
        }
        let mut task = std::mem::take(&mut self.tasks[number]);
        task.due = Some(world.now + ROUND_TRIP);
        let of = self.connect(world);
        match task.sent.take() {
            Some((request, sent_at)) => {
                let answer = self.answer(&mut task, request, sent_at, world);
                if self.connection.is_some() {
                    self.advance(&mut task, Some(answer), number == 0, world);
                }
            }
            None if number == 0 => self.attempt(&mut task, of, world),
            None => match self.machine.next_background_step(self.record(), at(world.now)) {
                None => task.due = None,
                Some(BackgroundStep::Sleep(until)) => task.due = Some(millis(until)),
                Some(BackgroundStep::Wait) => {
                    let mut wait = self.wait(self.record(), None, world.now);
                    wait.move_to_background(&mut self.machine);
                    task.job = Some(Job::Wait(wait));
                    self.advance(&mut task, None, false, world);
                }
            },
        }
        self.tasks[number] = task;
    }

    fn attempt(&mut self, task: &mut Task, of: usize, world: &mut World) {
        let (now, confirm) = (world.now, self.program.confirm);
        self.deadline.get_or_insert(now + self.program.wait * 1_000);
        if !confirm.is_automatic() || self.machine.state().waits() {
            let mut wait = self.wait(confirm, None, now);
            if !wait.prepare(&mut self.machine, world.in_time(of) != 0) {
                return self.write(task, world);
            }
            task.job = Some(Job::Prepare(wait));
            return self.advance(task, None, true, world);
        }
        let is_alone = self.machine.state() == Replication::Alone;
        if self.machine.state() == Replication::Unknown || self.machine.is_poll_due(at(now)) {
            let poll = ReplicationPoll { server_time: None, ..self.poll(false, now, world) };
            self.machine.on_poll(Confirm::AUTOMATIC, poll);
        }
        if is_alone && self.machine.accepts_unconfirmed() {
            world.primaries[of].written_at = now;
            self.reports.push(Report::Confirmed(of, world.in_time(of)));
            self.end_attempt(task, true, now);
        } else if self.machine.state() == Replication::Changed {
            task.job = Some(Job::Revise(Revision::of_default()));
            self.advance(task, None, true, world);
        }
    }

    fn write(&mut self, task: &mut Task, world: &mut World) {
        let (of, now) = (self.connect(world), world.now);
        (world.primaries[of].written_at, task.written_at) = (now, now);
        task.job = Some(Job::Wait(self.wait(self.program.confirm, Some(at(now)), now)));
        self.advance(task, None, true, world);
    }

    fn advance(
        &mut self,
        task: &mut Task,
        answer: Option<Answer>,
        is_call: bool,
        world: &mut World,
    ) {
        let (of, now) = (self.connect(world), world.now);
        let next = match task.job.as_mut().expect("a job") {
            Job::Revise(it) => {
                it.advance(&mut self.machine, answer, at(now)).map_or(Next::Undecided, Next::Send)
            }
            Job::Prepare(it) | Job::Wait(it) => it.advance(&mut self.machine, answer, at(now)),
        };
        if let Next::Send(request) = next {
            if let Request::Wait(wait) = request {
                if matches!(wait.order, Order::WaitLast { has_barrier: true, .. }) {
                    (world.primaries[of].written_at, task.written_at) = (now, now);
                }
                if let Order::WaitLast { poll, .. } = wait.order {
                    let poll = poll.map(|_| self.poll(false, now, world));
                    task.early = Some((world.listing(of, false).links, poll));
                }
                if world.acks(of, task.written_at) < wait.awaited {
                    task.due = Some(now + ROUND_TRIP + millis(Timestamp::default() + wait.limit));
                }
            }
            task.sent = Some((request, now));
            return;
        }
        self.reports.push(Report::Saw(of, std::mem::take(&mut task.timely)));
        match (task.job.take(), next) {
            (Some(Job::Prepare(_)), _) if self.machine.state() != Replication::Alone => {
                self.write(task, world)
            }
            (_, Next::Done(Verdict::Confirmed { .. })) if is_call => {
                self.reports.push(Report::Confirmed(of, task.acked));
                self.end_attempt(task, true, now);
            }
            (Some(Job::Prepare(_)), _) if !self.program.confirm.is_automatic() => {
                self.write(task, world)
            }
            (_, Next::Done(Verdict::Refused { cause, .. })) => {
                self.reports.push(Report::Refused(of, task.written_at, cause));
                self.end_attempt(task, false, now);
                if self.program.is_patient && self.deadline.is_some() {
                    task.job = Some(Job::Wait(self.wait(self.program.confirm, None, now)));
                    self.advance(task, None, true, world);
                }
            }
            _ => {}
        }
    }

    fn end_attempt(&mut self, task: &mut Task, is_confirmed: bool, now: Millis) {
        if self.machine.on_write(self.record(), at(now)) {
            self.tasks[1].due = Some(now + 1);
        }
        if self.deadline.take_if(|deadline| is_confirmed || now >= *deadline).is_none() {
            task.due = Some(now + 100);
            return;
        }
        while self.next_call <= now {
            self.next_call += self.program.every * 1_000;
        }
        task.due = Some(self.next_call);
        if self.program.is_short {
            (self.machine, self.tasks[1]) = (Replicas::new(self.has_sentinels), Task::default());
            self.connection = None;
        }
    }

    fn answer(
        &mut self,
        task: &mut Task,
        request: Request,
        sent_at: Millis,
        world: &mut World,
    ) -> Answer {
        let (of, _, opened_at) = self.connection.expect("a connection");
        match request {
            Request::Wait(WaitRequest { lists, order, .. }) => {
                let mut acks = Acks { acked: world.acks(of, task.written_at), ..Acks::default() };
                task.acked = world.holding(of, task.written_at);
                if world.now <= task.written_at + 1_100 {
                    task.timely = task.acked;
                }
                let late = || (world.listing(of, false).links, None);
                let (mut links, poll) = task.early.take().unwrap_or_else(late);
                links.retain(|it| it.offset > 0);
                (acks.links, acks.poll) = (lists.then_some(links), poll);
                acks.has_written = matches!(order, Order::WaitLast { has_barrier: true, .. });
                task.has_early_list = lists && matches!(order, Order::WaitLast { .. });
                Answer::Waited(Some(acks))
            }
            Request::Poll(_) => Answer::Polled(Some(self.poll(true, sent_at, world))),
            Request::Store { expected, text, .. } if self.program.access == Access::Stores => {
                let stored = &mut world.primaries[of].text;
                let next = if *stored == expected { text } else { stored.clone() };
                Answer::Stored(Some(std::mem::replace(stored, next)))
            }
            Request::Store { .. } => Answer::Stored(None),
            Request::Check { since, is_listed } => {
                let is_still_primary =
                    if is_listed { of == self.target(world) } else { opened_at >= millis(since) };
                if !is_still_primary {
                    task.job = None;
                    self.disconnect();
                }
                Answer::Checked(is_still_primary.then_some(()).ok_or(Shortfall::UnreachedPrimary))
            }
            Request::Vouch { replicas, .. } => {
                let needed = self.machine.remembered(self.record()).unwrap_or(0);
                let is_complete = world.acks(of, task.written_at) >= needed;
                assert!(is_complete || !task.has_early_list, "a replica may have connected since");
                Answer::Vouched(world.vouch(&replicas).ok_or(Shortfall::UnlinkedReplica))
            }
        }
    }

    fn poll(&self, is_whole: bool, sent_at: Millis, world: &World) -> ReplicationPoll {
        let (of, ..) = self.connection.expect("a connection");
        let text =
            (self.program.access != Access::Nothing).then(|| world.primaries[of].text.clone());
        ReplicationPoll {
            at: at(sent_at),
            listing: (!self.is_hidden).then(|| world.listing(of, is_whole)),
            // The server's clock is decades ahead of the client's.
            server_time: text.as_ref().map(|_| Duration::from_millis(world.now + (1 << 40))),
            text,
            is_whole,
        }
    }

    fn wait(&self, confirm: Confirm, written_at: Option<Timestamp>, now: Millis) -> ReplicaWait {
        let connection = ConnectionFacts {
            has_sentinels: self.has_sentinels,
            is_node: Some(false),
            round_trip: Duration::from_millis(ROUND_TRIP),
            ..ConnectionFacts::default()
        };
        ReplicaWait::new(&self.machine, confirm, connection, written_at, at(now))
    }

    fn record(&self) -> Confirm {
        self.wait(self.program.confirm, None, 0).record()
    }

    fn target(&self, world: &World) -> usize {
        if self.program.is_cut_off { 0 } else { world.endpoint() }
    }

    fn connect(&mut self, world: &World) -> usize {
        let of = self.target(world);
        self.connection.get_or_insert((of, world.primaries[of].started, world.now)).0
    }

    /// Ends the connections, and with them the jobs under way.
    fn disconnect(&mut self) {
        self.connection = None;
        for task in &mut self.tasks {
            *task = Task { due: task.due, ..Task::default() };
        }
    }
}
