//! The `pay` and the `fulfil` of the order in `docs/tutorial/payment.md`.

use anyhow::{Context, Result, anyhow};
use serde::{Deserialize, Serialize};
use tairlock::{optimistic_retry, run_once};

use super::requests::{Outcome, PATIENCE, Request, Terms};

include!("wallets.rs");

impl Wallets {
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
            if let Some(refusal) = self.reserve(&request.terms, &request.reference).await? {
                return self.requests.store_outcome(&user, &id, refusal).await;
            }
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
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Reservation {
    Held,
    Sold,
    Refused(Outcome),
}

impl Wallets {
    /// Takes the items once. Returns the outcome of an order that must not be charged.
    #[optimistic_retry(
        keys = ["{{{terms.sku}}}:stock", "{{{terms.sku}}}:reservation:{reference}"],
        using = self.client,
        timeout = PATIENCE
    )]
    pub(crate) async fn reserve(
        &self,
        #[value(default = 0)] left: &mut u32,
        #[value] reservation: &mut Option<Reservation>,
        terms: &Terms,
        reference: &str,
    ) -> Result<Option<Outcome>> {
        if reservation.is_none() && *left >= terms.quantity {
            *left -= terms.quantity;
            *reservation = Some(Reservation::Held);
        }
        Ok(match *reservation.get_or_insert(Reservation::Refused(Outcome::SoldOut)) {
            Reservation::Refused(outcome) => Some(outcome),
            Reservation::Held | Reservation::Sold => None,
        })
    }
}

impl Wallets {
    pub(crate) async fn fulfil(&self, request: &Request, outcome: Outcome) -> Result<Outcome> {
        let Terms { user, id, .. } = &request.terms;
        let is_sold = self.sell_or_return(&request.terms, &request.reference, outcome).await?;
        if let Outcome::Charged { cents } = outcome
            && (!is_sold || cents != request.terms.cents)
        {
            tracing::error!(user, id, cents, is_sold, "a charge differs from its order");
        }
        self.requests.store_outcome(user, id, outcome).await
    }

    #[optimistic_retry(
        keys = ["{{{terms.sku}}}:stock", "{{{terms.sku}}}:reservation:{reference}"],
        using = self.client,
        timeout = PATIENCE
    )]
    async fn sell_or_return(
        &self,
        #[value(default = 0)] left: &mut u32,
        #[value] reservation: &mut Option<Reservation>,
        terms: &Terms,
        reference: &str,
        outcome: Outcome,
    ) -> Result<bool> {
        let declined = Reservation::Refused(Outcome::Declined);
        let reservation = reservation.get_or_insert(declined);
        match (*reservation, outcome) {
            (Reservation::Held, Outcome::Charged { .. }) => *reservation = Reservation::Sold,
            (Reservation::Held, _) => (*left, *reservation) = (*left + terms.quantity, declined),
            _ => {}
        }
        Ok(*reservation == Reservation::Sold)
    }
}
