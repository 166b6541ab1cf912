//! The cases of `replica_record.lua`, which keeps the remembered number of replicas.

use super::{Case, Checked, Session};
use crate::differential::sandbox::EPOCH;

pub(super) const CASES: &[Case] = &[
    record_is_replaced_only_as_it_was_read,
    reading_renews_the_record_unless_the_server_refuses_that,
];

/// Checks that the script returns the time, and the field as it was `found`.
#[track_caller]
fn finds(server: &mut Session, args: &[&str], found: &str) -> Checked {
    server.set_clock(7);
    let expected = format!("{} {found}", EPOCH / 1_000 + 7);
    server.script_returns(&["clock.lua", "replica_record.lua"], &["k"], args, &expected)
}

fn record_is_replaced_only_as_it_was_read(server: &mut Session) -> Checked {
    finds(server, &["needed"], "")?;
    server.reads("KEYS *", "")?;
    server.run("HSET k other 7")?;
    for (expected, new, found, stored) in
        [("", "1", "", "1"), ("", "2", "1", "1"), ("2", "0", "1", "1"), ("1", "0", "1", "0")]
    {
        finds(server, &["needed", expected, new], found)?;
        server.reads("HMGET k needed other", &format!("{stored} 7"))?;
    }
    Ok(())
}

fn reading_renews_the_record_unless_the_server_refuses_that(server: &mut Session) -> Checked {
    server.given(&["HSET k needed 1"])?;
    finds(server, &["needed"], "1")?;
    server.sent(1, "PEXPIRE k 604800000")?;
    server.deny("pexpire")?;
    finds(server, &["needed"], "1")
}
