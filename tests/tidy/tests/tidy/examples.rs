//! The index of the examples has the command of each example, and no other command.

use std::{collections::BTreeSet, path::Path};

use serde_json::Value;
use tairlock_tidy::tables::code_spans;

use crate::dependencies::cargo;

const INDEX: &str = include_str!("../../../../examples/README.md");

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// The shortest command that runs `target` from the workspace's root, if it is an example.
fn command(workspace: &Value, package: &Value, target: &Value) -> Option<String> {
    let mut words = vec!["cargo", "run"];
    if !list(&workspace["workspace_default_members"]).contains(&package["id"]) {
        words.extend(["-p", text(&package["name"])]);
    }
    let examples = Path::new(text(&workspace["workspace_root"])).join("examples");
    match text(&target["kind"][0]) {
        "example" => words.extend(["--example", text(&target["name"])]),
        "bin" if Path::new(text(&package["manifest_path"])).starts_with(examples) => {}
        _ => return None,
    }
    for feature in target["required-features"].as_array().into_iter().flatten() {
        if !list(&package["features"]["default"]).contains(feature) {
            words.extend(["--features", text(feature)]);
        }
    }
    Some(words.join(" "))
}

#[test]
fn index_has_the_command_of_every_example() {
    let metadata = cargo("metadata --format-version 1 --no-deps").expect("it downloads nothing");
    let workspace: Value = serde_json::from_str(&metadata).expect("metadata is JSON");
    let mut expected = BTreeSet::new();
    for package in list(&workspace["packages"]) {
        let targets = list(&package["targets"]).iter();
        expected.extend(targets.filter_map(|target| command(&workspace, package, target)));
    }
    let listed = code_spans(INDEX).filter(|code| code.starts_with("cargo run "));
    let listed = listed.map(str::to_owned).collect();
    let wrong: Vec<_> = expected.symmetric_difference(&listed).collect();
    assert!(wrong.is_empty(), "add these to examples/README.md, or remove them: {wrong:?}");
}
