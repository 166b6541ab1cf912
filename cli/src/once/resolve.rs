//! `tairlock resolve`: stores the result of a run whose outcome is unknown.

use std::{fs, process::ExitCode, time::Duration};

use anyhow::{Context as _, bail};
use serde::{Serialize, de::IgnoredAny};
use tairlock::{Codec, Expiry, Once};

use super::{explain_other_run, look, report_in_progress, request::Request, settle};
use crate::{
    arguments::{ResolveArguments, TargetArguments},
    deployment::connect,
    exit_code,
    keys::explain_missing,
    output::{OnceSummary, duration, key_field, print, print_json, report, shown},
};

/// What became of a key, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    resolved: bool,
    /// The record that was found.
    once: Option<OnceSummary>,
}

/// A `--keep` below this time gets a warning.
const SHORT_KEEP: Duration = Duration::from_secs(24 * 60 * 60);

/// Replaces an unknown outcome by a result. Any other record is left as it is.
pub(crate) async fn resolve(
    arguments: &ResolveArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let result = result(arguments)?;
    if let Some(keep) = arguments.keep.filter(|keep| *keep < SHORT_KEEP) {
        report(&format!(
            "--keep stores the result for {}, after which the work runs again",
            duration(keep)
        ));
    }
    let client = connect(target).await?;
    if let Some(request) = Request::find(&client, &arguments.request, &arguments.key).await? {
        let code = request.resolve(arguments, result, json).await;
        client.close().await;
        return code;
    }
    anyhow::ensure!(
        arguments.status.is_none(),
        "\"{}\" is not the record of an idempotent request; pass --scope or --request for an Idempotency-Key, or leave out --status",
        shown(arguments.key.as_encoded_bytes())
    );
    let (id, keep) =
        (arguments.run.as_deref(), arguments.keep.map(|keep| keep.min(Expiry::LONGEST)));
    let (key, seen) = look(&client, &arguments.key).await;
    let work = client.once_with(&key, Codec::BYTES).wait(arguments.wait);
    let found = settle(&keep.into_iter().fold(work, Once::keep), seen, id, Some(&result)).await;
    client.close().await;
    let found = match found {
        Ok(found) => found,
        Err(error) => return Ok(report_in_progress(&key, error, json)?),
    };
    explain_other_run(found.as_ref(), id);
    let (resolved, once) =
        (found.as_ref().is_some_and(|it| it.is_changed), found.map(|it| it.once));
    let name = shown(&key);
    match once {
        once if json => print_json(&Record { key: key_field(&key), resolved, once })?,
        once if resolved => {
            let origin = once.map(|once| once.origin()).unwrap_or_default();
            print(&format!("{name}: resolved, was unknown{origin}\n"))?;
        }
        Some(once) => print(&format!("{name}: not resolved, is {}\n", once.sentence()))?,
        None => {
            print(&format!("{name}: not resolved, has no record\n"))?;
            explain_missing("resolve", &key, &target.prefix);
        }
    }
    Ok(if resolved { ExitCode::SUCCESS } else { ExitCode::from(exit_code::NOT_THERE) })
}

/// Returns the bytes to store. They are checked, because every later call fails on a result that it cannot decode.
fn result(arguments: &ResolveArguments) -> anyhow::Result<Vec<u8>> {
    let bytes = match &arguments.file {
        Some(path) => fs::read(path).with_context(|| format!("cannot read {}", path.display()))?,
        None => arguments.result.clone().unwrap_or_default().into_encoded_bytes(),
    };
    let is_empty_response = arguments.status.is_some() && bytes.is_empty();
    if arguments.raw || is_empty_response { Ok(bytes) } else { Ok(json_text(&bytes)?.into()) }
}

/// Returns the JSON in `bytes`, without the byte order mark and the line ending that an editor may have added.
fn json_text(bytes: &[u8]) -> anyhow::Result<&str> {
    // PowerShell's `>` writes UTF-16. With `--raw`, that would be stored as a result that no caller can decode.
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..0x80, 0, _, 0, ..] | [0, 1..0x80, 0, ..] =
        bytes
    {
        bail!("the result is UTF-16 or UTF-32; save it as UTF-8");
    }
    let raw = "--raw is only for a program whose codec is not JSON, or for an HTTP response in another format";
    let Ok(text) = str::from_utf8(bytes) else {
        bail!("the result is not UTF-8; save it as UTF-8 ({raw})");
    };
    let text = text.trim_start_matches('\u{feff}').trim_ascii();
    if let Err(error) = serde_json::from_str::<IgnoredAny>(text) {
        bail!(
            "the result is not JSON: {error}; a string needs double quotes, so type '\"text\"' in a shell, and the result of `run --once` is null ({raw})"
        );
    }
    Ok(text)
}
