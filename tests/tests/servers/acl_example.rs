//! The ACL user of `docs/reference/servers.md` can run the attributes of the README, on their keys.
#![cfg(feature = "tokio")]

use anyhow::Result;
use tairlock::{Client, distributed_lock, optimistic_retry, run_once};
use tairlock_tests::{HANG_TIMEOUT, LONG_TIMEOUT, Server, deployment::Replicated, server::Builder};
use tairlock_tidy::files::root;

use crate::fairness::await_queue_length;

#[distributed_lock(key = "lock:order:{id}", using = client, wait = HANG_TIMEOUT)]
async fn edit_order(client: Client, id: u64) -> Result<()> {
    Ok(())
}

#[optimistic_retry(key = "stock:{sku}", using = client, default = 10, timeout = HANG_TIMEOUT)]
async fn reserve(client: &Client, #[value] left: &mut u32, sku: &str) -> Result<u32> {
    *left -= 1;
    Ok(*left)
}

#[run_once(
    key = "export:{day}",
    keep = "24h",
    on_error = retry,
    using = client,
    wait = HANG_TIMEOUT
)]
async fn export_orders(client: Client, day: u64, result: u32) -> Result<u32> {
    Ok(result)
}

/// Starts `server` with the page's user in its configuration. Returns it, and the URL for that user.
fn start_with_user(server: fn() -> Builder, replicas: usize) -> Result<(Replicated, String)> {
    let page = std::fs::read_to_string(root().join("docs/reference/servers.md"))?;
    let block = page.split("```").find_map(|block| block.strip_prefix("text\nuser "));
    let words: Vec<_> = block.expect("an example").split_whitespace().collect();
    let servers = Replicated::start(|| server().user(&words.join(" ")), replicas)?;
    let url = format!("redis://{}:secret@{}/", words[0], servers.primary().addr());
    Ok((servers, url))
}

async fn connect(url: &str) -> Result<Client> {
    let builder = Client::builder().url(url).ttl(HANG_TIMEOUT);
    Ok(builder.connect_timeout(LONG_TIMEOUT).response_timeout(LONG_TIMEOUT).build().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn example_user_runs_the_three_attributes_without_a_refusal() -> Result<()> {
    let kinds = [Server::redis7, Server::redis62, Server::redis8, Server::valkey9];
    for (kind, replicas) in kinds.into_iter().flat_map(|kind| [(kind, 0), (kind, 1)]) {
        let (servers, url) = start_with_user(kind, replicas)?;
        let server = servers.primary();
        let client = connect(&url).await?;

        let guard = client.lock("lock:order:42").fence(true).acquire().await?;
        let waiter = tokio::spawn(edit_order(connect(&url).await?, 42));
        await_queue_length(server, 1);
        assert!(guard.release().await?.was_held());
        waiter.await??;

        assert_eq!(reserve(&client, "tea").await?, 9);
        assert_eq!(reserve(&client, "tea").await?, 8);
        assert_eq!(export_orders(client.clone(), 7, 1).await?, 1);
        assert_eq!(export_orders(client.clone(), 7, 2).await?, 1);

        // The client hides some refusals, for example by polling, so ask the server.
        let refusals: Vec<redis::Value> = redis::cmd("ACL").arg("LOG").query(&mut server.cli())?;
        assert_eq!(refusals, []);
    }
    Ok(())
}
