//! `tairlock ls --once` and `ls --unknown`: the records that the library's scan finds.

use std::collections::BTreeMap;

use anyhow::bail;
use serde::Serialize;
use tairlock::{
    __private::{Read, Wanted, record_scan},
    BackendErrorKind, Client, Codec, Error,
};
use tairlock_tower::Idempotency;

use super::{readable_summary, request::MARK};
use crate::{
    arguments::{LsArguments, TargetArguments},
    deployment::{Deployment, connect_unconfirmed},
    keys::explain_prefix,
    output::{
        OnceState, OnceSummary, Progress, key_field, names, print, print_json, report, shown,
        with_flags,
    },
};

/// The number of records that `ls` reads without being asked to. A service may keep millions.
const MAX_UNASKED: usize = 1000;

/// A record, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    once: OnceSummary,
}

/// What one scan has found.
#[derive(Default)]
struct Listing {
    records: BTreeMap<Vec<u8>, OnceSummary>,
    /// The number of keys that have matched the pattern.
    matched: usize,
    /// The reason of the first record that is listed as unreadable.
    unreadable: Option<Error>,
    /// The error of the first record that the user may not read. Those are not listed.
    denied: Option<Error>,
}

/// The servers to scan.
struct Scanner<'a> {
    client: &'a Client,
    /// Whether a plain URL leads to the only server, or to the only node that can be reached.
    has_one_server: bool,
    /// Why the other nodes of a cluster are left out, if they are.
    gap: Option<String>,
}

impl<'a> Scanner<'a> {
    async fn new(client: &'a Client, target: &TargetArguments) -> anyhow::Result<Self> {
        let deployment = Deployment::new(target)?;
        if !matches!(deployment, Deployment::Server(_)) {
            return Ok(Self { client, has_one_server: false, gap: None });
        }
        let (nodes, gap) = deployment.reach_nodes(target).await?;
        Ok(Self { client, has_one_server: nodes.len() == 1, gap })
    }

    /// Scans to the end, or until more keys than `limit` have matched.
    async fn scan(&self, wanted: Wanted, pattern: &[u8], limit: usize) -> Result<Listing, Error> {
        let mut scan = record_scan(self.client, wanted, pattern);
        scan.stays_on_given_server = self.has_one_server;
        let (mut listing, progress) = (Listing::default(), Progress::new());
        let read = |key| self.read(wanted, key);
        while listing.matched <= limit
            && let Some(step) = scan.step(&read).await?
        {
            listing.matched += step.matched;
            for listed in step.found {
                listing.records.insert(listed.key, listed.record.with_remaining(listed.remaining));
            }
            for (key, error) in step.unreadable {
                if error.backend_error().is_some_and(|it| it.kind() == BackendErrorKind::Permission)
                {
                    listing.denied.get_or_insert(error);
                } else {
                    listing.records.insert(key, OnceSummary::unreadable());
                    listing.unreadable.get_or_insert(error);
                }
            }
            progress.show(format!("{} records so far", listing.matched));
        }
        Ok(listing)
    }

    /// As [`scan`](Self::scan), but a denied record is an error: an empty list would be wrong.
    async fn runs(&self, wanted: Wanted, pattern: &[u8], limit: usize) -> Result<Listing, Error> {
        let mut listing = self.scan(wanted, pattern, limit).await?;
        listing.denied.take().map_or(Ok(listing), Err)
    }

    async fn requests(&self, typed: &[u8]) -> Result<Listing, Error> {
        // The default pattern would have the server send every key that it has.
        let all = format!("*{MARK}*");
        let pattern = if typed == b"*" { all.as_bytes() } else { typed };
        self.scan(Wanted::UnfinishedRequests, pattern, usize::MAX).await
    }

    async fn read(&self, wanted: Wanted, key: Vec<u8>) -> Read<OnceSummary> {
        let once = match (wanted, str::from_utf8(&key)) {
            (Wanted::UnfinishedRequests, Ok(key)) if key.contains(MARK) => {
                let idempotency = Idempotency::new(self.client.clone());
                OnceSummary::of_request(&idempotency.status_at(key).await?)
            }
            (Wanted::UnfinishedRequests, _) => None,
            _ => readable_summary(self.client.once_with(&key, Codec::BYTES).status().await)?,
        };
        let once = once.filter(|it| wanted == Wanted::Runs || it.state == OnceState::Unknown);
        Ok(once.map(|once| (once.without_result(), None)))
    }
}

/// Reports unknown outcomes, which block their keys although the locks are free. Scripts read the table, so it has only locks.
pub(crate) async fn mention_unknown(
    arguments: &LsArguments,
    target: &TargetArguments,
    client: &Client,
) -> anyhow::Result<()> {
    let (scanner, pattern) =
        (Scanner::new(client, target).await?, arguments.pattern.as_encoded_bytes());
    let Listing { records, matched, .. } =
        scanner.runs(Wanted::UnfinishedRuns, pattern, MAX_UNASKED).await?;
    if matched > MAX_UNASKED {
        report(&format!(
            "over {MAX_UNASKED} records of work that runs once were not read; `tairlock ls --unknown` reads them"
        ));
    } else if !records.is_empty() {
        let names = names(records.keys().map(shown), records.len());
        report(&format!(
            "the outcome of {names} is unknown; `tairlock ls --unknown` has the details"
        ));
    }
    Ok(())
}

/// Prints the records whose keys match the pattern, sorted by key.
///
/// It then fails if some may be missing, because an alert takes an empty list for good news.
pub(crate) async fn list_records(
    arguments: &LsArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<()> {
    if matches!(Deployment::new(target)?, Deployment::Quorum(_)) {
        bail!("a quorum stores no records of work that runs once; leave out --once and --unknown");
    }
    let (client, pattern) =
        (connect_unconfirmed(target).await?, arguments.pattern.as_encoded_bytes());
    let scanner = Scanner::new(&client, target).await?;
    let wanted = if arguments.unknown { Wanted::UnfinishedRuns } else { Wanted::Runs };
    let runs = scanner.runs(wanted, pattern, usize::MAX).await?;
    let requests =
        if arguments.unknown { scanner.requests(pattern).await? } else { Listing::default() };
    let mut records: Vec<_> = runs.records.into_iter().chain(requests.records).collect();
    records.sort_by(|(left, _), (right, _)| left.cmp(right));
    if json {
        records
            .into_iter()
            .try_for_each(|(key, once)| print_json(&Record { key: key_field(&key), once }))?;
    } else {
        print(&OnceSummary::table(&records).to_string())?;
    }
    if let Some(gap) = scanner.gap {
        bail!("the list is incomplete: {gap}; repeat it when every primary can be reached");
    }
    if let Some(error) = requests.denied {
        bail!(
            "not all idempotent requests are listed: {error}; or give a pattern that leaves out \
             those of other services"
        );
    }
    if json {
        return Ok(());
    }
    if let Some(error) = runs.unreadable.or(requests.unreadable) {
        report(&format!("a record is unreadable: {}", with_flags(&error)));
    }
    if runs.matched + requests.matched == 0 {
        // An empty table reads as "nothing is unknown".
        if !pattern.contains(&b'*') {
            report(&format!(
                "a pattern must match the whole key; did you mean '{}*'?",
                shown(pattern)
            ));
        }
        explain_prefix(pattern, &target.prefix);
    }
    Ok(())
}
