//! [`Fenced`]: a value that rejects writes by a holder whose lock has been granted again.

use std::fmt;

use tairlock_core::{
    driver::value::access::write_fenced, op::Op, proto::fenced_read, value::FencedAction,
};

use crate::{
    Client, Codec, Confirm, DefaultCodec, Error, FencedSnapshot, Key,
    driver::{complete, gate},
};

/// A value that is written under a lock, and rejects a write with a lower fence than the last.
///
/// A holder that was paused beyond its lease may write without knowing that. By then another holder may have written,
/// with the higher fence of its own grant; the late write is rejected.
///
/// A read stores no fence, so an earlier holder can write until the next holder's first write. Use a versioned value if
/// the new value depends on the old one.
///
/// The value is stored on the server of the locks. For values in an SQL database, see the package
/// `fenced-sql` in the repository's folder `examples/fenced_sql`.
///
/// ```
/// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
/// let client = tairlock::Client::in_memory();
/// let balance = client.fenced::<u32>("balance:7"); // JSON; or .text() .bytes() .integer()
/// let lock = client.lock("account:7").fence(true);
///
/// let paused = lock.acquire().await?;
/// client.force_release("account:7").await?; // the lease ends, and its holder does not know
/// let next = lock.acquire().await?;
/// balance.set(&90, next.fence().unwrap()).await?;
///
/// let late = balance.set(&70, paused.fence().unwrap()).await.unwrap_err();
/// assert!(matches!(late, tairlock::Error::StaleFence { .. }));
/// assert_eq!(balance.get().await?.unwrap().value, 90);
/// # Ok(()) }
/// ```
///
/// The value is a hash with the fields `value` and `fence`, on every server, and does not expire. Each call is one
/// script, and one round trip. Cheap to clone.
#[must_use = "nothing is sent before a method reads or writes"]
pub struct Fenced<T> {
    client: Client,
    key: Result<Key, Error>,
    codec: Codec<T>,
    confirm: Option<Confirm>,
}

impl<T> Fenced<T> {
    /// Sets the replicas that must acknowledge each write before it returns, so that a failover to
    /// one of them keeps the value and its fence.
    ///
    /// The default is that of [`Versioned::confirm`](crate::Versioned::confirm). A write that too
    /// few replicas acknowledge is repeated for 5 s, and then fails with [`Error::MaybeCommitted`].
    /// Reads and [`Error::StaleFence`] are not confirmed.
    pub const fn confirm(mut self, confirm: Confirm) -> Self {
        self.confirm = Some(confirm);
        self
    }

    /// Reads the value, and the fence that it was written with; `None` if there is no value.
    ///
    /// # Errors
    /// [`Error::Decode`] if the codec cannot decode the value; [`Error::Backend`] if a server or the network failed, or
    /// if the key holds anything but a fenced value; [`Error::Config`], [`Error::Closed`].
    ///
    /// # Cancel safety
    /// The call only reads.
    pub async fn get(&self) -> Result<Option<FencedSnapshot<T>>, Error> {
        gate(async {
            let (inner, key) = (self.client.inner(), self.key.clone()?);
            let op = Op::Fenced(key.clone(), FencedAction::Get);
            let reply = complete(&inner.state.clock, inner.request(op, true)).await?;
            let Some(stored) = fenced_read(key.clone(), reply)? else { return Ok(None) };
            Ok(Some(FencedSnapshot::new(self.codec.decode(&key, &stored.value)?, stored.fence)))
        })
        .await
    }

    /// Writes `value` with the fence of the caller's lock, unless the last write had a higher one. The same fence is
    /// accepted again, so a holder can write any number of times.
    ///
    /// # Errors
    /// [`Error::StaleFence`] if the last write had a higher fence: another client has held the lock since, and nothing
    /// was written. [`Error::Encode`]. [`Error::MaybeCommitted`]: the write may have taken effect or not, and the same call
    /// can be repeated. It may also take effect later, over the next write with the same fence.
    /// [`Error::Backend`], [`Error::Config`], [`Error::Closed`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the write may take effect or not.
    pub async fn set(&self, value: &T, fence: u64) -> Result<(), Error> {
        gate(async {
            let (inner, key) = (self.client.inner(), self.key.clone()?);
            let value = self.codec.encode(&key, value)?.into();
            complete(&inner.state.clock, write_fenced(inner, &key, value, fence, self.confirm))
                .await
        })
        .await
    }

    /// Stores the value as UTF-8 text.
    pub fn text(self) -> Fenced<String> {
        self.coded(Codec::TEXT)
    }

    /// Stores the value as bytes.
    pub fn bytes(self) -> Fenced<Vec<u8>> {
        self.coded(Codec::BYTES)
    }

    /// Stores the value as a decimal number.
    pub fn integer(self) -> Fenced<i64> {
        self.coded(Codec::INTEGER)
    }

    fn coded<U>(self, codec: Codec<U>) -> Fenced<U> {
        Fenced { client: self.client, key: self.key, codec, confirm: self.confirm }
    }
}

impl Client {
    /// Returns the fenced value at `key`: a value that rejects a late write from a lock's former
    /// holder. It is stored as JSON, unless you choose another codec.
    ///
    /// Give the value a different key than its lock. The key has the same limits as
    /// [the key of a lock](Self::lock). This method sends nothing to the server, and an invalid key
    /// is reported at the first read or write.
    pub fn fenced<T: DefaultCodec>(&self, key: impl AsRef<[u8]>) -> Fenced<T> {
        self.fenced_with(key, T::CODEC)
    }

    /// Returns the fenced value at `key` like [`Client::fenced`], but stores it with `codec`
    /// instead of JSON.
    pub fn fenced_with<T>(&self, key: impl AsRef<[u8]>, codec: Codec<T>) -> Fenced<T> {
        Fenced { client: self.clone(), key: self.key(key.as_ref()), codec, confirm: None }
    }
}

impl<T> Clone for Fenced<T> {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), key: self.key.clone(), ..*self }
    }
}

impl<T> fmt::Debug for Fenced<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fenced")
            .field("key", &self.key)
            .field("codec", &self.codec)
            .field("confirm", &self.confirm)
            .finish()
    }
}
