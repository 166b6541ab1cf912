//! The table in the words of the manual.

use std::{collections::BTreeMap, env, fmt::Write as _, fs};

use crate::{
    FEATURES,
    features::Feature,
    outcome::{Caller, Next, Outcome, Runs},
    scenarios::{CROWD, Event},
    table::{self, EACH, INTERRUPTED, NEVER, ONCE, RESTARTED},
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/reliability.md");
const MARKER: &str = "<!-- The rest is generated from tests/offline/tests/events/table.rs. -->\n";

#[test]
fn page_shows_the_table() {
    let page = fs::read_to_string(PAGE).unwrap().replace("\r\n", "\n");
    let (introduction, shown) = page.split_once(MARKER).expect("the marker");
    let table = markdown();
    if env::var("EVENTS").is_ok_and(|it| it == "overwrite") {
        return fs::write(PAGE, [introduction, MARKER, &table].concat()).unwrap();
    }
    assert!(shown == table, "run `EVENTS=overwrite cargo test --test events page`");
}

/// Features with the same outcome of an event share a row, and a normal outcome has none.
fn markdown() -> String {
    let mut events: BTreeMap<_, Vec<(Vec<&str>, String)>> = BTreeMap::new();
    for &feature in FEATURES {
        for (place, (event, cell)) in table::row(feature).cells().into_iter().enumerate() {
            for (nth, outcome) in cell.iter().enumerate().filter(|it| !is_normal(it.1, feature)) {
                let Outcome(caller, runs, next) = outcome;
                let words = [of_caller(caller, feature), of_runs(*runs), of_next(next)].join(" | ");
                let (nth, moment) = of_moment(event, &cell, nth);
                let title = [of_event(event), moment].concat();
                let rows = events.entry((place, nth, title)).or_default();
                match rows.iter_mut().find(|row| row.1 == words) {
                    Some((tools, _)) => tools.push(of_feature(feature)),
                    None => rows.push((vec![of_feature(feature)], words)),
                }
            }
        }
    }
    let mut text = "\n| Event | Tool | The caller gets | Its body | The next caller |\n".to_owned();
    text += "|---|---|---|---|---|\n";
    for ((_, _, mut title), rows) in events {
        for (tools, words) in rows {
            let tools = tools.join(", ");
            let tools = tools.replace("update, multi-key update, guarded update", "any update");
            writeln!(text, "| {} | {tools} | {words} |", std::mem::take(&mut title)).unwrap();
        }
    }
    text
}

fn is_normal(Outcome(caller, runs, next): &Outcome, feature: Feature) -> bool {
    let took_effect_once = match feature {
        Feature::LockedBody | Feature::Election => {
            matches!((*runs, next), (ONCE | EACH, Next::RunsAlone))
        }
        Feature::Once | Feature::RunUnderLock | Feature::RunUnderGuard | Feature::Request => {
            matches!((*runs, next), (ONCE, Next::Replays))
        }
        Feature::Update | Feature::MultiKeyUpdate | Feature::GuardedUpdate => {
            matches!((*runs, next), (ONCE, Next::Reads(1)) | (EACH, Next::Reads(CROWD)))
        }
    };
    *caller == Caller::Success && took_effect_once
}

fn of_feature(feature: Feature) -> &'static str {
    match feature {
        Feature::LockedBody => "lock",
        Feature::Election => "leader",
        Feature::Update => "update",
        Feature::MultiKeyUpdate => "multi-key update",
        Feature::GuardedUpdate => "guarded update",
        Feature::Once => "`once`",
        Feature::RunUnderLock => "run in a locked function",
        Feature::RunUnderGuard => "run under a guard",
        Feature::Request => "idempotent request",
    }
}

/// Returns the rank and the words of the moment at which `event` has the `nth` outcome of `cell`.
fn of_moment(event: Event, cell: &[Outcome], nth: usize) -> (u8, &'static str) {
    let can_be_interrupted = cell.iter().any(|it| it.1 == INTERRUPTED);
    match (event, nth, cell[nth].1) {
        _ if cell.len() == 1 => (0, ""),
        (Event::Cancellation, 0, _) => (0, ", before the body"),
        (Event::Cancellation, _, NEVER) => (1, ", under the lock but before the run"),
        (Event::Cancellation, _, INTERRUPTED) | (Event::Failover { .. }, 0, _) => {
            (2, ", during the body")
        }
        (Event::Cancellation, ..) if !can_be_interrupted => (3, ", once the work has begun"),
        (Event::Cancellation, ..) => (4, ", after the body"),
        (Event::Failover { .. }, 1, _) => (4, ", after the call"),
        _ => panic!("the page has no words for the steps of {event:?}"),
    }
}

fn of_event(event: Event) -> &'static str {
    match event {
        Event::Cancellation => "Cancellation",
        Event::Panic => "Panic",
        Event::Shutdown => "`shutdown`",
        Event::Close => "`close`",
        Event::LostReply => "Lost reply",
        Event::ShortOutage => "Short outage",
        Event::LongOutage => "Long outage",
        Event::Pause => "The replica leaves",
        Event::Failover { confirms: false } => "Failover with `Confirm::none()`",
        Event::Failover { confirms: true } => "Failover",
        Event::ConfirmedFailoverThenPanic => "Failover, and then a panic",
        Event::Crowd => "1,000 local callers",
    }
}

fn of_caller(caller: &Caller, feature: Feature) -> &'static str {
    match (caller, feature) {
        (Caller::Success, _) => "the result",
        (Caller::Nothing, _) => "nothing",
        (Caller::Panic, _) => "the panic",
        (Caller::Closed, _) => "`Error::Closed`",
        (Caller::LostByClose, _) => "`Error::Lost`, with the reason `Closed`",
        (Caller::Lost, Feature::Request) => "503 `overtaken`",
        (Caller::Lost, _) => "`Error::Lost`",
        (Caller::MaybeCommitted, _) => "`Error::MaybeCommitted`",
        (Caller::Unreachable, _) => "`Error::Backend`",
        (Caller::OutcomeUnknown | Caller::Busy | Caller::Other(_), _) => {
            panic!("the page has no words for {caller:?}")
        }
    }
}

fn of_runs(runs: Runs) -> &'static str {
    match runs {
        NEVER => "does not run",
        INTERRUPTED => "is interrupted",
        ONCE => "runs once",
        RESTARTED => "is interrupted, and runs again in a new term",
        _ => panic!("the page has no words for {runs:?}"),
    }
}

fn of_next(next: &Next) -> &'static str {
    match next {
        Next::RunsAlone => "runs the body",
        Next::RunsAfterPause => "runs the body after 2 s",
        Next::RunsAfterTtl => "waits for up to one TTL, unless the release is repeated",
        Next::FindsItBusy => {
            "finds the lock busy for up to 130 s after a renewal, unless the release is repeated"
        }
        Next::Overlaps => "**runs the body at the same time**",
        Next::Replays => "gets the stored result",
        Next::Unknown => "finds an unknown outcome",
        Next::Reads(0) => "sees no change",
        Next::Reads(1) => "sees the change",
        Next::Reads(_) | Next::Other(_) => panic!("the page has no words for {next:?}"),
    }
}
