//! Ends the payments that stay pending: the sweep retries them, and a person closes the rest.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures_util::{FutureExt, StreamExt, stream};
use tairlock::{KeyBuilder, distributed_lock};
use tokio::time::sleep;

use super::{
    requests::Outcome,
    wallets::{MAX_AGE, Wallets},
};

/// The sweep begins one retry in this time. Keep that rate far below the provider's limit.
const SWEEP_PAUSE: Duration = Duration::from_millis(200);

pub(crate) struct Recovery {
    pub wallets: Wallets,
}

impl Recovery {
    #[distributed_lock(
        key = "sweep:topups",
        using = self.wallets.client,
        on_busy = skip,
        min_hold = "5m",
        on_cancel = drop
    )]
    pub(crate) async fn sweep(&self) -> Result<()> {
        let mut keys = Vec::new();
        let listed = self.list_pending(&mut keys).await; // After an error, retry those found.
        let paced = stream::iter(keys).then(|key| sleep(SWEEP_PAUSE).map(|()| key));
        // No retry waits for another, so payments that hang delay nobody.
        paced.for_each_concurrent(None, |key| self.retry(key)).await;
        listed
    }

    async fn list_pending(&self, keys: &mut Vec<String>) -> Result<()> {
        let mut pending = self.wallets.client.unknown_runs::<Outcome>("topup:*");
        while let Some(page) = pending.next_page().await? {
            for error in page.unreadable() {
                tracing::error!(%error, "a payment cannot be read");
            }
            keys.extend(page.into_iter().map(|run| String::from_utf8_lossy(run.key()).into()));
        }
        Ok(())
    }

    async fn retry(&self, key: String) {
        let parts: Vec<_> = key.split(':').map(KeyBuilder::decode_value).collect();
        let [_, user, id] = &parts[..] else {
            tracing::error!(key, "this is not the key of a payment");
            return;
        };
        if let Err(error) = self.wallets.finish(user, id).await {
            tracing::warn!(user, id, "left for the next sweep: {error:#}");
        }
    }

    pub(crate) async fn close_manually(
        &self,
        user: &str,
        id: &str,
        stated: Outcome,
    ) -> Result<Outcome> {
        let request = self.wallets.requests.load(user, id).await?;
        if let Some(left) = (2 * MAX_AGE).checked_sub(request.age()) {
            bail!("a charge may still be booked; try again in {} min", left.as_secs() / 60 + 1);
        }
        if let Outcome::Charged { cents } = stated {
            let asked = request.terms.cents;
            ensure!((1..=asked).contains(&cents), "the request was for {asked} cents");
        }
        let outcome = match self.wallets.find_charge(&request).await {
            Ok(Some(cents)) => stated.max(Outcome::Charged { cents }),
            Err(error) if stated == Outcome::Declined => {
                return Err(error.context("a decline needs a search"));
            }
            _ => stated,
        };
        self.wallets.fulfil(&request, outcome).await?;
        self.wallets.finish(user, id).await
    }
}
