//! Every feature against every event, with real clients on a virtual clock.
//!
//! `table.rs` states what must happen, `features.rs` makes the calls, and `scenarios.rs` causes the events.
//! `EVENTS=overwrite cargo test --test events page` writes the table into `docs/reference/reliability.md`.

#![allow(clippy::disallowed_methods, reason = "sleeps are on a virtual clock")]

mod body;
mod features;
#[path = "../../../src/jobs.rs"]
mod jobs;
mod outcome;
mod page;
mod scenarios;
mod settings;
mod table;

use std::collections::BTreeSet;

use features::{Driver, Feature};
use scenarios::Event;

/// Checks that each event leads to all outcomes of its cell, and to no other.
fn check_row(feature: Feature) {
    let mut wrong = Vec::new();
    for (event, cell) in table::row(feature).cells() {
        for driver in [Driver::Async, Driver::Blocking] {
            // A thread cannot be cancelled.
            if driver == Driver::Blocking
                && (event == Event::Cancellation || feature.is_async_only())
            {
                continue;
            }
            let expected: BTreeSet<_> = cell.iter().map(|it| it.on(driver, event)).collect();
            let observed = scenarios::observe(feature, driver, event);
            if observed != expected {
                wrong.push(format!(
                    "{event:?}, {driver:?}:\n  expected {expected:?}\n  observed {observed:?}"
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{feature:?}\n{}", wrong.join("\n"));
}

macro_rules! rows {
    ($($test:ident: $feature:ident,)*) => {
        const FEATURES: &[Feature] = &[$(Feature::$feature),*];
        $(
            #[test]
            fn $test() {
                check_row(Feature::$feature);
            }
        )*
    };
}

rows! {
    locked_body_follows_the_table: LockedBody,
    election_follows_the_table: Election,
    update_follows_the_table: Update,
    multi_key_update_follows_the_table: MultiKeyUpdate,
    guarded_update_follows_the_table: GuardedUpdate,
    once_follows_the_table: Once,
    run_under_lock_follows_the_table: RunUnderLock,
    run_under_guard_follows_the_table: RunUnderGuard,
    idempotent_request_follows_the_table: Request,
}
