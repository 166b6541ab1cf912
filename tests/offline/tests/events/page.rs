//! The table in the words of the manual.

use std::{env, fmt::Write as _, fs};

use crate::{
    FEATURES,
    features::Feature,
    outcome::{Caller, Next, Outcome, Runs},
    scenarios::{CROWD, Event},
    table::{self, EACH, INTERRUPTED, NEVER, ONCE, RESTARTED},
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/events.md");
const MARKER: &str = "<!-- The rest is generated from tests/offline/tests/events/table.rs. -->\n";

#[test]
fn page_shows_the_table() {
    let page = fs::read_to_string(PAGE).unwrap().replace("\r\n", "\n");
    let (introduction, shown) = page.split_once(MARKER).expect("the marker");
    let tables: String = FEATURES.iter().copied().map(section).collect();
    if env::var("EVENTS").is_ok_and(|it| it == "overwrite") {
        return fs::write(PAGE, [introduction, MARKER, &tables].concat()).unwrap();
    }
    assert!(shown == tables, "run `EVENTS=overwrite cargo test --test events page`");
}

fn section(feature: Feature) -> String {
    let title = match feature {
        Feature::LockedBody => "A body under `#[distributed_lock]`",
        Feature::Election => "A leader under `run_while_leader`",
        Feature::Update => "An update of one value",
        Feature::MultiKeyUpdate => "An update of several values",
        Feature::GuardedUpdate => "A guarded update under its lock",
        Feature::Once => "A body under `#[run_once]`",
        Feature::Request => "An idempotent request",
    };
    let mut text = format!("\n## {title}\n\n");
    text += "| event | the caller gets | its body | the next caller |\n|---|---|---|---|\n";
    for (event, cell) in table::row(feature).cells() {
        for (nth, Outcome(caller, runs, next)) in cell.iter().enumerate() {
            let moment = match (event, cell.len(), nth) {
                (_, 1, _) => "",
                (Event::Cancellation, _, 0) => ", before the body",
                (Event::Cancellation, 2, _) => ", once the request is admitted",
                (Event::Cancellation, _, 1) | (Event::Failover { .. }, _, 0) => ", during the body",
                (Event::Cancellation, _, 2) => ", after the body",
                (Event::Failover { .. }, _, 1) => ", after the call",
                _ => panic!("the page has no words for the steps of {event:?}"),
            };
            let words = [of_caller(caller, feature), of_runs(*runs), of_next(next, feature)];
            writeln!(text, "| {}{moment} | {} |", of_event(event), words.join(" | ")).unwrap();
        }
    }
    text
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
        Event::Failover { confirms: false } => "Failover without `confirm`",
        Event::Failover { confirms: true } => "Failover with `confirm`",
        Event::ConfirmedFailoverThenPanic => "Failover with `confirm`, and then a panic",
        Event::Crowd => "1,000 local callers",
    }
}

fn of_caller(caller: &Caller, feature: Feature) -> &'static str {
    match (caller, feature) {
        (Caller::Success, Feature::Request) => "the response",
        (Caller::Success, _) => "the result",
        (Caller::Nothing, _) => "nothing",
        (Caller::Panic, _) => "the panic",
        (Caller::Closed, _) => "`Error::Closed`",
        (Caller::LostByClose, _) => "`Error::Lost`, with the reason `Closed`",
        (Caller::Lost, Feature::Request) => "503 `overtaken`",
        (Caller::Lost, _) => "`Error::Lost`",
        (Caller::Unreachable, _) => "`Error::Backend`",
        (Caller::OutcomeUnknown | Caller::Other(_), _) => {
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
        EACH => "runs once for each caller",
        _ => panic!("the page has no words for {runs:?}"),
    }
}

fn of_next(next: &Next, feature: Feature) -> &'static str {
    match (next, feature) {
        (Next::RunsAlone, Feature::Once | Feature::Request) => "runs the body",
        (Next::RunsAlone, _) => "runs in its turn",
        (Next::RunsAfterTtl, _) => "waits for up to one TTL, because the release was lost",
        (Next::Overlaps, _) => "**runs the body at the same time**",
        (Next::Replays, Feature::Request) => "gets the stored response",
        (Next::Replays, _) => "gets the stored result",
        (Next::Unknown, Feature::Request) => "gets 409 `unfinished`",
        (Next::Unknown, _) => "gets `Error::OutcomeUnknown`",
        (Next::Reads(0), _) => "sees no change",
        (Next::Reads(1), _) => "sees the change, applied once",
        (Next::Reads(CROWD), _) => "sees all 1,000 changes",
        (Next::Reads(_) | Next::Other(_), _) => panic!("the page has no words for {next:?}"),
    }
}
