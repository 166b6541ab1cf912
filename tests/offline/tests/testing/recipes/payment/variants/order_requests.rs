//! The wallet's requests, with the changes that `docs/tutorial/payment.md` makes for an order.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tairlock::{Client, key, optimistic_retry};

use crate::recipes::payment::clock::SystemTime;

pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)] // An older instance must not charge without it.
pub(crate) struct Terms {
    pub user: String,
    pub id: String,
    pub wallet: String,
    pub sku: String,
    pub quantity: u32,
    pub cents: u64,
    pub card: String,
}

impl Terms {
    pub(crate) fn check(&self) -> Result<()> {
        for id in [&self.user, &self.id, &self.wallet] {
            ensure!((1..=255).contains(&id.len()), Invalid("an id must have 1 to 255 bytes"));
        }
        ensure!(self.card.len() <= 4096, Invalid("a card must have at most 4096 bytes"));
        ensure!((1..=255).contains(&self.sku.len()), Invalid("a SKU must have 1 to 255 bytes"));
        ensure!(self.quantity > 0, Invalid("an order needs at least one item"));
        Ok(())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Outcome {
    SoldOut,
    Declined,
    Charged { cents: u64 },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub reference: String,
    pub terms: Terms,
    pub placed: SystemTime,
    pub outcome: Option<Outcome>,
}

impl Request {
    fn new(terms: &Terms) -> Self {
        let key = key!("topup:{terms.user}:{terms.id}");
        let reference = String::from_utf8_lossy(key.as_ref()).into_owned();
        Self { reference, terms: terms.clone(), placed: SystemTime::now(), outcome: None }
    }

    pub(crate) fn age(&self) -> Duration {
        self.placed.elapsed().unwrap_or_default()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Invalid(&'static str);

#[derive(Debug, thiserror::Error)]
#[error("this id belongs to a request with other terms")]
pub(crate) struct RequestChanged;

#[derive(Clone)]
pub(crate) struct Requests {
    pub client: Client,
}

impl Requests {
    #[optimistic_retry(
        key = "request:{terms.user}:{terms.id}",
        using = self.client,
        timeout = PATIENCE
    )]
    pub(crate) async fn store(
        &self,
        #[value] stored: &mut Option<Request>,
        terms: &Terms,
    ) -> Result<()> {
        let cents = match stored {
            Some(first) => first.terms.cents, // A retry keeps the first price.
            None => self.price(terms).await?,
        };
        let priced = Terms { cents, ..terms.clone() };
        ensure!(stored.get_or_insert(Request::new(&priced)).terms == priced, RequestChanged);
        Ok(())
    }

    async fn price(&self, terms: &Terms) -> Result<u64> {
        let key = key!("price:{terms.sku}");
        let listed = self.client.versioned::<u32>(key).read().await?;
        let each = listed.context(Invalid("there is no such item"))?.value;
        Ok(u64::from(each) * u64::from(terms.quantity))
    }

    #[optimistic_retry(key = "request:{user}:{id}", using = self.client, timeout = PATIENCE)]
    pub(crate) async fn load(
        &self,
        #[value] stored: &mut Request,
        user: &str,
        id: &str,
    ) -> Result<Request> {
        Ok(stored.clone())
    }

    #[optimistic_retry(key = "request:{user}:{id}", using = self.client, timeout = PATIENCE)]
    pub(crate) async fn store_outcome(
        &self,
        #[value] request: &mut Request,
        user: &str,
        id: &str,
        outcome: Outcome,
    ) -> Result<Outcome> {
        let outcome = outcome.max(request.outcome.unwrap_or(outcome));
        request.outcome = Some(outcome);
        Ok(outcome)
    }
}
