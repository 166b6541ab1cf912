//! The records of the idempotency layer, which the sub-commands treat like those of work that runs once.

use std::{ffi::OsStr, process::ExitCode, time::Duration};

use anyhow::{Context as _, bail};
use serde_json::json;
use tairlock::{Client, Error, Expiry, Key, LockKind};
use tairlock_tower::idempotency::{Idempotency, RequestStatus, StoredResponse};

use super::{Found, explain_other_run, report_in_progress};
use crate::{
    arguments::{ForgetArguments, RequestArguments, ResolveArguments},
    exit_code,
    keys::look_up,
    output::{OnceSummary, is_wrong_type, key_field, print, print_json, shown},
};

/// What the key of every request's record has behind its service's prefix.
pub(super) const MARK: &str = "idempotency:";

/// An idempotent request, as it was found.
pub(crate) struct Request {
    /// The key of its record.
    pub(crate) key: String,
    status: RequestStatus,
    idempotency: Idempotency,
}

impl Request {
    /// Returns the request that `typed` names. Without `--request` or `--scope`, there is one only if `typed` is the key of a record.
    pub(crate) async fn find(
        client: &Client,
        arguments: &RequestArguments,
        typed: &OsStr,
    ) -> anyhow::Result<Option<Self>> {
        if !arguments.names_request() {
            return Ok(look_up(typed, async |key| Self::at(client, key).await).await.1?);
        }
        let idempotency = Idempotency::new(client.clone());
        let typed = typed.to_str().context("an Idempotency-Key has only ASCII characters")?;
        let key = idempotency.find_record(arguments.scope.as_deref(), typed).await?;
        let status = idempotency.status_at(&key).await?;
        Ok(Some(Self { key, status, idempotency }))
    }

    /// Returns the request whose record has this key. A program may keep a lock or a value of its own there.
    pub(crate) async fn at(client: &Client, key: &[u8]) -> Result<Option<Self>, Error> {
        let Some(key) = str::from_utf8(key).ok().filter(|key| key.contains(MARK)) else {
            return Ok(None);
        };
        let idempotency = Idempotency::new(client.clone());
        match idempotency.status_at(key).await {
            Ok(RequestStatus::Missing) | Err(Error::Decode { .. } | Error::Config(_)) => Ok(None),
            Err(error) if is_wrong_type(&error) => Ok(None),
            status => Ok(Some(Self { key: key.to_owned(), status: status?, idempotency })),
        }
    }

    pub(crate) fn summary(&self) -> Option<OnceSummary> {
        OnceSummary::of_request(&self.status)
    }

    /// Removes an unknown outcome. A response always stays, because the retries of a client cannot be stopped.
    pub(super) async fn forget(
        &self,
        arguments: &ForgetArguments,
        json: bool,
    ) -> anyhow::Result<ExitCode> {
        let settled = self.settle(arguments.run.as_deref(), None, Expiry::Kept, arguments.wait);
        let otherwise = if arguments.run.is_some() { exit_code::NOT_THERE } else { 0 };
        self.report(settled.await, "forgotten", otherwise, json)
    }

    /// Replaces an unknown outcome by a response with `body`.
    pub(super) async fn resolve(
        &self,
        arguments: &ResolveArguments,
        body: Vec<u8>,
        json: bool,
    ) -> anyhow::Result<ExitCode> {
        let Some(status) = arguments.status else {
            bail!(
                "\"{}\" is an idempotent request; pass the status of its response, as in --status 201",
                shown(&self.key)
            );
        };
        let mut response = StoredResponse::new(status, body.into());
        for (name, value) in &arguments.headers {
            response.push(name, value.as_bytes());
        }
        if !arguments.raw && arguments.headers.iter().all(|(name, _)| name != "content-type") {
            response.push("content-type", b"application/json");
        }
        let expiry = arguments.keep.map_or(Expiry::Kept, |keep| keep.min(Expiry::LONGEST).into());
        let settled = self.settle(arguments.run.as_deref(), Some(response), expiry, arguments.wait);
        self.report(settled.await, "resolved", exit_code::NOT_THERE, json)
    }

    /// Settles the run that was found unknown, provided that it is the `named` one.
    async fn settle(
        &self,
        named: Option<&str>,
        response: Option<StoredResponse>,
        expiry: Expiry,
        wait: Duration,
    ) -> Result<Option<Found>, Error> {
        let mut found = self.summary().map(|once| Found { once, is_changed: false });
        match &self.status {
            RequestStatus::Running => {
                return Err(Error::Busy { key: Key::new(&self.key)?, kind: LockKind::Exclusive });
            }
            RequestStatus::Unknown { run, .. } if named.is_none_or(|id| id == run.id()) => {
                let idempotency = self.idempotency.clone().wait(wait);
                let is_changed = idempotency.settle(run, response, expiry).await?;
                let once = match is_changed {
                    true => self.summary(),
                    false => OnceSummary::of_request(&idempotency.status_at(&self.key).await?),
                };
                found = once.map(|once| Found { once, is_changed });
            }
            _ => {}
        }
        explain_other_run(found.as_ref(), named);
        Ok(found)
    }

    /// Prints what has become of the record. The exit code is `otherwise` if it was left as it is.
    fn report(
        &self,
        found: Result<Option<Found>, Error>,
        verb: &str,
        otherwise: u8,
        json: bool,
    ) -> anyhow::Result<ExitCode> {
        let (key, name) = (self.key.as_bytes(), shown(&self.key));
        let found = match found {
            Ok(found) => found,
            Err(Error::Encode { reason, .. }) => bail!("the response cannot be stored: {reason}"),
            Err(error) => return Ok(report_in_progress(key, error, json)?),
        };
        let is_changed = found.as_ref().is_some_and(|it| it.is_changed);
        match found.map(|it| it.once) {
            once if json => {
                print_json(&json!({ "key": key_field(key), verb: is_changed, "once": once }))?
            }
            Some(once) if is_changed => {
                print(&format!("{name}: {verb}, was {}\n", once.sentence()))?
            }
            Some(once) => print(&format!("{name}: not {verb}, is {}\n", once.sentence()))?,
            None => print(&format!("{name}: not {verb}, has no record\n"))?,
        }
        Ok(if is_changed { ExitCode::SUCCESS } else { ExitCode::from(otherwise) })
    }
}
