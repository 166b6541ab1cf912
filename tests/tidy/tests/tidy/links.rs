//! Links between the Markdown pages lead to files and headings that exist, and the book has every page.

use std::collections::HashMap;

use tairlock_tidy::files::{File, at_lines, files, root};

/// An address that the project is not known to own. Whoever registers it would supply what readers fetch from there.
const UNOWNED: &str = "github.com/tairlock";

/// The beginning of an HTTP problem's `type`, which has that address as an identifier that nobody fetches.
const PROBLEM_TYPE: &str =
    r#""type":"https://github.com/tairlock/tairlock/blob/main/docs/guide/handlers.md#"#;

/// The pages that few users need. The built book has none of them.
const BESIDE_THE_BOOK: [&str; 2] = ["docs/design/", "docs/benchmarks/"];

/// The folder whose blocks of Rust form one project, which `tests/packages` builds and runs.
const TUTORIAL: &str = "tutorial/";

fn is_in_book(path: &str) -> bool {
    path.starts_with("docs/") && !BESIDE_THE_BOOK.iter().any(|folder| path.starts_with(folder))
}

/// The text outside of code: blocks are empty lines, and code in a line is left out.
fn prose(text: &str) -> Vec<String> {
    let mut in_block = false;
    let lines = text.lines().map(|line| {
        if line.trim_start().starts_with("```") {
            in_block = !in_block;
            return String::new();
        }
        if in_block { String::new() } else { line.split('`').step_by(2).collect() }
    });
    lines.collect()
}

/// The targets of the links in a page, with their lines.
fn links(text: &str) -> Vec<(usize, String)> {
    let targets = |line: &String| {
        let targets = line.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
        targets.map(str::to_owned).collect::<Vec<_>>()
    };
    let lines = prose(text).iter().map(targets).zip(1..).collect::<Vec<_>>();
    lines
        .into_iter()
        .flat_map(|(links, at)| links.into_iter().map(move |link| (at, link)))
        .collect()
}

/// The anchors of a page's headings, as GitHub and mdBook make them.
fn anchors(text: &str) -> Vec<String> {
    let mut in_block = false;
    let mut seen: HashMap<String, usize> = HashMap::new();
    let mut anchors = Vec::new();
    for line in text.lines() {
        in_block ^= line.trim_start().starts_with("```");
        let Some(heading) = line.strip_prefix('#').filter(|_| !in_block) else { continue };
        let heading = heading.trim_start_matches('#').trim().to_lowercase();
        let anchor: String = heading
            .chars()
            .filter(|next| next.is_alphanumeric() || [' ', '-', '_'].contains(next))
            .map(|next| if next == ' ' { '-' } else { next })
            .collect();
        let count = seen.entry(anchor.clone()).or_default();
        anchors.push(if *count == 0 { anchor } else { format!("{anchor}-{count}") });
        *count += 1;
    }
    anchors
}

/// The path from the workspace's root that `link` in the page at `page` leads to, without `.` and `..`.
fn resolve(page: &str, link: &str) -> String {
    let mut path: Vec<&str> = page.split('/').collect();
    path.pop();
    for part in link.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(path.pop()),
            part => path.push(part),
        }
    }
    path.join("/")
}

/// Why the link leads nowhere, if it does.
fn broken(page: &File, link: &str, pages: &[File]) -> Option<String> {
    let (link, anchor) = link.split_once('#').map_or((link, None), |it| (it.0, Some(it.1)));
    let path = if link.contains("://") || link.starts_with("mailto:") {
        return None;
    } else if link.is_empty() {
        page.path.clone()
    } else {
        let path = resolve(&page.path, link);
        if is_in_book(&page.path) && !is_in_book(&path) {
            return Some(format!("is outside of the book; name it as `{path}`, without a link"));
        }
        path
    };
    if !root().join(&path).exists() {
        return Some("does not exist".into());
    }
    let target = pages.iter().find(|page| page.path == path);
    let has = |anchor| target.is_none_or(|page| anchors(&page.text).iter().any(|it| it == anchor));
    anchor.filter(|anchor| !has(*anchor)).map(|anchor| format!("has no heading {anchor}"))
}

