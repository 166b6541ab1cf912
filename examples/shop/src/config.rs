//! [`Args`]: the shop's configuration, from the environment or from flags.

use std::{env, io, path::PathBuf, time::Duration};

use clap::Parser;
use tairlock::Client;

use crate::Bank;

/// A shop: payments that are made once, a stock that is never oversold, and a job that one instance runs.
#[derive(Clone, Debug, Parser)]
pub struct Args {
    /// The server, sentinels or cluster that all instances share, in place of the `TAIRLOCK_` variables. With neither, the shop
    /// keeps its data in memory.
    #[arg(long)]
    url: Option<String>,
    /// The address to listen on; port 0 is any free port.
    #[arg(long, env = "SHOP_LISTEN", default_value = "127.0.0.1:8080")]
    pub listen: String,
    /// How long work in progress may take after SIGTERM, in seconds.
    #[arg(long, env = "SHOP_GRACE", default_value_t = 20)]
    grace: u64,
    /// The duration of a payment at the bank, in milliseconds.
    #[arg(long, env = "SHOP_PAYMENT_MS", default_value_t = 50)]
    payment_ms: u64,
    /// A file to which the bank appends the reference of each request that it accepts.
    #[arg(long, env = "SHOP_STATEMENT")]
    statement: Option<PathBuf>,
    /// The interval between two reports, in seconds.
    #[arg(long, env = "SHOP_REPORT_EVERY", default_value_t = 60)]
    report_every: u64,
    /// The interval between two sweeps for pending payments, in seconds.
    #[arg(long, env = "SHOP_SWEEP_EVERY", default_value_t = 300)]
    sweep_every: u64,
}

impl Args {
    /// Creates the client. It connects at its first use, so the shop starts while the server is down.
    ///
    /// # Errors
    /// If the configuration is wrong.
    pub fn client(&self) -> Result<Client, tairlock::Error> {
        let builder = Client::builder();
        let builder = match &self.url {
            Some(url) => builder.url(url),
            None if env::var_os("TAIRLOCK_URL").is_some() => builder.env(),
            // Remove this case from a real service: instances with a forgotten variable would not exclude each other.
            None => {
                tracing::warn!("TAIRLOCK_URL is not set: this instance shares nothing with others");
                builder.in_memory()
            }
        };
        builder.build_lazy()
    }

    /// Creates the bank.
    ///
    /// # Errors
    /// If its statement cannot be opened.
    pub fn bank(&self) -> io::Result<Bank> {
        Bank::new(self.payment(), self.statement.as_deref()).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot open the bank's statement: {error}"))
        })
    }

    const fn payment(&self) -> Duration {
        Duration::from_millis(self.payment_ms)
    }

    /// How long work in progress may take after SIGTERM.
    #[must_use]
    pub const fn grace(&self) -> Duration {
        Duration::from_secs(self.grace)
    }

    /// The interval between two reports.
    #[must_use]
    pub fn report_every(&self) -> Duration {
        Duration::from_secs(self.report_every.max(1))
    }

    /// The interval between two sweeps.
    #[must_use]
    pub fn sweep_every(&self) -> Duration {
        Duration::from_secs(self.sweep_every.max(1))
    }
}
