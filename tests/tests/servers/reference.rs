//! The reference pages state the values that the compiled product has. `cargo tidy` checks what can be read as text.

use std::time::Duration;

use tairlock_core::{
    Key, Label, Ttl,
    dialect::OpKind,
    options::{DEFAULT_WAIT, Timeouts},
    value::{DEFAULT_ATTEMPTS, DEFAULT_TIMEOUT},
};
use tairlock_tidy::{files::root, tables::rows};

fn page(name: &str) -> String {
    std::fs::read_to_string(root().join("docs/reference").join(name)).expect(name)
}

#[test]
fn every_command_of_an_encoding_is_listed() {
    let page = page("servers.md");
    for encoding in OpKind::ALL.into_iter().flat_map(OpKind::encodings) {
        for name in encoding.name().split(" and ") {
            assert!(page.contains(&format!("`{name}`")), "docs/reference/servers.md lacks {name}");
        }
    }
}

/// A duration as the pages write it.
fn time(time: Duration) -> String {
    match time.as_millis() {
        ms if ms % 86_400_000 == 0 => format!("{} days", ms / 86_400_000),
        ms if ms % 1_000 == 0 => format!("{} s", ms / 1_000),
        ms => format!("{ms} ms"),
    }
}

/// Returns the cells of the row `what` in a section of a page. Several sections have an option of the same name.
fn row(name: &str, heading: &str, what: &str) -> Vec<String> {
    let page = page(name);
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).expect(heading);
    let cells = rows(section).into_iter().find(|cells| cells[0] == what).expect(what);
    cells.into_iter().map(str::to_owned).collect()
}

#[test]
fn defaults_are_those_of_the_code() {
    let timeouts = Timeouts::default();
    for (heading, option, default) in [
        ("Locks", "`ttl`", format!("{}, or the client's `ttl`", time(Ttl::DEFAULT.as_duration()))),
        ("Clients", "`ttl`", time(Ttl::DEFAULT.as_duration())),
        ("Locks", "`wait`", time(DEFAULT_WAIT)),
        ("Values", "`max_attempts`", DEFAULT_ATTEMPTS.to_string()),
        ("Values", "`timeout`", time(DEFAULT_TIMEOUT)),
        ("Clients", "`connect_timeout`", time(timeouts.connect)),
        ("Clients", "`response_timeout`", time(timeouts.response)),
    ] {
        assert_eq!(row("options.md", heading, option)[1], default, "{option}");
    }
}

#[test]
fn limits_are_those_of_the_code() {
    for (heading, option, range) in [
        ("Locks", "`ttl`", format!(": {} to {}", time(Ttl::MIN), time(Ttl::MAX))),
        ("Clients", "`label`", format!(": 1 to {} bytes", Label::MAX_LEN)),
    ] {
        let cells = row("options.md", heading, option);
        assert!(cells[2].contains(&range), "{option}{range}, but the page says {}", cells[2]);
    }
    let key = format!("1 to {},{:03} bytes", Key::MAX_LEN / 1_000, Key::MAX_LEN % 1_000);
    assert_eq!(row("options.md", "Limits", "Key, including the prefix")[1], key);
}
