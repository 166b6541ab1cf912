//! Faults that are planted in the server. The checker must find each of them.

use std::{cell::RefCell, rc::Rc};

use tairlock::{Key, Token};
use tairlock_core::{
    Permits, Ttl,
    op::{EnterMode, Op, QueueEntry, Renewal, Response},
};
use tairlock_offline::world::{Reply, Server};

use super::{
    checker::{View, tokens_of},
    profile::Profile,
    run::run,
    workload::Kind,
};
use crate::ms;

/// The number of seeds within which a fault must be found.
const SEEDS: u64 = 2_000;

/// Checks that a server with `fault` breaks `promise` first. The fault may remember entries of the queue.
fn finds_in(
    profile: fn(u64) -> Profile,
    kind: Kind,
    promise: &str,
    fault: fn(&mut Server, &Op, &mut Vec<QueueEntry>) -> Reply,
) {
    let found = (0..SEEDS).find_map(|seed| {
        let entries = RefCell::default();
        let planted = Rc::new(move |server: &mut Server, op: &Op| {
            fault(server, op, &mut entries.borrow_mut())
        });
        Some((seed, run(seed, profile(seed), kind, Some(planted), false).violation?))
    });
    let (seed, (broken, how)) = found.expect("no seed shows the fault");

    assert_eq!(broken, promise, "seed {seed}: {how}");
}

fn finds(kind: Kind, promise: &str, fault: fn(&mut Server, &Op, &mut Vec<QueueEntry>) -> Reply) {
    finds_in(Profile::of_one_server, kind, promise, fault);
}

fn holder(server: &mut Server, key: &Key) -> Option<Token> {
    View::of(server, key).holders.pop().map(|(token, _)| token)
}

/// Returns whether the lock stores the token of `entry`, as an offer or as a lease.
fn is_claim(server: &mut Server, entry: &QueueEntry) -> bool {
    View::of(server, &entry.key).ttl(&entry.token).is_some()
}

fn renew(server: &mut Server, key: &Key, token: &Token, ttl: Ttl) -> Reply {
    let renewal = Renewal { key: key.clone(), token: token.clone(), ttl, lease: None };
    let Ok(Response::Batch(mut each)) = server.apply(&Op::RenewBatch(vec![renewal])) else {
        panic!("no batch")
    };
    each.remove(0)
}

/// Executes `op`, and each renewal in it by `renew`.
fn renewing(server: &mut Server, op: &Op, renew: fn(&mut Server, &Renewal) -> Reply) -> Reply {
    let Op::RenewBatch(renewals) = op else { return server.apply(op) };
    Ok(Response::Batch(renewals.iter().map(|it| renew(server, it)).collect()))
}

fn renew_or_create(server: &mut Server, Renewal { key, token, ttl, .. }: &Renewal) -> Reply {
    server.apply(&Op::Acquire { key: key.clone(), token: token.clone(), ttl: *ttl })?;
    renew(server, key, token, *ttl)
}

const OWN_TOKEN: &str = "a request changes only its own token";
const NO_REPLY: &str = "no lease without a reply";

#[test]
fn finds_release_without_token_check() {
    finds(Kind::Plain, OWN_TOKEN, |server, op, _| match op {
        Op::Release { key, token } => {
            let token = holder(server, key).unwrap_or_else(|| token.clone());
            server.apply(&Op::Release { key: key.clone(), token })
        }
        _ => server.apply(op),
    });
}

#[test]
fn finds_renewal_without_token_check() {
    finds(Kind::Plain, OWN_TOKEN, |server, op, _| {
        renewing(server, op, |server, it| {
            let token = holder(server, &it.key).unwrap_or_else(|| it.token.clone());
            renew(server, &it.key, &token, it.ttl)
        })
    });
}

#[test]
fn finds_renewal_that_recreates_the_key() {
    finds(Kind::Plain, "a renewal creates no key", |server, op, _| {
        renewing(server, op, renew_or_create)
    });
}

#[test]
fn finds_renewal_that_ignores_missing_key() {
    finds(Kind::Plain, NO_REPLY, |server, op, _| {
        renewing(server, op, |server, it| {
            renew(server, &it.key, &it.token, it.ttl).and(Ok(Response::Renewed))
        })
    });
}

#[test]
fn finds_offer_taken_for_a_lease() {
    finds(Kind::Plain, NO_REPLY, |server, op, _| match op {
        Op::Enter(entry) if entry.fenced.is_none() && is_claim(server, entry) => {
            Ok(Response::AlreadyHeld)
        }
        _ => server.apply(op),
    });
}

#[test]
fn finds_late_claim_that_shortens_a_lease() {
    finds_in(
        |_| Profile::named("slow"),
        Kind::Plain,
        "a claim shortens no lease",
        |server, op, _| match op {
            Op::Enter(entry) if is_claim(server, entry) => {
                let reply = server.apply(op);
                renew(server, &entry.key, &entry.token, entry.ttl).and(reply)
            }
            _ => server.apply(op),
        },
    );
}

