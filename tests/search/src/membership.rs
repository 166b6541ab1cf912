//! Replicas that join, leave, return unseen or are lost for good, beside clients with a URL alone.
//!
//! The troubles stay within the limits of the default confirmation: a replica is promoted only
//! after the clients could see it in sync, and the address follows within the grace period.

use std::time::Duration;

use tairlock_offline::random::Random;

use crate::{
    ms,
    scenario::{DEFAULT_GRACE, ONSET, Scenario},
    servers::Front,
    trouble::{Cause, Fate, Kind, Loss, Trouble},
};

/// The time in which even the lightest work lets the clients see a replica.
const NOTICE: Duration = ms(8_000);

/// A time that clearly outlasts the grace period.
pub const LONG: Duration = DEFAULT_GRACE.saturating_add(ms(15_000));

/// Gives some scenarios such troubles instead of their own.
pub fn draw(it: &mut Random, scenario: &mut Scenario) {
    // The limits of an overloaded server would excuse a pause that does not end.
    let is_eligible = scenario.setup.confirm.is_none()
        && scenario.members == 1
        && scenario.front != Front::EchoingProxy
        && scenario.capacity.is_none()
        && !(scenario.is_loaded && scenario.has_slow_replies());
    // These runs are long, so few of them have a load.
    if !is_eligible || !it.chance(if scenario.is_loaded { 120 } else { 500 }) {
        return;
    }
    scenario.troubles = match if scenario.replicas == 0 { 0 } else { it.below(10) } {
        0 => {
            let joins = Trouble::new(Kind::NewReplica, ONSET, ms(it.pick(&[0, 1_000, 5_000])));
            vec![joins, failover(it, scenario, joins.end() + NOTICE)]
        }
        1..5 => {
            // The seed's troubles of the primary then fall into the pause.
            let others = scenario.troubles.iter().filter(|it| !it.kind.concerns_replicas());
            others.copied().chain([loss(it, ONSET)]).collect()
        }
        5 => {
            let away = Trouble::new(Kind::DeadReplica, ONSET, it.pick(&[ms(30_000), LONG]));
            vec![away, failover(it, scenario, away.end() + NOTICE)]
        }
        6..8 => {
            let [away, quiet] = unseen_return(it.chance(700));
            let at = quiet.end() - ms(1_000);
            let last = if it.chance(750) { promotion(it, scenario, at) } else { loss(it, at) };
            vec![away, quiet, last]
        }
        _ => {
            // The old primary keeps its connections beyond the grace period.
            let failover = failover(it, scenario, ONSET);
            vec![Trouble { lasts: LONG, ..failover }]
        }
    };
}

/// A replica leaves, and returns when the calls have stopped for longer than the grace period.
pub fn unseen_return(is_cut_off: bool) -> [Trouble; 2] {
    let away = Trouble::new(Kind::DeadReplica, ONSET, ms(8_000));
    [away, Trouble::new(Kind::Quiet(is_cut_off), ONSET + ms(5_000), LONG)]
}

fn loss(it: &mut Random, at: Duration) -> Trouble {
    let late = Loss::Late(ms(it.pick(&[2_500, 8_000, 20_000])));
    let loss = it.pick(&[Loss::Retired, Loss::Retired, Loss::Hung, late, Loss::CrashLoop]);
    Trouble::new(Kind::LostReplica(loss), at, Duration::ZERO)
}

fn failover(it: &mut Random, scenario: &Scenario, at: Duration) -> Trouble {
    if it.chance(600) {
        return promotion(it, scenario, at);
    }
    let delay = it.ms(0, 10_000);
    let kind = Kind::Failover(Cause::StalledReplication, delay, Fate::draw(it, scenario));
    Trouble::new(kind, at, delay + ms(3_000))
}

fn promotion(it: &mut Random, scenario: &Scenario, at: Duration) -> Trouble {
    let delay = ms(it.pick(&[3_000, 10_000, 50_000]));
    let kind = Kind::Failover(Cause::EarlyPromotion, delay, Fate::draw(it, scenario));
    Trouble::new(kind, at, delay + ms(3_000))
}
