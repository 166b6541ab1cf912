//! The reference pages of the book list what the code has: every option, error and feature.

use std::collections::BTreeSet;

use tairlock_tidy::{
    files::{files, published, root},
    tables::{code_spans, rows},
};

use crate::errors::variants;

fn page(name: &str) -> String {
    std::fs::read_to_string(root().join("docs/reference").join(name)).expect(name)
}

/// The code in the first cells of the tables' rows.
fn listed(page: &str) -> BTreeSet<String> {
    let cells = rows(page).into_iter().filter_map(|cells| cells.first().copied());
    cells.flat_map(code_spans).map(str::to_owned).collect()
}

fn assert_listed(name: &str, needed: impl IntoIterator<Item = String>) {
    let listed = listed(&page(name));
    let missing: Vec<_> = needed.into_iter().filter(|item| !listed.contains(item)).collect();
    assert!(missing.is_empty(), "no table of docs/reference/{name} has a row for {missing:?}");
}

/// The names of the options of the attributes in `folder`: the first text of each row of their tables.
fn attribute_options(folder: &str) -> Vec<String> {
    let tables = files(folder, "options.rs").into_iter();
    let rows = tables.flat_map(|file| {
        let lines = file.text.lines().filter_map(|line| line.strip_prefix("    \""));
        let named = lines.filter_map(|line| line.split_once("\" ").filter(|it| it.1.contains('[')));
        named.map(|(name, _)| name.to_owned()).collect::<Vec<_>>()
    });
    rows.collect()
}

/// The names of the public methods in the blocks that begin with `start`, up to the end of the block.
fn methods(text: &str, start: &str) -> Vec<String> {
    let blocks = text.split(start).skip(1).filter_map(|rest| rest.split("\n}").next());
    let functions = blocks.flat_map(|block| block.lines().filter(|line| line.contains("pub ")));
    let names = functions.filter_map(|line| line.split_once("fn ")?.1.split(['(', '<']).next());
    names.map(str::to_owned).collect()
}

#[test]
fn every_option_has_a_row() {
    let of_attributes = attribute_options("tairlock-macros/src");
    assert!(of_attributes.len() > 25, "{of_attributes:?}");
    let mut all = of_attributes;
    for file in published() {
        for start in ["macro_rules! __", "impl ClientBuilder {"] {
            all.extend(methods(&file.text, start));
        }
    }
    assert!(all.iter().any(|name| name == "quorum_size") && all.iter().any(|name| name == "ttl"));
    // The end of a builder, which is described above its tables.
    all.retain(|name| name != "build");
    assert_listed("options.md", all);
}

/// Replaces each link by its text, because rustdoc cannot link to the book.
fn without_links(page: &str) -> String {
    let mut page = page.to_owned();
    while let Some((before, after)) = page.split_once("](") {
        let (before, text) = before.rsplit_once('[').expect("the start of a link");
        let (_, after) = after.split_once(')').expect("the end of a link");
        page = format!("{before}{text}{after}");
    }
    page
}

/// In rustdoc, an option that is also a method is described at that method, and any other on its attribute's page.
#[test]
fn attributes_describe_their_options_as_the_book_does() {
    let book = without_links(&page("options.md"));
    let in_book = rows(&book);
    for (attribute, handle) in
        [("distributed_lock", "Lock"), ("optimistic_retry", "Versioned"), ("run_once", "Once")]
    {
        let path = format!("tairlock-macros/src/docs/{attribute}.md");
        let page = std::fs::read_to_string(root().join(&path)).expect(attribute);
        let section = page.split("\n# ").find(|it| it.starts_with("Options\n")).expect("a section");
        // The attributes' pages link to types, as in [`Lease`].
        let table = section.replace("[`", "`").replace("`]", "`");
        for row in rows(&table) {
            assert!(in_book.contains(&row), "{path}: options.md has no row {row:?}");
        }
        let link = format!("](struct.{handle}.html#method.");
        let linked = section.split(&link).skip(1).filter_map(|rest| rest.split(')').next());
        let mut described: Vec<_> = linked.map(str::to_owned).chain(listed(&table)).collect();
        described.sort();
        let options = attribute_options(&format!("tairlock-macros/src/{attribute}"));
        let options = Vec::from_iter(BTreeSet::from_iter(options));
        assert_eq!(described, options, "{path}: each option needs either a row or a link");
    }
}

