#![deny(deprecated)]
#![allow(unused)]

use tairlock::{Client, Error, distributed_lock, optimistic_retry, run_once};

type Done = Result<(), Error>;

struct Bank { client: Client }

#[optimistic_retry(key = "value")]
#[distributed_lock(key = "lock")]
fn lock_below(#[value] n: &mut u64) -> Done { Ok(()) }

#[distributed_lock(key = "order:{id}")]
#[optimistic_retry(key = "order:{id}")]
async fn lock_and_value(#[value] n: &mut u64, id: u64) -> Done { Ok(()) }

#[distributed_lock(key = "order:{id}")]
#[run_once(key = "order:{id}", keep = "24h", on_error = retry)]
async fn lock_and_once(id: u64) -> Done { Ok(()) }

#[distributed_lock(keys = ["a", "b"])]
#[distributed_lock(key = "b")]
async fn two_locks() -> Done { Ok(()) }

// The rest is correct, and gets no warning.

#[distributed_lock(keys = ["{{{user}}}:a", "{{user}}:{user}", "{{user:{user}}}", "{{bank}}:b", "{{other}}"], using = bank.client)]
async fn hash_tags(bank: &Bank, user: u64) -> Done { Ok(()) }

#[distributed_lock(key = "{{ledger}}:lock")]
#[optimistic_retry(key = "{{ledger}}:day")]
#[distributed_lock(key = "printer")]
async fn locks_on_both_sides(#[value] ledger: &mut u64) -> Done { Ok(()) }

#[optimistic_retry]
#[distributed_lock(key = "lock")]
async fn body_writes_by_itself() -> Done { Ok(()) }

#[optimistic_retry(key = "value")]
#[distributed_lock(key = "api", permits = 3)]
async fn limits_each_attempt(#[value] n: &mut u64) -> Done { Ok(()) }

#[distributed_lock(key = "a", using = other)]
#[distributed_lock(key = "a")]
#[distributed_lock(key = "a", reentrant = true)]
async fn other_server_and_shared_lease(other: &Client) -> Done { Ok(()) }

#[distributed_lock(key = "a", mode = read, when = !writes)]
#[distributed_lock(key = "a", mode = write, when = writes)]
async fn one_or_the_other(writes: bool) -> Done { Ok(()) }

#[distributed_lock(key = "{{user}}:all")]
async fn constant_tag(user_id: u64) -> Done { Ok(()) }

const TAG: &str = "{self.region}";

impl Bank {
    #[distributed_lock(key = tairlock::KeyBuilder::new().literal(TAG))]
    async fn constant_tag(&self) -> Done { Ok(()) }
}

#[allow(deprecated)]
#[optimistic_retry(key = "value")]
#[distributed_lock(key = "lock")]
fn on_purpose(#[value] n: &mut u64) -> Done { Ok(()) }

fn main() {}
