// What both recipes share, word for word from `docs/tutorial/payment.md`.

/// Nothing is charged after this age. Keep it far below `keep` and the life of the provider's keys.
const MAX_AGE: Duration = Duration::from_secs(6 * 3600);
/// A payment that is still pending at this age needs a person.
const ALERT_AGE: Duration = Duration::from_secs(30 * 60);
const BANK_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Wallets {
    client: Client,
    bank: Bank,
}

#[derive(Clone, Serialize, Deserialize)]
struct Request {
    /// The provider's idempotency key, by which you also search for the charge.
    reference: String,
    cents: u64,
    /// The provider's token, and never a card number.
    card: String,
    placed: SystemTime,
    is_credited: bool,
}

impl Request {
    fn age(&self) -> Duration {
        self.placed.elapsed().unwrap_or_default()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Outcome {
    Charged { cents: u64 },
    Declined,
}

#[derive(Debug, thiserror::Error)]
#[error("this id belongs to another amount or card")]
struct RequestChanged;

impl Wallets {
    async fn top_up(&self, user: &str, id: &str, cents: u64, card: &str) -> Result<Outcome> {
        // Unlike `format!`, this keeps the ids ("a:b", "c") and ("a", "b:c") apart.
        let reference = KeyBuilder::new().literal("topup:").value(user).literal(":").value(id);
        let reference = String::from_utf8(reference.finish())?;
        let (card, placed) = (card.to_owned(), SystemTime::now());
        let request = Request { reference, cents, card, placed, is_credited: false };
        self.store(user, id, &request).await?;
        self.finish(user, id).await
    }

    #[optimistic_retry(key = "{{{user}}}:request:{id}", using = self.client, default = new.clone())]
    async fn store(
        &self,
        #[value] stored: &mut Request,
        user: &str,
        id: &str,
        new: &Request,
    ) -> Result<()> {
        ensure!(stored.cents == new.cents && stored.card == new.card, RequestChanged);
        Ok(())
    }

    /// Unlike a plain read, an update inside a confirmed run waits until the replicas have it.
    #[optimistic_retry(key = "{{{user}}}:request:{id}", using = self.client)]
    async fn load(&self, #[value] stored: &mut Request, user: &str, id: &str) -> Result<Request> {
        Ok(stored.clone())
    }
}

impl Wallets {
    async fn charge(&self, request: &Request) -> Result<Outcome> {
        timeout(BANK_TIMEOUT, self.bank.charge(request)).await?
    }

    /// Believes only "charged", because a charge that is not found may still appear.
    async fn ask(&self, request: &Request) -> Result<Outcome> {
        let found = timeout(BANK_TIMEOUT, self.bank.find_charge(&request.reference)).await??;
        Ok(Outcome::Charged { cents: found.context("the provider shows no charge yet")? })
    }

    #[optimistic_retry(
        keys = ["{{{user}}}:wallet", "{{{user}}}:request:{id}"],
        using = self.client
    )]
    async fn fulfil(
        &self,
        #[value(default = 0)] balance: &mut u64,
        #[value] request: &mut Request,
        user: &str,
        id: &str,
        outcome: Outcome,
    ) -> Result<()> {
        if let Outcome::Charged { cents } = outcome
            && !request.is_credited
        {
            *balance = balance.checked_add(cents).context("the wallet is full")?;
            request.is_credited = true;
        }
        Ok(())
    }
}

impl Wallets {
    async fn finish(&self, user: &str, id: &str) -> Result<Outcome> {
        let outcome = self.pay(user.to_owned(), id.to_owned()).await;
        if outcome.is_err() {
            match self.load(user, id).await {
                Ok(request) if request.age() < ALERT_AGE => {}
                Err(error) if error.downcast_ref().is_some_and(tairlock::Error::is_transient) => {}
                _ => tracing::error!(user, id, "a payment is overdue"),
            }
        }
        outcome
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
                if let Err(error) = self.finish(user, id).await {
                    tracing::warn!(user, id, "left for the next sweep: {error:#}");
                }
            }
        }
        Ok(())
    }
}

impl Wallets {
    /// Shares the record of `pay`, so a payment that has its outcome by now keeps that.
    #[run_once(
        key = "topup:{user}:{id}",
        name = "pay",
        using = self.client,
        keep = "7d",
        rerun_unknown = true
    )]
    async fn close(&self, user: &str, id: &str, outcome: Outcome) -> Result<Outcome> {
        ensure!(self.load(user, id).await?.age() > MAX_AGE, "it may still be charged");
        self.fulfil(user, id, outcome).await?;
        Ok(outcome)
    }
}
