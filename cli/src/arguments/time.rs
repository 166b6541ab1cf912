//! Durations on the command line.

use std::time::Duration;

use tairlock_core::driver::redis::deployment::parse_time;

/// The longest time, which stands for "no limit": 100 years. Every clock can add it.
pub(crate) const FOREVER: Duration = Duration::from_secs(100 * 31_557_600);

pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    let time =
        parse_time(text).map_err(|_| "it is not a time; write for example 500ms, 30s or 1h 30m")?;
    Ok(time.min(FOREVER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_is_seconds_or_has_units() {
        for (text, ms) in [("5", 5_000), ("0.5", 500), ("1500ms", 1_500), ("1h 30m", 5_400_000)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["forever", " Forever\r\n", "500y"] {
            assert_eq!(duration(text), Ok(FOREVER), "{text}");
        }
        for text in ["", "-1", "5 apples", "NaN", "inf", "1e30", "1h 30", "1,5s", "s", "1..2s"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
