//! The stored text of a [`Record`]. `docs/design/formats.md` describes it.

use std::{collections::BTreeSet, time::Duration};

use super::{
    TOO_MANY_REPLICAS,
    record::{GapCounters, Record},
};
use crate::proto::Address;

/// Stands for a part of the record that has no value.
const NONE: &str = "-";

pub(super) fn encode(record: &Record) -> String {
    let Record { timers, seen, counters, term, in_sync, out_of_sync, departures, .. } = record;
    let list = |addresses: &BTreeSet<Address>| {
        word(addresses.iter().map(|it| format!("{}:{}", it.host, it.port)))
    };
    let pair = |pair: Option<(u64, u64)>| word(pair.map(|(a, b)| format!("{a},{b}")));
    let term = term.as_deref().unwrap_or(NONE);
    let head =
        [&timers.len().to_string(), term, &list(in_sync), &list(out_of_sync), &pair(*departures)]
            .join(" ");
    let millis = |time: Duration| time.as_millis().to_string();
    let Some(oldest) = record.running().last() else {
        let seen =
            if record.has_out_of_sync() { format!(" {}", millis(*seen)) } else { String::new() };
        return format!("{head} {NONE}{seen}");
    };
    // 0.2.0 has one timer, at whose end it falls to `best`. So it gives up no younger replica.
    let best = timers.iter().filter(|it| **it < Some(oldest)).count();
    let timers = word(timers.iter().map(|it| word(it.map(millis))));
    let syncs = pair(counters.map(|it| (it.syncs, it.accepted)));
    let psyncs = pair(counters.and_then(|it| Some((it.psyncs?, it.accepted))));
    format!("{head} {} {} {best} {syncs} {timers} {psyncs}", millis(oldest), millis(*seen))
}

/// Returns `None` if `text` is no record.
pub(super) fn decode(text: &str) -> Option<Record> {
    let words: Vec<_> = text.split(' ').collect();
    let [needed, term, in_sync, out_of_sync, departures, ref period @ ..] = words[..] else {
        return None;
    };
    let needed = needed.parse::<u32>().ok().filter(|it| *it < TOO_MANY_REPLICAS)? as usize;
    let list = |word: &str| word.split(',').filter(|it| *it != NONE).map(address).collect();
    let record = Record {
        timers: vec![None; needed],
        term: (term != NONE).then(|| term.into()),
        in_sync: list(in_sync),
        out_of_sync: list(out_of_sync),
        departures: pair(departures),
        ..Record::default()
    };
    Some(with_period(&record, period).unwrap_or(record))
}

fn with_period(record: &Record, words: &[&str]) -> Option<Record> {
    if let [NONE, seen, ..] = *words {
        let hides_out_of_sync = record.out_of_sync.is_empty();
        return Some(Record { seen: millis(seen)?, hides_out_of_sync, ..record.clone() });
    }
    // Format 7 has no further words, and its clients drop them when they write.
    let [lasted, seen, best, syncs, ref further @ ..] = *words else { return None };
    let (lasted, best) = (millis(lasted)?, best.parse::<usize>().ok()?);
    let mut timers: Vec<_> = further.first().unwrap_or(&"").split(',').map(millis).collect();
    if timers.len() != record.timers.len() || !timers.is_sorted() || timers.last() == Some(&None) {
        timers = (0..record.timers.len()).map(|k| (k >= best).then_some(lasted)).collect();
    }
    let psyncs = further.get(1).and_then(|it| pair(it)).map(|(psyncs, _)| psyncs);
    let counters = pair(syncs).map(|(syncs, accepted)| GapCounters { syncs, psyncs, accepted });
    Some(Record { timers, seen: millis(seen)?, counters, ..record.clone() })
}

/// Parses `HOST:PORT`, in which an IPv6 address has no brackets.
#[must_use]
pub fn address(text: &str) -> Address {
    let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
    Address::new(host, port.parse().unwrap_or_default())
}

fn word(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().reduce(|all, it| all + "," + &it).unwrap_or_else(|| NONE.to_owned())
}

fn pair(word: &str) -> Option<(u64, u64)> {
    let (first, second) = word.split_once(',')?;
    first.parse().ok().zip(second.parse().ok())
}

fn millis(word: &str) -> Option<Duration> {
    word.parse().ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timers(text: &str) -> Option<Vec<Option<u64>>> {
        Some(decode(text)?.timers.iter().map(|it| it.map(|it| it.as_secs())).collect())
    }

    #[test]
    fn record_is_written_as_it_was_read() {
        for text in [
            "0 - - - - -",
            "0 - - - - - 9000",
            "0 a h:2 - - - 9000",
            "1 a h:2 h:3 4,77 - 9000",
            "3 a ::1:1,h:2 - - 41000 9000 2 3,97 -,7000,41000 2,97",
            "2 - - - - 0 9000 0 - 0,0 -",
        ] {
            assert_eq!(encode(&decode(text).unwrap()), text);
            assert_eq!(decode(&format!("{text} later=1")), decode(text));
        }
    }

    #[test]
    fn record_that_needs_a_replica_keeps_no_try_of_a_hidden_one() {
        let mut record = decode("0 - - - - - 9000").unwrap();
        record.rise_to(1);
        assert_eq!(encode(&record), "1 - - - - -");
    }

    #[test]
    fn period_of_format_7_has_one_time_for_its_timers() {
        let text = "3 a h:1 - - 12000 9000 1 3,77";
        assert_eq!(timers(text), Some(vec![None, Some(12), Some(12)]));
        assert_eq!(
            decode(text).unwrap().counters,
            Some(GapCounters { syncs: 3, psyncs: None, accepted: 77 })
        );
        assert_eq!(decode("1 a h:2 h:3 - -"), decode("1 a h:2 h:3 - - 0"), "no time of a try");
        assert_eq!(timers("1 a - - - 12000 9000 0 -"), Some(vec![Some(12)]));
        assert_eq!(timers(&format!("{text} 5000 2,77")), timers(text), "too few timers");
    }

    #[test]
    fn absurd_number_is_no_record() {
        for text in ["", "1", "x a - - - -", "1000 a - - - -", "4294967295 a - - - -"] {
            assert_eq!(timers(text), None, "{text}");
        }
    }
}
