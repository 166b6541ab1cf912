//! The way of the selected mutants through the levels.

use std::{thread, time::Duration};

use anyhow::{Context, Result};

use crate::{
    Arguments, baseline, jobs,
    journal::{Entry, Journal},
    mutant::Mutant,
    process::Program,
    rebuilt,
    report::Row,
    search::Search,
    suite::Level,
    switched::{self, Switched},
    tree::{Sources, Tree, failure},
};

/// The inputs of a run.
pub(crate) struct Run<'a> {
    pub(crate) arguments: &'a Arguments,
    pub(crate) sources: &'a Sources,
    pub(crate) journal: &'a Journal,
}

impl Run<'_> {
    /// Builds all `mutants`, and returns the results of the selected ones in their order.
    pub(crate) fn rows<'m>(&self, mutants: &'m [Mutant]) -> Result<Vec<Row<'m>>> {
        let Self { arguments, sources, journal } = *self;
        let tree = Tree(arguments.folder.join("switched"));
        let plain = Tree(arguments.folder.join("rebuilt"));
        let switched = switched::build(&tree, &plain, sources, mutants, journal)?;

        let (mut rows, mut in_switch, mut outside) = (Vec::new(), Vec::new(), Vec::new());
        for mutant in mutants.iter().filter(|mutant| arguments.selects(&mutant.name)) {
            let is_rebuilt = !switched.probes.contains_key(&mutant.id);
            let entry = Entry::Alive { passed: 0, reaching: 0 };
            match journal.get(mutant) {
                Some(entry @ Entry::Unviable) => {
                    rows.push(Row { mutant, entry, is_rebuilt: false })
                }
                Some(entry @ Entry::Killed(_)) if arguments.survivors => {
                    rows.push(Row { mutant, entry, is_rebuilt });
                }
                _ if is_rebuilt => outside.push(mutant),
                _ => in_switch.push(Row { mutant, entry, is_rebuilt }),
            }
        }

        // A build keeps one core busy, and tests on servers hardly any: the two share the time.
        let (rebuilt, switched) = thread::scope(|scope| {
            let rebuilt = scope.spawn(|| rebuilt::run(&plain, sources, &outside, journal));
            let switched = self.levels(&tree, &switched, in_switch);
            (rebuilt.join().expect("no job panics"), switched)
        });
        rows.extend(switched?.into_iter().chain(rebuilt?));
        rows.sort_by_key(|row| (&row.mutant.file, row.mutant.bytes.start, &row.mutant.name));
        Ok(rows)
    }

    fn levels<'m>(
        &self,
        tree: &Tree,
        switched: &Switched,
        mut alive: Vec<Row<'m>>,
    ) -> Result<Vec<Row<'m>>> {
        let mut killed = Vec::new();
        for level in Level::ALL.into_iter().filter(|&level| level <= self.arguments.up_to) {
            if alive.is_empty() {
                break;
            }
            // Tests with a driver wait most of the time.
            let jobs = self.arguments.jobs.get() * if level == Level::Unit { 1 } else { 3 };
            let search = self.search(level, tree, switched, jobs)?;
            let title = format!("mutants at the level {}", level.name());
            let rows = jobs::map(&title, jobs, &alive, |row| {
                let entry = self.test(level, &search, row, switched.probes[&row.mutant.id])?;
                Ok(Row { entry, ..*row })
            })?;
            alive.clear();
            for row in rows {
                if matches!(row.entry, Entry::Killed(_)) { &mut killed } else { &mut alive }
                    .push(row);
            }
            // Neighbours follow each other, because the same tests tend to kill them.
            alive.sort_by_key(|row| (&row.mutant.file, row.mutant.bytes.start));
        }
        killed.extend(alive);
        Ok(killed)
    }

    fn search(
        &self,
        level: Level,
        tree: &Tree,
        switched: &Switched,
        jobs: usize,
    ) -> Result<Search> {
        let programs = if level == Level::Unit {
            switched.programs.clone()
        } else {
            eprintln!("building the level {}", level.name());
            tree.build(&level.targets())?.map_err(failure)?
        };
        let mut tests = Vec::new();
        for suite in level.suites() {
            let path = programs.get(suite.target).context(suite.target)?;
            let program = Program::new(suite, path, &tree.0);
            tests.extend(baseline::tests(&program, &self.arguments.folder, jobs)?);
        }
        Ok(Search::new(level, tests, Duration::from_secs(self.arguments.budget)))
    }

    fn test(&self, level: Level, search: &Search, row: &Row, probe: u32) -> Result<Entry> {
        let last = self.journal.kill(row.mutant);
        let mut entry = search.run(row.mutant, probe, last.as_ref())?;
        if let Entry::Alive { passed, reaching } = &mut entry
            && let Entry::Alive { passed: passed_before, reaching: reaching_before } = row.entry
        {
            *passed += passed_before;
            *reaching += reaching_before;
            // This level cannot refute the kill of a later one.
            if last.is_some_and(|kill| kill.level > level) {
                return Ok(entry);
            }
        }
        self.journal.set(row.mutant, entry.clone())?;
        Ok(entry)
    }
}
