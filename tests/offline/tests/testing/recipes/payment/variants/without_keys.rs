//! The `pay` without idempotency keys of `docs/tutorial/payment.md`.

use anyhow::{Result, anyhow};
use tairlock::run_once;

use super::requests::{Outcome, PATIENCE, Request, Terms};
use crate::recipes::refusal::is_refusal;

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
        let outcome = if request.age() < MAX_AGE && !attempt.is_rerun() {
            attempt.mark_unknown(); // From here on, no other run charges.
            let answer = self.charge(&request).await;
            if answer.as_ref().is_err_and(is_refusal) {
                attempt.clear_unknown(); // Nothing was sent, so the customer's retry may charge.
            }
            answer?
        } else {
            self.look_up(&request).await?
        };
        self.fulfil(&request, outcome).await
    }
}
