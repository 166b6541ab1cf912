// A variant's `Wallets`. Its own methods hide the shipped ones, and `Deref` supplies the others.

pub(crate) use super::shipped::{ALERT_AGE, MAX_AGE};
use super::shipped::{self, PAY_TIMEOUT, alert_if_overdue};
use super::{bank::Bank, isolate::isolate};

#[derive(Clone)]
pub(crate) struct Wallets(shipped::Wallets);

impl std::ops::Deref for Wallets {
    type Target = shipped::Wallets;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Wallets {
    pub(crate) fn new(client: tairlock::Client, bank: Bank) -> Self {
        Self(shipped::Wallets::new(client, bank))
    }

    // The rest is copied from the wallet, so that it calls the variant's `pay`.
    pub(crate) async fn top_up(&self, terms: Terms) -> Result<Outcome> {
        terms.check()?;
        self.requests.store(&terms).await?;
        self.finish(&terms.user, &terms.id).await
    }

    /// Pays a stored request, and returns its latest outcome.
    pub(crate) async fn finish(&self, user: &str, id: &str) -> Result<Outcome> {
        let run = isolate(PAY_TIMEOUT, self.pay(user.to_owned(), id.to_owned())).await;
        match self.requests.load(user, id).await {
            // Unlike the record, the request also knows of later webhooks.
            Ok(Request { outcome: Some(latest), .. }) => run.and(Ok(latest)),
            loaded => {
                let cause = run.err().unwrap_or_else(|| anyhow!("the outcome cannot be read"));
                alert_if_overdue(user, id, loaded, &cause);
                Err(cause)
            }
        }
    }
}
