//! `tairlock forget`: lets work that runs once run again.

use std::process::ExitCode;

use serde::Serialize;

use crate::{
    arguments::{ForgetArguments, TargetArguments},
    deployment::connect,
    exit_code,
    inspect::printed_key,
    output::{key_field, print, print_json, report, report_error, shown},
};

/// What became of a key, as JSON.
#[derive(Debug, Serialize)]
struct Record {
    key: String,
    /// Whether it had a result, or an unknown outcome.
    forgotten: bool,
}

/// Removes the result or the unknown outcome of each key. A key whose run is in progress keeps its record.
pub(crate) async fn forget(
    arguments: &ForgetArguments,
    target: &TargetArguments,
    json: bool,
) -> anyhow::Result<ExitCode> {
    let client = connect(target).await?;
    let forget = async |key: Vec<u8>| {
        let forgotten = client.once::<()>(&key).wait(arguments.wait).forget().await;
        (key, forgotten)
    };
    let mut code = ExitCode::SUCCESS;
    for typed in &arguments.keys {
        let mut outcome = forget(typed.as_encoded_bytes().to_vec()).await;
        if let (Ok(false), Some(key)) = (&outcome.1, printed_key(typed)) {
            outcome = forget(key).await;
        }
        let (key, name) = (key_field(&outcome.0), shown(&outcome.0));
        match outcome.1 {
            Ok(forgotten) if json => print_json(&Record { key, forgotten })?,
            Ok(true) => print(&format!("{name}: forgotten\n"))?,
            Ok(false) => {
                print(&format!("{name}: nothing was stored\n"))?;
                if name.contains('*') {
                    report("`forget` takes keys, and no patterns");
                }
            }
            Err(error) if error.is_busy() => {
                let remedy = "pass a longer --wait, or try again later";
                report_error(&format!("a run of \"{name}\" is in progress; {remedy}"), json);
                code = ExitCode::from(exit_code::BUSY);
            }
            Err(error) => return Err(error.into()),
        }
    }
    client.close().await;
    Ok(code)
}
