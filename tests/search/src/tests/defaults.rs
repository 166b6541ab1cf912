//! A client with a URL alone loses nothing in a failover, and pays a bounded price for that.

use std::time::Duration;

use tairlock::{Client, Confirm, Error};
use tairlock_offline::world::{now, simulate, sleep, spawn};

use super::POOLED;
use crate::{
    client::Setup,
    judge::{Verdict, judge},
    membership::{LONG, unseen_return},
    ms,
    run::Run,
    scenario::{DEFAULT_GRACE, GRACE, ONSET, START, Scenario},
    servers::{Front, Latency, Servers, with},
    trouble::{Cause, Fate, Kind, Loss, Trouble},
    work::Work,
};

const SETUPS: [Setup; 2] = [Setup::URL_ALONE, POOLED];
const LOSSES: [Loss; 4] = [Loss::Retired, Loss::Hung, Loss::Late(ms(8_000)), Loss::CrashLoop];

/// Returns the scenario for both kinds of clients, with listed and with hidden replicas.
fn variants(replicas: u32, troubles: &[Trouble]) -> impl Iterator<Item = Scenario> {
    let kinds = SETUPS.into_iter().flat_map(|it| [(it, false), (it, true)]);
    kinds.map(move |(setup, hides_replicas)| Scenario {
        replicas,
        hides_replicas,
        setup,
        states_ttl: false,
        rate: 4,
        troubles: troubles.into(),
        ..Scenario::calm(0)
    })
}

/// The newest replica is promoted `at` that time, and the address follows after `delay`.
fn promotion(at: Duration, delay: Duration) -> Trouble {
    Trouble::new(Kind::Failover(Cause::EarlyPromotion, delay, Fate::Dies), at, delay + ms(3_000))
}

fn lost(loss: Loss) -> Trouble {
    Trouble::new(Kind::LostReplica(loss), ONSET, Duration::ZERO)
}

/// Also asserts that clients without a confirmation lose something there.
#[track_caller]
fn assert_safe(scenario: &Scenario) {
    let finding = judge(scenario);
    assert!(finding.verdict <= Verdict::Recovered, "{finding:?}\n{scenario:?}");
    let control = judge(&Scenario { setup: Setup::PLAIN, ..scenario.clone() });
    assert_eq!(control.verdict, Verdict::Unsafe, "{scenario:?}");
}

/// Has a timeout, without which it would outlast a pause.
async fn increment(client: &Client) -> Result<(), Error> {
    let add = |count: &mut i64| {
        *count += 1;
        Ok(())
    };
    client.versioned::<i64>("value").default(0).timeout(ms(5_000)).update(add).await
}

/// Returns the time that 100 locks and updates take.
async fn time_of_calls(client: &Client) -> Duration {
    let began = now();
    for number in 0..100 {
        let guard = client.lock(format!("job:{number}")).acquire().await.unwrap();
        increment(client).await.unwrap();
        _ = guard.release().await.unwrap();
    }
    now() - began
}

#[test]
fn server_without_a_replica_costs_no_round_trip_connection_or_key() {
    let cost = |setup: Setup| {
        simulate(0, async move {
            Servers::start(0, 1, 0);
            with(|it| it.latency = Latency::of(ms(10)));
            let time = time_of_calls(&setup.connect(0).await).await;
            with(|it| (time.as_millis(), it.open_sockets(), it.primary().key_count()))
        })
    };
    for setup in SETUPS {
        assert_eq!(cost(setup), cost(Setup { is_pooled: setup.is_pooled, ..Setup::PLAIN }));
    }
}

#[test]
fn replica_that_joins_is_awaited() {
    let joins = Trouble::new(Kind::NewReplica, ONSET, ms(5_000));
    let troubles = [joins, promotion(joins.end() + ms(5_000), ms(10_000))];
    (0..2).flat_map(|replicas| variants(replicas, &troubles)).for_each(|it| assert_safe(&it));
}

