//! Raises the alert for a payment that needs a person.

use anyhow::{Result, bail};
use tairlock::{BackendErrorKind, Error};

use super::{
    isolate::isolate,
    limits::{ALERT_AGE, PAY_TIMEOUT},
    request::Request,
    terms::Outcome,
    wallets::Wallets,
};

impl Wallets {
    pub(crate) async fn pay_or_alert(&self, user: &str, id: &str) -> Result<Outcome> {
        let overdue = metrics::counter!("payments_overdue_total"); // This exports it, even at zero.
        let run = isolate(PAY_TIMEOUT, self.pay(user.to_owned(), id.to_owned())).await;
        match self.load(user, id).await {
            // Unlike the record, the request also knows of later webhooks.
            Ok(Request { outcome: Some(latest), .. }) => return run.and(Ok(latest)),
            Ok(request) if request.age() < ALERT_AGE => {}
            Ok(request) => {
                tracing::error!(user, id, request.reference, "a payment is overdue");
                overdue.increment(1);
            }
            Err(error) if error.downcast_ref().is_some_and(is_outage) => {}
            Err(error) => {
                tracing::error!(user, id, %error, "a payment is overdue");
                overdue.increment(1);
            }
        }
        run?;
        bail!("the latest outcome cannot be read")
    }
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
