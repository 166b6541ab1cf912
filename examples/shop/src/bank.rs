//! [`Bank`]: a stand-in for a payment provider.

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

/// The bank declines an order of more items.
const CARD_LIMIT: u32 = 100;

/// The bank's final answer. Every other reply, such as "key in use", 429 or 5xx, is an error.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Answer {
    Charged,
    Declined,
}

/// A bank that is slow, and honours idempotency keys.
///
/// Its statement has the reference of each request that it has accepted. The first line with a
/// reference is the charge, and any further one is a replay.
#[derive(Clone, Debug)]
pub struct Bank {
    delay: Duration,
    books: Arc<Books>,
}

#[derive(Debug)]
enum Books {
    Statement(PathBuf, File),
    Memory(Mutex<HashSet<String>>),
}

impl Bank {
    /// Creates a bank that replies after `delay`. Instances share it through the file `statement`.
    pub(crate) fn new(delay: Duration, statement: Option<&Path>) -> io::Result<Self> {
        let books = match statement {
            Some(path) => {
                Books::Statement(path.into(), File::options().create(true).append(true).open(path)?)
            }
            None => Books::Memory(Mutex::default()),
        };
        Ok(Self { delay, books: Arc::new(books) })
    }

    /// Returns how long a caller should wait for a reply.
    pub(crate) fn timeout(&self) -> Duration {
        self.delay + Duration::from_secs(10)
    }

    /// Charges the customer, with `reference` as the idempotency key. As with a real bank, the
    /// money has moved some time before the caller learns of it.
    pub(crate) async fn charge(&self, reference: &str, quantity: u32) -> io::Result<Answer> {
        if quantity > CARD_LIMIT {
            return Ok(Answer::Declined);
        }
        match &*self.books {
            // In one write, so that the lines of several instances do not mix.
            Books::Statement(_, file) => { file }.write_all(format!("{reference}\n").as_bytes())?,
            Books::Memory(charges) => {
                charges.lock().unwrap_or_else(PoisonError::into_inner).insert(reference.into());
            }
        }
        tokio::time::sleep(self.delay).await;
        Ok(Answer::Charged)
    }

    /// Returns whether the books show a charge with this reference by now.
    pub(crate) async fn shows_charge(&self, reference: &str) -> io::Result<bool> {
        tokio::time::sleep(self.delay).await;
        Ok(match &*self.books {
            Books::Statement(path, _) => {
                fs::read_to_string(path)?.lines().any(|line| line == reference)
            }
            Books::Memory(charges) => {
                charges.lock().unwrap_or_else(PoisonError::into_inner).contains(reference)
            }
        })
    }
}
