//! The machine on generated histories, and on the orders of events that each sentence of its rule is for.
//!
//! `TAIRLOCK_SEEDS=20000 cargo core --release replicas` plays more histories.

mod client;
mod history;
mod world;

use std::time::Duration;

use self::{
    client::{Access, Program},
    history::History,
    world::{Event, Event::*, REPLICAS},
};
use super::{
    Replicas, ReplicationPoll, Request,
    listing::{Counters, Listing},
    record::{Evidence, Record},
    remembered::Remembered,
};
use crate::{Confirm, proto::Replication, time::Timestamp, token::random::SplitMix64};

const fn service(every: u64) -> Program {
    Program {
        every,
        from: 1,
        is_short: false,
        wait: 3,
        is_patient: false,
        access: Access::Stores,
        confirm: Confirm::AUTOMATIC,
        is_cut_off: false,
    }
}

const fn job(every: u64) -> Program {
    Program { is_short: true, ..service(every) }
}

const BUSY: Program = service(1);

fn of(replicas: usize, programs: &[Program], events: &[(u64, Event)], seconds: u64) -> History {
    History {
        replicas,
        programs: programs.into(),
        events: events.into(),
        seconds,
        ..History::default()
    }
}

fn hidden(history: History) -> History {
    History { is_hidden: true, ..history }
}

fn generated(seed: u64) -> History {
    let mut random = SplitMix64(seed);
    let mut below = |bound: usize| usize::try_from(random.next() % bound as u64).unwrap();
    let patient = Program { is_patient: true, wait: 8, ..service(10) };
    let programs = [
        service(2),
        service(12),
        service(45),
        service(130),
        patient,
        job(4),
        job(15),
        job(40),
        job(110),
    ];
    let programs = (0..=below(3)).map(|_| {
        let access =
            [Access::Reads, Access::Nothing].get(below(6)).copied().unwrap_or(Access::Stores);
        let from = 1 + [0, 0, below(200)][below(3)] as u64;
        Program { from, access, ..programs[below(programs.len())] }
    });
    let programs: Vec<_> = programs.collect();
    let (replicas, mut second) = (below(REPLICAS + 1), 1);
    let events = (0..=below(8)).flat_map(|_| {
        second += 1 + [below(4), below(30), 50 + below(20), below(150)][below(4)] as u64;
        let at = below(REPLICAS.min(replicas + 1));
        let departures =
            [Kill(at), Freeze(at), Lag(at), CrashLoop(at), Promote(at, below(70) as u64)];
        let arrivals = [Thaw(at), Connect(at, 1), Connect(at, 25), ConnectLate(at), Replace(at)];
        let others = [Backup, Snapshot, Restart, Restore, Kill(at), Outage(9)];
        let (other, delay) = (below(REPLICAS.min(replicas + 1)), below(70) as u64);
        let maintenances: [&[_]; 4] = [
            &[(0, Switchover(at))],
            &[(0, Switchover(at)), (1, Promote(other, delay))],
            &[(0, Connect(at, 1)), (65, Resize(at))],
            &[(0, Connect(at, 1)), (10, Kill(other))],
        ];
        let steps = match [&departures[..], &arrivals, &others].get(below(4)) {
            Some(kind) => &[(0, kind[below(kind.len())])],
            None => maintenances[below(4)],
        };
        let steps: Vec<_> = steps.iter().map(|(after, it)| (second + after, *it)).collect();
        second = steps[steps.len() - 1].0;
        steps
    });
    let events: Vec<_> = events.collect();
    let (is_hidden, has_sentinels) =
        [(true, false), (false, true), (false, false)][below(4).min(2)];
    History { is_hidden, has_sentinels, ..of(replicas, &programs, &events, second + 150) }
}

#[test]
fn generated_histories_lose_no_write_and_end_every_pause() {
    let seeds = std::env::var("TAIRLOCK_SEEDS").map_or(400, |it| it.parse().expect("a number"));
    let mut protected = 0;
    for seed in 0..seeds {
        let history = generated(seed);
        let outcome = history.play();
        assert_eq!(outcome.violation, None, "seed {seed}: {history:?}");
        protected += u64::from(outcome.protected > 0);
    }
    assert!(protected * 4 > seeds, "only {protected} histories have tried the promise of safety");
}

