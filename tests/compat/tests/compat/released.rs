//! Builds the programs of this package against an earlier revision.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use tairlock_tests::binaries::skip_if_allowed;

#[track_caller]
pub(crate) fn output(command: &mut Command) -> String {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
}

/// Builds `program` against `revision`, and returns its path.
pub(crate) fn build(revision: &str, program: &str) -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = here.join("../..");
    let git = || {
        let mut git = Command::new("git");
        git.current_dir(&root);
        git
    };
    let found = git().args(["cat-file", "-e", revision]).output();
    if !found.is_ok_and(|found| found.status.success()) {
        skip_if_allowed("the git history");
        panic!(
            "this test builds commit {revision}; clone with git, or run `git fetch --unshallow`"
        );
    }
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(revision);
    fs::create_dir_all(folder.join("release")).expect("a folder");
    output(Command::new("cp").args(["-Rp", "src", "network"]).arg(&folder).current_dir(here));
    // The files get the time of their commit, so cargo builds them once.
    let mut archive =
        git().args(["archive", revision]).stdout(Stdio::piped()).spawn().expect("git");
    let sources = archive.stdout.take().expect("it is piped");
    output(Command::new("tar").arg("-xC").arg(folder.join("release")).stdin(sources));
    assert!(archive.wait().expect("git ends").success(), "git has no revision {revision}");
    for (from, to) in [
        (here.join("released.toml"), "Cargo.toml"),
        // Today's versions, so that builds of the dependencies are shared.
        (root.join("Cargo.lock"), "Cargo.lock"),
    ] {
        fs::copy(from, folder.join(to)).expect(to);
    }
    // In the workspace's own folder, where most dependencies are built already.
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).join("..");
    let mut cargo = Command::new(env!("CARGO"));
    let name = format!("released-{program}");
    cargo.args(["build", "--quiet", "--bin", &name, "--features", program]);
    output(cargo.arg("--target-dir").arg(&target).current_dir(&folder));
    // The build for another revision has the same name there.
    fs::copy(target.join("debug").join(name), folder.join(program)).expect("a program");
    folder.join(program)
}
