//! The table of mild troubles, none of which may fail a call. `tests/troubles` plays it on real servers.

use futures_util::future::join_all;
use tairlock::Confirm;
use tairlock_offline::world::{now, simulate, sleep, sleep_until, spawn};

use super::{
    calls,
    table::{CLIENTS, END, ONSET, Row, Trouble},
};
use crate::{
    client::Setup,
    ms,
    servers::{Latency, Servers, with},
};

const MANUAL: &str = include_str!("../../../../docs/reference/reliability.md");
const CONFIRMED: [Option<Confirm>; 3] =
    [None, Some(Confirm::replicas(1)), Some(Confirm::degrading_after(1, ms(60_000)))];
const ANY: [Option<Confirm>; 4] = [Some(Confirm::none()), CONFIRMED[0], CONFIRMED[1], CONFIRMED[2]];

async fn begin(trouble: Trouble) {
    let time = trouble.time();
    match trouble {
        Trouble::SlowReplies => with(|it| it.latency = Latency::of(time)),
        Trouble::DistantReplica | Trouble::LaggingReplica => {
            with(|it| it.primary().replicas[0].distance = time)
        }
        Trouble::PausedReplica | Trouble::LongPausedReplica => {
            with(|it| it.primary().replicas[0].pause(time))
        }
        Trouble::RestartedReplica => {
            with(|it| it.primary().replicas.clear());
            sleep(ms(2_500)).await;
            with(|it| it.primary().attach_replicas(1));
        }
        Trouble::ClosedConnections => with(|it| it.close(|_| true)),
        Trouble::FlushedScripts => {
            while now() < END {
                with(|it| it.primary().scripts.clear());
                sleep(time).await;
            }
        }
        Trouble::SlowMember | Trouble::BlockedExecutor => {
            unreachable!("`cargo sim troubles` plays it")
        }
    }
}

async fn play(trouble: Trouble, setup: Setup) -> Row {
    let clients = join_all((0..CLIENTS).map(|it| setup.connect(it.into()))).await;
    let start = |(at, work, number): (_, _, u32)| {
        let call =
            calls::make(clients[(number % CLIENTS) as usize].clone(), work, number, trouble.wait());
        spawn(async move {
            sleep_until(at).await;
            (work, call.await)
        })
    };
    let (ends, mut row) = (join_all(trouble.calls(false).into_iter().map(start)), Row::default());
    sleep_until(ONSET).await;
    begin(trouble).await;
    ends.await.into_iter().for_each(|(work, end)| row.record(work, end));
    row
}

#[track_caller]
fn assert_clean(trouble: Trouble, settings: &[Option<Confirm>]) {
    for (seed, &confirm) in settings.iter().flat_map(|it| (0..4).map(move |seed| (seed, it))) {
        Servers::start(seed, 1, 1);
        with(|it| it.is_redis_70 = seed < 2);
        let setup = Setup { confirm, is_pooled: seed % 2 == 1, ..Setup::PLAIN };
        let verdict = simulate(seed, play(trouble, setup)).judge(trouble, MANUAL);
        verdict.unwrap_or_else(|row| panic!("{trouble:?} with {confirm:?}, seed {seed}: {row}"));
    }
}

#[test]
fn slow_replies_fail_no_call() {
    assert_clean(Trouble::SlowReplies, &ANY);
}

#[test]
fn closed_connections_and_flushed_scripts_fail_no_call() {
    assert_clean(Trouble::ClosedConnections, &ANY);
    assert_clean(Trouble::FlushedScripts, &ANY);
}

#[test]
fn distant_replica_fails_no_call() {
    assert_clean(Trouble::DistantReplica, &CONFIRMED);
    assert_clean(Trouble::LaggingReplica, &CONFIRMED);
}

#[test]
fn absent_replica_fails_no_call_that_can_wait() {
    assert_clean(Trouble::PausedReplica, &CONFIRMED);
    assert_clean(Trouble::LongPausedReplica, &CONFIRMED);
    assert_clean(Trouble::RestartedReplica, &CONFIRMED);
}
