//! A payment provider that books late, loses replies, replays errors and forgets its keys.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use tokio::time::Instant;

use crate::{recipes::pass, secs};

/// The time for which a request or a reply travels.
pub(super) const HOP: Duration = Duration::from_millis(10);
pub(super) const KEY_LIFE: Duration = secs(24 * 3600);

/// What happens to a request whose key is new.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Trouble {
    LostReply,
    /// There is no reply. The key is in use, and the charge is invisible, for this time.
    BooksAfter(Duration),
    /// The key is not stored.
    TooManyRequests,
    /// The error is stored with the key.
    ServerError {
        has_charged: bool,
    },
}

#[derive(Clone, Copy)]
enum Reply {
    Charged(u64),
    Declined,
    ServerError,
}

struct Entry {
    reference: String,
    cents: u64,
    booked: Instant,
}

#[derive(Default)]
pub(super) struct Books {
    pub(super) ignores_keys: bool,
    pub(super) troubles: VecDeque<Trouble>,
    pub(super) declines: bool,
    /// The cents by which each charge stays below its request.
    pub(super) shortfall: u64,
    pub(super) search_hangs: bool,
    /// Whether each charge gets a 503.
    pub(super) is_down: bool,
    /// How much longer than usual each charge takes.
    pub(super) delay: Duration,
    pub(super) arrivals: Vec<Instant>,
    pub(super) searches: usize,
    /// Whether the last request or its reply is on its way.
    pub(super) has_caller: bool,
    /// The user and the id of the last request.
    pub(super) metadata: (String, String),
    /// The reply to each key, and the time from which it is given.
    keys: HashMap<String, (Reply, Instant)>,
    charges: Vec<Entry>,
}

impl Books {
    pub(super) fn amounts(&self) -> Vec<u64> {
        self.charges.iter().map(|charge| charge.cents).collect()
    }

    pub(super) fn references(&self) -> impl Iterator<Item = &str> {
        self.charges.iter().map(|charge| charge.reference.as_str())
    }

    /// Returns `None` if no reply reaches the caller.
    fn receive(&mut self, reference: &str, cents: u64) -> Result<Option<Reply>> {
        if let Some((reply, booked)) = self.keys.get(reference)
            && !self.ignores_keys
            && booked.elapsed() < KEY_LIFE
        {
            ensure!(*booked <= Instant::now(), "409: the key is in use");
            return Ok(Some(*reply));
        }
        let (trouble, cents) = (self.troubles.pop_front(), cents - self.shortfall);
        let (reply, has_charged) = match trouble {
            Some(Trouble::TooManyRequests) => bail!("429"),
            Some(Trouble::ServerError { has_charged }) => (Reply::ServerError, has_charged),
            _ if self.declines => (Reply::Declined, false),
            _ => (Reply::Charged(cents), true),
        };
        let (booked, replies) = match trouble {
            Some(Trouble::BooksAfter(delay)) => (Instant::now() + delay, false),
            _ => (Instant::now(), trouble != Some(Trouble::LostReply)),
        };
        self.keys.insert(reference.into(), (reply, booked));
        if has_charged {
            self.charges.push(Entry { reference: reference.into(), cents, booked });
        }
        Ok(replies.then_some(reply))
    }
}

#[derive(Clone, Default)]
pub(crate) struct Provider(Arc<Mutex<Books>>);

impl Provider {
    pub(super) fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }

    /// Returns the amount that was charged, or `None` for a decline.
    pub(super) async fn charge(&self, reference: &str, cents: u64) -> Result<Option<u64>> {
        ensure!(!self.books().is_down, "503");
        misbehave(reference).await;
        self.books().has_caller = true;
        self.books().arrivals.push(Instant::now());
        let delay = self.books().delay;
        pass(HOP + delay).await;
        let reply = self.books().receive(reference, cents);
        pass(HOP).await;
        self.books().has_caller = false;
        match reply? {
            Some(Reply::Charged(cents)) => Ok(Some(cents)),
            Some(Reply::Declined) => Ok(None),
            Some(Reply::ServerError) => bail!("500"),
            None => std::future::pending().await,
        }
    }

    pub(super) async fn search(&self, reference: &str) -> Option<u64> {
        misbehave(reference).await;
        if self.books().search_hangs {
            return std::future::pending().await;
        }
        let mut books = self.books();
        books.searches += 1;
        let is_it =
            |charge: &&Entry| charge.reference == reference && charge.booked <= Instant::now();
        books.charges.iter().find(is_it).map(|charge| charge.cents)
    }
}

/// The provider's client hangs or panics for a payment whose id says so.
async fn misbehave(reference: &str) {
    assert!(!reference.ends_with("panics"), "an unexpected reply");
    if reference.ends_with("hangs") {
        std::future::pending::<()>().await;
    }
}
