//! The rules of the remembered number, each with the order of events that needs it.

use super::*;

const PERIOD: u64 = 60;

fn at(seconds: u64) -> Timestamp {
    Timestamp::default() + Duration::from_secs(seconds)
}

fn replica(port: u16) -> Address {
    Address::new("h", port)
}

/// A primary that has had `syncs` links, and has those of the replicas at `ports` now.
fn primary(ports: &[u16], syncs: u64) -> Listing {
    let link = |&port| Link { address: replica(port), is_online: true, offset: 7 };
    let counters = Counters {
        syncs,
        departures: syncs - ports.len() as u64,
        accepted: 100,
        has_had_replica: syncs > 0,
        uptime: Duration::from_secs(3_600),
    };
    let links = ports.iter().map(link).collect();
    let counters = Some(counters);
    Listing { term: "a".into(), former_term: None, has_backlog: syncs > 0, links, counters }
}

fn loading(mut listing: Listing) -> Listing {
    listing.links.last_mut().unwrap().offset = 0;
    listing
}

/// A client that keeps its record in memory.
struct Client {
    set: ReplicaSet,
    check: Result<(), Shortfall>,
    has_witness: bool,
    /// The length of each wait.
    waited: Duration,
    /// The record of another client, which the next look finds.
    stored: Option<Record>,
}

impl Client {
    fn with(confirm: Confirm) -> Self {
        Self {
            set: ReplicaSet::new(confirm),
            check: Ok(()),
            has_witness: false,
            waited: Duration::ZERO,
            stored: None,
        }
    }

    /// Returns a client that has seen the replicas at `ports`.
    fn of(ports: &[u16]) -> Self {
        let mut client = Self::with(Confirm::AUTOMATIC);
        client.look(0, Some(&primary(ports, ports.len() as u64)), None);
        client
    }

    /// Returns the number after a look at `second`.
    fn look(&mut self, second: u64, listing: Option<&Listing>, acked: Option<u32>) -> u32 {
        let look = Look {
            at: at(second),
            listing: listing.cloned(),
            stored: self.stored.take(),
            acked,
            waited: self.waited,
            has_witness: self.has_witness,
            was_alone: false,
        };
        if let Some(Proposal { record, fallen, check_since }) = self.set.propose(&look) {
            let check = check_since.map_or(Ok(()), |_| self.check.clone());
            self.set.adopt(look, fallen.filter(|_| check.is_ok()).unwrap_or(record), check);
        }
        self.set.needed()
    }

    /// Misses once a second from `from` on. Returns the second at which the number falls.
    fn watch(&mut self, from: u64, listing: Option<&Listing>, acked: u32) -> Option<u64> {
        let before = self.set.needed();
        (from..from + 3 * PERIOD).find(|second| self.look(*second, listing, Some(acked)) < before)
    }
}

#[test]
fn first_record_counts_a_replica_that_may_have_been_promoted() {
    let backup = Listing { has_backlog: true, ..primary(&[], 0) };
    for (listing, has_witness, needed) in [
        (primary(&[], 0), false, 0),
        (backup, true, 0),
        (primary(&[1, 2], 2), true, 2),
        (loading(primary(&[1], 1)), false, 1),
        (primary(&[], 1), false, 1),
        (primary(&[1], 2), false, 1),
        (primary(&[1], 2), true, 2),
        (Listing { has_backlog: false, ..primary(&[], 1) }, true, 0),
    ] {
        let mut client = Client { has_witness, ..Client::with(Confirm::AUTOMATIC) };
        assert_eq!(client.look(0, Some(&listing), None), needed, "{listing:?}");
    }
    assert_eq!(Record::first(&loading(primary(&[1], 1)), true, false).needed, 0);
}

#[test]
fn number_rises_when_a_replica_has_caught_up() {
    let mut client = Client::of(&[1]);
    assert_eq!(client.look(1, Some(&loading(primary(&[1, 2], 2))), Some(1)), 1);
    assert_eq!(client.look(2, Some(&primary(&[1, 2], 2)), Some(1)), 2);
    assert_eq!(client.look(3, Some(&primary(&[1], 2)), Some(1)), 2, "it is remembered");
}

