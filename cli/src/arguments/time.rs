//! Durations on the command line.

use std::{sync::Once, time::Duration};

use tairlock_core::{
    driver::redis::deployment::timeout_doubt,
    time::grammar::{self, ParsedTime, TimeError, UNIT_NAMES},
};

use crate::output::report;

/// The longest time, which stands for "no limit": 100 years. Every clock can add it.
pub(crate) const FOREVER: Duration = Duration::from_secs(100 * 31_557_600);

/// Parses a time, and warns of one that was probably meant otherwise.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    parse(text, None)
}

/// As [`duration`], and also warns of a number that looks like milliseconds.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    parse(text, timeout_doubt(text))
}

fn parse(text: &str, own_doubt: Option<&str>) -> Result<Duration, String> {
    // The arguments are parsed again to print a usage error.
    static WARNED: Once = Once::new();
    let cause = match grammar::parse(text) {
        Ok(ParsedTime { time, doubt }) => {
            if let Some(doubt) = doubt.or(own_doubt) {
                let read = humantime::format_duration(time);
                WARNED.call_once(|| report(&format!("\"{text}\" is read as {read}: {doubt}")));
            }
            return Ok(time.min(FOREVER));
        }
        Err(TimeError::Malformed) => "it is not a time".to_owned(),
        Err(TimeError::Negative) => "it is negative".to_owned(),
        Err(TimeError::TooLong) => "it is too long".to_owned(),
        Err(TimeError::UnknownUnit(unit)) => format!("`{unit}` is none of {UNIT_NAMES}"),
    };
    Err(format!("{cause}; write for example 500ms, 30s, 1h 30m or forever"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_seconds_or_has_units() {
        for (text, ms) in [("5", 5_000), ("0.5", 500), ("1500ms", 1_500), ("1h 30m", 5_400_000)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["forever", "inf", " Infinity\r\n", "500y"] {
            assert_eq!(duration(text), Ok(FOREVER), "{text}");
        }
        for text in ["", "-1", "5 apples", "NaN", "1e30", "1h 30", "1,5s", "s", "1..2s"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    /// Release 1832ad9 read seconds as an `f64`, and all else by `humantime`.
    #[test]
    fn time_of_every_release_keeps_its_meaning() {
        let numbers = ["0", "-0", "+5", "5.", ".5", "1.5", "007", "1 5", "2 . 2 5", "1e3", "25E-2"];
        let units = "nanos nsec ns usec us µs millis msec ms seconds second secs sec s minutes minute min \
                     mins m hours hour hr hrs h days day d weeks week wk wks w months month M years year yr yrs y";
        let mut compared = 0;
        for (number, unit) in units.split(' ').chain([""]).flat_map(|it| numbers.map(|n| (n, it))) {
            let forms = [
                format!("{number}{unit}"),
                format!(" {number} {unit} "),
                format!("1h{number}{unit} 2s"),
            ];
            for text in forms {
                let seconds = text.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
                if let Some(released) = seconds.or_else(|| humantime::parse_duration(&text).ok()) {
                    let parsed = grammar::parse(&text).map(|parsed| parsed.time);
                    assert_eq!(parsed, Ok(released), "{text:?}");
                    compared += 1;
                }
            }
        }
        assert!(compared > 500, "{compared}");
    }
}
