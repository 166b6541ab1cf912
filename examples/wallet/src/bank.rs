//! A stand-in for the payment provider. Replace it with your provider's client.

use std::{env, time::Duration};

use anyhow::Result;
use tairlock::Client;

use super::requests::{Outcome, Request};

/// It declines the card `empty`. If the variable `CRASH` is set, the process dies after a charge.
#[derive(Clone)]
pub(crate) struct Bank(pub Client);

impl Bank {
    /// Stores the charges on the server of `BANK_URL`, or else on the service's own.
    pub(crate) fn from_env() -> Result<Self> {
        let Ok(url) = env::var("BANK_URL") else {
            return Ok(Self(Client::builder().env().build_lazy()?));
        };
        let builder = Client::builder().url(url).response_timeout(Duration::from_secs(5));
        // Without a prefix and a TTL of its own, the client would warn that it ignores the service's.
        Ok(Self(builder.prefix("").ttl(Duration::from_secs(10)).build_lazy()?))
    }

    pub(crate) async fn charge(&self, request: &Request) -> Result<Outcome> {
        let first = match request.terms.card.as_str() {
            "empty" => Outcome::Declined,
            _ => Outcome::Charged { cents: request.terms.cents },
        };
        let entry = self.0.versioned(format!("bank:{}", request.reference));
        let answer = entry.update_or(first, |stored| anyhow::Ok(*stored)).await?;
        if env::var_os("CRASH").is_some() {
            std::process::exit(1);
        }
        Ok(answer)
    }

    /// Returns the final amount of a charge that has succeeded.
    pub(crate) async fn find_charge(&self, reference: &str) -> Result<Option<u64>> {
        let entry = self.0.versioned(format!("bank:{reference}")).read().await?;
        Ok(match entry.map(|entry| entry.value) {
            Some(Outcome::Charged { cents }) => Some(cents),
            _ => None,
        })
    }
}
