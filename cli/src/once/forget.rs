//! `tairlock forget`: lets work that runs once run again.

use std::process::ExitCode;

use serde::Serialize;
use tairlock::Codec;

use super::report_in_progress;
use crate::{
    arguments::{ForgetArguments, TargetArguments},
    deployment::connect,
    keys::{explain_missing, look_up},
    output::{OnceState, OnceSummary, key_field, print, print_json, shown},
};

/// What became of a key, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    /// Whether a result or an unknown outcome was removed.
    forgotten: bool,
    /// The record that was found.
    once: Option<OnceSummary>,
}

/// Removes the result or the unknown outcome of each key. A key whose run is in progress keeps its record.
pub(crate) async fn forget(
    arguments: &ForgetArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let client = connect(target).await?;
    let removes = |once: &OnceSummary| !arguments.unknown || once.state == OnceState::Unknown;
    let forget = async |key: &[u8]| {
        let once = client.once_with(key, Codec::BYTES).wait(arguments.wait);
        let found = once.forget_if(|bytes| removes(&OnceSummary::of_locked(key, bytes))).await?;
        Ok(found.map(|bytes| OnceSummary::of_locked(key, &bytes)))
    };
    let mut code = ExitCode::SUCCESS;
    for typed in &arguments.keys {
        let (key, found) = look_up(typed, &forget).await;
        let name = shown(&key);
        match found {
            Ok(once) if json => {
                let forgotten = once.as_ref().is_some_and(removes);
                print_json(&Record { key: key_field(&key), forgotten, once })?;
            }
            Ok(Some(once)) if removes(&once) => {
                print(&format!("{name}: forgotten, was {}\n", once.sentence()))?
            }
            Ok(Some(once)) => print(&format!("{name}: kept, is {}\n", once.sentence()))?,
            Ok(None) => {
                print(&format!("{name}: nothing was stored\n"))?;
                explain_missing("forget", &key, &target.prefix);
            }
            Err(error) if error.is_busy() => code = report_in_progress(&key, json),
            Err(error) => {
                client.close().await;
                return Err(error.into());
            }
        }
    }
    client.close().await;
    Ok(code)
}
