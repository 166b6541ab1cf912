//! What a provider's server has, and a laptop's lacks: a memory limit, a restricted user, and
//! clients that live for one call.

use tairlock_offline::random::Random;

use crate::{
    ms,
    scenario::{ONSET, Scenario},
    servers::{Front, Memory},
    trouble::{Kind, Trouble},
};

/// Gives some scenarios each of the three.
pub fn draw(it: &mut Random, scenario: &mut Scenario) {
    scenario.is_restricted = it.chance(250);
    let is_one_server = scenario.members == 1 && scenario.front != Front::EchoingProxy;
    if is_one_server && !scenario.is_loaded && it.chance(150) {
        scenario.is_short_lived = true;
        scenario.has_leader = false;
    }
    if !is_one_server || !it.chance(250) {
        return;
    }
    let megabytes = it.pick(&[30, 1_000, 16_000]);
    scenario.memory = Some(Memory::new(megabytes << 20, it.pick(&[0, 7])));
    // The manual states that a client misses an eviction from before its start, and one whose
    // count a restart or a failover has reset.
    let resets = |it: &Trouble| matches!(it.kind, Kind::Restart | Kind::Failover(..));
    if !scenario.is_short_lived && !scenario.troubles.iter().any(resets) && it.chance(700) {
        let at = ONSET + it.ms(0, 3_000);
        scenario.troubles.push(Trouble::new(Kind::Eviction, at, ms(it.pick(&[1_000, 4_000]))));
    }
}
