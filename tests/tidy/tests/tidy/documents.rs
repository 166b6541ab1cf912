//! The Markdown pages name only files and tests that exist, quote tests as they are, and give
//! advice that agrees with the reference.

use tairlock_tidy::{
    files::{File, files, has_word, published, root},
    tables::{code_spans, rows, tables},
};

/// The texts between backticks, with their lines, outside of code blocks.
fn code(text: &str) -> Vec<(usize, &str)> {
    let mut is_block = false;
    let mut found = Vec::new();
    for (line, at) in text.lines().zip(1..) {
        if line.trim_start().starts_with("```") {
            is_block = !is_block;
        } else if !is_block {
            found.extend(code_spans(line).map(|code| (at, code)));
        }
    }
    found
}

/// The paths that `a/{b,c}.rs` stands for.
fn expanded(code: &str) -> Vec<String> {
    let parts = code.split_once('{').and_then(|(head, rest)| {
        let (choices, tail) = rest.split_once('}')?;
        Some((head, choices, tail))
    });
    parts.map_or_else(
        || vec![code.to_owned()],
        |(head, choices, tail)| choices.split(',').map(|it| format!("{head}{it}{tail}")).collect(),
    )
}

#[test]
fn pages_name_files_that_exist() {
    let mut sources: Vec<File> = [".rs", ".toml", ".lua", "run", "install", "steps.sh"]
        .into_iter()
        .flat_map(|ending| files("", ending))
        .collect();
    sources.extend(files(".cargo", ".toml"));
    let mut unknown = Vec::new();
    // The changelog names what is gone, too.
    let pages = files("", ".md");
    for page in pages.iter().filter(|page| page.name() != "CHANGELOG.md") {
        for (line, code) in code(&page.text) {
            let is_path = code.contains('/') || code.contains('.');
            let is_plain =
                code.chars().all(|next| next.is_alphanumeric() || "/._-{,}".contains(next));
            let is_file = [".rs", ".md", ".toml"].iter().any(|ending| code.ends_with(ending));
            let exists = if is_path && is_plain && is_file {
                expanded(code).iter().all(|path| {
                    let is_it = |file: &File| file.path.ends_with(path);
                    sources.iter().any(is_it)
                        || pages.iter().any(is_it)
                        || root().join(path).exists()
                })
            } else if is_path && is_plain && code.ends_with('/') {
                let inside = format!("/{code}");
                let is_below = |file: &File| format!("/{}", file.path).contains(&inside);
                sources.iter().any(is_below) || root().join(code).exists()
            } else {
                true
            };
            if !exists {
                unknown.push(format!("{}:{line}: `{code}`", page.path));
            }
        }
    }
    assert!(unknown.is_empty(), "\n{}", unknown.join("\n"));
}

/// The names in the columns that are titled "test" or "tests".
fn named_tests(page: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for table in tables(page) {
        let Some(column) = table.head.iter().position(|title| ["test", "tests"].contains(title))
        else {
            continue;
        };
        let cells = table.rows.iter().filter_map(|cells| cells.get(column));
        names.extend(cells.flat_map(|cell| code_spans(cell)));
    }
    names.retain(|name| name.chars().all(|next| next.is_alphanumeric() || next == '_'));
    names
}

#[test]
fn pages_name_tests_that_exist() {
    let sources = files("", ".rs");
    let (mut count, mut unknown) = (0, Vec::new());
    for page in files("", ".md") {
        for name in named_tests(&page.text) {
            count += 1;
            if !sources.iter().any(|file| has_word(&file.text, name)) {
                unknown.push(format!("{}: `{name}`", page.path));
            }
        }
    }
    assert!(count > 50, "{count}");
    assert!(unknown.is_empty(), "\n{}", unknown.join("\n"));
}

/// The items in the blocks that are marked `rs`, which rustdoc does not compile.
fn excerpts(page: &str) -> impl Iterator<Item = &str> {
    let blocks = page.split("```rs\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.flat_map(|block| block.split_inclusive("\n}\n")).map(str::trim)
}

