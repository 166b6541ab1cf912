// What all recipes share, word for word from `docs/tutorial/payment.md`.

/// No charge is sent after this age. Keep it far below `keep` and the life of the provider's keys.
const MAX_AGE: Duration = Duration::from_secs(6 * 3600);
/// A payment that is still pending at this age needs a person.
const ALERT_AGE: Duration = Duration::from_secs(30 * 60);
const BANK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a call keeps trying, which must outlast a failover.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Wallets {
    client: Client,
    bank: Bank,
}

#[derive(Clone, Serialize, Deserialize)]
struct Request {
    /// The provider's idempotency key, by which you also search for the charge.
    reference: String,
    terms: Terms,
    placed: SystemTime,
    outcome: Option<Outcome>,
}

impl Request {
    fn age(&self) -> Duration {
        self.placed.elapsed().unwrap_or_default()
    }
}

#[derive(Debug, thiserror::Error)]
#[error("this id belongs to a request with other terms")]
struct RequestChanged;

#[derive(Debug, thiserror::Error)]
#[error("an id must have 1 to 255 bytes")]
struct InvalidId;

impl Wallets {
    async fn top_up(&self, terms: Terms) -> Result<Outcome> {
        let Terms { user, id, wallet, .. } = &terms.clone();
        ensure!([user, id, wallet].iter().all(|id| (1..=255).contains(&id.len())), InvalidId);
        // Unlike `format!`, this keeps the ids ("a:b", "c") and ("a", "b:c") apart.
        let reference = KeyBuilder::new().literal("topup:").value(user).literal(":").value(id);
        let reference = String::from_utf8(reference.finish())?;
        let request = Request { reference, terms, placed: SystemTime::now(), outcome: None };
        self.store(user, id, &request).await?;
        self.pay_or_alert(user, id).await
    }

    #[optimistic_retry(
        key = "request:{user}:{id}",
        using = self.client,
        timeout = PATIENCE,
        default = new.clone()
    )]
    async fn store(
        &self,
        #[value] stored: &mut Request,
        user: &str,
        id: &str,
        new: &Request,
    ) -> Result<()> {
        ensure!(stored.terms == new.terms, RequestChanged);
        Ok(())
    }

    /// Unlike a plain read, an update inside a confirmed run waits until the replicas have it.
    #[optimistic_retry(key = "request:{user}:{id}", using = self.client, timeout = PATIENCE)]
    async fn load(&self, #[value] stored: &mut Request, user: &str, id: &str) -> Result<Request> {
        Ok(stored.clone())
    }
}

impl Wallets {
    async fn charge(&self, request: &Request) -> Result<Outcome> {
        timeout(BANK_TIMEOUT, self.bank.charge(request)).await?
    }

    async fn find_charge(&self, request: &Request) -> Result<Option<u64>> {
        timeout(BANK_TIMEOUT, self.bank.find_charge(&request.reference)).await?
    }

    /// Believes only "charged", because a charge that is not found may still appear.
    async fn look_up(&self, request: &Request) -> Result<Outcome> {
        let found = self.find_charge(request).await?;
        Ok(Outcome::Charged { cents: found.context("the provider shows no charge yet")? })
    }

    #[optimistic_retry(key = "request:{user}:{id}", using = self.client, timeout = PATIENCE)]
    async fn store_outcome(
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

impl Wallets {
    async fn pay_or_alert(&self, user: &str, id: &str) -> Result<Outcome> {
        let overdue = metrics::counter!("payments_overdue_total"); // This exports it, even at zero.
        let run = self.pay(user.to_owned(), id.to_owned()).await;
        match self.load(user, id).await {
            // Unlike the record, the request also knows of later webhooks.
            Ok(Request { outcome: Some(latest), .. }) => return run.and(Ok(latest)),
            Ok(request) if request.age() < ALERT_AGE => {}
            Ok(request) => {
                tracing::error!(user, id, request.reference, "a payment is overdue");
                overdue.increment(1);
            }
            Err(error) if error.downcast_ref().is_some_and(tairlock::Error::is_transient) => {}
            Err(error) => {
                tracing::error!(user, id, %error, "a payment is overdue");
                overdue.increment(1);
            }
        }
        run?;
        bail!("the latest outcome cannot be read")
    }

    #[distributed_lock(
        key = "sweep:topups",
        using = self.client,
        on_busy = skip,
        min_hold = "5m",
        on_cancel = drop
    )]
    async fn sweep(&self) -> Result<()> {
        let mut pending = self.client.unknown_runs::<Outcome>("topup:*");
        while let Some(page) = pending.next_page().await? {
            for error in page.unreadable() {
                tracing::error!(%error, "a payment cannot be read");
            }
            for run in page {
                let key = String::from_utf8_lossy(run.key());
                let parts: Vec<_> = key.split(':').map(KeyBuilder::decode_value).collect();
                let [_, user, id] = &parts[..] else {
                    tracing::error!(%key, "this is not the key of a payment");
                    continue;
                };
                if let Err(error) = self.pay_or_alert(user, id).await {
                    tracing::warn!(user, id, "left for the next sweep: {error:#}");
                }
            }
        }
        Ok(())
    }
}

impl Wallets {
    async fn close_manually(&self, user: &str, id: &str, stated: Outcome) -> Result<Outcome> {
        let request = self.load(user, id).await?;
        ensure!(request.age() > 2 * MAX_AGE, "a charge may still be booked");
        if let Outcome::Charged { cents } = stated {
            let asked = request.terms.cents;
            ensure!((1..=asked).contains(&cents), "the request was for {asked} cents");
        }
        let outcome = match self.find_charge(&request).await {
            Ok(Some(cents)) => stated.max(Outcome::Charged { cents }),
            Err(error) if stated == Outcome::Declined => bail!("a decline needs a search: {error}"),
            _ => stated,
        };
        self.fulfil(&request, outcome).await?;
        self.pay_or_alert(user, id).await
    }
}