#[track_caller]
fn assert_safe(history: &History) {
    let outcome = history.play();
    assert_eq!((outcome.lost, outcome.violation), (0, None));
}

/// Asserts that writes pause, and are last refused within these seconds.
#[track_caller]
fn assert_resumes(history: &History, seconds: std::ops::RangeInclusive<u64>) {
    let outcome = history.play();
    assert!(outcome.refusals.as_ref().is_some_and(|it| seconds.contains(&it.1)), "{outcome:?}");
    assert_eq!(outcome.violation, None);
}

#[track_caller]
fn assert_never_pauses(history: &History) -> String {
    let outcome = history.play();
    assert_eq!(outcome.refusals, None);
    outcome.text
}

#[test]
fn only_the_record_says_that_a_server_is_alone() {
    assert_safe(&of(1, &[job(5)], &[(10, Promote(0, 30)), (12, Restart)], 90));
    let returns = [(5, Lag(0)), (180, Thaw(0)), (295, Promote(0, 30))];
    assert_safe(&of(1, &[service(100), BUSY], &returns, 360));
}

#[test]
fn server_without_a_replica_gets_no_key() {
    for program in [BUSY, job(5)] {
        assert_eq!(assert_never_pauses(&of(0, &[program], &[(10, Backup), (30, Restart)], 60)), "");
    }
}

#[test]
fn late_replica_causes_one_pause_whoever_can_await_it() {
    let patient = Program { is_patient: true, wait: 8, ..service(7) };
    let blind = Program { access: Access::Nothing, ..BUSY };
    for programs in [&[BUSY][..], &[service(3), patient], &[blind], &[service(12)]] {
        let history = of(1, programs, &[(10, Lag(0))], 300);
        assert_resumes(&history, 60..=75);
        assert_resumes(&hidden(history), 60..=75);
    }
    // The out-of-sync replica is level with the in-sync replica whenever a call begins.
    assert_resumes(&of(2, &[job(20)], &[(10, Lag(1))], 400), 80..=130);
}

#[test]
fn quiet_service_watches_its_pause_and_sees_the_replica_return() {
    assert_resumes(&hidden(of(1, &[service(100)], &[(5, Freeze(0))], 400)), 101..=105);
    let events = [(50, Kill(0)), (75, Connect(0, 1)), (145, Promote(0, 59))];
    assert_safe(&hidden(of(1, &[service(50)], &events, 300)));
}

#[test]
fn replica_that_joins_is_awaited() {
    let events = [(10, Connect(0, 3)), (30, Promote(0, 50))];
    assert_safe(&of(0, &[BUSY], &events, 150));
    assert_safe(&hidden(of(0, &[BUSY], &events, 150)));
    // It is silent when a client first sees it.
    assert_safe(&of(
        1,
        &[service(100)],
        &[(20, Connect(1, 2)), (95, Freeze(1)), (96, Promote(1, 50))],
        300,
    ));
}

#[test]
fn replica_that_joins_late_causes_no_pause() {
    for replicas in [0, 1] {
        assert_never_pauses(&of(replicas, &[BUSY], &[(10, ConnectLate(1))], 100));
    }
}

#[test]
fn newcomer_does_not_stand_in_for_a_silent_replica() {
    assert_safe(&of(
        1,
        &[BUSY],
        &[(10, Freeze(0)), (11, Promote(0, 50)), (20, Connect(1, 2))],
        200,
    ));
}

#[test]
fn replica_that_is_listed_twice_counts_once() {
    assert_resumes(&of(1, &[BUSY], &[(10, Freeze(0)), (55, Connect(0, 1))], 200), 53..=56);
}

#[test]
fn pause_ends_a_period_after_the_last_departure() {
    assert_resumes(&of(3, &[BUSY], &[(10, Kill(0)), (15, Kill(1))], 200), 74..=77);
    assert_resumes(&of(4, &[BUSY], &[(10, Kill(0)), (45, Kill(1)), (80, Kill(2))], 250), 139..=142);
    assert_safe(&of(2, &[BUSY], &[(10, Kill(0)), (69, Promote(1, 59))], 200));
}

