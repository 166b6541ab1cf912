//! Cases of `confirm` that few seeds draw, or none.

use futures_util::future::join;
use tairlock::{CommandSet, Confirm, Error};
use tairlock_offline::world::{now, simulate, sleep};

use super::troubled;
use crate::{
    client::Setup,
    judge::{Verdict, judge},
    ms,
    run::Run,
    scenario::{GRACE, Scenario},
    servers::{Front, Refusal, Servers, with},
    trouble::{Cause, Fate, Kind},
    work::Work,
};

const CONFIRMED: Setup = Setup::stating(Confirm::replicas(1));
const DEGRADING: Setup = Setup::stating(Confirm::degrading_after(1, GRACE));
const SETUPS: [Setup; 4] = [
    CONFIRMED,
    DEGRADING,
    Setup { is_pooled: true, ..CONFIRMED },
    Setup { command_set: CommandSet::Scripts, ..CONFIRMED },
];

/// Returns a failover that loses the writes of 2.5 s.
fn failover(seed: u64, setup: Setup) -> Scenario {
    let failover = Kind::Failover(Cause::StalledReplication, ms(2_500), Fate::Dies);
    Scenario { replicas: 1, setup, has_leader: true, ..troubled(seed, failover, 4_000) }
}

fn hosted_failover(front: Front, setup: Setup) -> Scenario {
    Scenario { front, hides_replicas: true, ..failover(0, setup) }
}

/// Without confirmed renewals, the key expires on the replica while its holder relies on it. The
/// seeds cannot show that, because their TTL outlasts every failover.
#[test]
fn failover_that_outlasts_the_ttl_leaves_one_leader() {
    let breaches = |setup| {
        (0..16).filter_map(move |seed| {
            let scenario =
                Scenario { ttl: ms(2_000), works: vec![Work::Read], ..failover(seed, setup) };
            Run::play(&scenario, ms(15_000)).breach
        })
    };
    assert!(breaches(Setup::PLAIN).any(|it| it.contains("leader has 2 holders")));
    assert_eq!(breaches(CONFIRMED).next(), None);
}

#[test]
fn failover_of_hidden_replicas_loses_only_unconfirmed_calls() {
    let finding = |setup| judge(&hosted_failover(Front::Direct, setup));
    assert_eq!(finding(Setup::PLAIN).verdict, Verdict::Unsafe);
    for setup in SETUPS {
        let finding = finding(setup);
        assert!(finding.verdict <= Verdict::Recovered, "{setup:?}: {finding:?}");
    }
}

/// Such a server counted as a proxy, so the write ended as `MaybeCommitted`.
#[test]
fn write_outlasts_a_long_pause_of_a_hidden_replica() {
    for setup in [CONFIRMED, DEGRADING] {
        simulate(0, async move {
            Servers::start(0, 1, 1);
            with(|it| it.hides_replicas = true);
            let value = setup.connect(0).await.versioned::<i64>("value").timeout(ms(20_000));
            with(|it| it.primary().replicas[0].pause(ms(11_000)));
            // After this, no read can tell whether the first write was executed, as on Tair.
            let overwrite = async {
                sleep(ms(500)).await;
                let same = Setup::PLAIN.connect(1).await.versioned::<i64>("value");
                let double = |count: &mut i64| {
                    *count *= 2;
                    Ok::<_, Error>(())
                };
                same.update(double).await.unwrap();
            };
            join(value.create(&1), overwrite).await.0.unwrap();
            assert_eq!(now().as_secs(), 11, "no grace period can end: {setup:?}");
        });
    }
}

/// The echo passed for a confirmation, so the failover lost locks and updates without an error.
#[test]
fn every_confirmed_call_is_refused_behind_an_echo() {
    for setup in SETUPS {
        let finding = judge(&hosted_failover(Front::EchoingProxy, setup));
        assert_eq!(finding.verdict, Verdict::Clean, "{setup:?}: {finding:?}");
    }
}

#[test]
fn error_of_the_echo_is_expected_only_there_and_excuses_no_other() {
    let [echo, honest] =
        [Front::EchoingProxy, Front::KnownProxy].map(|it| hosted_failover(it, CONFIRMED));
    let refusal = "the proxy answers WAIT by itself";
    assert!(echo.expects(refusal) && !echo.expects("no reply within 1s"));
    assert!(!honest.expects(refusal));
    assert!(!Scenario { setup: Setup::PLAIN, ..echo }.expects(refusal));
}

#[test]
fn check_of_wait_that_gets_an_error_is_repeated_before_any_write() {
    let errors = ["ERR purple teapot", "LOADING Redis is loading the dataset in memory"];
    for (setup, line) in SETUPS.into_iter().flat_map(|it| errors.map(|line| (it, line))) {
        // The error ends after each round trip of the first attempt in turn.
        for lasts in (0..12).map(|it| ms(it) / 2).chain([ms(400)]) {
            for front in [Front::EchoingProxy, Front::KnownProxy] {
                simulate(0, async move {
                    Servers::start(0, 1, 1);
                    with(|it| (it.front, it.hides_replicas) = (front, true));
                    // Only the value states its confirmation, so that the error meets a new connection.
                    let client = Setup { confirm: Setup::PLAIN.confirm, ..setup }.connect(0).await;
                    let plain = Setup::PLAIN.connect(1).await;
                    let value = client.versioned::<i64>("value").confirm(setup.confirm.unwrap());
                    let refusal = Refusal { line, is_total: true };
                    with(|it| it.primary().refusal = Some((refusal, now() + lasts)));
                    let end = value.create(&1).await;
                    let stored = plain.versioned::<i64>("value").read().await.unwrap();
                    let case = format!("{line} for {lasts:?}, {front:?}, {setup:?}: {end:?}");
                    assert_eq!(stored.is_some(), front == Front::KnownProxy, "{case}");
                    let expects = |error: String| hosted_failover(front, setup).expects(&error);
                    assert!(
                        end.map_or_else(|it| expects(it.to_string()), |_| stored.is_some()),
                        "{case}"
                    );
                });
            }
        }
    }
}
