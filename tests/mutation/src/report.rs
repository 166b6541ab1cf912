//! The summary of a run.

use std::collections::{BTreeSet, HashMap};

use crate::{explained::PATH, journal::Entry, mutant::Mutant, suite::Level};

/// The result of a mutant in this run.
pub(crate) struct Row<'a> {
    pub(crate) mutant: &'a Mutant,
    pub(crate) entry: Entry,
    pub(crate) is_rebuilt: bool,
}

/// Prints survivors, stale explanations and counts. Returns whether every survivor is explained.
///
/// An explanation without a row is stale only if `is_selected` accepts its name.
pub(crate) fn print(
    rows: &[Row],
    explained: &BTreeSet<&str>,
    is_selected: impl Fn(&str) -> bool,
) -> bool {
    let is_explained = |row: &Row| explained.contains(row.mutant.name.as_str());
    for row in rows.iter().filter(|row| !is_explained(row)) {
        let Entry::Alive { passed, reaching } = row.entry else { continue };
        let tests = match reaching {
            _ if row.is_rebuilt => "passes the unit tests, in a build of its own".into(),
            0 => "no test reaches it".into(),
            _ => format!("passes {passed} of the {reaching} tests that reach it"),
        };
        let Mutant { file, start, name, .. } = row.mutant;
        println!("{file}:{}:{}: {tests}\n    {name}", start.line, start.column);
    }

    let entries: HashMap<_, _> = rows.iter().map(|row| (&*row.mutant.name, &row.entry)).collect();
    for name in explained {
        let reason = match entries.get(name) {
            None if is_selected(name) => "does not exist".into(),
            Some(Entry::Unviable) => "does not compile".into(),
            Some(Entry::Killed(kill)) => format!("is killed by {}", kill.test),
            _ => continue,
        };
        println!("{PATH}: stale, because the mutant {reason}\n    {name}");
    }

    let line = |title: &str, counts: &dyn Fn(&Row) -> bool| {
        let count = rows.iter().filter(|row| counts(row)).count();
        println!("{count:>6} {title}");
        count
    };
    let is_alive = |row: &Row| matches!(row.entry, Entry::Alive { .. });
    let rebuilt = rows.iter().filter(|row| row.is_rebuilt).count();
    line(&format!("mutants, {rebuilt} of them outside the switch"), &|_| true);
    line("do not compile", &|row| row.entry == Entry::Unviable);
    for level in Level::ALL {
        let title = format!("fail a test of the level {}", level.name());
        line(
            &title,
            &|row| matches!(&row.entry, Entry::Killed(kill) if kill.level == level && !kill.hangs),
        );
    }
    line("make a test hang", &|row| matches!(&row.entry, Entry::Killed(kill) if kill.hangs));
    line("survive, explained", &|row| is_alive(row) && is_explained(row));
    line("survive, unexplained", &|row| is_alive(row) && !is_explained(row)) == 0
}
