//! `tairlock get`: a versioned or a fenced value.

use std::{
    io::{self, IsTerminal as _},
    process::ExitCode,
    time::Duration,
};

use anyhow::bail;
use serde::Serialize;
use tairlock::{Client, Codec, Error};

use crate::{
    arguments::{GetArguments, TargetArguments},
    deployment::connect_unconfirmed,
    exit_code,
    keys::{explain_missing, look_up},
    output::{
        Content, duration, is_wrong_type, key_field, millis, print, print_json, print_raw, report,
        shown,
    },
};

/// A value, as JSON. It has either a version or a fence.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    value: Option<Content>,
    version: Option<u64>,
    fence: Option<u64>,
    remaining_ms: Option<u64>,
}

impl Record {
    fn new(key: &[u8], value: Option<Vec<u8>>) -> Self {
        Self {
            key: key_field(key),
            value: value.map(Content),
            version: None,
            fence: None,
            remaining_ms: None,
        }
    }
}

/// Prints the value at a key.
pub(crate) async fn get(
    arguments: &GetArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let client = connect_unconfirmed(target).await?;
    let (key, found) = look_up(&arguments.key, async |key| read(&client, key).await).await;
    let name = shown(&key);
    if found.as_ref().is_err_and(is_wrong_type) {
        bail!(
            "\"{name}\" holds neither a versioned nor a fenced value; `tairlock inspect` shows locks"
        );
    }
    let record = found?.unwrap_or_else(|| Record::new(&key, None));
    match &record.value {
        _ if json => print_json(&record)?,
        Some(value) if arguments.raw && !io::stdout().is_terminal() => print_raw(&value.0)?,
        Some(value) => {
            print(&(value.text() + "\n"))?;
            // Scripts read the standard output, so it has only the value.
            if let Some(left) = record.remaining_ms.map(Duration::from_millis) {
                report(&format!("\"{name}\" expires in {}", duration(left)));
            }
        }
        None => {
            report(&format!(
                "\"{name}\" has no value; `tairlock inspect` shows the result of work that runs once"
            ));
            explain_missing("get", &key, &target.prefix);
        }
    }
    Ok(record.value.map_or(ExitCode::from(exit_code::NOT_THERE), |_| ExitCode::SUCCESS))
}

async fn read(client: &Client, key: &[u8]) -> Result<Option<Record>, Error> {
    Ok(match client.versioned_with(key, Codec::BYTES).read().await {
        Err(error) if is_wrong_type(&error) => {
            let found = client.fenced_with(key, Codec::BYTES).get().await?;
            found.map(|it| Record { fence: Some(it.fence), ..Record::new(key, Some(it.value)) })
        }
        found => found?.map(|it| Record {
            version: Some(it.version),
            remaining_ms: it.remaining.map(millis),
            ..Record::new(key, Some(it.value))
        }),
    })
}
