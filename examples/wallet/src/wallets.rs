//! Takes a top-up from its request to its credit. Start reading at [`Wallets::top_up`].

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use tairlock::{BackendErrorKind, Client, Error, key, optimistic_retry, run_once};

use super::{
    bank::Bank,
    isolate::isolate,
    requests::{Outcome, PATIENCE, Request, Requests, Terms},
};

/// No charge is sent after this age. Keep it far below `keep` and the life of the provider's keys.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(6 * 3600);
/// A payment that is still pending at this age needs a person.
pub(crate) const ALERT_AGE: Duration = Duration::from_secs(30 * 60);
/// How long a request or the sweep waits for one payment.
pub(crate) const PAY_TIMEOUT: Duration = Duration::from_secs(60);
const BANK_TIMEOUT: Duration = Duration::from_secs(5);
const OVERDUE_COUNTER: &str = "payments_overdue_total";

#[derive(Clone)]
pub(crate) struct Wallets {
    pub client: Client,
    pub requests: Requests,
    pub bank: Bank,
}

impl Wallets {
    pub(crate) fn new(client: Client, bank: Bank) -> Self {
        metrics::counter!(OVERDUE_COUNTER).increment(0); // The alert rules need it, even at zero.
        Self { requests: Requests { client: client.clone() }, client, bank }
    }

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

    #[run_once(
        key = "topup:{user}:{id}",
        using = self.client,
        keep = "7d",
        wait = PATIENCE,
        rerun_unknown = true,
        on_cancel = finish_on_clone,
        attempt = attempt
    )]
    async fn pay(&self, user: String, id: String) -> Result<Outcome> {
        let request = self.requests.load(&user, &id).await?;
        if let Some(outcome) = request.outcome {
            return Ok(outcome);
        }
        let outcome = if request.age() < MAX_AGE {
            attempt.mark_unknown(); // From here on, an error leaves the payment to the sweep.
            match self.charge(&request).await {
                Err(error) if attempt.is_rerun() => {
                    self.look_up(&request).await.context(format!("{error:#}"))?
                }
                answer => answer?,
            }
        } else {
            self.look_up(&request).await?
        };
        self.fulfil(&request, outcome).await
    }

    pub(crate) async fn charge(&self, request: &Request) -> Result<Outcome> {
        isolate(BANK_TIMEOUT, self.bank.charge(request)).await.context("cannot charge the card")
    }

    /// Believes only "charged", because a charge that is not found may still appear.
    pub(crate) async fn look_up(&self, request: &Request) -> Result<Outcome> {
        let found = self.find_charge(request).await?;
        Ok(Outcome::Charged { cents: found.context("the provider shows no charge yet")? })
    }

    pub(crate) async fn find_charge(&self, request: &Request) -> Result<Option<u64>> {
        let search = self.bank.find_charge(&request.reference);
        isolate(BANK_TIMEOUT, search).await.context("cannot search for the charge")
    }

    pub(crate) async fn fulfil(&self, request: &Request, outcome: Outcome) -> Result<Outcome> {
        let Terms { user, id, .. } = &request.terms;
        if let Outcome::Charged { cents } = outcome {
            if cents != request.terms.cents {
                tracing::error!(user, id, cents, "a charge differs from its request");
            }
            self.credit(&request.terms.wallet, &request.reference, cents).await?;
        }
        self.requests.store_outcome(user, id, outcome).await
    }

    /// Three braces make the wallet a hash tag, which both keys need on a cluster.
    #[optimistic_retry(
        keys = ["{{{wallet}}}:wallet", "{{{wallet}}}:credited:{reference}"],
        using = self.client,
        timeout = PATIENCE
    )]
    async fn credit(
        &self,
        #[value(default = 0)] balance: &mut u64,
        #[value(default = 0)] credited: &mut u64,
        wallet: &str,
        reference: &str,
        cents: u64,
    ) -> Result<()> {
        if cents > *credited {
            *balance = balance.checked_add(cents - *credited).context("the wallet is full")?;
            *credited = cents;
        }
        Ok(())
    }

    pub(crate) async fn balance(&self, wallet: &str) -> Result<u64> {
        // Unlike `format!`, this encodes the name as the key of `credit` does.
        let key = key!("{{{wallet}}}:wallet");
        let stored = self.client.versioned(key).read().await?;
        Ok(stored.map_or(0, |stored| stored.value))
    }
}

/// Reports a payment without an outcome, if its request is old or unreadable.
pub(crate) fn alert_if_overdue(
    user: &str,
    id: &str,
    loaded: Result<Request>,
    cause: &anyhow::Error,
) {
    let (reference, error) = match loaded {
        Ok(request) if request.age() < ALERT_AGE => return,
        Ok(request) => (Some(request.reference), format!("{cause:#}")),
        Err(error) if error.downcast_ref().is_some_and(is_outage) => return,
        Err(error) => (None, format!("{error:#}")),
    };
    tracing::error!(user, id, reference, error, "a payment is overdue");
    metrics::counter!(OVERDUE_COUNTER).increment(1);
}

/// A shutdown or a failing server says nothing about a payment, and the server has its own alert.
fn is_outage(error: &Error) -> bool {
    match error {
        Error::Backend { error, .. } => match error.kind() {
            BackendErrorKind::OutOfMemory | BackendErrorKind::Server => true,
            _ => error.is_transient(),
        },
        Error::Closed | Error::MaybeCommitted { .. } => true,
        _ => error.is_transient(),
    }
}
