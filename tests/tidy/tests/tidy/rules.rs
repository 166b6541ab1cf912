//! The rules for source files that no compiler and no lint can hold.

use tairlock_tidy::source::{code_only, literals, without_tests};

use tairlock_tidy::files::{File, at_lines, count, files, has_word, published};

type Rule = fn(&File) -> Vec<String>;

/// The core has no future, except its `driver` and the wait for the loss of a lease.
///
/// Clocks, threads and sockets in the core are refused by its `clippy.toml`, I/O crates by `dependencies.rs`.
fn core_is_not_async(file: &File) -> Vec<String> {
    let folder = file.path.strip_prefix("tairlock-core/src/");
    let folder = folder.and_then(|path| path.split('/').next());
    if folder.is_none_or(|folder| ["driver", "lease"].contains(&folder)) {
        return Vec::new();
    }
    let code = code_only(&without_tests(&file.text));
    at_lines(&code, |line| {
        let word = ["async", "await"].into_iter().find(|word| has_word(line, word))?;
        Some(format!("`{word}` in the core, which does no I/O"))
    })
}

/// How a server spells things is known under `dialect/` only.
fn commands_in_dialects(file: &File) -> Vec<String> {
    const COMMANDS: &str = "SET GET DEL CAS CAD DELEX DELIFEQ EVAL EVALSHA FCALL SCRIPT PTTL PEXPIRE \
        EXGET EXSET EXCAS EXCAD EXISTS PUBLISH SUBSCRIBE HELLO COMMAND CLIENT TRACKING WAIT WAITAOF \
        HSET HGET HMGET HINCRBY INCR ROLE INFO PING MULTI EXEC KEEPTTL IFEQ NX PX";
    if file.path.starts_with("tairlock-core/src/dialect/") {
        return Vec::new();
    }
    let text = without_tests(&file.text);
    let named = |text: &str| COMMANDS.split_whitespace().any(|command| command == text);
    let found = literals(&text).into_iter().filter(|(_, text)| named(text));
    found.map(|(line, text)| format!("{line}: command {text:?} outside dialect/")).collect()
}

/// A decision reads an error's kind or cause. Its text may have gained an address or a remedy.
fn errors_are_not_searched(file: &File) -> Vec<String> {
    // These read the errors of other libraries, which offer nothing but their words.
    const FOREIGN: [&str; 5] = [
        "tairlock-core/src/driver/redis/convert/mod.rs",
        "tairlock-core/src/driver/redis/refusal.rs",
        "tairlock-core/src/driver/redis/tls/rejection.rs",
        "tairlock-core/src/driver/redis/url.rs",
        "tairlock-core/src/value/loss.rs",
    ];
    if FOREIGN.contains(&&*file.path) || file.path.contains("tests") {
        return Vec::new();
    }
    let code = code_only(&without_tests(&file.text));
    let texts = ["error.to_string()", ".reason()", ".reason"];
    let bound = code.lines().filter(|line| texts.iter().any(|text| line.contains(text)));
    let bound = bound.filter_map(|line| line.trim().strip_prefix("let ")?.split_once(" = "));
    let texts: Vec<_> = bound.map(|(name, _)| name).chain(texts).collect();
    let searches = ["contains", "starts_with", "ends_with", "strip_prefix", "split_once", "find"];
    at_lines(&code, |line| {
        let is_searched = |text| searches.iter().any(|it| line.contains(&format!("{text}.{it}(")));
        texts
            .iter()
            .any(is_searched)
            .then(|| "searches an error's text, and not its `Cause`".into())
    })
}

/// Drivers read the clock of the client, which a test can move. Connections to real servers read the clock of the process.
fn drivers_read_the_clients_clock(file: &File) -> Vec<String> {
    let inside = ["tairlock/src/", "tairlock-sync/src/"];
    let inside = inside.iter().find_map(|folder| file.path.strip_prefix(folder));
    let folder = inside.and_then(|path| path.split('/').next());
    let is_free =
        folder.is_none_or(|folder| ["io.rs", "network", "runtime", "testing"].contains(&folder));
    if is_free || file.name() == "tests.rs" {
        return Vec::new();
    }
    at_lines(&code_only(&without_tests(&file.text)), |line| {
        line.contains("time::now()").then(|| "`time::now()`, and not the client's clock".into())
    })
}