/// The variants of `ConfigError` are left to rustdoc.
#[test]
fn every_error_has_a_row() {
    let enums = [
        ("error/mod.rs", "Error"),
        ("error/kind.rs", "BackendErrorKind"),
        ("lease/state.rs", "LossReason"),
        ("lease/outcome.rs", "ReleaseOutcome"),
    ];
    let all = enums.iter().flat_map(|(file, of)| {
        let variants = variants(&format!("tairlock-core/src/{file}"), of);
        variants.into_iter().map(move |name| name.replace(&format!("{of}::"), ""))
    });
    let all: Vec<_> = all.collect();
    assert!(all.len() > 40, "{all:?}");
    assert_listed("errors.md", all);
}

#[test]
fn every_feature_has_a_row() {
    let page = page("../guide/setup.md");
    let listed = rows(&page).into_iter().filter_map(|cells| cells.get(1).copied());
    let listed: BTreeSet<_> = listed.map(|cell| cell.trim_matches('`')).collect();
    let mut count = 0;
    for manifest in files("", "Cargo.toml") {
        let Some((_, features)) = manifest.text.split_once("\n[features]\n") else { continue };
        let is_ours = ["tairlock/", "tairlock-sync/", "integrations/"];
        if !is_ours.iter().any(|folder| manifest.path.starts_with(folder)) {
            continue;
        }
        let features = features.split("\n[").next().unwrap_or_default().lines();
        for (name, _) in features.filter_map(|line| line.split_once(" = ")) {
            count += 1;
            let known = name == "default" || name.starts_with('#') || listed.contains(name);
            assert!(known, "docs/guide/setup.md has no row for {name} of {}", manifest.path);
        }
    }
    assert!(count > 20, "{count}");
}

#[test]
fn versions_are_those_of_the_manifest() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("Cargo.toml");
    let page = page("../guide/setup.md");
    let (_, versions) = page.split_once("\n## Versions\n").expect("a section");
    for cells in rows(versions) {
        let (name, version) = (cells[0].trim_matches('`'), cells[1]);
        let line = manifest.lines().find(|line| line.starts_with(&format!("{name} = ")));
        let line = line.unwrap_or_else(|| panic!("{name} is not in Cargo.toml"));
        assert!(line.contains(&format!("\"{version}\"")), "{name} {version}, but {line}");
    }
    let rust = manifest.lines().find_map(|line| line.strip_prefix("rust-version = "));
    let rust = rust.expect("a minimum").trim_matches('"');
    assert!(page.contains(&format!("Rust {rust} or later")), "the page names another Rust");
}

#[test]
fn rows_are_read_without_their_heads() {
    let page = "| option | for |\n|---|---|\n| `a`, `b` | `\\|e\\| v` |\n\n| c |\n|---|\n| `d` |\n";
    assert_eq!(listed(page), ["a", "b", "d"].map(str::to_owned).into());
    assert_eq!(rows(page).len(), 2);
    assert_eq!(
        methods("impl A {\n    pub fn b<T>(x: T) {}\n    fn c() {}\n}\n", "impl A {"),
        ["b"]
    );
}

#[test]
fn every_alert_has_its_meaning_and_first_action() {
    let rules = page("alerts.yml");
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    let operations = page("../guide/operations.md");
    let explained = rows(&operations).into_iter().filter_map(|cells| match cells[..] {
        [alert, meaning, action] if !meaning.is_empty() && !action.is_empty() => {
            code_spans(alert).find(|name| name.starts_with("Tairlock"))
        }
        _ => None,
    });
    let alerts = BTreeSet::from_iter(alerts);
    assert!(!alerts.is_empty());
    assert_eq!(alerts, explained.collect());
}