#[test]
fn number_falls_after_the_period_and_leaves_no_duty() {
    for listing in [Some(primary(&[], 1)), Some(primary(&[1], 1)), None] {
        let mut client = Client::of(&[1]);
        assert_eq!(client.watch(5, listing.as_ref(), 0), Some(5 + PERIOD), "{listing:?}");
        assert_eq!(client.set.needed(), 0);
        assert!(!client.set.misses_replica());
    }
}

#[test]
fn look_that_has_overlapped_the_fall_does_not_raise_the_number() {
    let mut client = Client::of(&[1]);
    let listing = primary(&[], 1);
    let old = client.set.record().cloned();
    let fell = client.watch(5, Some(&listing), 0).unwrap();
    client.set.on_fallen(at(fell + 2));
    client.stored = old;
    assert_eq!(client.look(fell + 1, Some(&listing), Some(0)), 0);
    assert_eq!(client.look(fell + 3, Some(&primary(&[1], 2)), Some(1)), 1, "a later look counts");
}

#[test]
fn crash_loop_does_not_prolong_a_period_that_is_watched() {
    let mut client = Client::of(&[1]);
    let mut look = |second| client.look(second, Some(&primary(&[], second)), Some(0));
    assert_eq!((1..999).find(|second| look(*second) == 0), Some(1 + PERIOD));
}

#[test]
fn acknowledgement_ends_the_period() {
    let mut client = Client::of(&[1]);
    (1..50).for_each(|second| _ = client.look(second, Some(&primary(&[1], 1)), Some(0)));
    client.look(50, Some(&primary(&[1], 1)), Some(1));
    assert_eq!(client.watch(51, Some(&primary(&[], 1)), 0), Some(51 + PERIOD));
}

#[test]
fn unwatched_time_counts_only_if_no_replica_can_have_returned() {
    let gone = primary(&[], 1);
    let mut reset = gone.clone();
    reset.counters.as_mut().unwrap().accepted = 3;
    for (before, after, needed) in [
        (Some(&gone), Some(&gone), 0),
        (Some(&gone), Some(&primary(&[], 2)), 1),
        (Some(&gone), Some(&reset), 1),
        (Some(&primary(&[1], 1)), Some(&gone), 1),
        (None, None, 1),
    ] {
        let mut client = Client::of(&[1]);
        client.look(1, before, Some(0));
        // Looks without a wait are no watch.
        (2..100).for_each(|second| _ = client.look(second, after, None));
        assert_eq!(client.look(100, after, Some(0)), needed, "{before:?}, then {after:?}");
    }
}

#[test]
fn replica_that_leaves_late_in_a_period_gets_a_period_of_its_own() {
    let mut client = Client::of(&[1, 2]);
    (1..PERIOD).for_each(|second| _ = client.look(second, Some(&primary(&[1], 2)), Some(1)));
    assert_eq!(client.watch(PERIOD, Some(&primary(&[], 2)), 0), Some(1 + PERIOD));
    assert_eq!(client.set.needed(), 1);
    assert!(client.watch(2 + PERIOD, Some(&primary(&[], 2)), 0) > Some(2 * PERIOD));
}

#[test]
fn number_falls_only_on_a_primary_that_is_in_office() {
    let mut client = Client { check: Err(Shortfall::UnreachedPrimary), ..Client::of(&[1]) };
    assert_eq!(client.watch(1, Some(&primary(&[], 1)), 0), None);
    let text = client.set.explain(Shortfall::Replicas, at(180)).to_string();
    assert!(text.contains("no new connection has reached this primary"), "{text}");
    client.check = Ok(());
    assert_eq!(client.look(181, Some(&primary(&[], 1)), Some(0)), 0);
}

#[test]
fn lower_number_of_another_client_needs_a_check_too() {
    let lowered = Record { term: Some("a".into()), ..Record::default() };
    let mut client = Client { check: Err(Shortfall::SilentSentinels), ..Client::of(&[1]) };
    client.stored = Some(lowered);
    assert_eq!(client.look(100, Some(&primary(&[], 1)), Some(0)), 1);
    assert_eq!(client.set.next_duty(false), Some(Duty::Watch));
    client.check = Ok(());
    assert_eq!(client.look(101, Some(&primary(&[], 1)), Some(0)), 0);
}

