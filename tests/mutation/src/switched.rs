//! The build of the core with every mutant that compiles.

use std::{collections::HashMap, path::PathBuf};

use anyhow::{Context, Result};

use crate::{
    journal::{Entry, Journal},
    mutant::Mutant,
    outline::Outline,
    schemata::Schemata,
    suite::Level,
    tree::{Diagnostic, Sources, Tree, failure},
};

const SWITCH: &str = include_str!("../switch/lib.rs");
const SWITCH_MANIFEST: &str =
    "[package]\nname = 'mutant-switch'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n";
const CORE_MANIFEST: &str = "tairlock-core/Cargo.toml";
const DEPENDENCY: &str = "\n[dependencies.mutant-switch]\npath = '../mutant-switch'\n";

/// A build that switches between mutants.
pub(crate) struct Switched {
    /// The core's unit tests.
    pub(crate) programs: HashMap<String, PathBuf>,
    /// The probe of each mutant in the build, by its id.
    pub(crate) probes: HashMap<u32, u32>,
}

/// Builds the unit tests again and again, each time without the mutants that had errors.
pub(crate) fn build(
    tree: &Tree,
    plain: &Tree,
    sources: &Sources,
    mutants: &[Mutant],
    journal: &Journal,
) -> Result<Switched> {
    let mut files = Vec::new();
    for of_file in mutants.chunk_by(|a, b| a.file == b.file) {
        let path = of_file[0].file.as_str();
        let text = sources.text(path)?;
        files.push((path, text, Outline::of(text).context(path.to_owned())?, of_file));
    }
    let mut is_checked = false;
    loop {
        let mut rewritten = HashMap::new();
        let mut changes = vec![
            ("mutant-switch/lib.rs".into(), SWITCH.into()),
            ("mutant-switch/Cargo.toml".into(), SWITCH_MANIFEST.into()),
            (CORE_MANIFEST.into(), sources.text(CORE_MANIFEST)?.to_owned() + DEPENDENCY),
        ];
        for &(path, text, ref outline, of_file) in &files {
            let included: Vec<_> =
                of_file.iter().filter(|mutant| !journal.is_left_out(mutant)).collect();
            let schemata = Schemata::of(text, outline, &included);
            changes.push((path.into(), schemata.text.clone()));
            rewritten.insert(path, schemata);
        }
        tree.write(sources, &changes)?;
        let probes: HashMap<_, _> =
            rewritten.values().flat_map(|schemata| schemata.probes.clone()).collect();
        eprintln!("building the core with {} mutants", probes.len());
        let errors = match tree.build(&Level::Unit.targets())? {
            Ok(programs) => return Ok(Switched { programs, probes }),
            Err(errors) => errors,
        };
        let blamed = blame(&errors, &rewritten);
        if blamed.is_empty() {
            return Err(failure(errors));
        }
        // An error of the sources themselves is in every copy too, and must not be recorded.
        if !is_checked {
            plain.write(sources, &[])?;
            plain.build(&Level::Unit.targets())?.map_err(failure)?;
            is_checked = true;
        }
        for mutant in mutants {
            if let Some(entry) = blamed.get(&mutant.id) {
                journal.set(mutant, entry.clone())?;
            }
        }
    }
}

/// Returns the mutants with an error in their copy, or else those of the functions with an error.
fn blame(errors: &[Diagnostic], files: &HashMap<&str, Schemata>) -> HashMap<u32, Entry> {
    let (mut in_copies, mut in_functions) = (HashMap::new(), HashMap::new());
    for Diagnostic { file, offset, .. } in errors {
        let Some(file) = files.get(file.as_str()) else { continue };
        if let Some((_, id, entry)) = file.copies.iter().find(|(at, ..)| at.contains(offset)) {
            in_copies.insert(*id, entry.clone());
        } else if let Some((_, ids)) = file.functions.iter().find(|(at, _)| at.contains(offset)) {
            in_functions.extend(ids.iter().map(|&id| (id, Entry::Unswitchable)));
        }
    }
    if in_copies.is_empty() { in_functions } else { in_copies }
}
