//! Durations on the command line.

use std::{env, sync::Once, time::Duration};

use clap::{ArgMatches, parser::ValueSource};
use tairlock_core::{
    driver::redis::deployment::{doubt_warnings, timeout_doubt, unquoted},
    time::grammar::{self, ParsedTime, TimeError, UNIT_NAMES},
};

use crate::output::report;

/// The longest time, which stands for "no limit": 100 years. Every clock can add it.
pub(crate) const FOREVER: Duration = Duration::from_secs(100 * 31_557_600);

/// Parses a time, and warns of one that was probably meant otherwise.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    warn_of_doubt(text, None);
    parse(text)
}

/// Warns of a doubtful timeout, in the flag or else in its variable.
///
/// The flag's parser cannot do that, because clap also gives it a variable that the flag overrides.
pub(crate) fn warn_of_timeout(matches: &ArgMatches) {
    if matches.value_source("timeout") == Some(ValueSource::EnvVariable) {
        doubt_warnings(&["timeout"], env::var_os).iter().for_each(|warning| report(warning));
    } else if let Some(text) = matches.get_raw("timeout").and_then(|mut it| it.next()?.to_str()) {
        let text = unquoted(text);
        warn_of_doubt(text, timeout_doubt(text));
    }
}

fn warn_of_doubt(text: &str, own_doubt: Option<&str>) {
    // The arguments are parsed again to print a usage error.
    static WARNED: Once = Once::new();
    if let Ok(ParsedTime { time, doubt }) = grammar::parse(text)
        && let Some(doubt) = doubt.or(own_doubt)
    {
        let read = humantime::format_duration(time);
        WARNED.call_once(|| report(&format!("\"{text}\" is read as {read}: {doubt}")));
    }
}

/// Parses a time without a warning.
pub(super) fn parse(text: &str) -> Result<Duration, String> {
    let cause = match grammar::parse(text) {
        Ok(parsed) => return Ok(parsed.time.min(FOREVER)),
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