#[test]
fn jobs_end_a_pause() {
    let backups: Vec<_> =
        [(5, Kill(0))].into_iter().chain((1..9).map(|it| (it * 45, Backup))).collect();
    for events in [&[(5, Lag(0))][..], &[(5, CrashLoop(0))], &backups] {
        let history = of(1, &[job(15)], events, 400);
        assert_resumes(&history, 60..=100);
        assert_resumes(&hidden(history.clone()), 60..=100);
        let hasty = Program { wait: 0, ..job(15) };
        let outcome = hidden(History { programs: vec![hasty], ..history }).play();
        assert!(outcome.refusals.as_ref().is_some_and(|it| it.1 < 140), "{outcome:?}");
    }
}

#[test]
fn hourly_job_fails_once_if_no_replica_can_have_returned_and_otherwise_four_times() {
    let history = of(1, &[job(3_000)], &[(5, Kill(0)), (4_000, Backup)], 30_000);
    assert_resumes(&history, 3_001..=3_005);
    assert_resumes(&hidden(history), 12_001..=12_005);
}

#[test]
fn replica_that_returns_unseen_keeps_most_of_its_period() {
    let events = [(995, Kill(0)), (1_010, Connect(0, 1)), (1_989, Promote(0, 54))];
    assert_safe(&of(1, &[Program { from: 1_990, ..job(5) }, job(1_000)], &events, 2_100));
}

#[test]
fn each_client_checks_the_primary_before_it_accepts_a_lower_number() {
    let history = of(1, &[BUSY], &[(10, Promote(0, 30))], 200);
    assert_safe(&history);
    assert_safe(&hidden(history.clone()));
    // The second program lowers the number on the old primary, which it still reaches.
    let cut_off = Program { is_cut_off: true, ..BUSY };
    let outcome = hidden(History { programs: vec![service(100), cut_off], ..history }).play();
    assert_eq!((outcome.lost, &outcome.text[..2]), (0, "0 "));
}

#[test]
fn first_record_counts_a_replica_that_has_left() {
    assert_safe(&of(1, &[Program { from: 20, ..job(5) }], &[(10, Promote(0, 59))], 100));
    // A lone client has not seen it come.
    assert_safe(&of(0, &[service(20)], &[(5, Connect(0, 1)), (15, Promote(0, 50))], 100));
}

#[test]
fn promoted_replica_goes_on_at_once() {
    assert_never_pauses(&of(1, &[job(5)], &[(10, Promote(0, 0))], 100));
}

#[test]
fn promoted_replica_that_is_replaced_before_the_next_call_confirms_nothing() {
    for replicas in [1, 2] {
        let events = [(10, Switchover(0)), (11, Promote(replicas - 1, 50))];
        assert_safe(&of(replicas, &[job(15)], &events, 150));
    }
}

/// The new primary of a resize has one link, one departure, and a record of two replicas. So has
/// the replaced primary of the test above, which must not go on.
#[test]
fn resize_pauses_unless_the_old_replica_follows_the_new_primary() {
    let resize = [(10, Connect(1, 1)), (75, Resize(1))];
    assert_resumes(&of(1, &[BUSY], &resize, 200), 133..=138);
    let moved = [&resize[..], &[(80, Connect(0, 1))]].concat();
    assert_resumes(&of(1, &[BUSY], &moved, 200), 78..=82);
}

#[test]
fn replacement_is_quick_if_the_old_replica_stops_first() {
    assert_resumes(&of(1, &[BUSY], &[(10, Kill(0)), (15, Connect(1, 1))], 200), 13..=17);
    assert_resumes(&of(1, &[BUSY], &[(10, Connect(1, 1)), (15, Kill(0))], 200), 73..=77);
}

#[test]
fn restart_from_an_old_snapshot_shortens_no_period() {
    let events =
        [(10, Kill(0)), (60, Snapshot), (62, Connect(0, 1)), (100, Promote(0, 50)), (101, Restore)];
    assert_safe(&of(1, &[BUSY], &events, 200));
    let lone_again = [&events[..4], &[(101, Restore), (102, Restart)]].concat();
    assert_safe(&of(1, &[Program { from: 103, ..BUSY }, job(2)], &lone_again, 200));
}

