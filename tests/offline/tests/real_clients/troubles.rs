//! The table of mild troubles on virtual time, where a busy machine decides nothing.
//!
//! These are the rows of quorums and executors. `tests/search` plays the others, with the real connections.

#[path = "../../troubles/calls.rs"]
mod calls;
#[path = "../../troubles/table.rs"]
mod table;

use table::{CLIENTS, END, ONSET, Row, Trouble, Work, ms};
use tairlock::{ClientBuilder, Confirm};
use tairlock_core::proto::Quorum;
use tairlock_offline::world::{Machine, Setup, now, server, simulate, sleep, sleep_until};
use tokio::sync::oneshot;

const MANUAL: &str = include_str!("../../../../docs/reference/reliability.md");

/// The replica of the server, and the way in which clients wait for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replica {
    Absent,
    ByDefault,
    Stated,
}

async fn begin(trouble: Trouble, machines: &[Machine]) {
    let time = trouble.time();
    match trouble {
        Trouble::SlowMember => server(0, |it| it.reply_delay = time),
        Trouble::BlockedExecutor => {
            while now() < END {
                machines.iter().for_each(|it| it.condition().stalled_until = now() + time);
                sleep(time + ms(1)).await;
            }
        }
        _ => unreachable!("`tests/search` plays {trouble:?}"),
    }
}

async fn play(trouble: Trouble, replica: Replica) -> Row {
    if replica != Replica::Absent {
        server(0, |it| it.replica_distance = Some(ms(1)));
        server(0, |it| it.replicate());
    }
    let quorum = (trouble == Trouble::SlowMember).then(|| Quorum::new(3, None).unwrap());
    let options = |it: ClientBuilder| {
        if replica == Replica::Stated { it.confirm(Confirm::replicas(1)) } else { it }
    };
    let start = |number: u32| {
        Machine::start(&number.to_string(), Setup { quorum, ..Setup::default() }, options)
    };
    let machines: Vec<_> = (0..CLIENTS).map(start).collect();
    let (mut ends, mut row) = (Vec::new(), Row::default());
    for (at, work, number) in trouble.calls(quorum.is_some()) {
        let (machine, (sender, end)) = (&machines[(number % CLIENTS) as usize], oneshot::channel());
        let call = calls::make(machine.client.clone(), work, number, trouble.wait());
        machine.spawn(async move {
            sleep_until(at).await;
            _ = sender.send(call.await);
        });
        ends.push((work, end));
    }
    sleep(ONSET).await;
    begin(trouble, &machines).await;
    for (work, end) in ends {
        row.record(work, end.await.unwrap());
    }
    row
}

#[track_caller]
fn assert_clean(trouble: Trouble, replicas: &[Replica]) {
    for (seed, &replica) in (0..).zip(replicas) {
        let verdict = simulate(seed, play(trouble, replica)).judge(trouble, MANUAL);
        verdict.unwrap_or_else(|row| panic!("{trouble:?} with {replica:?}: {row}"));
    }
}

#[test]
fn slow_member_fails_no_call() {
    assert_clean(Trouble::SlowMember, &[Replica::Absent]);
}

#[test]
fn blocked_executor_fails_no_call() {
    assert_clean(Trouble::BlockedExecutor, &[Replica::Absent, Replica::Stated, Replica::ByDefault]);
}

/// Grants that were about to be rolled back kept each other waiting.
#[test]
fn dead_replica_is_not_reported_as_a_busy_lock() {
    simulate(0, async {
        server(0, |it| it.replicate());
        server(0, |it| it.replica_paused_until = ms(60_000));
        let acquire = async |name| {
            let lock = Machine::new(name).client.lock("k");
            lock.wait(ms(8_000)).acquire().await.map(drop)
        };
        let ends = futures_util::future::join_all(["a", "b", "c", "d"].map(acquire)).await;
        assert!(
            ends.iter().all(|it| matches!(it, Err(tairlock::Error::NotReplicated { .. }))),
            "{ends:?}"
        );
    });
}

#[test]
fn judge_excuses_only_the_error_of_a_limit_that_the_manual_states() {
    for (work, error, manual, is_clean) in [
        (Work::TryLock, "NotReplicated", MANUAL, true),
        (Work::TryLock, "NotReplicated", "", false),
        (Work::TryLock, "Backend", MANUAL, false),
        (Work::Lock, "NotReplicated", MANUAL, false),
    ] {
        let mut row = Row::default();
        row.record(work, Err(error.into()));
        assert_eq!(
            row.judge(Trouble::PausedReplica, manual).is_ok(),
            is_clean,
            "{work:?}: {error}"
        );
    }
}
