//! Fixed cases on the network of the search.

#[path = "../../../offline/troubles/calls.rs"]
mod calls;
mod confirmation;
mod defaults;
mod laws;
mod limiter;
mod mild;
mod pool;
mod quorum;
mod rates;
mod reconnects;
#[path = "../../../offline/troubles/table.rs"]
mod table;
mod waiters;

use tairlock_offline::world::sleep;

use crate::{
    client::Setup,
    ms,
    scenario::{ONSET, Scenario},
    trouble::{Kind, Trouble},
};

const POOLED: Setup = Setup { is_pooled: true, ..Setup::URL_ALONE };

fn troubled(seed: u64, kind: Kind, millis: u64) -> Scenario {
    let trouble = Trouble::new(kind, ONSET, ms(millis));
    Scenario { troubles: vec![trouble], ..Scenario::calm(seed) }
}