#[test]
fn timer_that_runs_stays_the_oldest_when_the_number_rises() {
    let running = Some(Duration::from_secs(50));
    let mut record = Record { timers: vec![running], ..Record::default() };
    record.rise_to(2);
    assert_eq!(record.timers, [None, running]);
}

/// A first replica changes the replication ID too, and must not prolong a pause.
#[test]
fn new_replication_id_resets_the_timers_only_after_a_restart() {
    let running = Some(Duration::from_secs(50));
    for (uptime, expected) in [(5, None), (500, running)] {
        let mut record =
            Record { timers: vec![running], term: Some("old".into()), ..Record::default() };
        let counters = Counters { uptime: Duration::from_secs(uptime), ..Counters::default() };
        let listing =
            Listing { term: "new".into(), counters: Some(counters), ..Listing::default() };
        record.enter_term(&listing, false, Duration::from_secs(100));
        assert_eq!(record.timers, [expected], "{uptime} s");
    }
}

#[test]
fn client_that_may_only_read_ends_its_pause() {
    let reader = Program { access: Access::Reads, ..BUSY };
    assert_resumes(&of(1, &[reader, service(9_999)], &[(10, Lag(0))], 300), 68..=73);
}

#[test]
fn stated_number_is_a_floor_under_the_remembered_one() {
    for confirm in [Confirm::replicas(1), Confirm::connected_of(1), Confirm::degrading(1)] {
        let programs = [Program { confirm, ..BUSY }];
        for hide in [|it| it, hidden] {
            assert_safe(&hide(of(2, &programs, &[(10, Promote(0, 50))], 100)));
            assert_resumes(&hide(of(2, &programs, &[(10, Kill(0))], 200)), 68..=73);
            let refusals = hide(of(1, &programs, &[(10, Kill(0))], 200)).play().refusals.unwrap();
            assert!(refusals.1 >= 198 && !refusals.2.to_string().contains("pause"), "{refusals:?}");
        }
    }
}

#[test]
fn stated_period_lowers_the_stated_number_until_a_replica_comes_and_goes_unseen() {
    let confirm = Confirm::degrading_after(2, Duration::from_secs(8));
    assert_resumes(&of(1, &[Program { confirm, ..BUSY }], &[], 50), 8..=11);
    let events = [(20, Connect(1, 1)), (30, Promote(1, 500))];
    assert_safe(&of(1, &[Program { confirm, ..service(40) }], &events, 45));
}

#[test]
fn sentinels_excuse_a_frozen_replica_like_a_dead_one() {
    for (replicas, event) in [(2, Kill(0)), (2, Freeze(0)), (1, Freeze(0))] {
        let history = History { has_sentinels: true, ..of(replicas, &[BUSY], &[(10, event)], 200) };
        assert_resumes(&history, 10..=15);
    }
    // A late one still answers the sentinels.
    assert_resumes(
        &History { has_sentinels: true, ..of(2, &[BUSY], &[(10, Lag(0))], 200) },
        68..=73,
    );
}

#[test]
fn late_replica_beside_one_that_sentinels_excuse_causes_one_pause() {
    for program in [BUSY, job(15)] {
        let history = of(2, &[program], &[(50, Kill(1)), (60, Lag(0))], 400);
        assert_resumes(&History { has_sentinels: true, ..history }, 115..=130);
        let newcomer = of(2, &[program], &[(10, ConnectLate(2)), (60, Kill(1))], 400);
        assert_resumes(&History { has_sentinels: true, ..newcomer }, 115..=130);
    }
}

#[test]
fn first_record_drops_a_presumed_replica_that_no_failure_detector_knows() {
    let programs = [Program { from: 20, ..BUSY }];
    for (replicas, event, needed) in [(1, Connect(0, 1), "1 "), (2, Kill(1), "2 ")] {
        let history = History { has_sentinels: true, ..of(replicas, &programs, &[(5, event)], 22) };
        assert_eq!(&assert_never_pauses(&history)[..2], needed);
    }
}

