//! Times in an attribute: `5` and `0.5` are seconds, `"1500ms"` names its unit.
//!
//! Everything else is an expression of type `Duration`.

use std::time::Duration;

use humantime::DurationError;
use proc_macro2::Span;
use syn::{BinOp, Error, Expr, ExprLit, ExprUnary, Lit, Result, UnOp, spanned::Spanned};

/// The short names of the usual units, for messages.
const UNIT_NAMES: &str = "`ns`, `us`, `µs`, `ms`, `s`, `m`, `h`, `d`";

/// A time as it was written.
pub(crate) enum Time {
    /// A checked literal, in whole milliseconds.
    Millis(u64, Span),
    /// An expression. rustc checks its type, and the `Lock` its value.
    Expr(Box<Expr>),
}

/// The range of an option that is a time.
pub(crate) struct DurationRange {
    pub(crate) option: &'static str,
    pub(crate) millis: std::ops::RangeInclusive<u64>,
    pub(crate) range: &'static str,
}

impl DurationRange {
    /// Returns the range of an option that says how long a value is stored.
    pub(crate) const fn of_expiry(option: &'static str) -> Self {
        Self { option, millis: 1..=36_525 * 86_400_000, range: "1 ms to 100 years" }
    }
}

pub(crate) const TTL: DurationRange =
    DurationRange { option: "ttl", millis: 10..=24 * 86_400_000, range: "10 ms to 24 days" };

pub(crate) const WAIT: DurationRange =
    DurationRange { option: "wait", millis: 0..=u64::MAX, range: "0 (one try) or longer" };

pub(crate) const MAX_HOLD: DurationRange = DurationRange {
    option: "max_hold",
    millis: 10..=u64::MAX,
    range: "as long as the ttl or longer",
};

pub(crate) const MIN_HOLD: DurationRange =
    DurationRange { option: "min_hold", millis: 0..=24 * 86_400_000, range: "0 (none) to 24 days" };

pub(crate) const RERUN_AGE: DurationRange =
    DurationRange { option: "rerun_unknown_after", millis: 0..=u64::MAX, range: "0 or longer" };

pub(crate) const POLL_INTERVAL: DurationRange =
    DurationRange { option: "poll_interval", millis: 1..=u64::MAX, range: "1 ms or longer" };

impl DurationRange {
    /// Returns the time that `expr` describes. A literal is checked.
    pub(crate) fn check(&self, expr: Expr) -> Result<Time> {
        match &expr {
            Expr::Group(group) => self.check((*group.expr).clone()),
            Expr::Paren(paren) => self.check((*paren.expr).clone()),
            Expr::Lit(ExprLit { lit, .. }) => self.literal(lit),
            Expr::Binary(_) => match whole_seconds(&expr) {
                Some(seconds) => {
                    self.in_range(seconds.checked_mul(1000), &format!("{seconds} s"), expr.span())
                }
                None => Ok(Time::Expr(Box::new(expr))),
            },
            Expr::Unary(ExprUnary { op: UnOp::Neg(_), expr: inner, .. })
                if matches!(&**inner, Expr::Lit(_)) =>
            {
                Err(Error::new_spanned(
                    &expr,
                    format!("`{}` cannot be negative: it is {}", self.option, self.range),
                ))
            }
            _ => Ok(Time::Expr(Box::new(expr))),
        }
    }

    fn literal(&self, lit: &Lit) -> Result<Time> {
        let (digits, suffix) = match lit {
            Lit::Str(text) => return self.text(&text.value(), text.value().trim(), lit.span()),
            Lit::Int(int) => (int.base10_digits(), int.suffix()),
            Lit::Float(float) => (float.base10_digits(), float.suffix()),
            _ => {
                return Err(Error::new(
                    lit.span(),
                    format!("this is not a time: {}", self.forms()),
                ));
            }
        };
        let is_type = suffix.is_empty()
            || matches!(suffix.as_bytes(), [b'u' | b'i' | b'f', rest @ ..]
                if rest == b"size" || (!rest.is_empty() && rest.iter().all(u8::is_ascii_digit)));
        if !is_type {
            let message = if humantime::parse_duration(&format!("1{suffix}")).is_ok() {
                format!("a unit goes into quotes: `{} = \"{digits}{suffix}\"`", self.option)
            } else {
                format!("`{suffix}` is not a unit: {}", self.forms())
            };
            return Err(Error::new(lit.span(), message));
        }
        self.text(digits, &format!("{digits} s"), lit.span())
    }

    /// Checks `text`, which messages call `given`.
    fn text(&self, text: &str, given: &str, span: Span) -> Result<Time> {
        let message = match parse_time(text) {
            Ok(Duration::MAX) => return self.in_range(Some(u64::MAX), given, span),
            Ok(time) => return self.in_range(time.as_millis().try_into().ok(), given, span),
            Err(DurationError::NumberOverflow) => return self.in_range(None, given, span),
            Err(DurationError::UnknownUnit { unit, .. }) if !unit.is_empty() => {
                format!("`{unit}` is not a unit: use one of {UNIT_NAMES}")
            }
            Err(_) => format!("`{given}` is not a time: {}", self.forms()),
        };
        Err(Error::new(span, message))
    }

    fn in_range(&self, millis: Option<u64>, given: &str, span: Span) -> Result<Time> {
        match millis {
            Some(millis) if self.millis.contains(&millis) => Ok(Time::Millis(millis, span)),
            _ => Err(Error::new(
                span,
                format!(
                    "`{given}` is out of range: `{}` is {}, in whole milliseconds",
                    self.option, self.range
                ),
            )),
        }
    }

