//! [`RecordScan`]: the one search for records, of `once` and of idempotent requests alike.
//!
//! The server only rules out finished records. Each other one is read by the rule of `status`, so a
//! listing and `status` cannot disagree about what is unknown.

mod cursor;

use std::{fmt, sync::Arc, time::Duration};

use self::cursor::Cursor;
use super::call::OnceCall;
use crate::{
    BackendError, BackendErrorKind, Codec, Error, Key, Operation,
    driver::{client::ClientCore, concurrent::join_all, io::BoxFuture},
    key::{
        pattern::{fixed_start, literal},
        slot::is_companion_key,
    },
    once::{OnceOptions, OnceRun, OnceStatus, RECORD_SUFFIX, Rerun, UnknownPage},
    op::{Op, Response},
    options::LockOptions,
    telemetry::{once::log_unreadable_records, periodic::count_listing},
};

/// The number of records that are read at the same time. A listing of all records reads each result
/// whole, and the server answers nobody while it executes a pipeline of those reads.
const CONCURRENT: usize = 16;

/// The records that a scan looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// All records of `once`.
    Runs,
    /// Those that may be unfinished.
    UnfinishedRuns,
    /// The records of idempotent requests that may be unfinished.
    UnfinishedRequests,
}

impl Wanted {
    /// Returns what follows the key of the work in the key of its record.
    const fn suffix(self) -> &'static [u8] {
        if matches!(self, Self::UnfinishedRequests) { b"" } else { RECORD_SUFFIX }
    }

    /// Returns how a record begins. Other programs have keys that look like those of requests.
    const fn head(self) -> &'static str {
        if matches!(self, Self::UnfinishedRequests) { "{\"fingerprint\":" } else { "" }
    }
}

/// A record that a scan has found.
#[derive(Clone, Debug)]
pub struct Listed<T> {
    /// The key of the work or of the request's record, without the client's prefix.
    pub key: Vec<u8>,
    /// What the caller has read there.
    pub record: T,
    /// The time since the run's start; `None` if that is missing or in the future.
    pub age: Option<Duration>,
    /// The time until the record expires.
    pub remaining: Option<Duration>,
}

/// A record as the caller has read it, with its start in milliseconds since 1970; `None` if it is
/// not to be listed.
pub type Read<T> = Result<Option<(T, Option<u64>)>, Error>;

/// The result of one step of a scan.
#[derive(Debug)]
pub struct Step<T> {
    /// The number of keys that have matched the pattern.
    pub matched: usize,
    /// The records to list.
    pub found: Vec<Listed<T>>,
    /// The key of each record that could not be read, as in [`Listed`], and the reason.
    pub unreadable: Vec<(Vec<u8>, Error)>,
}

/// A search for the records whose keys match a pattern.
pub struct RecordScan {
    client: Arc<ClientCore>,
    wanted: Wanted,
    pattern: Vec<u8>,
    /// The age below which a record is left out.
    pub least_age: Option<Duration>,
    /// Whether the other nodes are left out if a plain URL names a node of a cluster.
    pub stays_on_given_server: bool,
    /// `None` before the first step, and after one that has failed or was dropped.
    cursor: Option<Cursor>,
}

impl RecordScan {
    /// Creates the search. `pattern` is without the client's prefix, and without a record's suffix.
    #[must_use]
    pub fn new(client: &Arc<ClientCore>, wanted: Wanted, pattern: &[u8]) -> Self {
        let (client, pattern) = (Arc::clone(client), pattern.to_vec());
        Self {
            client,
            wanted,
            pattern,
            least_age: None,
            stays_on_given_server: false,
            cursor: None,
        }
    }

    /// Returns the next runs of `once` whose outcomes are unknown, each as `wrap` returns it.
    ///
    /// # Errors
    /// As [`step`](Self::step).
    pub async fn next_runs<U>(
        &mut self,
        wrap: impl Fn(Listed<OnceRun>) -> U,
    ) -> Result<Option<UnknownPage<U>>, Error> {
        let client = Arc::clone(&self.client);
        self.next_page(|key| unknown_run(&client, key), wrap).await
    }