#[test]
fn pause_names_the_replica_the_time_and_the_way_out() {
    let (.., cause) = of(2, &[BUSY], &[(10, Kill(0))], 23).play().refusals.unwrap();
    for part in ["the replica replica:1 is missing", "up to 48 s", "`Confirm::none()`"] {
        assert!(cause.to_string().contains(part), "{cause}");
    }
}

#[test]
fn watch_that_an_outage_has_ended_begins_again_with_the_next_write() {
    for (loss, at) in [Lag(0), Freeze(0), Kill(0)].into_iter().flat_map(|it| [(it, 135), (it, 160)])
    {
        let history = of(1, &[service(130)], &[(100, loss), (at, Outage(9))], 700);
        assert_resumes(&hidden(history), 130..=270);
    }
}

/// Returns a poll of this `second`, which finds this number of replicas, listed and stored.
fn poll(second: u64, replicas: u32) -> ReplicationPoll {
    ReplicationPoll {
        at: Timestamp::default() + Duration::from_secs(second),
        listing: Some(Listing::simulated(replicas, replicas.into())),
        text: Some(if replicas == 0 { String::new() } else { format!("{replicas} - - - - -") }),
        server_time: Some(Duration::from_secs(second)),
        is_whole: true,
    }
}

#[test]
fn poll_that_is_overtaken_by_a_later_one_changes_nothing() {
    for (earlier, later) in (0..9).map(|it| (it / 3, it % 3)) {
        let mut machine = Replicas::new(false);
        machine.on_poll(Confirm::AUTOMATIC, poll(2, later));
        let needed = machine.remembered(Confirm::AUTOMATIC);
        machine.on_poll(Confirm::AUTOMATIC, poll(1, earlier));
        assert_eq!(machine.remembered(Confirm::AUTOMATIC), needed, "{earlier}, {later}");
    }
}

#[test]
fn server_that_can_confirm_again_is_watched_for_replicas_again() {
    let listings = [None, Some(Listing::simulated(0, 0)), Some(Listing::simulated(1, 1))];
    for (listing, can_repair) in listings.iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut machine = Replicas::new(false);
        machine.on_unable(can_repair, listing.as_ref(), Timestamp::default());
        machine.on_able();
        machine.on_poll(Confirm::AUTOMATIC, poll(1, 0));
        assert_eq!(machine.state(), Replication::Alone, "{listing:?}");
        assert!(machine.is_poll_due(poll(2, 0).at), "{listing:?}");
    }
}

/// Returns a poll of a primary with this `term`, whose only replica was `tried` in vain at that second.
fn poll_of_out_of_sync_replica(second: u64, term: &str, tried: u64) -> ReplicationPoll {
    let listing = Some(Listing { term: term.into(), ..Listing::simulated(1, 1) });
    let text = Some(format!("0 a - replica-1:6379 - - {}", tried * 1_000));
    ReplicationPoll { listing, text, ..poll(second, 1) }
}

#[test]
fn try_of_an_out_of_sync_replica_counts_for_three_seconds_and_not_after_a_restart() {
    for (second, term, counts) in [(12, "a", true), (13, "a", false), (12, "b", false)] {
        let mut number = Remembered::new(Confirm::AUTOMATIC);
        let poll = poll_of_out_of_sync_replica(second, term, 10);
        let now = poll.at;
        number.on_poll(poll, false);
        if let Some(Request::Store { expected, text, .. }) = number.store(Confirm::AUTOMATIC) {
            number.on_store((expected.clone(), text), Some(expected), false, now);
        }
        assert_eq!(number.has_just_tried_out_of_sync(now), counts, "{second}, {term}");
    }
}

#[test]
fn try_of_another_client_leaves_a_replica_that_only_the_copy_has() {
    let mut number = Remembered::new(Confirm::AUTOMATIC);
    number.on_poll(poll_of_out_of_sync_replica(10, "a", 1), false);
    number.on_wait(Evidence { acked: 1, is_timely: true, ..Evidence::default() });
    number.on_poll(poll_of_out_of_sync_replica(20, "a", 19), false);
    assert_eq!(number.record().map(Record::needed), Some(1));
}
