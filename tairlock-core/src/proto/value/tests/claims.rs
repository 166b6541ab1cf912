//! Clients at different distances that update one value without a break.

use super::*;
use crate::{Token, Ttl, key::slot::claim_key};

/// A client that adds one, again and again.
struct Writer {
    entry: Arc<CacheEntry>,
    update: Driven,
    random: SplitMix64,
    round_trip: Duration,
    /// The time that a computation takes.
    work: Duration,
    /// The time of its next step, and the reply that arrives then.
    due: Timestamp,
    reply: Option<Event>,
    commits: u64,
}

impl Writer {
    fn new(round_trip: Duration, seed: u64) -> Self {
        let (entry, mut random) = (entry(CachedValue::Unknown), SplitMix64(seed).fork());
        let update = Driven::new(&entry, &request(), random.next(), at(0));
        Self {
            entry,
            update,
            random,
            round_trip,
            work: Duration::ZERO,
            due: at(0),
            reply: None,
            commits: 0,
        }
    }

    fn step(&mut self, server: &mut Server) {
        let now = self.due;
        match self.update.advance(self.reply.take(), now) {
            Step::Send { id, op, .. } => {
                self.reply = Some(Event::Reply(id, server.answer(&op, now)));
                self.due = now + self.round_trip;
            }
            Step::Wait(until) => self.due = until,
            Step::Done(UpdateStep::Compute(copy)) => {
                self.update.computed(Change::Write(bytes(&(parse(copy.as_ref()) + 1).to_string())));
                self.due = now + self.work;
            }
            Step::Done(UpdateStep::Committed) => {
                self.commits += 1;
                self.update = Driven::new(&self.entry, &request(), self.random.next(), now);
            }
            Step::Done(other) => panic!("at a round trip of {:?}: {other:?}", self.round_trip),
        }
    }
}

/// Runs `writers` until the last of them has `commits`.
fn race(writers: &mut [Writer], server: &mut Server, commits: u64) {
    while writers.last().unwrap().commits < commits {
        writers.iter_mut().min_by_key(|writer| writer.due).unwrap().step(server);
    }
}

fn set_claim(server: &mut Server, ttl: Duration) {
    let (key, token) = (claim_key(&request().key), Token::from_bytes("other"));
    server.store.apply(&Op::Acquire { key, token, ttl: Ttl::ceil(ttl) }, at(0)).unwrap();
}

fn claim_requests(server: &Server) -> usize {
    server.sent_ops.iter().filter(|op| !matches!(op, Op::Value(_))).count()
}

#[test]
fn distant_writers_are_not_starved() {
    for round_trips in [&[1, 4][..], &[1, 100], &[20, 50], &[1, 1, 1, 20], &[1, 5, 10, 20]] {
        for seed in 0..5 {
            let seeded = round_trips.iter().zip(seed * 10..);
            let mut writers: Vec<_> =
                seeded.map(|(time, seed)| Writer::new(ms(*time), seed)).collect();
            race(&mut writers, &mut Server::default(), 3);
        }
    }
}

#[test]
fn writer_without_a_lasting_handle_checks_for_claims() {
    let (mut server, values) = (Server::default(), Arc::new(crate::proto::ValueCache::default()));
    for call in 0..33 {
        let entry = values.recall(&request().key);
        let mut update = Driven::new(&entry, &request(), call, at(call));
        assert!(matches!(run(&mut update, &mut server, at(call)), Ok(UpdateStep::Compute(_))));
        update.computed(Change::Write(bytes("1")));
        assert!(matches!(run(&mut update, &mut server, at(call)), Ok(UpdateStep::Committed)));
    }
    assert_eq!(claim_requests(&server), 1);
}

#[test]
fn slow_update_commits_beside_nonstop_writers() {
    for (fast, round_trip, work) in
        [(1, 1, 100), (1, 1, 300), (2, 1, 300), (3, 1, 260), (2, 150, 0)]
    {
        let mut writers: Vec<_> = (0..fast).map(|seed| Writer::new(ms(1) / 5, seed)).collect();
        writers.push(Writer { work: ms(work), ..Writer::new(ms(round_trip), 9) });
        race(&mut writers, &mut Server::default(), 4);
    }
}

