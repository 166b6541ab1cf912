//! The survivors that `survivors.txt` gives a reason for.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

pub(crate) const PATH: &str = "tests/mutation/survivors.txt";

/// Returns the indented names. Each paragraph of names has to begin with a reason.
pub(crate) fn parse(text: &str) -> Result<BTreeSet<&str>> {
    let (mut names, mut has_reason) = (BTreeSet::new(), false);
    for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.starts_with('#')) {
        let name = line.trim();
        if name.is_empty() || !line.starts_with(' ') {
            has_reason = !name.is_empty();
        } else {
            ensure!(has_reason, "{PATH}:{number}: a mutant has no reason; write one above it");
            ensure!(names.insert(name), "{PATH}:{number}: a mutant is explained twice");
        }
    }
    Ok(names)
}