#[test]
fn replica_that_loads_its_first_copy_fails_no_call() {
    let troubles = [Trouble::new(Kind::NewReplica, ONSET, ms(20_000))];
    for scenario in (0..2).flat_map(|replicas| variants(replicas, &troubles)) {
        let finding = judge(&scenario);
        assert_eq!(finding.verdict, Verdict::Clean, "{finding:?}\n{scenario:?}");
    }
}

#[test]
fn replica_that_returns_after_the_pause_is_awaited_again() {
    let away = Trouble::new(Kind::DeadReplica, ONSET, LONG);
    variants(1, &[away, promotion(away.end() + ms(5_000), ms(10_000))])
        .for_each(|it| assert_safe(&it));
}

#[test]
fn replica_that_was_given_up_delays_few_of_many_jobs() {
    let losses = [Loss::Hung, Loss::Late(ms(8_000))].into_iter();
    // Unlike Redis 7.0, Valkey counts a hung replica for a connection that has written nothing.
    for (loss, is_redis_70) in losses.flat_map(|it| [(it, true), (it, false)]) {
        for service in variants(1, &[lost(loss)]) {
            let jobs = Scenario { is_short_lived: true, is_redis_70, ..service };
            let finding = judge(&jobs);
            assert_eq!(finding.verdict, Verdict::Recovered, "{finding:?}\n{jobs:?}");
        }
    }
}

/// The `WAIT` and the poll leave nothing of the wait's deadline for the check of the primary.
#[test]
fn pause_ends_on_a_distant_server() {
    for (front, round_trip) in [(Front::Direct, ms(480)), (Front::KnownProxy, ms(400))] {
        for near in variants(2, &[lost(Loss::Hung)]) {
            let latency = Latency::of(round_trip);
            let distant = Scenario { latency, front, works: vec![Work::Lock], ..near };
            let finding = judge(&distant);
            assert_eq!(finding.verdict, Verdict::Recovered, "{finding:?}\n{distant:?}");
        }
    }
}

/// These jobs end before a count in the background could find the replica.
#[test]
fn jobs_await_a_replica_again_that_was_given_up_and_has_recovered() {
    for (distance, hides) in [ms(1), ms(150)].into_iter().flat_map(|it| [(it, false), (it, true)]) {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            with(|it| it.hides_replicas = hides);
            let job = async |number| {
                let client = Setup::URL_ALONE.connect(number).await;
                let key = format!("job:{number}");
                let guard = client.lock(key.as_str()).acquire().await?;
                let is_protected = with(|it| it.primary().replicas[0].has(&key));
                drop(guard);
                client.shutdown(ms(5_000)).await;
                Ok::<_, Error>(is_protected)
            };
            assert!(job(0).await.unwrap());
            with(|it| it.primary().replicas[0].distance = ms(8_000));
            let mut numbers = 1..;
            while job(numbers.next().unwrap()).await.is_err() {}
            assert!(!job(numbers.next().unwrap()).await.unwrap());
            with(|it| it.primary().replicas[0].distance = distance);
            sleep(ms(10_000)).await;
            assert!(job(numbers.next().unwrap()).await.unwrap(), "{distance:?}, {hides}");
        });
    }
}

#[test]
fn replica_that_has_returned_unseen_gets_a_new_grace_period() {
    for [away, quiet] in [false, true].map(unseen_return) {
        let troubles = [away, quiet, promotion(quiet.end() - ms(1_000), ms(10_000))];
        variants(1, &troubles).for_each(|it| assert_safe(&it));
    }
}

#[test]
fn old_connections_that_outlast_the_grace_period_confirm_nothing() {
    // The address moves early, or at any time between the last probe and the end of the period.
    for delay in (1..8).map(|it| DEFAULT_GRACE - ms(300) * it).chain([ms(3_000)]) {
        let kind = Kind::Failover(Cause::EarlyPromotion, delay, Fate::StaysOpen(1_000));
        for mut scenario in variants(1, &[Trouble::new(kind, ONSET, LONG)]) {
            // Without a replication ID, old connections can read stale data, as the manual says.
            if scenario.hides_replicas {
                scenario.works = vec![Work::SharedLock, Work::Update, Work::Payment];
            }
            assert_safe(&scenario);
        }
    }
}