#[test]
fn slice_of_a_slow_update_ends_soon_after_it() {
    let mut server = Server::default();
    let mut writers =
        [Writer::new(ms(1) / 5, 1), Writer { work: ms(100), ..Writer::new(ms(1), 2) }];
    race(&mut writers, &mut server, 1);
    let (committed, commits) = (writers[1].due, writers[0].commits);
    race(&mut writers[..1], &mut server, commits + 1);
    let idle = writers[0].due.since(committed);
    assert!(idle <= ms(35), "{idle:?}");
}

#[test]
fn nonstop_writers_get_equal_shares() {
    for (clients, seed) in [2, 8, 32].into_iter().zip(0..) {
        let mut writers: Vec<_> =
            (0..clients).map(|number| Writer::new(ms(1) / 10, seed * 100 + number)).collect();
        let mut server = Server::default();
        race(&mut writers, &mut server, 1_500);
        let commits = || writers.iter().map(|writer| writer.commits);
        let (least, most) = (commits().min().unwrap(), commits().max().unwrap());
        assert!(least * 10 >= most * 8, "{clients} clients: {least} to {most} commits");
        let (sent, all) = (server.sent_ops.len() as u64, commits().sum::<u64>());
        assert!(sent * 10 <= all * 11, "{clients} clients: {sent} commands, {all} commits");
    }
}

#[test]
fn writer_that_is_alone_again_claims_no_more() {
    let (mut writers, mut server) =
        ([1, 2].map(|seed| Writer::new(ms(1) / 10, seed)), Server::default());
    race(&mut writers, &mut server, 200);
    race(&mut writers[1..], &mut server, 400);
    server.sent_ops.clear();
    let began = writers[1].due;
    race(&mut writers[1..], &mut server, 1_400);
    assert!(!server.sent_ops.iter().any(|op| matches!(op, Op::Claim(..))));
    assert!(writers[1].due.since(began) <= ms(102));
}

#[test]
fn refused_claim_leaves_the_pauses() {
    let (mut writers, mut server) =
        ([1, 2].map(|time| Writer::new(ms(time), time)), Server::default());
    // Another program's key.
    set_claim(&mut server, ms(60_000));
    while writers[1].due < at(300) {
        writers.iter_mut().min_by_key(|writer| writer.due).unwrap().step(&mut server);
    }
    let attempts = writers[1].update.update.summary().writes;
    // The first 24 follow each other at once.
    assert!((30..50).contains(&attempts), "{attempts}");
}

#[test]
fn lone_writer_rarely_checks_for_claims() {
    for (round_trip, checks) in [(ms(1) / 20, 3), (ms(1), 20), (ms(200), 0)] {
        let mut server = Server::default();
        race(&mut [Writer::new(round_trip, 1)], &mut server, 641);
        assert_eq!(claim_requests(&server), checks, "{round_trip:?}");
    }
}

#[test]
fn abandoned_claim_delays_a_second_at_most() {
    for (ttl, ends) in [(990, at(990)..at(1_000)), (60_000, at(0)..at(70))] {
        let (mut writers, mut server) = ([Writer::new(ms(1), 1)], Server::default());
        set_claim(&mut server, ms(ttl));
        race(&mut writers, &mut server, 33);
        assert!(ends.contains(&writers[0].due), "{ttl}");
    }
}

#[test]
fn failed_check_fails_no_update() {
    for (delivery, checks) in
        [(Delivery::ReplyLost, 2), (Delivery::Refused(BackendErrorKind::Permission), 1)]
    {
        let (mut writers, mut server) = ([Writer::new(ms(1), 1)], Server::default());
        race(&mut writers, &mut server, 32);
        server.deliveries.push(delivery);
        race(&mut writers, &mut server, 65);
        assert_eq!((claim_requests(&server), number(server.there().as_ref())), (checks, 65));
    }
}

#[test]
fn update_dropped_behind_a_claim_is_not_written() {
    let (mut writers, mut server) = ([Writer::new(ms(1), 1)], Server::default());
    race(&mut writers, &mut server, 32);
    set_claim(&mut server, ms(100));
    let mut client = client::Client { entry: Arc::clone(&writers[0].entry), commit: None };
    let (mut dropped, mut kept) = (client.update(&request()), client.update(&request()));
    client.read_for(&mut dropped, &mut server, at(50));
    client.append(&mut dropped, "a", at(50));
    client.append(&mut kept, "b", at(50));
    assert_eq!(run(client.commit.as_mut().unwrap(), &mut server, at(50)), Err(at(70)));
    drop(dropped);
    client.commit(&mut server, at(70));
    assert_eq!(client::text(&mut server), "32");
    assert_eq!(client.append(&mut kept, "b", at(70)), "32");
}
