//! The times in the options of an attribute.

use std::time::Duration;

/// The value of an option that is a time and no literal.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a time",
    label = "an expression for a time is a `Duration`, or seconds as an unsigned integer",
    note = "write `Duration::from_secs(…)`, or a literal: seconds as in `5`, or text with a unit as in `\"1500ms\"`"
)]
pub trait AttributeTime {
    /// Returns the time.
    fn duration(self) -> Duration;
}

#[diagnostic::do_not_recommend]
impl AttributeTime for Duration {
    fn duration(self) -> Duration {
        self
    }
}

macro_rules! seconds {
    ($($integer:ty),*) => {$(
        #[diagnostic::do_not_recommend]
        impl AttributeTime for $integer {
            fn duration(self) -> Duration {
                Duration::from_secs(u64::try_from(self).unwrap_or(u64::MAX))
            }
        }
    )*};
}

seconds!(u8, u16, u32, u64, usize);

/// The value of an option whose name has another unit than seconds, such as `TTL_MS`.
#[diagnostic::on_unimplemented(
    message = "this `{Self}` would be taken for seconds, but its name has another unit",
    label = "a time in another unit is a `Duration`",
    note = "convert it, as in `Duration::from_millis(…)`"
)]
pub trait ExactTime: AttributeTime {}

#[diagnostic::do_not_recommend]
impl ExactTime for Duration {}

/// As [`time`], for an expression that must be no integer.
pub fn exact_time(time: impl ExactTime) -> Duration {
    time.duration()
}

/// Returns the time that an option's expression describes.
pub fn time(time: impl AttributeTime) -> Duration {
    time.duration()
}