#[test]
fn every_link_between_pages_leads_somewhere() {
    let pages = files("", ".md");
    let mut found = Vec::new();
    let mut count = 0;
    // The attributes' documentation links to headings of rustdoc.
    for page in pages.iter().filter(|page| !page.path.starts_with("tairlock-macros/src/docs")) {
        for (line, link) in links(&page.text) {
            count += 1;
            let why = broken(page, &link, &pages);
            found.extend(why.map(|why| format!("{}:{line}: {link} {why}", page.path)));
        }
    }
    assert!(count > 100, "{count}");
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

/// The lines that name the address, other than as the `type` of a problem.
fn unowned_addresses(text: &str) -> Vec<String> {
    at_lines(text, |line| {
        let is_named = line.replace(PROBLEM_TYPE, "").to_lowercase().contains(UNOWNED);
        is_named.then(|| format!("names {UNOWNED}; name a path in the checkout"))
    })
}

#[test]
fn no_page_names_the_unowned_address() {
    let mut found = Vec::new();
    for page in files("", ".md").into_iter().chain(files("docs", "book.toml")) {
        let lines = unowned_addresses(&page.text);
        found.extend(lines.iter().map(|line| format!("{}:{line}", page.path)));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn unowned_address_is_found_in_links_and_commands() {
    let link = format!("[a](https://{UNOWNED}/tairlock)");
    let command = format!("```sh\ngit clone https://{UNOWNED}/tairlock\n```");
    assert_eq!(unowned_addresses(&link).len(), 1);
    assert_eq!(unowned_addresses(&command).len(), 1);
    assert!(unowned_addresses(&format!("{{{PROBLEM_TYPE}busy\"}}")).is_empty());
}

/// The design notes give reasons, and a reader of the built book does not have them.
#[test]
fn book_sends_nobody_to_the_design_notes() {
    let mut found = Vec::new();
    for page in files("docs", ".md").iter().filter(|page| is_in_book(&page.path)) {
        let lines = at_lines(&page.text, |line| {
            // That note shows generated code, which is no behaviour.
            let is_named = line.replace("design/expansions.md", "").contains("design/");
            is_named.then(|| "names a design note; state the behaviour in the book".to_owned())
        });
        found.extend(lines.iter().map(|line| format!("{}:{line}", page.path)));
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn every_page_is_in_the_book_and_compiled() {
    let summary = std::fs::read_to_string(root().join("docs/SUMMARY.md")).expect("SUMMARY.md");
    let compiled = std::fs::read_to_string(root().join("docs/lib.rs")).expect("lib.rs");
    for page in files("docs", ".md") {
        let path = page.path.trim_start_matches("docs/");
        if path == "SUMMARY.md" || !is_in_book(&page.path) {
            continue;
        }
        assert!(summary.contains(&format!("]({path})")), "docs/SUMMARY.md lacks {path}");
        assert!(!page.text.contains("```rust,ignore"), "{path} has Rust that is not compiled");
        let has_rust = page.text.contains("```rust");
        let is_compiled =
            compiled.contains(&format!("include_str!(\"{path}\")")) || path.starts_with(TUTORIAL);
        assert!(!has_rust || is_compiled, "docs/lib.rs lacks {path}, whose Rust is not compiled");
    }
}

#[test]
fn broken_links_are_found() {
    let page =
        File::new("docs/introduction.md", "# A `b_c`: d!\n\n## Same\n## Same\n```\n# no\n```\n");
    assert_eq!(anchors(&page.text), ["a-b_c-d", "same", "same-1"]);
    let pages = [page];
    let of = |link: &str| broken(&pages[0], link, &pages);
    assert_eq!(of("#same-1"), None);
    assert!(of("#other").is_some_and(|why| why.contains("no heading")));
    assert!(of("c.md").is_some_and(|why| why.contains("not exist")));
    assert!(of("design/once.md").is_some_and(|why| why.contains("outside")));
    assert!(of("../README.md").is_some_and(|why| why.contains("outside")));
    assert_eq!(
        links("[a](b) `[c](d)`\n```\n[e](f)\n```\n[g](h#i)"),
        [(1, "b".to_owned()), (5, "h#i".to_owned())]
    );
}
