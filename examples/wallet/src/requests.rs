// Stores what each customer has asked for, and what has become of it.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use tairlock::{Client, key, optimistic_retry};

/// How long a call keeps trying, which must outlast a failover.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// Add your own fields here, so that `store` compares them. A later one needs `#[serde(default)]`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)] // An older instance must not charge without it.
pub(crate) struct Terms {
    pub user: String,
    pub id: String,
    /// The wallet to credit, which need not be the user's own.
    pub wallet: String,
    pub cents: u64,
    /// The provider's token, and never a card number.
    pub card: String,
}

impl Terms {
    pub(crate) fn check(&self) -> Result<()> {
        // The ids become parts of keys, and all terms are stored for ever.
        for id in [&self.user, &self.id, &self.wallet] {
            ensure!((1..=255).contains(&id.len()), Invalid("an id must have 1 to 255 bytes"));
        }
        ensure!(self.card.len() <= 4096, Invalid("a card must have at most 4096 bytes"));
        // Without a limit, one top-up could fill a wallet, and no later charge could be credited.
        ensure!((1..=1_000_000).contains(&self.cents), Invalid("a top-up has 1 to 1000000 cents"));
        Ok(())
    }
}

/// Keep `Charged` last, because `store_outcome` stores the greater outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Declined,
    Charged { cents: u64 },
}

/// A payment as it is stored.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The provider's idempotency key, by which you also search for the charge.
    pub reference: String,
    pub terms: Terms,
    pub placed: SystemTime,
    pub outcome: Option<Outcome>,
}

impl Request {
    fn new(terms: &Terms) -> Self {
        // Unlike `format!`, this keeps the ids ("a:b", "c") and ("a", "b:c") apart.
        let key = key!("topup:{terms.user}:{terms.id}");
        let reference = String::from_utf8_lossy(key.as_ref()).into_owned();
        Self { reference, terms: terms.clone(), placed: SystemTime::now(), outcome: None }
    }

    pub(crate) fn age(&self) -> Duration {
        self.placed.elapsed().unwrap_or_default()
    }
}

/// The terms break the rule that this error names.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Invalid(&'static str);

#[derive(Debug, thiserror::Error)]
#[error("this id belongs to a request with other terms")]
pub(crate) struct RequestChanged;

/// The stored requests of all users.
#[derive(Clone)]
pub(crate) struct Requests {
    pub client: Client,
}

impl Requests {
    /// Stores the first request with this id, and refuses a retry that differs from it.
    #[optimistic_retry(
        key = "request:{terms.user}:{terms.id}",
        using = self.client,
        timeout = PATIENCE,
        default = Request::new(terms)
    )]
    pub(crate) async fn store(&self, #[value] stored: &mut Request, terms: &Terms) -> Result<()> {
        ensure!(stored.terms == *terms, RequestChanged);
        Ok(())
    }

    /// Unlike a plain read, an update inside a confirmed run waits until the replicas have it.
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
