//! [`Books`]: the shop's debits in shared values. No update has its own `confirm`, so that of a run must reach it.

use std::time::Duration;

use tairlock::{Client, Error, distributed_lock, optimistic_retry};
use tairlock_tests::HANG_TIMEOUT;

use super::{
    log::{DebitResult, Entry, Log},
    settings::Settings,
};

/// The number of accounts. They are few, so that debits conflict and share writes.
const ACCOUNTS: u64 = 7;

pub(super) struct Books {
    pub(super) client: Client,
    pub(super) blocking: tairlock_sync::Client,
    log: Log,
    ttl: Duration,
    timeout: Duration,
}

impl Books {
    pub(super) fn open(settings: &Settings, confirms_writes: bool) -> Self {
        let Settings { url, prefix, log, times, .. } = settings;
        macro_rules! build {
            ($builder:expr) => {{
                let mut builder = $builder.url(url).prefix(prefix);
                if let Some(confirm) = settings.confirm() {
                    builder = builder.confirm(confirm).confirm_writes(confirms_writes);
                }
                if let Some(limit) = times.connect {
                    builder = builder.connect_timeout(limit);
                }
                builder.build_lazy().expect("a client")
            }};
        }
        Self {
            client: build!(Client::builder()),
            blocking: build!(tairlock_sync::Client::builder()),
            log: Log::open(log),
            ttl: times.ttl.unwrap_or(Duration::from_secs(10)),
            timeout: times.wait.unwrap_or(Duration::from_secs(5)),
        }
    }

    /// Debits the `payment` and reserves its goods, in the ways that bodies really compose them.
    /// Some attempts fail at any point of the debit.
    pub(super) async fn book(&self, payment: u64, attempt: u64) -> Result<(), Error> {
        let (debit, reserve) = (self.debit(payment), self.reserve(payment, attempt));
        match attempt / 13 % 4 {
            0 => tokio::try_join!(debit, reserve).map(drop),
            1 => tokio::try_join!(reserve, debit).map(drop),
            2 => {
                let (reserved, debited) = tokio::join!(reserve, debit);
                reserved.and(debited)
            }
            _ => {
                let limit = if is_failing(attempt) { attempt % 4 } else { 10_000 };
                // The error is the body's own.
                tokio::time::timeout(Duration::from_millis(limit), debit)
                    .await
                    .unwrap_or(Err(Error::Closed))
            }
        }
    }

    /// As [`Self::book`], where a failed reservation precedes the debit.
    pub(super) fn book_blocking(&self, payment: u64, attempt: u64) -> Result<(), Error> {
        let sold_out = self.blocking.versioned::<u32>("sold out");
        let reserved = if is_failing(attempt) { sold_out.update(|_| Ok(())) } else { Ok(()) };
        reserved.and(self.debit_blocking(payment))
    }

    pub(super) async fn debit(&self, payment: u64) -> Result<(), Error> {
        self.log.append(&Entry::DebitBegun { payment });
        self.note(payment, self.append(payment).await)
    }

    pub(super) fn debit_blocking(&self, payment: u64) -> Result<(), Error> {
        self.log.append(&Entry::DebitBegun { payment });
        let debits = self.blocking.versioned(account(payment)).timeout(self.timeout);
        let debited = debits.update_or(Vec::new(), |debits| {
            debits.push(payment);
            Ok(())
        });
        self.note(payment, debited)
    }

    #[optimistic_retry(key = account(payment), default = Vec::new(), timeout = self.timeout, using = self.client)]
    async fn append(&self, #[value] debits: &mut Vec<u64>, payment: u64) -> Result<(), Error> {
        debits.push(payment);
        Ok(())
    }

    #[distributed_lock(key = "goods-{payment}", ttl = self.ttl, using = self.client)]
    async fn reserve(&self, payment: u64, attempt: u64) -> Result<(), Error> {
        if is_failing(attempt) {
            self.client.versioned::<u32>("sold out").update(|_| Ok::<_, Error>(())).await?;
        }
        Ok(())
    }

    fn note(&self, payment: u64, debited: Result<(), Error>) -> Result<(), Error> {
        let result = match debited {
            Ok(()) => DebitResult::Committed,
            Err(Error::MaybeCommitted { .. }) => DebitResult::MaybeCommitted,
            Err(_) => DebitResult::Refused,
        };
        self.log.append(&Entry::DebitEnded { payment, result });
        debited
    }
}

fn account(payment: u64) -> String {
    format!("account-{}", payment % ACCOUNTS)
}

const fn is_failing(attempt: u64) -> bool {
    attempt.is_multiple_of(13)
}

/// Logs each debit that the servers have. After an error, it has logged none.
pub(super) fn log_stored_debits(settings: &Settings) -> Result<(), Error> {
    let client = tairlock_sync::Client::builder().url(&settings.url).prefix(&settings.prefix);
    let (client, mut all) = (client.build_lazy()?, Vec::new());
    for number in 0..ACCOUNTS {
        let debits = client.versioned::<Vec<u64>>(account(number)).timeout(HANG_TIMEOUT / 8);
        all.extend(debits.read()?.into_iter().flat_map(|it| it.value));
    }
    let log = Log::open(&settings.log);
    all.into_iter().for_each(|payment| log.append(&Entry::Debited { payment }));
    Ok(())
}
