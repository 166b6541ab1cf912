//! `tairlock forget`: lets work that runs once run again.

use std::{ffi::OsString, process::ExitCode};

use serde::Serialize;
use tairlock::{Client, Codec};

use super::{Found, explain_other_run, look, read, report_in_progress, request::Request, settle};
use crate::{
    arguments::{ForgetArguments, TargetArguments, run_id},
    deployment::connect,
    exit_code,
    keys::{explain_error, explain_missing, look_up},
    output::{OnceSummary, key_field, print, print_json, shown},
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
    let id = arguments.run.as_deref();
    anyhow::ensure!(
        id.is_none() || arguments.keys.len() == 1,
        "--run names one run; pass only its key"
    );
    let client = connect(target).await?;
    let code = forget_each(&client, arguments, target, json).await;
    client.close().await;
    code
}

async fn forget_each(
    client: &Client,
    arguments: &ForgetArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let id = arguments.run.as_deref();
    check_no_key_is_an_id(client, &arguments.keys).await?;
    // All keys are looked at first. Otherwise a run that is in progress now could end during the wait for an earlier key, and
    // pass for one that the operator has examined.
    let mut seen = Vec::new();
    for typed in &arguments.keys {
        let request = Request::find(client, &arguments.request, typed).await?;
        let is_settled = request.is_none() && (arguments.unknown || id.is_some());
        seen.push((request, if is_settled { Some(look(client, typed).await) } else { None }));
    }
    let work = |key: &[u8]| client.once_with(key, Codec::BYTES).wait(arguments.wait);
    let remove = async |key: &[u8]| {
        let found = work(key).forget_if(|_| true).await?;
        Ok(found.map(|bytes| Found { once: OnceSummary::of_locked(key, &bytes), is_changed: true }))
    };
    let mut code = ExitCode::SUCCESS;
    for (typed, seen) in arguments.keys.iter().zip(seen) {
        let (key, found) = match seen {
            (Some(request), _) => {
                let own = request.forget(arguments, json).await?;
                code = if own == ExitCode::SUCCESS { code } else { own };
                continue;
            }
            (None, Some((key, status))) => {
                let found = settle(&work(&key), status, id, None).await;
                (key, found)
            }
            (None, None) => look_up(typed, &remove).await,
        };
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                code = report_in_progress(&key, error, json)
                    .map_err(|error| explain_error("forget", &key, error))?;
                continue;
            }
        };
        explain_other_run(found.as_ref(), id);
        let (name, forgotten) = (shown(&key), found.as_ref().is_some_and(|it| it.is_changed));
        if id.is_some() && !forgotten {
            code = ExitCode::from(exit_code::NOT_THERE);
        }
        match found.map(|it| it.once) {
            once if json => print_json(&Record { key: key_field(&key), forgotten, once })?,
            Some(once) if forgotten => {
                print(&format!("{name}: forgotten, was {}\n", once.sentence()))?
            }
            Some(once) => print(&format!("{name}: kept, is {}\n", once.sentence()))?,
            None => {
                print(&format!("{name}: nothing was stored\n"))?;
                explain_missing("forget", &key, &target.prefix);
            }
        }
    }
    Ok(code)
}

/// Refuses `forget KEY ID`. Without `--run` in front of the id, that would remove whichever record the key has, even a success.
async fn check_no_key_is_an_id(client: &Client, keys: &[OsString]) -> anyhow::Result<()> {
    let ids: Vec<_> =
        keys.iter().filter_map(|key| key.to_str().filter(|it| run_id(it).is_ok())).collect();
    // Keys that all have this form are a program's own.
    for id in ids.iter().filter(|_| ids.len() < keys.len()) {
        let is_key = read(client, id.as_bytes()).await?.is_some();
        anyhow::ensure!(
            is_key,
            "{id} has no record, and looks like the id of a run; write --run in front of it"
        );
    }
    Ok(())
}
