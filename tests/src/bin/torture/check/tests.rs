//! Each rule finds a history that breaks it, and excuses what is not promised.

use super::{History, check};
use crate::history::{Action, Event, List, Nanos, Outcome, Record};

const SECOND: Nanos = 1_000_000_000;
const LOCK: Action = Action::Acquire { units: 1, of: 1, ttl: SECOND, is_confirmed: false };

/// A call that lasts from `at` to `until`, in seconds.
fn call(
    number: u64,
    key: &str,
    action: Action,
    at: u64,
    until: u64,
    outcome: Outcome,
) -> [Record; 2] {
    let begins = Event::Begins { action, key: key.into(), limit: SECOND };
    [(at, begins), (until, Event::Returns(outcome))].map(|(at, event)| Record {
        at: at * SECOND,
        call: number,
        event,
    })
}

fn granted(valid_until: u64, fence: u64) -> Outcome {
    Outcome::Granted { valid_until: valid_until * SECOND, fence: Some(fence) }
}

/// Returns the rules that these records break. Each part is of a process of its own.
fn broken<const N: usize>(parts: [Vec<Record>; N]) -> Vec<&'static str> {
    let mut history = History::default();
    for (number, records) in parts.into_iter().enumerate() {
        history.add(format!("process-{number}"), records);
    }
    check(&history).into_iter().map(|violation| violation.rule).collect()
}

fn lost_data(at: u64) -> Vec<Record> {
    let event = Event::DataLoss { since: at * SECOND, key: None, replicas_have_it: true };
    vec![Record { at: at * SECOND + 1, call: 0, event }]
}

#[test]
fn two_holders_are_found_unless_the_server_lost_the_key() {
    let first = || call(1, "lock:0", LOCK, 10, 10, granted(20, 1)).into();
    let second = || call(1, "lock:0", LOCK, 15, 15, granted(16, 2)).into();
    assert_eq!(broken([first(), second()]), ["one holder"]);
    // The first lease was renewed at 19, so the server had the key at 18.
    assert_eq!(broken([first(), second(), lost_data(18)]), ["one holder"]);
    let first = || {
        let mut records = Vec::from(call(1, "lock:0", LOCK, 10, 10, granted(11, 1)));
        let event = Event::Holds { valid_until: 20 * SECOND };
        records.push(Record { at: 12 * SECOND, call: 1, event });
        records
    };
    assert_eq!(broken([first(), second()]), ["one holder"]);
    assert!(broken([first(), second(), lost_data(13)]).is_empty());
}

#[test]
fn lower_fence_is_found() {
    let later = |fence| call(1, "lock:0", LOCK, 15, 15, granted(16, fence)).into();
    let first = || call(1, "lock:0", LOCK, 10, 10, granted(11, 5)).into();
    assert_eq!(broken([first(), later(4)]), ["fences increase"]);
    assert_eq!(broken([first(), later(5)]), ["fences increase"]);
    assert!(broken([first(), later(6)]).is_empty());
}

#[test]
fn store_that_accepts_a_lower_fence_is_found() {
    let write =
        |fence, at| call(1, "store:0", Action::Write { fence }, at, at, Outcome::Done).into();
    assert_eq!(broken([write(5, 10), write(4, 12)]), ["fenced store"]);
    assert!(broken([write(5, 10), write(5, 12)]).is_empty(), "one holder writes twice");
    assert!(broken([write(5, 10), write(4, 12), lost_data(11)]).is_empty());
}

const UNORDERED: &str = "values are linearizable";
const MADE_UP: &str = "values come from writes";

/// Returns a list with one id for each letter.
fn list(letters: &str) -> Vec<u8> {
    letters.bytes().flat_map(|letter| u64::from(letter).to_be_bytes()).collect()
}

/// A call of a value at the second `at`, which asks for each of `writes`.
fn write(action: Action, at: u64, writes: &[(&str, &str)], outcome: Outcome) -> Vec<Record> {
    let [begins, returns] = call(1, "value:0", action, at, at + 1, outcome);
    let proposes = |(base, new): &(&str, &str)| Record {
        at: at * SECOND,
        call: 1,
        event: Event::proposes(&list(base), &list(new)),
    };
    [begins].into_iter().chain(writes.iter().map(proposes)).chain([returns]).collect()
}