    /// Makes steps until one has found something.
    ///
    /// # Errors
    /// As [`step`](Self::step).
    pub async fn next_page<T: Send, U, F: Future<Output = Read<T>> + Send>(
        &mut self,
        read: impl Fn(Vec<u8>) -> F,
        wrap: impl Fn(Listed<T>) -> U,
    ) -> Result<Option<UnknownPage<U>>, Error> {
        while let Some(Step { found, unreadable, .. }) = self.step(&read).await? {
            let unreadable: Vec<_> = unreadable.into_iter().map(|(_, error)| error).collect();
            match unreadable.first() {
                Some(first) => log_unreadable_records(unreadable.len(), first),
                None if found.is_empty() => continue,
                None => {}
            }
            let found = found.into_iter().map(wrap).collect();
            return Ok(Some(UnknownPage { found, unreadable }));
        }
        Ok(None)
    }

    /// Looks at about a thousand keys, and calls `read` for the wanted ones; `None` after the last.
    ///
    /// # Errors
    /// [`Error::Backend`], [`Error::Config`], [`Error::Closed`]. The next step is then the first
    /// one again: the server may have been replaced, and the old position would skip keys there.
    pub async fn step<T: Send, F: Future<Output = Read<T>> + Send>(
        &mut self,
        read: &impl Fn(Vec<u8>) -> F,
    ) -> Result<Option<Step<T>>, Error> {
        if self.has_ended() {
            return Ok(None);
        }
        let step = self.read_next_keys(read).await;
        if step.is_err() || self.has_ended() {
            count_listing(&step);
        }
        step.map(Some)
    }

    fn has_ended(&self) -> bool {
        self.cursor.as_ref().is_some_and(Cursor::has_ended)
    }

