//! Takes the place of the wallet's `Bank`, and leads to the troubled [`Provider`].

use anyhow::Result;

use super::{
    provider::Provider,
    requests::{Outcome, Request},
};
use crate::recipes::ordinary::outside;

#[derive(Clone)]
pub(crate) struct Bank(pub Provider);

impl Bank {
    pub(crate) async fn charge(&self, request: &Request) -> Result<Outcome> {
        outside::accept(request.terms.id.parse().unwrap_or_default())?;
        self.0.books().metadata = (request.terms.user.clone(), request.terms.id.clone());
        let provider = self.0.clone();
        let Request { reference, terms, .. } = request.clone();
        let charge = async move { provider.charge(&reference, terms.cents).await };
        let charged = outside::connect().await?.request(charge).await??;
        Ok(charged.map_or(Outcome::Declined, |cents| Outcome::Charged { cents }))
    }

    pub(crate) async fn find_charge(&self, reference: &str) -> Result<Option<u64>> {
        outside::connect().await?;
        Ok(self.0.search(reference).await)
    }
}
