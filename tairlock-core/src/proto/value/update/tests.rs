//! Tests of the rules for pauses and claims in `docs/design/updates.md`, one decision at a time.

use std::time::Duration;

use super::{
    claims::{ClaimOutcome, ClaimUse, Slice},
    conflicts::Conflicts,
    flight::Flight,
    group::{Attempts, Group},
};
use crate::{
    Key,
    op::{Claim, Op, Response},
    proto::{Event, StateMachine, Step, ValueAccess},
    time::Timestamp,
    token::random::SplitMix64,
    value::ValueRequest,
};

const CLAIM: Claim = Claim { notice: Duration::ZERO, length: ms(4) };

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn at(millis: u64) -> Timestamp {
    Timestamp::from_nanos(0) + ms(1_000_000 + millis)
}

/// Returns a slice from 100 to 110 ms.
fn slice(wait: Duration) -> Slice {
    Slice { time: at(100)..at(110), wait }
}

/// Loses a write, and the `attempt` that follows it at once and ends `now`. Two fifths of the attempt are computation.
///
/// The update has then `used` so many attempts. It has no time to spare, and skips no pause.
/// Returns the end of the pause, and the step ahead of the next write.
fn lose_twice(
    conflicts: &mut Conflicts,
    used: u32,
    attempt: Duration,
    now: Timestamp,
) -> (Timestamp, Option<ClaimUse>) {
    let mut random = SplitMix64(1);
    let attempts = Attempts { used, max: 64, timeout: Duration::ZERO };
    assert!(
        conflicts
            .on_conflict(0, Attempts { used: used - 1, ..attempts }, &mut random, now - attempt)
            .is_zero()
    );
    assert!(conflicts.claim_use(0, now - attempt * 3 / 5).is_none());
    (now + conflicts.on_conflict(0, attempts, &mut random, now), conflicts.claim_use(0, now))
}

/// Begins `updates` updates without a break. Returns the step ahead of the last write.
fn write_nonstop(conflicts: &mut Conflicts, updates: u32, now: Timestamp) -> Option<ClaimUse> {
    let mut step = None;
    for _ in 0..updates {
        conflicts.on_committed(now);
        step = conflicts.claim_use(0, now);
    }
    step
}

/// Loses one `attempt` after the other from the time `from` on, and returns how many precede a pause.
fn attempts_before_pause(conflicts: &mut Conflicts, max: u32, attempt: Duration, from: u64) -> u32 {
    let pauses = |used: &u32| {
        let attempts = Attempts { used: *used, max, timeout: ms(5_000) };
        !conflicts
            .on_conflict(0, attempts, &mut SplitMix64(1), at(from) + attempt * *used)
            .is_zero()
    };
    (1..).find(pauses).unwrap()
}

#[test]
fn update_reads_after_a_pause_only_with_few_attempts_and_enough_time() {
    for (max, attempt, reads) in [(3, 1, true), (64, 1, false), (5, 499, true), (5, 500, false)] {
        let mut conflicts = Conflicts::default();
        attempts_before_pause(&mut conflicts, max, ms(attempt), 0);
        assert_eq!(conflicts.reads_after_pause(), reads, "{max} attempts of {attempt} ms");
    }
}

#[test]
fn update_retries_at_once_within_its_attempts_and_its_time() {
    for (max, attempt, expected) in [
        (64, 1, 24),
        (500, 1, 24),
        (63, 1, 24),
        (20, 1, 8),
        (10, 1, 4),
        (7, 1, 2),
        (64, 9, 8),
        (64, 10, 6),
        (64, 300, 2),
    ] {
        let found = attempts_before_pause(&mut Conflicts::default(), max, ms(attempt), 0);
        assert_eq!(found, expected, "of {max} attempts that take {attempt} ms");
    }
}

#[test]
fn update_with_a_short_timeout_pauses_early() {
    for (timeout, pauses) in [(100, true), (101, false)] {
        let mut conflicts = Conflicts::default();
        let attempts = Attempts { used: 2, max: 64, timeout: ms(timeout) };
        let mut lose = |now| conflicts.on_conflict(0, attempts, &mut SplitMix64(1), at(now));
        assert_eq!([0, 2].map(|now| !lose(now).is_zero()), [false, pauses], "{timeout} ms");
    }
}

