//! [`UnknownRuns`]: the search for runs whose outcomes are unknown.
// Made of `tairlock/src/once/listing.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use std::{fmt, time::Duration};

use tairlock_core::driver::once::listing::{RecordScan, Wanted, remaining};

use super::unknown::UnknownRun;
use crate::{
    Client, Codec, DefaultCodec, Error, UnknownPage,
    driver::{complete, gate},
};

/// A listing of the runs whose outcomes are unknown. [`Client::unknown_runs`] returns it.
///
/// It scans the keys of every primary, about a thousand at a time, so it takes constant memory.
/// The server reads about 4 MiB of results at a time, or 32 results on a cluster and behind a
/// proxy, and serves other clients in between. Finished results stay on the server. An ACL user
/// needs `+scan`. The listing does not work behind twemproxy.
///
/// The pages have no order, and may name a run twice. A run may be missed if it becomes unknown
/// during the listing, or if a failover or a resharding moves it. The next listing finds it.
#[must_use = "nothing is sent before `next_page`"]
pub struct UnknownRuns<T> {
    client: Client,
    codec: Codec<T>,
    scan: RecordScan,
}

impl<T> UnknownRuns<T> {
    /// Leaves out the runs that began less than `age` ago, and those without an
    /// [age](UnknownRun::age).
    ///
    /// By default, none is left out. **Set it if you [forget](UnknownRun::forget) runs**, because a
    /// young one may still take effect. Choose it as for
    /// [`rerun_unknown_after`](crate::Once::rerun_unknown_after).
    pub fn older_than(mut self, age: Duration) -> Self {
        self.scan.least_age = Some(age);
        self
    }

    /// Returns the next runs, or `None` at the end. It takes no lock.
    ///
    /// # Errors
    /// [`Error::Backend`], also on a quorum and behind a proxy that cannot scan. [`Error::Config`]
    /// if the pattern is empty, and [`Error::Closed`]. The next call then begins at the first page.
    /// A record that cannot be read is not an error here: [its page](UnknownPage::unreadable) has it.
    pub fn next_page(&mut self) -> Result<Option<UnknownPage<UnknownRun<T>>>, Error> {
        gate(|| {
            let (client, codec) = (&self.client, self.codec);
            let page = self.scan.next_runs(|listed| UnknownRun::new(client, codec, listed));
            complete(&client.inner().state.clock, page)
        })
    }
}

impl Client {
    /// Returns a listing of the runs of [`once`](Self::once) and `#[run_once]` whose outcomes are
    /// unknown, and whose keys match `pattern`. `T` is the type of their results.
    ///
    /// The pattern must match the whole key, without the client's prefix. `*`, `?` and `[ab]` are
    /// wildcards. It is neither a prefix nor a template: for `key = "{{shop}}:job:{id}"`, write
    /// `{shop}:job:*`. Several instances may reconcile the same runs at the same time, but each
    /// listing scans the whole server, so let one instance do it.
    ///
    /// This sweep repeats the exports that were interrupted:
    ///
    /// ```
    /// use tairlock_sync::{KeyBuilder, run_once};
    ///
    /// # fn overwrite_file(_: &str) -> anyhow::Result<()> { Ok(()) }
    /// #[run_once(key = "export:{name}", keep = "7d", rerun_unknown = true, attempt = attempt)]
    /// fn export(name: String) -> anyhow::Result<()> {
    ///     attempt.mark_unknown(); // After an error, the next sweep finds the export.
    ///     overwrite_file(&name) // This is safe to repeat.
    /// }
    ///
    /// # fn main() -> anyhow::Result<()> {
    /// # let client = tairlock_sync::Client::in_memory();
    /// let mut exports = client.unknown_runs::<()>("export:*");
    /// while let Some(page) = exports.next_page()? {
    ///     for run in page {
    ///         let name = KeyBuilder::decode_value(str::from_utf8(&run.key()["export:".len()..])?);
    ///         if let Err(error) = export(name.clone()) {
    ///             eprintln!("{name} is left for the next sweep: {error}");
    ///         }
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn unknown_runs<T: DefaultCodec>(&self, pattern: impl AsRef<[u8]>) -> UnknownRuns<T> {
        self.unknown_runs_with(pattern, T::CODEC)
    }

    /// As [`Client::unknown_runs`], with results that are encoded by `codec`.
    pub fn unknown_runs_with<T>(
        &self,
        pattern: impl AsRef<[u8]>,
        codec: Codec<T>,
    ) -> UnknownRuns<T> {
        let scan = record_scan(self, Wanted::UnfinishedRuns, pattern.as_ref());
        UnknownRuns { client: self.clone(), codec, scan }
    }
}

impl<T> fmt::Debug for UnknownRuns<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("UnknownRuns").field(&self.scan).finish()
    }
}

/// Returns a search for the records of `client` whose keys match `pattern`.
#[must_use]
pub fn record_scan(client: &Client, wanted: Wanted, pattern: &[u8]) -> RecordScan {
    RecordScan::new(client.inner(), wanted, pattern)
}

/// Returns the time until the record at `key` expires.
///
/// # Errors
/// [`Error::Backend`], [`Error::Config`], [`Error::Closed`].
pub fn record_remaining(client: &Client, key: &[u8]) -> Result<Option<Duration>, Error> {
    complete(&client.inner().state.clock, remaining(client.inner(), key))
}
