//! Tests of observers of an election.

use super::*;
use crate::{election::LeaderState, proto::callers::KeyObserver};

/// An observer, and the server that it reads.
struct Observed {
    watch: LeaderWatch,
    observer: Arc<KeyObserver>,
    keys: Arc<Keys>,
    store: Store,
    tracks: bool,
    is_down: bool,
}

impl Observed {
    fn new() -> Self {
        let keys = Arc::<Keys>::default();
        let observer = Arc::new(KeyObserver::new(&keys, key()));
        let watch = LeaderWatch::new(Arc::clone(&observer), LIMIT);
        Self { watch, observer, keys, store: Store::new(), tracks: true, is_down: false }
    }

    /// Runs from `now` on until the next output, or until `end`.
    fn next(
        &mut self,
        mut now: Timestamp,
        end: Timestamp,
    ) -> (Timestamp, Option<Result<Option<LeaderState>, BackendError>>) {
        loop {
            if self.observer.take_change() {
                self.watch.handle(Event::KeyChanged, now);
            }
            match self.watch.poll(now) {
                Step::Done(output) => return (now, output),
                Step::Wait(until) if until > end => return (end, None),
                Step::Wait(until) => now = until,
                Step::Send { id, channel, op, .. } => {
                    let is_lost = self.is_down || (channel == Channel::Tracking && !self.tracks);
                    let reply = if is_lost {
                        Err(lost_reply())
                    } else if channel == Channel::Tracking {
                        self.store.apply_tracked(0, &op, now)
                    } else {
                        self.store.apply(&op, now)
                    };
                    self.watch.handle(Event::Reply(id, reply), now);
                }
            }
        }
    }

    fn elect(&mut self, name: &str, ttl: u64, now: Timestamp) {
        let ttl = Ttl::new(ms(ttl)).unwrap();
        let op = Op::AcquireFenced {
            key: key(),
            token: token(name),
            ttl,
            retention: crate::FenceRetention::DEFAULT,
        };
        assert!(matches!(self.store.apply(&op, now), Ok(Response::GrantedFenced { .. })));
        if !self.store.take_invalidations().is_empty() {
            self.keys.on_changed(&key());
        }
    }
}

fn leader(output: Option<Result<Option<LeaderState>, BackendError>>) -> Option<Token> {
    output.expect("a change").expect("no error").map(|leader| leader.lock.token)
}

#[test]
fn observer_reports_each_change_once() {
    let mut observed = Observed::new();
    let (now, vacant) = observed.next(at(0), at(100));
    assert_eq!((now, leader(vacant)), (at(0), None), "the present result comes first");
    observed.elect("a", 300, at(50));
    let (now, first) = observed.next(at(50), at(200));
    assert_eq!((now, leader(first)), (at(50), Some(token("a"))), "the server pushes it");
    let renewal =
        Renewal { key: key(), token: token("a"), ttl: Ttl::new(ms(5_000)).unwrap(), lease: None };
    _ = observed.store.apply(&Op::RenewBatch(vec![renewal]), at(100));
    observed.keys.on_changed(&key());
    assert!(observed.next(at(100), at(4_000)).1.is_none(), "a renewal is no change");
    let (now, dead) = observed.next(at(4_000), at(20_000));
    assert_eq!(leader(dead), None);
    assert!(now > at(5_099) && now < at(5_110), "the death is seen at the end of the TTL");
}

#[test]
fn observer_without_tracking_polls() {
    let mut observed = Observed::new();
    observed.tracks = false;
    assert_eq!(leader(observed.next(at(0), at(0)).1), None);
    observed.elect("a", 60_000, at(10));
    let (now, first) = observed.next(at(10), at(1_000));
    assert_eq!(leader(first), Some(token("a")));
    assert!(now <= at(210), "five reads a second");
}

#[test]
fn observer_reports_an_outage_and_its_end() {
    let mut observed = Observed::new();
    observed.elect("a", 600_000, at(0));
    assert_eq!(leader(observed.next(at(0), at(0)).1), Some(token("a")));
    observed.is_down = true;
    let (now, unknown) = observed.next(at(1), at(60_000));
    assert!(unknown.expect("an error").is_err());
    assert!(observed.next(now, at(100_000)).1.is_none(), "once");
    observed.is_down = false;
    let (_, again) = observed.next(at(100_000), at(110_000));
    assert_eq!(leader(again), Some(token("a")), "the same leader is known again");
    observed.keys.close();
    assert!(matches!(observed.watch.poll(at(110_000)), Step::Done(None)));
}

#[test]
fn observer_reads_again_just_after_the_expiry() {
    let mut observed = Observed::new();
    observed.elect("a", 300, at(0));
    _ = observed.next(at(0), at(0));
    let (now, dead) = observed.next(at(0), at(1_000));
    assert_eq!((now, leader(dead)), (at(301), None));
}

#[test]
fn holder_without_a_term_is_reported_after_rereads() {
    let mut observed = Observed::new();
    observed.store.put(key(), token("foreign"));
    let (now, foreign) = observed.next(at(0), at(100));
    assert_eq!(leader(foreign), Some(token("foreign")));
    assert!(now >= at(5), "the reads are apart");
}

#[test]
fn only_a_transient_error_gets_a_second_read() {
    let mut down = Observed::new();
    down.is_down = true;
    let mut foreign = Observed::new();
    foreign.store.put_foreign(key());
    for (mut observed, reported_at) in [(down, at(200)), (foreign, at(0))] {
        let (now, output) = observed.next(at(0), at(1_000));
        assert!(matches!(output, Some(Err(_))), "{output:?}");
        assert_eq!(now, reported_at);
    }
}

#[test]
fn change_during_a_read_leads_to_another_one() {
    let Observed { mut watch, mut store, .. } = Observed::new();
    let Step::Send { id, op, .. } = watch.poll(at(0)) else { panic!("reads") };
    watch.handle(Event::KeyChanged, at(1));
    let vacant = store.apply(&op, at(1));
    watch.handle(Event::Reply(id, vacant.clone()), at(1));
    assert!(matches!(watch.poll(at(1)), Step::Done(Some(Ok(None)))));
    assert!(matches!(watch.poll(at(1)), Step::Wait(until) if until == at(5)));
    assert!(matches!(watch.poll(at(5)), Step::Send { .. }));
    // The reply to the first read does not answer the second.
    watch.handle(Event::Reply(id, vacant), at(6));
    assert!(matches!(watch.poll(at(6)), Step::Wait(Timestamp::NEVER)));
}

/// A server whose tracking table is full answers each read with an invalidation.
#[test]
fn invalidations_without_a_change_are_throttled() {
    let Observed { mut watch, mut store, .. } = Observed::new();
    let (mut now, mut reads) = (at(0), 0);
    while now < at(10_000) {
        match watch.poll(now) {
            Step::Done(_) => {}
            Step::Wait(until) => now = until,
            Step::Send { id, op, .. } => {
                reads += 1;
                watch.handle(Event::Reply(id, store.apply(&op, now)), now);
                watch.handle(Event::KeyChanged, now);
            }
        }
    }
    assert_eq!(reads, 108, "a burst, and then ten a second");
}

#[test]
fn quick_changes_of_the_leader_are_not_throttled() {
    let mut observed = Observed::new();
    for term in 0..30 {
        let (name, elected_at) = (format!("leader-{term}"), at(term * 10));
        observed.elect(&name, 10, elected_at);
        let (now, output) = observed.next(elected_at, at(1_000));
        assert_eq!((now, leader(output)), (elected_at, Some(token(&name))));
    }
}
