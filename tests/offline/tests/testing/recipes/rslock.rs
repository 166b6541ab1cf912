//! The translations of rslock's calls, from `docs/guide/migration.md`, beside an old instance.
#![allow(clippy::print_stdout, reason = "the examples of the guide print")]

use tairlock::{Error, testing::TestStore};

use std::time::Duration;
use tairlock::{Client, distributed_lock};

// Before: manager.lock(resource, Duration::from_secs(60)), the work, and manager.unlock(&lock).
#[distributed_lock(
    key = "{resource:raw}",
    using = client,
    wait = "1s",
    max_hold = "60s",
    on_cancel = finish
)]
async fn sign(client: Client, resource: String) -> anyhow::Result<()> {
    println!("no old or new instance works on {resource} now");
    Ok(())
}

async fn sign_if_free(client: &Client, resource: &str) -> anyhow::Result<bool> {
    let lock = client.lock(resource).max_hold(Duration::from_secs(60));
    let Some(guard) = lock.try_acquire().await? else { return Ok(false) };
    println!("the lock is renewed during this work");
    anyhow::ensure!(guard.release().await?.was_held(), "the lock was lost");
    Ok(true)
}

/// The mistake that the page warns of.
#[distributed_lock(key = "{resource}", using = client)]
async fn sign_under_encoded_key(client: &Client, resource: &str) -> Result<(), Error> {
    Ok(())
}

#[tokio::test]
async fn old_instance_keeps_a_new_one_out_unless_the_key_is_encoded() -> anyhow::Result<()> {
    let store = TestStore::new();
    let client = store.client();
    for resource in ["1:signer:7", "{eu}", "50%"] {
        store.run(sign(client.clone(), resource.into())).await?;
        assert!(store.run(sign_if_free(&client, resource)).await?);

        let _old_instance = store.hold(resource);
        let refusal = store.run(sign(client.clone(), resource.into())).await.unwrap_err();
        assert!(refusal.downcast::<Error>()?.is_busy());
        assert!(!store.run(sign_if_free(&client, resource)).await?);
        store.run(sign_under_encoded_key(&client, resource)).await.expect("a second holder");
    }
    Ok(())
}
