//! The judge sees what it is meant to see.

use tairlock::Confirm;

use super::troubled;
use crate::{
    client::Setup,
    judge::{Finding, Verdict, after_overtime, judge},
    ms,
    run::Run,
    scenario::{CONFIRM_TIMEOUT, Scenario},
    step_back::Change,
    trouble::{Cause, Fate, Kind},
    work::Work,
};

#[test]
fn seed_decides_the_whole_run() {
    for seed in 0..20 {
        let play = || Run::play(&Scenario::draw(seed), ms(15_000));
        assert!(play() == play(), "seed {seed}");
    }
}

#[test]
fn failover_is_unsafe_only_without_confirm() {
    let failover = Kind::Failover(Cause::StalledReplication, ms(1_000), Fate::StaysOpen(500));
    for (work, breach) in [
        (Work::SharedLock, "2 holders"),
        (Work::Payment, "charged twice"),
        (Work::Update, "is 0 after"),
        (Work::LockedUpdate, "reads"),
    ] {
        let breaches = |setup| {
            (0..8).filter_map(move |seed| {
                let works = vec![work];
                let scenario =
                    Scenario { replicas: 1, setup, works, ..troubled(seed, failover, 4_000) };
                Run::play(&scenario, ms(15_000)).breach
            })
        };
        assert!(breaches(Setup::PLAIN).any(|it| it.contains(breach)), "{work:?}");
        for setup in [Setup::URL_ALONE, Setup::stating(Confirm::replicas(1))] {
            assert_eq!(breaches(setup).next(), None, "{work:?}, {setup:?}");
        }
    }
}

#[test]
fn call_that_fails_in_a_clean_seed_is_a_step_back() {
    let [brief, long] = [400, 10_000].map(|millis| judge(&troubled(0, Kind::Stall, millis)));
    assert_eq!([brief.verdict, long.verdict], [Verdict::Clean, Verdict::Recovered]);
    assert_eq!(Change::between(&Scenario::calm(0), &brief, &long), Some(Change::StepBack));
    assert_eq!(Change::between(&Scenario::calm(0), &long, &brief), Some(Change::Better));
}

#[test]
fn further_minute_tells_a_late_recovery_from_none() {
    for (outage, capacity, expected) in [
        (30_000, None, Verdict::Late),
        (78_000, None, Verdict::NotRecovered),
        (78_000, Some(0.5), Verdict::NotCarried),
    ] {
        let works = vec![Work::Lock];
        let scenario = Scenario { works, capacity, ..troubled(0, Kind::Stall, outage) };
        let (verdict, _) = after_overtime(&scenario, &(ms(16_000)..ms(26_000)), String::new());
        assert_eq!(verdict, expected);
    }
}

#[test]
fn stall_as_long_as_the_timeout_excuses_only_that_timeout() {
    let setup = Setup::stating(Confirm::replicas(1).timeout(CONFIRM_TIMEOUT));
    let clean = judge(&Scenario::calm(0));
    for (stall, error, change) in [
        (4_000, "no reply within 4s", Change::WorseAtALimit),
        (4_000, "no reply within 1s", Change::StepBack),
        (3_000, "no reply within 4s", Change::StepBack),
    ] {
        let scenario = Scenario { setup, ..troubled(0, Kind::Stall, stall) };
        let failed = Finding { verdict: Verdict::Recovered, evidence: error.into(), ..clean };
        assert_eq!(Change::between(&scenario, &clean, &failed), Some(change), "{stall}: {error}");
    }
}

fn finding(verdict: Verdict, served: usize) -> Finding {
    let served = (served, 100);
    Finding { seed: 0, verdict, served, served_later: served, evidence: String::new() }
}

#[test]
fn seed_that_newly_needs_an_exception_is_a_step_back() {
    let recovered = finding(Verdict::Recovered, 100);
    for verdict in [Verdict::NotCarried, Verdict::LostRelease, Verdict::RetriedUpdates] {
        let excused = finding(verdict, 100);
        let change = |before, now| Change::between(&Scenario::calm(0), before, now);
        assert_eq!(change(&recovered, &excused), Some(Change::StepBack), "{verdict:?}");
        assert_eq!(change(&excused, &recovered), Some(Change::Better), "{verdict:?}");
        assert_eq!(change(&excused, &excused), None, "{verdict:?}");
    }
}

#[test]
fn listed_seed_is_not_excused_for_a_collapse() {
    let clean = finding(Verdict::Clean, 100);
    for (served, change) in [(10, Change::WorseAtALimit), (9, Change::StepBack)] {
        let now = finding(Verdict::SmallServer, served);
        assert_eq!(Change::excusing(&[0], &Scenario::calm(0), &clean, &now), Some(change));
    }
}
