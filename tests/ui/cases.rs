//! The compile errors of the attributes, in `fail/*.stderr`. `TRYBUILD=overwrite` renews them.

use std::{fs, path::Path, process::Command};

#[test]
fn ui_cases_fail_as_recorded() {
    // Cases that compile are in `tests/`, because trybuild would build the whole product again to run them.
    trybuild::TestCases::new().compile_fail("fail/*.rs");
}

/// The expansion trips no lint of clippy. `hygiene.rs` allows the lints that its own code trips.
#[test]
fn expansion_trips_no_lint() {
    for edition in [2021, 2024] {
        let dependencies = [
            ("locks", "tairlock", "features = ['tokio', 'macros', 'serde']"),
            ("blocking_locks", "tairlock-sync", "features = ['macros', 'serde']"),
        ];
        let source = include_str!("hygiene.rs");
        let name = format!("hygiene-{edition}");
        let output = check(&name, edition, &dependencies, &["clippy::restriction"], source);
        // Relative paths belong to this crate, absolute ones to its dependencies.
        let output = output.expect("it compiles");
        assert!(!output.contains("--> src/"), "{output}");
    }
}

#[test]
fn functions_in_every_edition_compile_with_the_expected_warnings() {
    for edition in [2018, 2021, 2024] {
        for (name, source) in
            [("signatures", include_str!("signatures.rs")), ("bodies", include_str!("bodies.rs"))]
        {
            check_beside_others(&format!("{name}-{edition}"), edition, &[], source);
        }
    }
}

/// Bodies had no counters, so their untested code did not show in a coverage report.
#[test]
fn branch_under_each_attribute_has_a_coverage_region() {
    let source = include_str!("coverage.rs");
    // MIR lists the regions, so the test needs no tools of LLVM.
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/coverage.mir");
    let flags = ["-Cinstrument-coverage", &format!("--emit=mir={file}")];
    check_beside_others("coverage", 2024, &flags, source);
    let mir = fs::read_to_string(file).expect("the MIR");
    let branches = source.lines().zip(1..).filter(|(line, _)| line.ends_with("// untested"));
    let (counted, missed): (Vec<_>, Vec<_>) = branches
        .map(|(_, number)| number)
        .partition(|number| mir.contains(&format!("=> src/lib.rs:{number}:")));
    assert_eq!((counted.len(), missed), (11, vec![]));
}

#[test]
fn missing_crate_error_names_the_crate() {
    let source = "
        #[tairlock_macros::distributed_lock(key = \"a\")]
        async fn run() {}
        #[tairlock_macros::distributed_lock(key = \"a\")]
        fn run_blocking() {}
        #[tairlock_macros::optimistic_retry]
        async fn retried() {}
        #[tairlock_macros::optimistic_retry]
        fn retried_blocking() {}
    ";
    let dependencies = [("tairlock-macros", "tairlock-macros", "features = []")];
    let output = check("missing", 2024, &dependencies, &[], source);
    let output = output.expect_err("no attribute can expand");
    let for_alias = "; if the function returns a future, write that type in full";
    assert!(output.contains(for_alias), "{output}");
    for attribute in ["distributed_lock", "optimistic_retry"] {
        for remedy in [
            "on an `async fn` needs the crate `tairlock`",
            "on a plain `fn` needs the crate `tairlock-sync`",
        ] {
            let or = "`: add it to the dependencies, or say where it is with `crate = …`";
            let message = format!("`#[{attribute}]` {}{or}", remedy.trim_end_matches('`'));
            assert!(output.contains(&message), "{output}");
        }
    }
}

/// The crate that an attribute is imported from is enough for a plain function.
#[test]
fn blocking_attributes_need_no_feature_of_tairlock() {
    let source = "
        use tairlock_sync::{Error, distributed_lock, optimistic_retry};
        #[distributed_lock(key = \"order:{id}\")]
        #[optimistic_retry(key = \"stock:{id}\", default = 0)]
        pub fn reserve(id: u8, #[value] stock: &mut u8) -> Result<u8, Error> {
            *stock += id;
            Ok(id)
        }
    ";
    let dependencies = [
        ("tairlock", "tairlock", "features = ['tokio', 'serde']"),
        ("tairlock-sync", "tairlock-sync", "features = ['macros', 'serde']"),
    ];
    check("blocking", 2024, &dependencies, &[], source).expect("it compiles");
}

#[test]
fn missing_runtime_error_names_features() {
    let source = "#[tairlock::distributed_lock(key = \"a\")] async fn run() {}";
    let dependencies = [("tairlock", "tairlock", "features = ['macros', 'serde']")];
    let output = check("runtime", 2024, &dependencies, &[], source).expect_err("no runtime");
    let remedy = "enable one of the features `tokio`, `smol` and `async-std`";
    let first = output.split("error").nth(1).expect("an error");
    assert!(first.contains(remedy), "{output}");
}

