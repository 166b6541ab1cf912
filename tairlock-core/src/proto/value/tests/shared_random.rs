//! Random runs of updates that share commits: each change is written once, or never, as its caller was told.

use std::{collections::BTreeSet, sync::atomic::AtomicBool};

use super::{client::Notified, *};

/// An update that appends its number to the value.
struct Run {
    id: u64,
    client: usize,
    update: Option<Update>,
    /// The copy that the caller computes on, while it does.
    copy: Option<String>,
    /// Like a runtime, the simulation polls only updates that were woken, so that a missing wake is found.
    notified: Arc<Notified>,
    wakeup_at: Timestamp,
    /// The commit that runs on the thread of a blocking caller.
    own_commit: Option<Task>,
    /// Whether the caller keeps its future and polls it no more.
    is_kept: bool,
}

/// A commit, and the request that it has sent.
type Task = (Commit, Option<(RequestId, Op)>);

/// The results that the callers got.
#[derive(Default)]
struct Outcomes {
    committed: BTreeSet<u64>,
    /// The updates that wrote nothing.
    failed: BTreeSet<u64>,
}

struct Simulation {
    random: SplitMix64,
    server: Server,
    clients: Vec<Arc<CacheEntry>>,
    runs: Vec<Run>,
    tasks: Vec<Task>,
    /// Requests whose sender has gone, and which may arrive yet.
    late: Vec<Op>,
    outcomes: Outcomes,
    now: Timestamp,
    /// Whether callers are tasks, which can keep a future without polling it. Threads cannot.
    can_keep: bool,
}

impl Simulation {
    fn new(seed: u64, scope: CommitScope) -> Self {
        let mut server = Server { markless: seed.is_multiple_of(2), ..Server::default() };
        server.create("0");
        let clients: Vec<_> = (0..2).map(|_| entry(CachedValue::Unknown)).collect();
        let mut random = SplitMix64(seed).fork();
        let run = |id| {
            let client = usize::from(id % 5 == 0);
            let expiry = if id % 7 == 0 { Expiry::Kept } else { Expiry::Persist };
            let runtime = u64::from(id % 11 == 0);
            let options = UpdateOptions { timeout: LIMIT, scope, runtime, grants: 0 };
            let timeout = if id % 4 == 0 { ms(2) } else { ms(5_000) };
            let request = request().expire(expiry).unwrap().timeout(timeout).unwrap();
            let entry = Arc::clone(&clients[client]);
            let update = Some(Update::new(entry, &request, options, random.next(), at(0)));
            let notified = Arc::new(Notified(AtomicBool::new(true)));
            Run {
                id,
                client,
                update,
                copy: None,
                notified,
                wakeup_at: at(0),
                own_commit: None,
                is_kept: false,
            }
        };
        let runs = (1..40).map(run).collect();
        Self {
            random: SplitMix64(!seed).fork(),
            server,
            clients,
            runs,
            tasks: Vec::new(),
            late: Vec::new(),
            outcomes: Outcomes::default(),
            now: at(0),
            can_keep: scope == CommitScope::All,
        }
    }

    fn draw(&mut self, below: usize) -> usize {
        usize::try_from(self.random.next() % below as u64).unwrap()
    }

    fn step_update(&mut self) {
        let (at, fate) = (self.draw(self.runs.len()), self.draw(200));
        if let Some(task) = self.runs[at].own_commit.take() {
            if fate >= 10 && !self.runs[at].is_kept {
                self.runs[at].own_commit = self.run_task(task);
                return;
            }
            self.runs[at].own_commit = Some(task);
        }
        let run = &mut self.runs[at];
        let Some(update) = &mut run.update else { return };
        if fate == 0 {
            self.late.extend(run.own_commit.take().and_then(|(_, sent)| Some(sent?.1)));
            run.update = None;
            return;
        }
        run.is_kept |= (1..10).contains(&fate) && self.can_keep;
        if run.is_kept || run.own_commit.is_some() {
            return;
        }
        let is_woken = run.notified.0.swap(false, Ordering::Relaxed);
        if !is_woken && run.copy.is_none() && self.now < run.wakeup_at {
            return;
        }
        let waker = Waker::from(Arc::clone(&run.notified));
        if let Some(copy) = run.copy.take() {
            // Some callers fail, and must leave no trace.
            let is_failure = run.id.is_multiple_of(6);
            let changed = Change::Write(bytes(&format!("{copy},{}", run.id)));
            update.computed(if is_failure { Change::Nothing } else { changed });
        }
        match update.poll(self.now, &waker) {
            UpdatePoll::Wait(until) => {
                run.wakeup_at = until;
                return;
            }
            UpdatePoll::Commit(commit) => {
                run.notified.0.store(true, Ordering::Relaxed);
                if !self.can_keep {
                    run.own_commit = Some((commit, None));
                } else {
                    self.tasks.push((commit, None));
                }
                return;
            }
            UpdatePoll::Done(UpdateStep::Compute(copy)) => {
                run.copy = Some(String::from_utf8(copy.expect("a value").to_vec()).unwrap());
                return;
            }
            UpdatePoll::Done(UpdateStep::Committed) => _ = self.outcomes.committed.insert(run.id),
            UpdatePoll::Done(UpdateStep::Unknown(_)) => {}
            UpdatePoll::Done(_) => _ = self.outcomes.failed.insert(run.id),
        }
        run.update = None;
    }