#[test]
fn late_replica_counts_again_only_after_it_has_acknowledged_in_time() {
    let connected = primary(&[1, 2], 2);
    let mut client = Client::of(&[1, 2]);
    assert_eq!(client.watch(1, Some(&connected), 1), Some(1 + PERIOD));
    assert_eq!(client.look(100, Some(&connected), Some(1)), 1);
    let mut counted = vec![replica(1), replica(2)];
    client.set.retain_counted(&mut counted);
    assert_eq!(counted, [replica(1)]);
    assert!(client.set.on_write(at(100)));
    assert!(!client.set.on_write(at(100)), "one task is enough");
    assert_eq!(client.set.next_duty(false), Some(Duty::Count(Some(2))));
    assert_eq!(client.set.next_duty(false), None);
    assert_eq!(client.look(101, Some(&connected), Some(2)), 2);
    assert_eq!(client.set.record().unwrap().laggards, []);
}

#[test]
fn promoted_replica_counts_the_period_from_its_start_unless_a_witness_knows_better() {
    let promoted = |former: &str, syncs, uptime| {
        let mut listing = primary(&[], syncs);
        listing.counters.as_mut().unwrap().uptime = Duration::from_secs(uptime);
        Listing { term: "b".into(), former_term: Some(former.into()), ..listing }
    };
    for (listing, has_witness, falls_at) in [
        (promoted("a", 0, 3_600), false, 10),
        (promoted("a", 0, 21), false, 10 + PERIOD - 20),
        (promoted("a", 0, 3_600), true, 10 + PERIOD),
        (promoted("a", 1, 3_600), false, 10 + PERIOD),
        (promoted("z", 0, 3_600), false, 10 + PERIOD),
    ] {
        let mut client = Client { has_witness, ..Client::of(&[1]) };
        client.look(10, Some(&listing), None);
        assert_eq!(client.watch(10, Some(&listing), 0), Some(falls_at), "{listing:?}");
    }
}

#[test]
fn stated_number_and_period_are_parameters() {
    let mut client = Client::with(Confirm::degrading_after(2, Duration::from_secs(8)));
    assert_eq!(client.look(0, Some(&primary(&[1], 1)), None), 2);
    assert_eq!(client.watch(1, Some(&primary(&[1], 1)), 1), Some(9));
    assert_eq!(client.look(10, Some(&primary(&[1, 2, 3], 3)), None), 3);
}

#[test]
fn stated_number_returns_if_a_replica_has_come_and_gone_unseen() {
    for (second, syncs, needed) in [(100, 1, 0), (100, 2, 1), (11, 2, 0)] {
        let mut client = Client::with(Confirm::degrading_after(1, Duration::from_secs(8)));
        assert_eq!(client.watch(1, Some(&primary(&[], 1)), 0), Some(9));
        assert_eq!(client.look(second, Some(&primary(&[], syncs)), Some(0)), needed);
    }
}

#[test]
fn time_in_a_long_wait_is_watched() {
    let mut client = Client { waited: Duration::from_secs(4), ..Client::of(&[1]) };
    let falls_at = (5..999).step_by(5).find(|second| client.look(*second, None, Some(0)) == 0);
    assert_eq!(falls_at, Some(5 + PERIOD));
}

#[test]
fn hidden_replicas_are_counted_before_the_first_write() {
    let mut client = Client::with(Confirm::AUTOMATIC);
    assert_eq!(client.look(0, None, None), 1);
    assert_eq!(client.set.first_count(false), Some(Duty::Count(None)));
    assert_eq!(client.look(0, None, Some(0)), 0);
    assert_eq!([false, true].map(|it| client.set.first_count(it).is_some()), [false, true]);
    assert_eq!(client.look(0, None, Some(2)), 2);
    assert_eq!(client.set.first_count(true), None);
}

#[test]
fn pause_names_the_replica_the_time_and_the_way_out() {
    let mut client = Client::of(&[1, 2]);
    (1..=13).for_each(|second| _ = client.look(second, Some(&primary(&[2], 2)), Some(1)));
    let text = client.set.explain(Shortfall::Replicas, at(13)).to_string();
    for part in ["the replica h:1 is missing", "up to 48 s", "`Confirm::none()`"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn server_without_a_replica_gets_no_key() {
    let stores =
        |listing| ReplicaSet::must_store(&Look { listing, ..Look::default() }, &Record::default());
    assert!(!stores(Some(primary(&[], 0))));
    assert!(stores(Some(loading(primary(&[1], 1)))));
    assert!(stores(None));
}
