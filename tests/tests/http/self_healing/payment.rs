//! A payment and a sweep that rely on a run's age. That is safe only because this bank's delay has a limit.

use std::time::Duration;

use tairlock::{UnknownRun, run_once};
use tokio::time::timeout;

use super::bank::{Receipt, Shop, ShopError};

impl Shop {
    #[run_once(
        key = "payment:{id}",
        using = self.client,
        fingerprint = "{cents}",
        keep = "7d",
        ttl = "30s",
        wait = "10s",
        rerun_unknown_after = self.settle_after,
        on_cancel = finish_on_clone,
        attempt = attempt
    )]
    pub(super) async fn pay(
        &self,
        id: u64,
        cents: u64,
        card: String,
    ) -> Result<Receipt, ShopError> {
        let payment = async {
            if attempt.is_rerun()
                && let Some(receipt) = self.ask_bank(id).await?
            {
                return Ok(receipt); // The earlier run has charged the card.
            }
            attempt.mark_unknown(); // From here on, an error may hide a charge.
            let charged = self.call_bank(id, cents, &card, &format!("{id}:{card}")).await;
            if let Err(ShopError::Declined) = charged {
                attempt.clear_unknown(); // Nothing was charged, so another card may be tried.
            }
            charged
        };
        let sale = async {
            let receipt = payment.await?;
            self.fulfil(id).await?; // Also in a rerun: the earlier run may have ended here.
            Ok(receipt)
        };
        timeout(Duration::from_secs(8), sale).await.unwrap_or(Err(ShopError::BankTimeout))
    }
}

impl Shop {
    /// Settles the payments whose outcomes are unknown, and whose customers have not returned.
    pub(super) async fn sweep(&self) -> Result<(), ShopError> {
        let mut payments = self.client.unknown_runs("payment:*").older_than(self.settle_after);
        while let Some(page) = payments.next_page().await? {
            for payment in page {
                if let Err(error) = self.settle(&payment).await {
                    tracing::warn!(?payment, %error, "left for the next sweep");
                }
            }
        }
        Ok(())
    }

    async fn settle(&self, payment: &UnknownRun<Receipt>) -> anyhow::Result<bool> {
        let id = str::from_utf8(payment.key())?.trim_start_matches("payment:").parse()?;
        let Some(receipt) = timeout(Duration::from_secs(8), self.ask_bank(id)).await?? else {
            return Ok(payment.forget().await?);
        };
        // Once the receipt is stored, nobody else will fulfil the order.
        timeout(Duration::from_secs(8), self.fulfil(id)).await??;
        Ok(payment.resolve(&receipt).await?)
    }
}
