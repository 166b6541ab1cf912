//! No lint level lets all users share one key. `traps.rs` has the tags that are meant as constants.
#![allow(warnings)]

use tairlock::{Client, Error, distributed_lock, optimistic_retry, run_once};

type Done = Result<(), Error>;

#[optimistic_retry(keys = ["{{user}}:wallet"])]
async fn shared_wallet(#[value] cents: &mut u64, user: u64) -> Done { Ok(()) }

#[run_once(key = "pay:{{id}}", keep = "24h", on_error = retry)]
async fn shared_payment(id: u64) -> Done { Ok(()) }

#[run_once(key = "pay:{id}", fingerprint = "{{cents}}", keep = "24h", on_error = retry)]
async fn shared_fingerprint(id: u64, cents: u64) -> Done { Ok(()) }

#[distributed_lock(key = "{{ user }}:{{ids[0]}}")]
fn spaces_and_index(user: u64, ids: &[u64]) -> Done { Ok(()) }

struct Bank { client: Client, region: u8 }

impl Bank {
    #[distributed_lock(key = "{{self.region}}:close", using = self.client)]
    async fn shared_region(&self) -> Done { Ok(()) }
}

#[run_once(key = "welcome:#user.0", keep = "24h", on_error = retry)]
async fn spring_expression(user: (u64, u64)) -> Done { Ok(()) }

#[distributed_lock(key = "order#id:{id}#ids")]
async fn constant_beside_its_value(id: u64) -> Done { Ok(()) }

fn main() {}
