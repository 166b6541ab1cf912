// What an order replaces, word for word from `docs/tutorial/payment.md`.

/// Add your own fields here, so that `store` compares them. A later one needs `#[serde(default)]`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)] // An older instance must not charge without it.
struct Terms {
    user: String,
    id: String,
    /// The wallet to credit, which need not be the user's own.
    wallet: String,
    cents: u64,
    /// The provider's token, and never a card number.
    card: String,
}

/// Keep `Charged` last, because `store_outcome` stores the greater outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Outcome {
    Declined,
    Charged { cents: u64 },
}

impl Wallets {
    async fn fulfil(&self, request: &Request, outcome: Outcome) -> Result<Outcome> {
        let Terms { user, id, .. } = &request.terms;
        if let Outcome::Charged { cents } = outcome {
            if cents != request.terms.cents {
                tracing::error!(user, id, cents, "a charge differs from its request");
            }
            self.credit(&request.terms.wallet, &request.reference, cents).await?;
        }
        self.store_outcome(user, id, outcome).await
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
}