fn update(at: u64, base: &str, new: &str) -> Vec<Record> {
    write(Action::Update, at, &[(base, new)], Outcome::Done)
}

fn read(at: u64, letters: &str) -> Vec<Record> {
    write(Action::Read, at, &[], Outcome::Saw(List::of(&list(letters))))
}

#[test]
fn lost_update_is_found() {
    assert_eq!(broken([update(10, "", "a"), update(10, "", "b")]), [UNORDERED]);
    assert_eq!(broken([update(10, "a", "ab"), update(12, "", "a")]), [UNORDERED]);
    assert_eq!(broken([update(10, "", "a"), read(12, "")]), [UNORDERED]);
    assert!(broken([update(10, "a", "ab"), update(10, "", "a"), read(12, "ab")]).is_empty());
    assert!(broken([update(10, "", "a"), lost_data(12), update(13, "", "b")]).is_empty());
    let after_loss = [lost_data(9), update(10, "", "a"), update(12, "", "b")];
    assert_eq!(broken(after_loss), [UNORDERED]);
}

#[test]
fn update_that_is_applied_twice_is_found() {
    let twice = write(Action::Update, 10, &[("", "a"), ("a", "aa")], Outcome::Done);
    assert_eq!(broken([twice]), [UNORDERED, MADE_UP]);
    let rerun = write(Action::Update, 10, &[("", "a"), ("b", "ba")], Outcome::Done);
    assert!(broken([rerun, update(10, "", "b")]).is_empty());
}

#[test]
fn failed_update_that_is_applied_is_found_also_after_a_loss() {
    let failed = || {
        let outcome = Outcome::Failed { error: "Timeout".into(), text: String::new() };
        write(Action::Update, 10, &[("", "a")], outcome)
    };
    assert!(broken([failed(), read(14, "")]).is_empty());
    assert_eq!(broken([failed(), read(14, "a")]), [UNORDERED, MADE_UP]);
    assert_eq!(broken([failed(), lost_data(12), read(14, "a")]), [MADE_UP]);
}

#[test]
fn ambiguous_write_is_executed_once_or_never() {
    let maybe = || write(Action::Update, 10, &[("", "a")], Outcome::MaybeCommitted);
    assert!(broken([maybe(), read(14, "")]).is_empty());
    assert!(broken([maybe(), read(14, ""), read(16, "a")]).is_empty());
    assert_eq!(broken([maybe(), read(14, "a"), read(16, "")]), [UNORDERED]);
    assert_eq!(broken([read(8, "a"), maybe()]), [UNORDERED]);
}

#[test]
fn conflict_without_another_write_is_found() {
    let refused = || write(Action::Create, 12, &[("", "b")], Outcome::Conflict);
    assert_eq!(broken([refused(), read(14, "")]), [UNORDERED]);
    assert!(broken([update(10, "", "a"), refused(), read(14, "a")]).is_empty());
}

#[test]
fn single_write_over_another_list_needs_a_loss_since_its_read() {
    let swap = || {
        let action = Action::CompareAndSet { read_at: 12 * SECOND };
        write(action, 18, &[("a", "c")], Outcome::Done)
    };
    let (first, other) = (|| update(10, "", "a"), || update(16, "a", "ab"));
    assert_eq!(broken([first(), other(), swap(), read(20, "c")]), [UNORDERED]);
    assert!(broken([first(), lost_data(14), other(), swap(), read(20, "c")]).is_empty());
}

#[test]
fn lease_that_ends_early_is_found() {
    let lost = || {
        let mut records = Vec::from(call(1, "lock:0", LOCK, 10, 10, granted(11, 1)));
        let event = Event::Ends { valid_until: 11 * SECOND, early: Some("KeyMissing".into()) };
        records.push(Record { at: 10 * SECOND + 5, call: 1, event });
        records
    };
    assert_eq!(broken([lost()]), ["lease lost without a reason"]);
    assert!(broken([lost(), lost_data(10)]).is_empty());
}

#[test]
fn late_call_is_found_unless_its_process_was_stopped() {
    let late = || Vec::from(call(1, "lock:0", LOCK, 10, 15, Outcome::Busy));
    assert_eq!(broken([late()]), ["calls return in time"]);
    let mut stopped = late();
    stopped.push(Record { at: 15 * SECOND, call: 0, event: Event::Stalled { since: 11 * SECOND } });
    assert!(broken([stopped]).is_empty());
}

