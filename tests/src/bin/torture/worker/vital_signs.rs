//! Records when a process did not run, for how long its threads waited for a core, and how large it is.

use std::{collections::HashMap, fs, thread, time::Duration};

use crate::history::{Event, Journal, Nanos, now, span};

/// The time between two looks at the clock. A longer gap shows that the process did not run.
const HEARTBEAT: Duration = Duration::from_millis(5);
const LONGEST_GAP: Duration = Duration::from_millis(25);
/// The time between two measurements.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn watch(journal: &Journal) {
    let (mut last, mut measured, mut waits) = (now(), 0, HashMap::new());
    for count in 0..u64::MAX {
        // There is no event for "nothing happened".
        thread::park_timeout(HEARTBEAT);
        let time = now();
        if time - last > span(LONGEST_GAP) {
            journal.record(0, Event::Stalled { since: last });
        }
        if time - measured > span(INTERVAL) {
            journal.record(0, Event::WaitedForCores { nanos: waited_for_cores(&mut waits) });
            if count.is_multiple_of(64) {
                journal.record(0, size());
            }
            measured = time;
        }
        // The process may have been stopped since, during the measurement.
        last = time;
    }
}

/// Returns for how long the threads have waited for a core since the last call. `waits` has the total of each thread.
fn waited_for_cores(waits: &mut HashMap<String, Nanos>) -> Nanos {
    let mut sum = 0;
    for thread in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let text = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
        let total = text.split(' ').nth(1).and_then(|it| it.parse().ok()).unwrap_or_default();
        let name = thread.file_name().to_string_lossy().into_owned();
        sum += total - waits.insert(name, total).unwrap_or_default().min(total);
    }
    sum
}

fn size() -> Event {
    let status = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let pages: u64 = status.split(' ').nth(1).and_then(|it| it.parse().ok()).unwrap_or_default();
    let descriptors = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
    Event::Size { bytes: pages * 4_096, descriptors: descriptors as u64 }
}