/// The next release makes the holder another offer, which cuts its lease.
#[test]
fn finds_holder_that_stays_queued() {
    finds(Kind::ReadWrite, OWN_TOKEN, |server, op, entries| {
        match op {
            Op::Enter(entry) if is_claim(server, entry) => entries.push(entry.clone()),
            Op::Leave { .. } | Op::Release { .. } => {
                entries.drain(..).for_each(|it| _ = renew(server, &it.key, &it.token, it.offer));
            }
            _ => {}
        }
        server.apply(op)
    });
}

#[test]
fn finds_offer_to_dead_waiter() {
    finds(Kind::Plain, "dead waiters are skipped", |server, op, entries| {
        entries.retain(|it| !tokens_of(op).contains(&(&it.key, &it.token)));
        match op {
            Op::Enter(entry) => entries.push(entry.clone()),
            Op::Leave { key, token, .. } if holder(server, key).as_ref() == Some(token) => {
                for entry in entries.iter().filter(|it| it.key == *key) {
                    _ = server.apply(&Op::Enter(QueueEntry {
                        mode: EnterMode::Refresh,
                        ..entry.clone()
                    }));
                }
            }
            _ => {}
        }
        server.apply(op)
    });
}

#[test]
fn finds_refresh_that_loses_its_place() {
    finds(Kind::Plain, "waiters keep their order", |server, op, _| match op {
        Op::Enter(entry @ QueueEntry { key, token, mode: EnterMode::Refresh, .. })
            if holder(server, key).is_some_and(|it| it != *token) =>
        {
            server.apply(&Op::Leave { key: key.clone(), token: token.clone(), retain: None })?;
            server.apply(&Op::Enter(QueueEntry { mode: EnterMode::Join(None), ..entry.clone() }))
        }
        _ => server.apply(op),
    });
}

#[test]
fn finds_cancelled_waiter_that_stays_enrolled() {
    finds(Kind::Plain, "a cancelled call is undone", |server, op, _| match op {
        Op::Leave { key, token, .. } if holder(server, key).is_some_and(|it| it != *token) => {
            Ok(Response::HeldByOther)
        }
        _ => server.apply(op),
    });
}

fn without_invalidations(server: &mut Server, op: &Op, _: &mut Vec<QueueEntry>) -> Reply {
    let reply = server.apply(op);
    server.store.take_invalidations();
    reply
}

#[test]
fn finds_dropped_invalidation() {
    finds(Kind::Plain, "no waiter is forgotten", without_invalidations);
}

#[test]
fn finds_observer_that_misses_a_change() {
    finds(Kind::Election, "observers learn of changes", without_invalidations);
}

#[test]
fn finds_a_writer_beside_readers() {
    finds(Kind::ReadWrite, "mutual exclusion", |server, op, _| {
        let mut op = op.clone();
        if let Op::Acquire { token, .. } | Op::Enter(QueueEntry { token, .. }) = &mut op {
            *token = token.clone().for_permits(Some(Permits::READ));
        }
        server.apply(&op)
    });
}

#[test]
fn finds_term_with_the_last_number() {
    finds(Kind::Election, "fences increase", |server, op, _| match server.apply(op)? {
        // The terms of one tenth of a second share their number.
        Response::GrantedFenced { fence, already_held } => {
            Ok(Response::GrantedFenced { fence: fence - fence % 100_000, already_held })
        }
        response => Ok(response),
    });
}

#[test]
fn finds_term_that_begins_before_the_last_is_over() {
    finds(Kind::Election, OWN_TOKEN, |server, op, _| {
        if let Op::AcquireFenced { key, token, .. } | Op::Enter(QueueEntry { key, token, .. }) = op
            && View::of(server, key).holders.iter().any(|(it, ttl)| it != token && *ttl < ms(100))
        {
            server.store.delete(key, server.clock.now());
        }
        server.apply(op)
    });
}

#[test]
fn finds_lease_that_several_clients_resume() {
    finds(Kind::Detached, NO_REPLY, |server, op, _| match op {
        Op::Resume { key, detached, ttl, .. } => renew(server, key, detached, *ttl),
        _ => server.apply(op),
    });
}

#[test]
fn finds_premature_rejoin() {
    finds_in(Profile::of_quorum, Kind::Plain, "a renewal creates no key", |server, op, _| {
        renewing(server, op, renew_or_create)
    });
}

/// Shows why a quorum needs its assumption: servers that lose data stay away for a TTL, or fewer lose data than two
/// quorums have in common.
#[test]
fn finds_double_grant_after_quick_empty_restarts() {
    finds_in(
        |_| Profile::reckless(),
        Kind::Plain,
        "mutual exclusion",
        |server, op, _| server.apply(op),
    );
}