#[test]
fn gap_in_the_measurements_counts_as_a_stop() {
    let measured_until = |seconds: u64| {
        let mut records = Vec::from(call(1, "lock:0", LOCK, 10, 15, Outcome::Busy));
        records.extend((100..seconds * 10).map(|tenth| Record {
            at: tenth * SECOND / 10,
            call: 0,
            event: Event::WaitedForCores { nanos: 0 },
        }));
        records
    };
    assert_eq!(broken([measured_until(15)]), ["calls return in time"]);
    assert!(broken([measured_until(11)]).is_empty());
}

#[test]
fn free_lock_that_is_reported_as_busy_is_found() {
    let calls = |released: &str| {
        let released = Outcome::Released(released.into());
        let mut calls = Vec::from(call(1, "own:0", LOCK, 10, 10, granted(11, 1)));
        calls.extend(call(2, "own:0", Action::Release, 10, 10, released));
        calls.extend(call(3, "own:0", LOCK, 11, 11, Outcome::Busy));
        calls
    };
    assert_eq!(broken([calls("Released")]), ["true outcomes"]);
    assert!(broken([calls("Unknown")]).is_empty());
    let quorum = || vec![Record { at: 0, call: 0, event: Event::Quorum }];
    assert!(broken([calls("Released"), quorum()]).is_empty());
    let later = call(4, "own:0", LOCK, 15, 15, Outcome::Busy).into();
    assert_eq!(broken([calls("Released"), quorum(), later]), ["true outcomes"]);
}

#[test]
fn only_a_key_that_was_left_may_outlast_a_planned_failover_and_only_by_a_ttl() {
    let calls = |released: &str, busy_at| {
        let released = Outcome::Released(released.into());
        let mut calls = Vec::from(call(1, "own:0", LOCK, 10, 10, granted(11, 1)));
        calls.extend(call(2, "own:0", Action::Release, 10, 10, released));
        calls.extend(call(3, "own:0", LOCK, busy_at, busy_at, Outcome::Busy));
        calls
    };
    let paused = |since: u64| {
        let event = Event::WritesPaused { since: since * SECOND };
        vec![Record { at: 18 * SECOND, call: 0, event }]
    };
    assert!(broken([calls("Unknown", 19), paused(10)]).is_empty());
    assert_eq!(broken([calls("Unknown", 19)]), ["true outcomes"]);
    assert_eq!(broken([calls("Unknown", 20), paused(10)]), ["true outcomes"], "a TTL has passed");
    assert_eq!(broken([calls("Unknown", 19), paused(15)]), ["true outcomes"], "it had expired");
    assert_eq!(broken([calls("Released", 19), paused(10)]), ["true outcomes"], "no write is lost");
}

#[test]
fn caller_that_is_not_served_after_the_faults_is_found() {
    let mut calls = Vec::from(call(1, "lock:0", LOCK, 10, 45, Outcome::Busy));
    if let Event::Begins { limit, .. } = &mut calls[0].event {
        *limit = 60 * SECOND;
    }
    assert_eq!(broken([calls]), ["every waiter is served"]);
}

#[test]
fn release_that_finds_an_impossible_holder_is_found() {
    let released = || {
        let outcome = Outcome::Released("HeldByOther".into());
        call(1, "own:0", Action::Release, 10, 10, outcome).into()
    };
    assert_eq!(broken([released()]), ["true outcomes"]);
    assert_eq!(broken([released(), lost_data(9)]), ["true outcomes"]);
    let leases = |earlier_at| {
        let mut calls =
            Vec::from(call(1, "own:0", LOCK, earlier_at, earlier_at, granted(earlier_at, 1)));
        calls.extend(call(2, "own:0", LOCK, 9, 9, granted(10, 2)));
        calls
    };
    assert!(broken([released(), leases(8), lost_data(9)]).is_empty(), "the earlier token");
    assert_eq!(broken([released(), leases(5), lost_data(9)]), ["true outcomes"], "it has expired");
    assert_eq!(
        broken([released(), leases(8), lost_data(8)]),
        ["true outcomes"],
        "nothing was lost"
    );
}