    async fn read_next_keys<T: Send, F: Future<Output = Read<T>> + Send>(
        &mut self,
        read: &impl Fn(Vec<u8>) -> F,
    ) -> Result<Step<T>, Error> {
        let (is_first, cursor) = (self.cursor.is_none(), self.cursor.take());
        let mut advanced = self.advance(cursor).await;
        // A connection that broke while it was idle fails once.
        if is_first && advanced.as_ref().is_err_and(Error::is_transient) {
            advanced = self.advance(None).await;
        }
        let (cursor, matched, keys) = advanced?;
        let keys: Vec<_> = keys.iter().filter_map(|key| self.key_of_work(key)).collect();
        let mut step = Step { matched, found: Vec::new(), unreadable: Vec::new() };
        for keys in keys.chunks(CONCURRENT) {
            let mut reads: Vec<BoxFuture<'_, _>> = Vec::new();
            for key in keys {
                reads.push(Box::pin(self.list(key, read(key.clone()))));
            }
            for (listed, key) in join_all(reads).await.into_iter().zip(keys) {
                match listed {
                    Ok(listed) => step.found.extend(listed),
                    Err(error) if self.is_lock_of_request(key, &error) => {}
                    // One odd key must not hide all others.
                    Err(error) if concerns_one_record(&error) => {
                        step.unreadable.push((key.clone(), error));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        self.cursor = Some(cursor);
        Ok(step)
    }

    /// As [`Cursor::advance`], from the beginning if there is no `cursor`.
    async fn advance(&self, cursor: Option<Cursor>) -> Result<(Cursor, usize, Vec<Key>), Error> {
        let (client, state) = (&*self.client, &self.client.state);
        let failed = |error| Error::Backend { key: None, operation: Operation::Read, error };
        // An empty pattern would match nothing, which reads as "nothing is unknown".
        client.check(&LockOptions::new(state.key(&self.pattern)?))?;
        client.io.check_executor().map_err(failed)?;
        if client.backend.is_quorum() {
            let text = "a quorum stores no records";
            let hint = "list them by a client of the server that has them";
            return Err(failed(
                BackendError::new(BackendErrorKind::Unsupported, text).with_hint(hint),
            ));
        }
        let pattern = [&literal(state.prefix())[..], &self.pattern, self.wanted.suffix()].concat();
        if let Some(store) = client.backend.embedded() {
            // This request meets the faults of a test, as a scan would.
            client
                .request(Op::Inspect(state.key(b"tairlock:probe:scan")?), true)
                .await?
                .map_err(failed)?;
            let keys =
                store.with_store(|it| it.matching(&pattern, self.wanted.head(), state.clock.now()));
            return Ok((Cursor::default(), keys.len(), keys));
        }
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None if self.stays_on_given_server => Cursor::of_given_server(client),
            None => {
                let start = [&state.prefix()[..], fixed_start(&self.pattern)].concat();
                Cursor::begin(client, &start).await.map_err(failed)?
            }
        };
        let head = (self.wanted != Wanted::Runs).then(|| self.wanted.head());
        let (matched, keys) = cursor.advance(client, &pattern, head).await.map_err(failed)?;
        Ok((cursor, matched, keys))
    }

    fn key_of_work(&self, record: &Key) -> Option<Vec<u8>> {
        let key = record.as_bytes().strip_prefix(&self.client.state.prefix()[..])?;
        let key = key.strip_suffix(self.wanted.suffix())?;
        (!key.is_empty() && !is_companion_key(record.as_bytes())).then(|| key.to_vec())
    }

    async fn list<T>(
        &self,
        key: &[u8],
        read: impl Future<Output = Read<T>>,
    ) -> Result<Option<Listed<T>>, Error> {
        let Some((record, began)) = read.await? else { return Ok(None) };
        let now = self.client.state.clock.unix_micros() / 1_000;
        // A sweep lets the work run again, so it must obey the rule of a rerun.
        if !Rerun::new(true, self.least_age).allows(began, now) {
            return Ok(None);
        }
        let remaining = remaining(&self.client, &[key, self.wanted.suffix()].concat()).await?;
        Ok(Some(Listed { key: key.to_vec(), record, age: Rerun::age(began, now), remaining }))
    }

    /// Returns whether `error` has come from a lock, which a failed glance has let through.
    fn is_lock_of_request(&self, key: &[u8], error: &Error) -> bool {
        self.wanted == Wanted::UnfinishedRequests
            && key.ends_with(b":lock")
            && error.backend_error().is_some_and(|it| it.kind() == BackendErrorKind::WrongType)
    }
}

impl fmt::Debug for RecordScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordScan")
            .field("pattern", &String::from_utf8_lossy(&self.pattern))
            .field("least_age", &self.least_age)
            .finish_non_exhaustive()
    }
}

/// Returns the time until the record at `key` expires; `None` if it has no expiry, is gone, or if
/// the user may not ask.
///
/// # Errors
/// [`Error::Backend`], [`Error::Config`], [`Error::Closed`].
pub async fn remaining(client: &ClientCore, key: &[u8]) -> Result<Option<Duration>, Error> {
    let key = client.state.key(key)?;
    match client.request(Op::InspectTtl(key.clone()), true).await? {
        Ok(Response::Ttl(remaining)) => Ok(remaining),
        Err(error) if !error.is_denied() => {
            Err(Error::Backend { key: Some(key), operation: Operation::Read, error })
        }
        _ => Ok(None),
    }
}

async fn unknown_run(client: &Arc<ClientCore>, key: Vec<u8>) -> Read<OnceRun> {
    let (lock, options) = (&LockOptions::new(client.state.key(&key)?), &OnceOptions::default());
    let status = OnceCall { client, lock, options }.status(Codec::BYTES).await?;
    let OnceStatus::Unknown { run } = status else { return Ok(None) };
    let began = run.began;
    Ok(Some((run, began)))
}

fn concerns_one_record(error: &Error) -> bool {
    use BackendErrorKind::{Permission, WrongType};

    matches!(error, Error::Decode { .. } | Error::Config(_))
        || error.backend_error().is_some_and(|it| matches!(it.kind(), Permission | WrongType))
}