/// The core's driver reads the time from its `Io` or from the client's clock, so that a test can replace it.
///
/// The subscriber is exempt: its thread blocks on a real socket, and shares no timestamp.
fn core_driver_asks_io_for_the_time(file: &File) -> Vec<String> {
    let inside = file.path.strip_prefix("tairlock-core/src/driver/");
    if inside.is_none_or(|path| ["io.rs", "redis/subscriber.rs"].contains(&path)) {
        return Vec::new();
    }
    at_lines(&code_only(&without_tests(&file.text)), |line| {
        let is_function = |(at, _)| line[..at].ends_with([':', ' ', '(']);
        let reads = line.match_indices("now()").any(is_function);
        reads.then(|| "the clock of the process, and not `Io::now()`".into())
    })
}

/// A subscriber may panic, so each event and each span of the libraries is contained.
fn subscriber_is_contained(file: &File) -> Vec<String> {
    let code = code_only(&without_tests(&file.text));
    let calls =
        ["trace!", "debug!", "info!", "warn!", "error!", "event!", "info_span!", "Instrument"];
    let is_bare = |&(at, word): &(usize, &str)| {
        let before = code[..at].trim_end_matches([' ', '\n', '\r', '{']);
        calls.iter().any(|call| code[at + word.len()..].starts_with(call))
            && !["contained(||", "ContainedSpan::new(||"].iter().any(|it| before.ends_with(it))
    };
    let lines =
        code.match_indices("tracing::").filter(is_bare).map(|it| code[..it.0].lines().count());
    lines.map(|line| format!("{line}: calls the subscriber outside of `contained`")).collect()
}

/// The child of a fork has none of its parent's threads, one of which may have held a mutex.
fn statics_survive_a_fork(file: &File) -> Vec<String> {
    const INHERITED: [&str; 5] = [
        // The child needs what its parent has read from a pipe.
        "tairlock-core/src/driver/redis/deployment/secret_file.rs",
        // Only tests fill these two.
        "tairlock-core/src/testing/names.rs",
        "tairlock/src/client/scoped_default.rs",
        // Windows has no fork.
        "tairlock/src/runtime/exit.rs",
        // A child is refused smol.
        "tairlock/src/runtime/smol.rs",
    ];
    if INHERITED.contains(&&*file.path) || file.path.starts_with("cli/") {
        return Vec::new();
    }
    at_lines(&code_only(&without_tests(&file.text)), |line| {
        let is_static = line.split_whitespace().any(|word| word == "static");
        let kinds = ["Mutex", "RwLock", "Handle", "JoinHandle", "Runtime", "Executor", "Client"];
        let kind = kinds.into_iter().find(|kind| is_static && has_word(line, kind))?;
        // A `RefCell` belongs to one thread.
        let is_own = [": PerProcess<", ": RefCell<"].iter().any(|cell| line.contains(cell));
        (!is_own).then(|| format!("a static `{kind}` outside of `PerProcess`"))
    })
}

fn says_what_it_is(file: &File) -> Vec<String> {
    let mut depth = 0_i32;
    for line in file.text.lines() {
        // An attribute may go before, over one line or several.
        if depth == 0 && !line.starts_with("#![") && !line.is_empty() {
            let defined = line.starts_with("//! ");
            return if defined { Vec::new() } else { vec!["1: begins without `//! `".into()] };
        }
        depth += count(line, '[') - count(line, ']');
    }
    vec!["1: says nothing".into()]
}

fn no_test_is_ignored(file: &File) -> Vec<String> {
    at_lines(&code_only(&file.text), |line| {
        let ignored = line.replace(' ', "").contains("#[ignore") || has_word(line, "ignore =");
        ignored.then(|| "an ignored test".into())
    })
}

fn check(rule: Rule, files: &[File]) {
    assert!(!files.is_empty(), "no source was found");
    let broken: Vec<String> = files
        .iter()
        .flat_map(|file| rule(file).into_iter().map(|broken| format!("{}:{broken}", file.path)))
        .collect();
    assert!(broken.is_empty(), "\n{}\n", broken.join("\n"));
}

#[test]
fn published_crates_are_tidy() {
    let files = published();
    for rule in [
        core_is_not_async as Rule,
        commands_in_dialects,
        errors_are_not_searched,
        drivers_read_the_clients_clock,
        core_driver_asks_io_for_the_time,
        subscriber_is_contained,
        statics_survive_a_fork,
        says_what_it_is,
    ] {
        check(rule, &files);
    }
}