    fn step_task(&mut self) {
        if self.tasks.is_empty() {
            return;
        }
        let at = self.draw(self.tasks.len());
        let task = self.tasks.swap_remove(at);
        let task = self.run_task(task);
        self.tasks.extend(task);
    }

    /// Runs a commit up to its next request. Returns it unless it has ended.
    fn run_task(&mut self, (mut commit, mut sent): Task) -> Option<Task> {
        let fate = self.draw(100);
        if fate == 0 && self.can_keep {
            self.late.extend(sent.map(|(_, op)| op));
            return None;
        }
        if let Some((id, op)) = sent.take() {
            self.server.deliveries = vec![match fate {
                1..5 => Delivery::RequestLost,
                5..10 => Delivery::ReplyLost,
                10..13 => Delivery::Refused(BackendErrorKind::NotReady),
                _ => Delivery::Answered,
            }];
            let reply = self.server.answer(&op, self.now);
            commit.handle(Event::Reply(id, reply), self.now);
        }
        match commit.poll(self.now) {
            Step::Send { id, op, .. } => sent = Some((id, op)),
            Step::Done(CommitProgress::Ended) => return None,
            Step::Done(CommitProgress::Yield) | Step::Wait(_) => {}
        }
        Some((commit, sent))
    }

    fn run(&mut self) {
        while self.runs.iter().any(|run| run.update.is_some() && !run.is_kept) {
            let pause = match self.draw(1_000) {
                0 => ms(700),
                1..20 => ms(1),
                _ => Duration::from_micros(5),
            };
            self.now = self.now + pause;
            assert!(self.now < at(60_000), "an update waits for ever");
            match self.draw(3) {
                0 => self.step_task(),
                1 if !self.late.is_empty() => {
                    self.server.deliveries.clear();
                    let op = self.late.swap_remove(0);
                    _ = self.server.answer(&op, self.now);
                }
                _ => self.step_update(),
            }
        }
    }
}

#[test]
fn shared_updates_are_written_once_or_never() {
    const SEEDS: u64 = 400;
    let mut committed = 0;
    for seed in 0..SEEDS {
        let scope = if seed % 3 == 0 { CommitScope::One } else { CommitScope::All };
        let mut simulation = Simulation::new(seed, scope);
        simulation.run();
        let stored = simulation.server.there().expect("a value").value;
        let stored: Vec<u64> = String::from_utf8(stored.to_vec())
            .unwrap()
            .split(',')
            .map(|id| id.parse().unwrap())
            .collect();
        let written: BTreeSet<_> = stored.iter().copied().collect();
        assert_eq!(written.len(), stored.len(), "seed {seed}: written twice: {stored:?}");
        let Outcomes { committed: done, failed } = &simulation.outcomes;
        assert!(done.is_subset(&written), "seed {seed}: {done:?} is lost of {stored:?}");
        assert!(failed.is_disjoint(&written), "seed {seed}: {failed:?} left a trace in {stored:?}");
        committed += done.len();
        // A kept future has the entry, and so has its commit.
        let kept = simulation.runs.iter().filter(|run| run.is_kept).count();
        let holders = 1 + simulation.tasks.len() + 2 * kept;
        assert!(simulation.clients.iter().all(|entry| Arc::strong_count(entry) <= holders));
        assert!(simulation.runs.iter().all(|run| run.client < 2));
    }
    assert!(committed as u64 > SEEDS * 10, "{committed} in all");
}

#[test]
fn dropped_commit_wakes_few_of_those_that_wait() {
    let entry = entry(CachedValue::Unknown);
    let options = UpdateOptions { timeout: LIMIT, scope: CommitScope::All, runtime: 0, grants: 0 };
    let mut commit = None;
    let start = |seed| {
        let notified = Arc::new(Notified(AtomicBool::new(false)));
        let mut update = Update::new(Arc::clone(&entry), &request(), options, seed, at(0));
        if let UpdatePoll::Commit(first) = update.poll(at(0), &Waker::from(Arc::clone(&notified))) {
            commit = Some(first);
        }
        (update, notified)
    };
    let updates = Vec::from_iter((0..1_000).map(start));
    drop(commit.expect("one of them reads the value"));
    let woken = updates.iter().filter(|(_, notified)| notified.0.load(Ordering::Relaxed)).count();
    assert!((1..=20).contains(&woken), "{woken}");
}