#[test]
fn update_that_loses_in_its_slice_spreads_its_last_attempts() {
    for (used, max, wait) in [(51, 64, ms(1) / 2), (52, 64, ms(500)), (8, 10, ms(1) / 2)] {
        let mut conflicts = Conflicts::default();
        conflicts.on_claimed(ClaimOutcome::Slice(slice(ms(100))));
        let attempts = Attempts { used, max, timeout: ms(5_000) };
        for _ in 0..2 {
            conflicts.on_conflict(0, attempts, &mut SplitMix64(1), at(101));
        }
        let step = conflicts.claim_use(0, at(101));
        assert!(
            matches!(step, Some(ClaimUse::Wait(it)) if it == at(101) + wait),
            "{used}: {step:?}"
        );
    }
}

#[test]
fn client_gives_way_after_a_slice_or_without_the_right_to_claim() {
    for (outcome, from, expected) in [
        (ClaimOutcome::Slice(slice(ms(100))), 259, 2),
        (ClaimOutcome::Slice(slice(ms(100))), 260, 24),
        (ClaimOutcome::Seen(Some(at(110))), 259, 2),
        (ClaimOutcome::Seen(Some(at(110))), 260, 24),
        (ClaimOutcome::Seen(None), 0, 24),
        (ClaimOutcome::NoSlice, 0, 24),
        (ClaimOutcome::Refused, 5_000, 2),
    ] {
        let mut conflicts = Conflicts::default();
        conflicts.on_claimed(outcome);
        assert_eq!(
            attempts_before_pause(&mut conflicts, 64, ms(0), from),
            expected,
            "at {from} ms"
        );
    }
}

#[test]
fn client_looks_for_claims_after_six_skipped_pauses() {
    // Five and six pauses are skipped.
    for (attempt, looks) in [(5, false), (4, true)] {
        let mut conflicts = Conflicts::default();
        attempts_before_pause(&mut conflicts, 64, ms(attempt), 0);
        conflicts.claim_use(0, at(60));
        let step = write_nonstop(&mut conflicts, 1, at(70));
        assert_eq!(matches!(step, Some(ClaimUse::Look)), looks, "{attempt} ms: {step:?}");
        conflicts.on_claimed(ClaimOutcome::Seen(None));
        assert!(write_nonstop(&mut conflicts, 30, at(80)).is_none(), "one look is enough");
        let step = write_nonstop(&mut conflicts, 1, at(80));
        assert!(matches!(step, Some(ClaimUse::Check(_))), "a look delays no check: {step:?}");
    }
}

#[test]
fn update_that_has_lost_behind_others_begins_with_a_longer_claim() {
    for (used, length) in [(25, 20), (26, 40), (52, 80)] {
        let (_, step) = lose_twice(&mut Conflicts::default(), used, ms(10), at(0));
        let Some(ClaimUse::Claim { claim, .. }) = step else { panic!("{step:?}") };
        assert_eq!(claim.length, ms(length), "after {used} attempts");
    }
}

#[test]
fn claim_grows_after_each_slice_in_vain() {
    for (attempt, claims) in [
        (1, [(20, 2), (32, 4), (64, 8), (128, 16), (128, 16)]),
        (10, [(20, 20), (80, 40), (320, 80), (500, 160), (500, 160)]),
        (100, [(20, 200), (80, 400), (180, 800), (80, 900), (80, 900)]),
    ] {
        let mut conflicts = Conflicts::default();
        assert!(lose_twice(&mut conflicts, 2, ms(attempt), at(0)).1.is_none());
        for ((notice, length), used) in claims.into_iter().zip((4..).step_by(2)) {
            let (_, step) = lose_twice(&mut conflicts, used, ms(attempt), at(0));
            let Some(ClaimUse::Claim { claim, .. }) = step else { panic!("{step:?}") };
            assert_eq!(claim, Claim { notice: ms(notice), length: ms(length) });
        }
    }
}

#[test]
fn refusal_during_a_deferred_pause_leaves_the_pauses() {
    let mut conflicts = Conflicts::default();
    attempts_before_pause(&mut conflicts, 64, ms(0), 0);
    conflicts.on_claimed(ClaimOutcome::Refused);
    let step = conflicts.claim_use(0, at(0));
    assert!(matches!(step, Some(ClaimUse::Wait(until)) if until > at(0)), "{step:?}");
    assert!(!conflicts.is_pause_deferred());
}

