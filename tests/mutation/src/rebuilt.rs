//! Mutants that no switch can select, as in constants: each gets its own build of the unit tests.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::{
    journal::{Entry, Journal, Kill},
    mutant::Mutant,
    process::{Exit, Outcome, Program, Switch},
    report::Row,
    suite::{Level, UNIT},
    tree::{Diagnostic, Sources, Tree, failure},
};

/// Returns the result of each mutant.
pub(crate) fn run<'m>(
    tree: &Tree,
    sources: &Sources,
    mutants: &[&'m Mutant],
    journal: &Journal,
) -> Result<Vec<Row<'m>>> {
    let mut rows = Vec::new();
    if mutants.is_empty() {
        return Ok(rows);
    }
    eprintln!("mutants with a build of their own: {}", mutants.len());
    let test = |changes: &[_], limit| -> Result<Result<Outcome, Vec<Diagnostic>>> {
        tree.write(sources, changes)?;
        Ok(match tree.build(&Level::Unit.targets())? {
            Ok(programs) => {
                let program = Program::new(&UNIT, &programs[UNIT.target], &tree.0);
                let run = || program.run(None, Switch::Off, limit);
                let outcome = run()?;
                // A failure counts only if it repeats.
                Ok(if outcome.exit == Exit::Passed { outcome } else { run()? })
            }
            Err(errors) => Err(errors),
        })
    };
    let baseline = test(&[], Duration::from_secs(300))?.map_err(failure)?;
    ensure!(baseline.exit == Exit::Passed, "the unit tests fail without a mutant");
    let limit = 5 * baseline.time + Duration::from_secs(10);
    for mutant in mutants {
        let text = sources.text(&mutant.file)?;
        let change = (mutant.file.clone(), mutant.apply(text, 0..text.len()));
        let entry = match test(&[change], limit)?.map(|outcome| outcome.exit) {
            Err(_) => Entry::Unviable,
            Ok(Exit::Passed) => Entry::Alive { passed: 0, reaching: 0 },
            Ok(exit) => {
                let (test, hangs) = (UNIT.target.into(), exit == Exit::Hung);
                Entry::Killed(Kill { level: Level::Unit, test, hangs })
            }
        };
        journal.set(mutant, entry.clone())?;
        rows.push(Row { mutant, entry, is_rebuilt: true });
    }
    Ok(rows)
}