#[test]
fn no_test_of_the_workspace_is_ignored() {
    check(no_test_is_ignored, &files("", ".rs"));
}

#[test]
fn every_crate_takes_the_workspaces_lints() {
    for manifest in files("", "Cargo.toml") {
        // The server module is a workspace of its own.
        if manifest.path.starts_with("tests/tairstring/") || !manifest.text.contains("[package]") {
            continue;
        }
        assert!(manifest.text.contains("[lints]\nworkspace = true"), "{}", manifest.path);
    }
}

/// The workspace denies the lint, so a file that has `unsafe` code must name it.
#[test]
fn unsafe_code_is_in_one_module() {
    let lifts = |line: &str| has_word(line, "unsafe_code") && !line.contains("forbid(");
    let found = published().into_iter().filter(|file| file.text.lines().any(lifts));
    let found: Vec<_> = found.map(|file| file.path).collect();
    assert_eq!(found, ["tairlock-core/src/process/at_exit.rs"]);
}

fn breaks(rule: Rule, path: &str, text: &str) -> bool {
    !rule(&File::new(path, text)).is_empty()
}

#[test]
fn each_rule_can_fail() {
    let core = "tairlock-core/src/proto/acquire/mod.rs";
    for bad in ["x.await;", "async fn poll() {}", "async move {}"] {
        assert!(breaks(core_is_not_async, core, bad), "{bad}");
        assert!(!breaks(core_is_not_async, "tairlock/src/driver/mod.rs", bad), "{bad}");
        let in_test = format!("#[cfg(test)]\nmod tests {{\n{bad}\n}}\n");
        assert!(!breaks(core_is_not_async, core, &in_test), "{bad}");
    }
    for good in ["// never await", "\"await\"", "awaited", "async_std"] {
        assert!(!breaks(core_is_not_async, core, good), "{good}");
    }

    let client = "tairlock/src/client/connect.rs";
    assert!(breaks(commands_in_dialects, client, "cmd(\"SET\")"));
    assert!(breaks(commands_in_dialects, client, "cmd(b\"EVALSHA\")"));
    assert!(!breaks(commands_in_dialects, client, "// \"SET\"\n\"Set\" SET \"SETTLE\""));
    assert!(!breaks(commands_in_dialects, "tairlock-core/src/dialect/mod.rs", "\"SET\""));

    for bad in ["error.to_string().contains(x)", "let text = it.reason();\ntext.starts_with(x)"] {
        assert!(breaks(errors_are_not_searched, core, bad), "{bad}");
    }

    let reads_the_clock = "let now = time::now();";
    assert!(breaks(drivers_read_the_clients_clock, client, reads_the_clock));
    assert!(!breaks(
        drivers_read_the_clients_clock,
        "tairlock/src/network/mod.rs",
        reads_the_clock
    ));

    let pool = "tairlock-core/src/driver/redis/pool/mod.rs";
    for bad in [reads_the_clock, "at.since(now())", "Instant::now()"] {
        assert!(breaks(core_driver_asks_io_for_the_time, pool, bad), "{bad}");
    }
    assert!(!breaks(core_driver_asks_io_for_the_time, pool, "io.now(); yield_now()"));

    assert!(breaks(subscriber_is_contained, client, "tracing::warn!(key);"));
    assert!(!breaks(subscriber_is_contained, client, "contained(|| {\n tracing::warn!(key) })"));

    assert!(breaks(statics_survive_a_fork, client, "static ALL: OnceCell<Handle> ="));
    assert!(!breaks(statics_survive_a_fork, client, "static ALL: PerProcess<Mutex<u8>> ="));

    assert!(breaks(says_what_it_is, client, "use std::fmt;\n//! Late.\n"));
    assert!(breaks(says_what_it_is, client, ""));
    assert!(!breaks(says_what_it_is, client, "#![allow(\n    x,\n)]\n\n//! A client.\n"));

    assert!(breaks(no_test_is_ignored, client, "#[ignore]"));
    assert!(breaks(no_test_is_ignored, client, "#[ignore = \"slow\"]"));
    assert!(breaks(no_test_is_ignored, client, "#[cfg_attr(slow, ignore = \"slow\")]"));
    assert!(!breaks(no_test_is_ignored, client, "// #[ignore]"));
}