#[test]
fn refusal_ahead_of_a_read_leaves_the_pause() {
    let mut conflicts = Conflicts::default();
    attempts_before_pause(&mut conflicts, 20, ms(0), 0);
    conflicts.on_claimed(ClaimOutcome::Refused);
    let step = conflicts.before_read(0, at(0));
    assert!(matches!(step, Some(ClaimUse::Wait(until)) if until > at(0)), "{step:?}");
}

#[test]
fn loser_only_waits_after_32_attempts() {
    let mut conflicts = Conflicts::default();
    lose_twice(&mut conflicts, 2, ms(1), at(0));
    for lost in (4..=32).step_by(2) {
        let (again, step) = lose_twice(&mut conflicts, lost, ms(1), at(0));
        let Some(ClaimUse::Claim { limit, .. }) = step else { panic!("{step:?}") };
        assert_eq!(limit, if lost < 32 { again } else { Timestamp::NEVER }, "{lost}");
    }
}

#[test]
fn each_skipped_pause_postpones_the_wait_by_an_attempt() {
    for (used, waits) in [(42, false), (43, true)] {
        let mut conflicts = Conflicts::default();
        attempts_before_pause(&mut conflicts, 64, ms(0), 0);
        let (_, step) = lose_twice(&mut conflicts, used, ms(1), at(10));
        let Some(ClaimUse::Claim { limit, .. }) = step else { panic!("{step:?}") };
        assert_eq!(limit == Timestamp::NEVER, waits, "{used}");
    }
}

#[test]
fn loser_pauses_until_its_slice_is_near() {
    let lose = |now| {
        let mut conflicts = Conflicts::default();
        lose_twice(&mut conflicts, 2, ms(1), at(0));
        conflicts.on_claimed(ClaimOutcome::Slice(slice(ms(100))));
        match lose_twice(&mut conflicts, 4, ms(1), now) {
            (again, Some(ClaimUse::Wait(until))) => (again, Some(until)),
            (again, Some(ClaimUse::Claim { .. })) => (again, None),
            other => panic!("{other:?}"),
        }
    };
    let (again, until) = lose(at(1));
    assert_eq!(until, Some(again));
    assert_eq!(lose(at(90)).1, Some(at(100)));
    assert_eq!([79, 80].map(|time| slice(ms(100)).write_time(at(time))), [at(79), at(100)]);

    let overlap = ms(1) / 2;
    assert_eq!(lose(at(100)).1, Some(at(100) + overlap), "the last slice may end late");
    assert_eq!(lose(at(110) - overlap).1, None, "no time is left in the slice");
}

#[test]
fn nonstop_writer_writes_only_in_its_slices() {
    let write = |updates, wait, now| {
        let mut conflicts = Conflicts::default();
        conflicts.on_claimed(ClaimOutcome::Slice(slice(ms(wait))));
        write_nonstop(&mut conflicts, updates, at(now))
    };
    assert!(write(3, 100, 50).is_none());
    assert!(matches!(write(4, 100, 50), Some(ClaimUse::Wait(until)) if until == at(100)));
    assert!(write(4, 100, 100).is_none());
    for (wait, length) in [(499, ms(5)), (500, ms(1))] {
        let Some(ClaimUse::Claim { claim, .. }) = write(4, wait, 110) else { panic!("claims") };
        assert_eq!(claim.rounded().length, length, "after a wait of {wait} ms");
    }
}

#[test]
fn early_pause_yields_to_a_nonstop_writers_slice() {
    for (updates, has_slice, until) in [(4, true, Some(at(100))), (4, false, None), (0, true, None)]
    {
        let mut conflicts = Conflicts::default();
        write_nonstop(&mut conflicts, updates, at(0));
        if has_slice {
            conflicts.on_claimed(ClaimOutcome::Slice(slice(ms(100))));
        }
        match lose_twice(&mut conflicts, 2, ms(1), at(1)).1 {
            Some(ClaimUse::Wait(time)) => assert_eq!(Some(time), until),
            step => assert!(step.is_none() && until.is_none(), "{updates}: {step:?}"),
        }
    }
}