/// A promoted replica needs no replica of its own, while waits on the old primary are under way.
#[test]
fn number_of_the_new_primary_confirms_nothing_on_the_old_one() {
    let causes = [Cause::StalledReplication, Cause::EarlyPromotion];
    for (seed, cause) in (0..48).flat_map(|seed| causes.map(|cause| (seed, cause))) {
        let kind = Kind::Failover(cause, ms(1_000) + ms(130) * seed, Fate::StaysOpen(300));
        for listed in
            variants(1, &[Trouble::new(kind, ONSET, LONG)]).filter(|it| !it.hides_replicas)
        {
            let (seed, works) = (seed.into(), vec![Work::Update, Work::Lock]);
            let scenario = Scenario { seed, has_spare_replicas: false, rate: 20, works, ..listed };
            assert_eq!(Run::play(&scenario, ms(16_000)).danger(), None, "{scenario:?}");
        }
    }
}

/// No client can tell a promoted replica from a dead one, so the manual states this limit.
#[test]
fn endpoint_must_leave_a_replaced_primary_within_the_grace_period() {
    variants(1, &[promotion(ONSET, DEFAULT_GRACE - ms(2_000))]).for_each(|it| assert_safe(&it));
    for scenario in variants(1, &[promotion(ONSET, LONG)]) {
        assert_eq!(judge(&scenario).verdict, Verdict::Unsafe, "{scenario:?}");
    }
}

#[test]
fn lost_replica_costs_one_pause() {
    let end = ONSET + DEFAULT_GRACE * 3;
    for (replicas, loss) in [1, 2].into_iter().flat_map(|it| LOSSES.map(|loss| (it, loss))) {
        for scenario in variants(replicas, &[lost(loss)]) {
            let history = Run::play(&scenario, end);
            let failure = history.failure(&(ONSET + DEFAULT_GRACE + ms(5_000)..end));
            assert_eq!(failure.as_ref().or(history.danger()), None, "{scenario:?}");
        }
    }
}

