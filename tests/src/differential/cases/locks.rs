//! The cases of plain locks, their fences, and fenced values.

use tairlock_core::{
    op::Op,
    value::{FencedAction, FencedValue},
};

use super::{
    Case, Checked, Session,
    ops::{acquire_fenced, join, key, plain, resume},
};

pub(super) const CASES: &[Case] = &[
    fence_exceeds_both_the_record_and_the_clock,
    fence_that_cannot_be_read_fails_the_grant,
    leader_has_a_fence_only_if_its_record_is_a_string,
    repeated_resumption_gets_its_whole_ttl,
    coalesced_release_offers_the_lock_that_has_a_waiter,
    coalesced_calls_tell_the_result_of_each_lock,
    fenced_value_replaces_no_foreign_one,
];

fn fence_exceeds_both_the_record_and_the_clock(server: &mut Session) -> Checked {
    for (record, answer) in [
        // A failover has lost the later grants, whose fences only the clock exceeds.
        ("SET $fence '$past x'", "fence: $now,"),
        ("SET $fence '9 x'", "fence: $now,"),
        ("SET $fence '$now x'", "fence: 2000000000000001,"),
    ] {
        server.given(&[record])?;
        server.answers(&acquire_fenced(plain("a")), answer)?;
    }
    // Before 2001 the clock had 15 digits. As text, such a record is beyond the last fence.
    server.given(&["SET $fence '999999999999998 x'"])?;
    server.stub(r#""TIME": [["1", "0"]]"#);
    server.answers(&acquire_fenced(plain("a")), "fence: 999999999999999,")
}

fn fence_that_cannot_be_read_fails_the_grant(server: &mut Session) -> Checked {
    server.stub(r#""GET": [false, {"err": "NOPERM no access to the key"}]"#);
    server.answers(&acquire_fenced(plain("a")), "Permission")?;
    server.reads("DBSIZE", "0")
}

fn leader_has_a_fence_only_if_its_record_is_a_string(server: &mut Session) -> Checked {
    let inspect = Op::InspectLeader(key("k"));
    server.given(&["SET $fence '7 a'"])?;
    server.answers(&inspect, "[Ok(KeyMissing), Ok(Holder")?;
    server.given(&["RPUSH $fence x"])?;
    server.answers(&inspect, "[Ok(KeyMissing), Ok(KeyMissing)]")?;
    server.run("SET k a")?;
    server.answers(&inspect, "Ok(KeyMissing)]")
}

fn repeated_resumption_gets_its_whole_ttl(server: &mut Session) -> Checked {
    server.given(&["SET k b EX 300"])?;
    server.answers(&resume(plain("a"), plain("b")), "Renewed")?;
    server.sent(1, "PEXPIRE k 600000")
}

fn coalesced_release_offers_the_lock_that_has_a_waiter(server: &mut Session) -> Checked {
    server.given(&["MSET j a k a"])?;
    server.answers(&join(plain("b")), "Queued")?;
    let both = ["j", "k"].map(|name| Op::Release { key: key(name), token: plain("a") });
    server.answers(&Op::ReleaseBatch(both.into()), "[Ok(Released), Ok(Released)]")?;
    server.sent(1, "DEL j k")?;
    server.sent(1, "GET j")?;
    server.reads("MGET j k", "nil b")
}

fn coalesced_calls_tell_the_result_of_each_lock(server: &mut Session) -> Checked {
    let keys = &["j", "k"];
    server.given(&["MSET j a k b"])?;
    server.script_returns(&["renew_coalesced.lua"], keys, &["a", "a", "600000", "600000"], "10")?;
    // A user who may not read queues names none.
    server.script_returns(&["release_coalesced.lua"], keys, &["a", "a"], "10")?;
    server.script_returns(&["release_coalesced.lua"], keys, &["a", "a"], "00")
}

fn fenced_value_replaces_no_foreign_one(server: &mut Session) -> Checked {
    let set = FencedAction::Set(FencedValue { value: b"new"[..].into(), fence: 77 });
    for op in [set, FencedAction::Get].map(|action| Op::Fenced(key("k"), action)) {
        for (foreign, answer) in [
            ("HSET k fence 1", "holds a hash"),
            ("HSET k value 1", "holds a hash"),
            ("HSET k fence x value 1", "holds a hash"),
            ("RPUSH k 1", "holds a list"),
        ] {
            server.given(&[foreign])?;
            server.answers(&op, answer)?;
            server.sent(0, "HSET")?;
        }
        // Some servers give a script the type as a string.
        server.stub(r#""TYPE": ["list"]"#);
        server.answers(&op, "holds a list")?;
        server.given(&[])?;
        server.deny("hmget")?;
        server.answers(&op, "Permission")?;
    }
    Ok(())
}