#[test]
fn only_a_frequent_writer_checks_for_claims() {
    for (writes, time, checks) in
        [(31, 10, false), (32, 9, false), (32, 10, true), (32, 4_999, true), (32, 5_000, false)]
    {
        let mut conflicts = Conflicts::default();
        write_nonstop(&mut conflicts, writes, at(0));
        let step = conflicts.claim_use(0, at(time));
        assert_eq!(matches!(step, Some(ClaimUse::Check(_))), checks, "{writes} in {time} ms");
    }
}

/// Returns a request that `step` precedes. Its replies have a timeout of 300 ms.
fn flight(step: ClaimUse) -> Flight {
    let op = ValueRequest::new(Key::new("k").unwrap()).remove(1);
    let access = ValueAccess::new(op, ms(300), Timestamp::NEVER, 1, at(0));
    Flight::new(Group::default(), access, 0, Some(step), Timestamp::NEVER, at(0))
}

#[test]
fn check_ends_within_a_second_and_the_timeout() {
    for (now, expected) in [(0, Some(ms(300))), (999, Some(ms(100))), (1_000, None)] {
        let step = flight(ClaimUse::Check(CLAIM)).poll(at(now));
        let Step::Send { op, timeout, .. } = step else { panic!("{step:?}") };
        assert_eq!(matches!(op, Op::QueryTtl { .. }).then_some(timeout), expected, "at {now} ms");
    }
}

#[test]
fn key_with_a_ttl_above_a_second_is_no_claim() {
    for (ttl, claims) in [(1_000, true), (1_001, false)] {
        let mut flight = flight(ClaimUse::Check(CLAIM));
        let Step::Send { id, .. } = flight.poll(at(0)) else { panic!("sends") };
        let step = flight.advance(Some(Event::Reply(id, Ok(Response::Ttl(Some(ms(ttl)))))), at(0));
        assert_eq!(matches!(step, Step::Send { op: Op::Claim(..), .. }), claims, "{step:?}");
    }
}

#[test]
fn look_neither_claims_nor_waits() {
    for (ttl, end) in [(Some(ms(320)), Some(at(320))), (Some(ms(1_001)), None), (None, None)] {
        let mut flight = flight(ClaimUse::Look);
        let Step::Send { id, .. } = flight.poll(at(0)) else { panic!("sends") };
        let step = flight.advance(Some(Event::Reply(id, Ok(Response::Ttl(ttl)))), at(0));
        assert!(matches!(step, Step::Send { op: Op::Value(_), .. }), "{step:?}");
        assert!(matches!(flight.claimed, Some(ClaimOutcome::Seen(it)) if it == end), "{ttl:?}");
    }
}

#[test]
fn write_waits_for_its_slice_or_else_its_pause() {
    for (reply, slice, until) in [
        (Response::SliceIn(ms(10)), Some(at(10)..at(15)), at(10)),
        (Response::SliceIn(Duration::ZERO), None, at(7)),
        (Response::Busy, None, at(7)),
    ] {
        let mut flight = flight(ClaimUse::Claim { claim: CLAIM, limit: at(7), pause: ms(7) });
        let Step::Send { id, .. } = flight.poll(at(0)) else { panic!("sends") };
        let step = flight.advance(Some(Event::Reply(id, Ok(reply))), at(0));
        assert!(matches!(step, Step::Wait(time) if time == until), "{step:?}");
        match flight.claimed {
            Some(ClaimOutcome::Slice(granted)) => assert_eq!(Some(granted.time), slice),
            other => assert!(matches!(other, Some(ClaimOutcome::NoSlice)) && slice.is_none()),
        }
    }
}

#[test]
fn value_is_contended_until_a_commit_and_for_a_moment_after_its_conflict() {
    let mut conflicts = Conflicts::default();
    assert!(!conflicts.is_contended(at(0)));
    conflicts.on_conflict(0, Attempts::default(), &mut SplitMix64(0), at(0));
    assert!(conflicts.is_contended(at(5_000)));
    conflicts.on_committed(at(10));
    assert_eq!([499, 500].map(|now| conflicts.is_contended(at(now))), [true, false]);
}