/// Clippy reports lints in the user's body, at the user's lines.
#[test]
fn clippy_checks_the_body() {
    if !has_clippy() {
        return;
    }
    let source = "
        #![warn(clippy::print_stdout, clippy::bool_comparison)]
        #[tairlock::distributed_lock(key = \"a\")]
        pub async fn run(yes: bool) -> Result<u8, tairlock::Error> {
            println!(\"in an async body\");
            if yes == true {
                println!(\"deeper\");
            }
            Ok(1)
        }
        #[tairlock_sync::distributed_lock(key = \"a\")]
        pub fn run_blocking() -> Result<u8, tairlock_sync::Error> {
            println!(\"in a blocking body\");
            Ok(1)
        }
        #[tairlock::optimistic_retry(key = \"a\")]
        pub async fn retried(#[value] n: &mut u8) -> Result<u8, tairlock::Error> {
            println!(\"in an async body\");
            Ok(*n)
        }
        #[tairlock_sync::optimistic_retry]
        pub fn retried_blocking() -> Result<u8, tairlock_sync::Error> {
            println!(\"in a blocking body\");
            Ok(1)
        }
        #[derive(Clone)]
        pub struct Shop(Option<u8>);
        #[warn(clippy::unwrap_used)]
        impl Shop {
            #[tairlock::distributed_lock(key = \"a\", on_cancel = finish_on_clone)]
            pub async fn locked(&self) -> Result<u8, tairlock::Error> {
                let limit = (self.0.unwrap_or(1));
                Ok(limit + self.0.unwrap())
            }
            #[tairlock::run_once(key = \"a\", keep = \"24h\", on_error = retry, on_cancel = finish_on_clone)]
            pub async fn once(&self) -> Result<u8, tairlock::Error> {
                Ok(self.0.unwrap())
            }
        }
    ";
    let dependencies = [
        ("tairlock", "tairlock", "features = ['tokio', 'macros', 'serde']"),
        ("tairlock-sync", "tairlock-sync", "features = ['macros', 'serde']"),
    ];
    let output = check("m25", 2024, &dependencies, &[], source).expect("it compiles");
    for (line, lint) in [
        (5, "print_stdout"),
        (6, "bool_comparison"),
        (7, "print_stdout"),
        (13, "print_stdout"),
        (18, "print_stdout"),
        (23, "print_stdout"),
        (33, "unwrap_used"),
        (37, "unwrap_used"),
    ] {
        assert!(output.contains(&format!("src/lib.rs:{line}:")), "line {line}, {lint}: {output}");
        assert!(output.contains(lint), "{lint}: {output}");
    }
    // `cargo fix` applies this suggestion, which must keep the call.
    assert!(output.contains("let limit = self.0.unwrap_or(1);"), "{output}");
}

/// rust-analyzer shows no page on hover that stands behind a `cfg_attr`.
#[test]
fn pages_of_the_attributes_have_no_condition() {
    let source = include_str!("../../tairlock-macros/src/lib.rs");
    assert_eq!(source.matches("#[doc = include_str!(").count(), 3);
}

fn has_clippy() -> bool {
    let mut command = Command::new(env!("CARGO"));
    command.args(["clippy", "--version"]).output().is_ok_and(|output| output.status.success())
}

/// Checks a crate outside the workspace with clippy, or with rustc if clippy is not installed.
///
/// Returns the diagnostics, as `Err` if the crate does not compile.
fn check(
    name: &str,
    edition: u16,
    dependencies: &[(&str, &str, &str)],
    more_lints: &[&str],
    source: &str,
) -> Result<String, String> {
    let cargo = package(name, edition, dependencies, "", source);
    if !has_clippy() {
        return diagnostics(&mut cargo("check"));
    }
    let lints = ["clippy::pedantic"].into_iter().chain(more_lints.iter().copied());
    diagnostics(cargo("clippy").arg("--").args(lints.flat_map(|lint| ["-W", lint])))
}

/// Checks a crate that uses the attributes beside those of other crates, with `flags` for rustc.
fn check_beside_others(name: &str, edition: u16, flags: &[&str], source: &str) {
    let dependencies = [
        ("tairlock", "tairlock", "features = ['tokio', 'macros', 'serde']"),
        ("tairlock-sync", "tairlock-sync", "features = ['macros', 'serde']"),
    ];
    let others = "
        async-trait = '0.1'
        futures-util = { version = '0.3', default-features = false, features = ['std'] }
        tokio = { version = '1', features = ['macros'] }
        tracing = '0.1'
    ";
    let cargo = package(name, edition, &dependencies, others, source);
    if let Err(output) = diagnostics(cargo("rustc").args(["--profile=check", "--"]).args(flags)) {
        panic!("{name} does not compile:\n{output}");
    }
}

/// Writes a crate outside the workspace, and returns a function that makes cargo's commands for it.
fn package(
    name: &str,
    edition: u16,
    dependencies: &[(&str, &str, &str)],
    other_dependencies: &str,
    source: &str,
) -> impl Fn(&str) -> Command {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace");
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let lines = dependencies.iter().map(|(name, package, more)| {
        let path = root.join(package);
        format!(
            "{name} = {{ package = '{package}', path = '{}', default-features = false, {more} }}\n",
            path.display()
        )
    });
    let manifest = format!(
        "[package]\nname = '{name}'\nversion = '0.0.0'\nedition = '{edition}'\n\
         [workspace]\n[dependencies]\n{}{other_dependencies}",
        lines.collect::<String>()
    );
    fs::create_dir_all(dir.join("src")).expect("a folder for the crate");
    fs::write(dir.join("Cargo.toml"), manifest).expect("its manifest");
    fs::write(dir.join("src/lib.rs"), source).expect("its source");
    // The lock file fixes the versions that the workspace was built with.
    fs::copy(root.join("Cargo.lock"), dir.join("Cargo.lock")).expect("its lock file");
    move |subcommand| {
        let mut command = Command::new(env!("CARGO"));
        command.current_dir(&dir).args([subcommand, "--offline", "--quiet"]);
        command.env("CARGO_TARGET_DIR", Path::new(env!("CARGO_TARGET_TMPDIR")).join("crates"));
        command
    }
}

fn diagnostics(cargo: &mut Command) -> Result<String, String> {
    let output = cargo.output().expect("cargo runs");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(stderr) } else { Err(stderr) }
}
