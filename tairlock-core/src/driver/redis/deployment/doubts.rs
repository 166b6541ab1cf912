//! The warnings about times in variables that are valid, but were probably meant otherwise.

use std::ffi::OsString;

use super::settings::Naming;
use crate::{driver::redis::url::unquoted, time::grammar};

/// Returns a warning for each of these `settings` whose variable has a doubtful time.
pub fn doubt_warnings(
    settings: &[&str],
    lookup: impl Fn(String) -> Option<OsString>,
) -> Vec<String> {
    let warning = |setting: &&str| {
        let name = Naming::Variables.of(setting);
        let value = lookup(name.clone())?.into_string().ok()?;
        let value = unquoted(&value);
        if *setting != "confirm" {
            return describe(&name, value, timeout_doubt(value).filter(|_| *setting == "timeout"));
        }
        // `parse_confirm` ignores the case of letters, so an `M` is a minute there.
        let grace = value.splitn(3, [':', ',']).nth(2)?.to_ascii_lowercase();
        describe(&format!("the grace period in {name}"), &grace, None)
    };
    settings.iter().filter_map(warning).collect()
}

/// Returns the doubt about a timeout that looks like the milliseconds which other clients take.
#[must_use]
pub fn timeout_doubt(text: &str) -> Option<&'static str> {
    let is_long = text.trim().parse::<u64>().is_ok_and(|seconds| seconds >= 100);
    is_long.then_some("a number without a unit means seconds; add `ms` or `s`")
}

fn describe(name: &str, text: &str, own_doubt: Option<&str>) -> Option<String> {
    let parsed = grammar::parse(text).ok()?;
    Some(format!("{name} is read as {:?}: {}", parsed.time, parsed.doubt.or(own_doubt)?))
}
