//! The cases of locks with permits.

use tairlock_core::{
    Permits,
    op::{Op, QueueEntry},
};

use super::{
    Case, Checked, Session,
    ops::{acquire, entry, join, key, leave, permits, plain, renew, resume, ttl},
};

pub(super) const CASES: &[Case] = &[
    ended_lease_beside_a_live_one_is_not_held,
    kind_ends_with_the_last_lease,
    semaphore_with_as_many_permits_admits_no_reader,
    renewed_permit_is_released_on_a_full_server,
    unreadable_record_is_refused_and_kept,
    forced_release_keeps_a_foreign_hash,
    lock_that_is_released_between_two_round_trips_is_free,
    denied_read_is_neither_a_free_nor_a_lost_lock,
    shorter_lease_brings_the_next_look_forward,
    late_claim_keeps_the_exact_end_of_a_longer_lease,
    refresh_of_others_prolongs_them_and_their_keys,
    waiter_asks_again_when_the_entry_ahead_of_it_ends,
    next_look_is_at_the_earliest_end,
    claim_makes_no_offer,
    grant_refreshes_others_whose_queue_is_gone,
];

const UNREADABLE: &str = "cannot read";

/// Returns the operations of the holder `a`.
fn ops_of_holder() -> [Op; 4] {
    let token = || permits("a", 1);
    [renew(token()), resume(token(), permits("c", 1)), leave(token()), acquire(token())]
}

/// The next look for ended leases may be later than the end of one.
fn ended_lease_beside_a_live_one_is_not_held(server: &mut Session) -> Checked {
    let results = [
        ("KeyMissing", "semaphore 2 2 $future 1 $past"),
        ("KeyMissing", "semaphore 2 2 $future 1 $past"),
        ("KeyMissing", "semaphore 2 1 $future nil"),
        ("Granted", "semaphore 2 2 $future 1 $future"),
    ];
    for (op, (answer, stored)) in ops_of_holder().iter().zip(results) {
        server.given(&["HSET k state 'semaphore 2 2 $future' a '1 $past' b '1 $future'"])?;
        server.answers(op, answer)?;
        server.reads("HMGET k state a", stored)?;
    }
    Ok(())
}

fn kind_ends_with_the_last_lease(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'rw 4294967295 1 $past' b '1 $past'"])?;
    server.answers(&acquire(permits("a", 1)), "Granted")?;
    server.reads("HGETALL k", "state semaphore 2 1 $future a 1 $future")
}

fn semaphore_with_as_many_permits_admits_no_reader(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'semaphore 4294967295 1 $future' b '1 $future'"])?;
    server.answers(&acquire(plain("a").for_permits(Some(Permits::READ))), "OtherKind")
}

/// A renewal leaves the time of the next look as it was, so that look finds nothing to remove.
fn renewed_permit_is_released_on_a_full_server(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'semaphore 2 2 $past' a '1 $future' b '1 $future'"])?;
    server.fill_memory()?;
    server.answers(&leave(permits("a", 1)), "Released")
}

fn unreadable_record_is_refused_and_kept(server: &mut Session) -> Checked {
    let inspect = Op::Inspect(key("k"));
    server.given(&["HSET k state 'semaphore 2 1 $future' a '1 $future more'"])?;
    for op in ops_of_holder().iter().chain([&inspect]) {
        server.answers(op, UNREADABLE)?;
    }
    for record in [
        "HSET k state 'semaphore 2 1 $past' b '1 $future more'",
        "HSET k state 'semaphore 2 1 $future more' b '1 $future'",
    ] {
        server.given(&[record])?;
        for op in [&acquire(permits("a", 1)), &leave(permits("a", 1)), &inspect] {
            server.answers(op, UNREADABLE)?;
        }
        server.reads("HKEYS k", "state b")?;
        server.answers(&Op::ForceRelease(key("k")), "ForceReleasedAll")?;
    }
    server.given(&["HSET k state 'barrier 2 1 $future' a '1 $future'"])?;
    server.answers(&leave(permits("a", 1)), UNREADABLE)
}

fn forced_release_keeps_a_foreign_hash(server: &mut Session) -> Checked {
    server.given(&["HSET k state shipped"])?;
    server.answers(&Op::ForceRelease(key("k")), "WrongType")?;
    server.reads("HGET k state", "shipped")
}