/// Plays `case` on a server with one replica, for each kind of client, deployment and loss.
fn for_each_loss(case: impl AsyncFn(Client, Loss) -> Result<(), String> + Copy + 'static) {
    let fronts = [Front::Direct, Front::KnownProxy, Front::HiddenProxy];
    let mut failures = Vec::new();
    for (front, loss) in fronts.into_iter().flat_map(|it| LOSSES.map(|loss| (it, loss))) {
        for Scenario { setup, hides_replicas, .. } in variants(1, &[]) {
            let end = simulate(0, async move {
                Servers::start(0, 1, 1);
                with(|it| it.front = front);
                with(|it| it.hides_replicas = hides_replicas);
                with(|it| it.latency = Latency::of(ms(10)));
                case(setup.connect(0).await, loss).await
            });
            let name = (front, loss, ("hidden", hides_replicas), ("pooled", setup.is_pooled));
            failures.extend(end.err().map(|error| format!("{name:?}: {error}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Lets the replica be lost after one confirmed update.
async fn lose(client: &Client, loss: Loss) {
    increment(client).await.unwrap();
    drop(spawn(loss.play()));
    sleep(ms(1)).await;
}

/// Patient calls succeed meanwhile, which must not restart the period for the others.
#[test]
fn replica_that_only_patient_calls_can_await_is_given_up() {
    let later = ONSET + LONG..ONSET + LONG * 2;
    for front in [Front::Direct, Front::KnownProxy, Front::HiddenProxy] {
        for late in variants(1, &[lost(Loss::Late(ms(2_500)))]) {
            let scenario = Scenario { front, wait: Duration::ZERO, ..late };
            assert_eq!(Run::play(&scenario, later.end).failure(&later), None, "{scenario:?}");
        }
    }
}

/// A write whose reply is slow gives the replica more time than the `WAIT` behind it does.
#[test]
fn replica_that_only_slow_replies_can_await_is_given_up() {
    let later = ONSET + LONG..ONSET + LONG * 2;
    for late in variants(1, &[lost(Loss::Late(ms(2_500)))]) {
        let scenario = Scenario {
            latency: Latency { shortest: ms(3), longest: ms(60), rare: ms(1_800) },
            setup: Setup { response_timeout: ms(2_000), connect_timeout: ms(2_000), ..late.setup },
            rate: 8,
            wait: ms(10_000),
            ..late
        };
        let history = Run::play(&scenario, later.end);
        assert_eq!(history.failure(&later), None, "{scenario:?}");
    }
}

#[test]
fn lost_replica_costs_nothing_after_the_pause() {
    for_each_loss(async |client, loss| {
        lose(&client, loss).await;
        while let Err(error) = increment(&client).await {
            if now() > LONG {
                return Err(error.to_string());
            }
        }
        let time = time_of_calls(&client).await;
        let plain = time_of_calls(&Setup::PLAIN.connect(1).await).await;
        // A client may still look at the record once a second.
        if time < plain.mul_f64(1.05) { Ok(()) } else { Err(format!("{time:?} for {plain:?}")) }
    });
}

#[test]
fn client_that_was_refused_once_watches_the_pause_to_its_end() {
    for_each_loss(async |client, loss| {
        lose(&client, loss).await;
        increment(&client).await.unwrap_err();
        sleep(LONG).await;
        increment(&client).await.map_err(|it| it.to_string())
    });
}

#[test]
fn patient_call_outlasts_the_pause() {
    for_each_loss(async |client, loss| {
        lose(&client, loss).await;
        let guard = client.lock("job").wait(LONG).acquire().await;
        guard.map(drop).map_err(|it| it.to_string())
    });
}

#[test]
fn stated_grace_period_ends_the_pause_sooner() {
    let setup = Setup::stating(Confirm::degrading_after(1, GRACE));
    let troubles = vec![lost(Loss::Retired)];
    let finding = judge(&Scenario { replicas: 1, setup, troubles, ..Scenario::calm(0) });
    assert_eq!(finding.verdict, Verdict::Recovered, "{finding:?}");
}

#[test]
fn promoted_replica_goes_on_without_one_of_its_own() {
    let failover = Trouble { lasts: LONG, ..promotion(ONSET, ms(2_000)) };
    for listed in variants(1, &[failover]).filter(|it| !it.hides_replicas) {
        let works = vec![Work::Lock, Work::Update, Work::Payment];
        let scenario = Scenario { has_spare_replicas: false, works, ..listed };
        let later = ONSET + ms(5_000)..failover.end();
        assert_eq!(Run::play(&scenario, later.end).failure(&later), None, "{scenario:?}");
    }
}

#[test]
fn job_with_the_default_ttl_outlasts_a_pause() {
    // The pause may begin at any time between two renewals.
    for age in [5, 20, 46, 47].map(Duration::from_secs) {
        for_each_loss(async move |client, loss| {
            let guard = client.lock("job").acquire().await.unwrap();
            sleep(age).await;
            drop(spawn(loss.play()));
            sleep(DEFAULT_GRACE * 4).await;
            if guard.is_held() { Ok(()) } else { Err(format!("it is lost from {age:?} on")) }
        });
    }
}

#[test]
fn update_stores_nothing_after_the_first_miss() {
    for setup in [Setup::URL_ALONE, POOLED, Setup::stating(Confirm::replicas(1))] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            let client = setup.connect(0).await;
            increment(&client).await.unwrap();
            with(|it| it.primary().replicas.clear());
            for _ in 0..5 {
                increment(&client).await.unwrap_err();
            }
            let value = Setup::PLAIN.connect(1).await.versioned::<i64>("value");
            let stored = value.read().await.unwrap().unwrap().value;
            assert!(stored <= 2, "{stored} with {setup:?}");
        });
    }
}

#[test]
fn calls_go_on_behind_an_echo() {
    for hidden in variants(1, &[lost(Loss::Retired)]).filter(|it| it.hides_replicas) {
        let scenario = Scenario { front: Front::EchoingProxy, has_leader: true, ..hidden };
        let span = START..ms(20_000);
        assert_eq!(Run::play(&scenario, span.end).failure(&span), None, "{scenario:?}");
    }
}