    fn forms(&self) -> String {
        format!(
            "write seconds (`{0} = 30`, `{0} = 0.5`), text with a unit (`{0} = \"1500ms\"`; {1}), or \
             an expression of type `Duration`",
            self.option, UNIT_NAMES,
        )
    }
}

/// Parses a time as the core's `parse_time` does, which a crate of macros cannot call.
fn parse_time(text: &str) -> std::result::Result<Duration, DurationError> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("forever") {
        return Ok(Duration::MAX);
    }
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.map_or_else(|| humantime::parse_duration(text), Ok)
}

/// Returns the value of a calculation with whole numbers, as in `5 * 60`.
fn whole_seconds(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Group(group) => whole_seconds(&group.expr),
        Expr::Paren(paren) => whole_seconds(&paren.expr),
        Expr::Lit(ExprLit { lit: Lit::Int(int), .. }) => int.base10_parse().ok(),
        Expr::Binary(binary) => {
            let (left, right) = (whole_seconds(&binary.left)?, whole_seconds(&binary.right)?);
            match binary.op {
                BinOp::Add(_) => left.checked_add(right),
                BinOp::Sub(_) => left.checked_sub(right),
                BinOp::Mul(_) => left.checked_mul(right),
                BinOp::Div(_) => left.checked_div(right),
                _ => None,
            }
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bounds: &DurationRange, source: &str) -> std::result::Result<Option<u64>, String> {
        match bounds.check(syn::parse_str(source).unwrap()) {
            Ok(Time::Millis(millis, _)) => Ok(Some(millis)),
            Ok(Time::Expr(_)) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn literal_becomes_whole_milliseconds() {
        for (source, millis) in [
            ("5", 5_000),
            ("5u64", 5_000),
            ("0x10", 16_000),
            ("1_000", 1_000_000),
            ("0.5", 500),
            ("0.57", 570),
            ("0.29f64", 290),
            ("1e3", 1_000_000),
            ("1.5e-1", 150),
            ("0.0109999", 10),
            ("2073600", 24 * 86_400_000),
            ("\"1500ms\"", 1_500),
            ("5 * 60", 300_000),
            ("(1 + 2 * 3) / 7", 1_000),
            ("\" 1.5 s \"", 1_500),
            ("\"2m\"", 120_000),
            ("\"1h\"", 3_600_000),
            ("\"24d\"", 24 * 86_400_000),
            ("\"10999us\"", 10),
            ("\"10999999ns\"", 10),
            ("\"10000µs\"", 10),
            ("\"5\"", 5_000),
            ("\"5min\"", 300_000),
            ("\"1m30s\"", 90_000),
        ] {
            assert_eq!(check(&TTL, source), Ok(Some(millis)), "{source}");
        }
        let expiry = DurationRange::of_expiry("keep");
        for (bounds, source, millis) in [
            (&MAX_HOLD, "\"10ms\"", 10),
            (&MIN_HOLD, "0", 0),
            (&MIN_HOLD, "\"24d\"", 24 * 86_400_000),
            (&POLL_INTERVAL, "\"1ms\"", 1),
            (&expiry, "\"1ms\"", 1),
            (&expiry, "\"36525d\"", 36_525 * 86_400_000),
        ] {
            assert_eq!(check(bounds, source), Ok(Some(millis)), "{}", bounds.option);
        }
        assert_eq!(check(&WAIT, "0"), Ok(Some(0)));
        assert_eq!(check(&WAIT, "\"forever\""), Ok(Some(u64::MAX)));
        assert_eq!(check(&WAIT, "\"0s\""), Ok(Some(0)));
        assert_eq!(check(&WAIT, "1e-400"), Ok(Some(0)));
    }

    #[test]
    fn other_expression_is_left_to_rustc() {
        for source in
            ["TTL", "Duration::from_secs(5)", "self.ttl", "-offset", "f64::NAN", "2 * TTL"]
        {
            assert_eq!(check(&TTL, source), Ok(None), "{source}");
        }
    }

    #[test]
    fn invalid_literal_is_rejected_with_a_reason() {
        for (source, reason) in [
            ("0", "out of range: `ttl` is 10 ms to 24 days"),
            ("0.0", "out of range"),
            ("0.009", "out of range"),
            ("2073600.001", "out of range"),
            ("99999999999999999999999999999999999999999999", "out of range"),
            ("25 * 86400", "`2160000 s` is out of range"),
            ("-1", "cannot be negative"),
            ("-0.5", "cannot be negative"),
            ("\"-5s\"", "is not a time"),
            ("\"0s\"", "out of range"),
            ("\"250us\"", "out of range"),
            ("\"9ms\"", "out of range"),
            ("\"25d\"", "out of range"),
            ("\"5M\"", "out of range"),
            ("\"5S\"", "`S` is not a unit"),
            ("\"NaN\"", "is not a time"),
            ("\"forever\"", "out of range"),
            ("\"\"", "is not a time"),
            ("\".\"", "is not a time"),
            ("\"1.2.3s\"", "is not a time"),
            ("5s", "goes into quotes: `ttl = \"5s\"`"),
            ("5moons", "`moons` is not a unit"),
            ("true", "is not a time"),
            ("b\"5s\"", "is not a time"),
            ("'5'", "is not a time"),
        ] {
            let error = check(&TTL, source).expect_err(source);
            assert!(error.contains(reason), "{source}: {error}");
        }
    }
}