/// The first round trip only finds that the key is no string, and the second reads the holders.
fn lock_that_is_released_between_two_round_trips_is_free(server: &mut Session) -> Checked {
    const HELD: &str = "HSET k state 'semaphore 2 1 $future' a '1 $future'";
    for op in [Op::Inspect(key("k")), Op::ForceRelease(key("k"))] {
        server.given(&[HELD])?;
        server.answers_beside(&op, Some("DEL k"), "Ok(KeyMissing)")?;
        server.given(&["HSET k name foreign"])?;
        server.answers(&op, "WrongType")?;
    }
    // A user who only reads the holders has never needed this command.
    server.given(&[HELD])?;
    server.deny("exists")?;
    server.answers(&Op::Inspect(key("k")), "Ok(Holders")
}

fn denied_read_is_neither_a_free_nor_a_lost_lock(server: &mut Session) -> Checked {
    server.deny("hget")?;
    server.deny("hmget")?;
    ops_of_holder().iter().try_for_each(|op| server.answers(op, "Permission"))
}

fn shorter_lease_brings_the_next_look_forward(server: &mut Session) -> Checked {
    let short = Op::Acquire { key: key("k"), token: permits("b", 1), ttl: ttl(300) };
    server.deny("hlen")?;
    server.answers(&acquire(permits("a", 1)), "Granted")?;
    server.answers(&short, "Granted")?;
    server.set_clock(300_000);
    server.answers(&acquire(permits("c", 1)), "Granted")?;

    // Two million holders put it off by 200 µs each.
    server.given(&[])?;
    server.stub(r#""HLEN": [2000000]"#);
    server.answers(&acquire(permits("a", 1)), "Granted")?;
    server.answers(&short, "Granted")?;
    server.reads("HGET k state", "semaphore 2 2 2000000400000000")
}

fn late_claim_keeps_the_exact_end_of_a_longer_lease(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'semaphore 2 1 $future' a '1 2000000900000001'"])?;
    server.answers(&join(permits("a", 1)), "AlreadyHeld")?;
    server.reads("HGET k a", "1 2000000900000001")
}

fn refresh_of_others_prolongs_them_and_their_keys(server: &mut Session) -> Checked {
    let claim = |other| {
        Op::Enter(QueueEntry { also_refreshes: vec![plain(other)], ..entry(permits("a", 2)) })
    };
    server.answers(&acquire(permits("a", 2)), "Granted")?;
    server.answers(&join(permits("b", 1)), "Queued")?;
    server.answers(&claim("b"), "AlreadyHeld")?;
    server.sent(0, "PEXPIRE $queue")?;
    server.run("EXPIRE $queue 300")?;
    server.answers(&claim("absent"), "AlreadyHeld")?;
    server.sent(0, "PEXPIRE $queue")?;
    server.set_clock(8_000);
    server.answers(&claim("b"), "AlreadyHeld")?;
    server.sent(1, "PEXPIRE $queue 918000")?;
    server.sent(1, "PEXPIRE $waiters 918000")?;
    server.set_clock(16_000);
    server.answers(&Op::ListWaiters(key("k")), "waited: 16s")?;
    server.fill_memory()?;
    server.answers(&claim("b"), "AlreadyHeld")
}

fn waiter_asks_again_when_the_entry_ahead_of_it_ends(server: &mut Session) -> Checked {
    server.answers(&acquire(permits("a", 1)), "Granted")?;
    server.answers(&join(permits("b", 2)), "holder_ttl: Some(600s)")?;
    server.answers(&join(permits("c", 1)), "holder_ttl: Some(9s)")
}

fn next_look_is_at_the_earliest_end(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'semaphore 2 2 $past' a '1 $future' b '1 2000000900000000'"])?;
    server.answers(&acquire(permits("c", 1)), "Busy")?;
    server.set_clock(600_000);
    server.answers(&acquire(permits("c", 1)), "Granted")
}

fn claim_makes_no_offer(server: &mut Session) -> Checked {
    server.given(&["HSET k state 'semaphore 2 2 $future' a '1 $future' b '1 $future'"])?;
    server.answers(&join(permits("c", 1)), "Queued")?;
    server.run("HSET k state 'semaphore 2 2 $past' b '1 $past'")?;
    server.answers(&join(permits("a", 1)), "AlreadyHeld")?;
    server.reads("HKEYS k", "state a")
}

fn grant_refreshes_others_whose_queue_is_gone(server: &mut Session) -> Checked {
    server.given(&["HSET $waiters b '$past 1 f PUBLISH 600000 0 1 x'"])?;
    let also_refreshes = [permits("b", 1)].into();
    server
        .answers(&Op::Enter(QueueEntry { also_refreshes, ..entry(permits("a", 1)) }), "Granted")?;
    server.sent(1, "PEXPIRE $waiters 918000")
}