#[test]
fn excerpts_are_parts_of_tests() {
    let mut tests = files("tests", ".rs");
    tests.extend(files("examples/wallet", ".rs"));
    let mut count = 0;
    for page in files("docs", ".md") {
        for item in excerpts(&page.text) {
            count += 1;
            let is_tested = tests.iter().any(|file| file.text.contains(item));
            assert!(
                is_tested,
                "{}: neither a test nor the wallet has this code:\n{item}",
                page.path
            );
        }
    }
    assert!(count > 10, "{count}");
}

#[test]
fn tests_are_found_in_their_column_only() {
    let page = "| what | tests |\n|---|---|\n| `wait` | `a_b`, `c` in `d.rs` |\n\n| option |\n|---|\n| `e` |\n";
    assert_eq!(named_tests(page), ["a_b", "c"]);
}

#[test]
fn code_is_found_between_backticks_and_not_in_blocks() {
    let page = "See `Lock` and `a/b.rs`.\n```rust\nlet `x` = 1;\n```\n`end`\n";
    assert_eq!(code(page), [(1, "Lock"), (1, "a/b.rs"), (5, "end")]);
    assert_eq!(expanded("a/{b,c}.rs"), ["a/b.rs", "a/c.rs"]);
}

/// Returns the number that follows `words` in `text`.
fn number_after(text: &str, words: &str) -> u32 {
    let (_, rest) = text.split_once(words).expect(words);
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().expect(words)
}

/// With 10 s for every deployment, calls failed, and the probe took all instances offline.
#[test]
fn advised_waits_outlast_the_pause_of_each_deployment() {
    let page = |name| std::fs::read_to_string(root().join("docs").join(name)).expect(name);
    let checklist = page("guide/checklist.md");
    let failovers = page("guide/failovers.md");
    let production = page("tutorial/production.md");
    let tair = page("guide/tair.md");
    let split_vote = number_after(&production, "the failover then takes about ");
    let silent_replica = number_after(&production, "\nrepl-timeout ");
    let node_timeouts = number_after(&failovers, "twice `cluster-node-timeout`: ");
    let grace = number_after(&failovers, "The grace period of ");
    let switchover = number_after(&tair, "up to 30 s, and ");
    // A call is promised to outlast a missing replica only for this share of its time.
    let percent = number_after(&page("reference/reliability.md"), "It may be away for ");
    let period = number_after(&checklist, "periodSeconds: ");
    let (_, advice) = failovers.split_once("\n| Deployment |").expect("a table");
    let rows = rows(advice);
    for (deployment, failover, lost_replica) in [
        ("sentinels", split_vote, silent_replica),
        ("cluster", node_timeouts, node_timeouts),
        ("one endpoint", grace, grace),
        ("Tair", switchover, switchover),
    ] {
        let row = rows.iter().find(|row| row[0].contains(deployment)).expect(deployment);
        let wait = number_after(row[1], "");
        assert!(wait > failover && wait * percent >= lost_replica * 100, "{row:?}");
    }
    // The health check passes in a pause, and fails only in the failover itself.
    for (words, failover) in
        [("your longest failover: ", split_vote.max(node_timeouts)), ("for 30 s, or ", switchover)]
    {
        // The first of the failures can come at the very start of the failover.
        let tolerated = (number_after(&checklist, words) - 1) * period;
        assert!(tolerated >= failover, "{words}");
    }
}

/// A logger that wrote on the lease thread let locks expire while nobody read its output.
#[test]
fn pages_and_examples_log_in_the_background() {
    let mut sources = files("", ".md");
    sources.extend(["examples", "integrations"].into_iter().flat_map(|it| files(it, ".rs")));
    sources.extend(published());
    let mut count = 0;
    for file in sources.iter().filter(|it| it.name() != "CHANGELOG.md") {
        let lines: Vec<_> = file.text.lines().collect();
        for logger in lines.windows(3).filter(|it| it[1].contains("tracing_subscriber::fmt")) {
            count += 1;
            let has_worker = logger[0].contains("guard) = tracing_appender::non_blocking(");
            assert!(has_worker && logger[1].contains(".with_writer(log)"), "{}", file.path);
            assert!(logger[2].contains("Flush(Some(guard))"), "{}", file.path);
        }
    }
    assert!(count >= 3, "{count}");
}
