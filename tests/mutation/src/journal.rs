//! The results of earlier runs, in a file that grows by a line with each result.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::Write,
    path::Path,
    sync::Mutex,
};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::{mutant::Mutant, suite::Level};

/// A test that fails or hangs with a mutant.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Kill {
    pub(crate) level: Level,
    pub(crate) test: String,
    pub(crate) hangs: bool,
}

/// The last result of a mutant.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Entry {
    /// The mutant does not compile.
    Unviable,
    /// The function of the mutant does not compile with a switch.
    Unswitchable,
    Killed(Kill),
    /// The mutant has passed so many of the tests that reach it.
    Alive {
        passed: usize,
        reaching: usize,
    },
}

/// The entries by the keys of their mutants.
pub(crate) struct Journal {
    entries: Mutex<HashMap<String, Entry>>,
    file: File,
}

impl Journal {
    /// Opens the file at `path`, and keeps the entries that `keep` accepts.
    pub(crate) fn open(path: &Path, keep: impl Fn(&Entry) -> bool) -> Result<Self> {
        let text = fs::read_to_string(path).unwrap_or_default();
        // A run that was interrupted can leave half a line.
        let mut entries: HashMap<String, Entry> =
            text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        entries.retain(|_, entry| keep(entry));
        let mut lines = String::new();
        for entry in &entries {
            lines += &(serde_json::to_string(&entry)? + "\n");
        }
        fs::write(path, lines)?;
        Ok(Self { entries: Mutex::new(entries), file: File::options().append(true).open(path)? })
    }

    pub(crate) fn get(&self, mutant: &Mutant) -> Option<Entry> {
        self.entries.lock().expect("no job panics").get(&mutant.key).cloned()
    }

    pub(crate) fn kill(&self, mutant: &Mutant) -> Option<Kill> {
        match self.get(mutant)? {
            Entry::Killed(kill) => Some(kill),
            _ => None,
        }
    }

    /// Whether the build with the switch has to leave the mutant out.
    pub(crate) fn is_left_out(&self, mutant: &Mutant) -> bool {
        self.get(mutant) == Some(Entry::Unviable)
            || self.entries.lock().expect("no job panics").contains_key(&switch_key(mutant))
    }

    pub(crate) fn set(&self, mutant: &Mutant, entry: Entry) -> Result<()> {
        let key =
            if entry == Entry::Unswitchable { switch_key(mutant) } else { mutant.key.clone() };
        let line = serde_json::to_string(&(&key, &entry))? + "\n";
        self.entries.lock().expect("no job panics").insert(key, entry);
        Ok((&self.file).write_all(line.as_bytes())?)
    }
}

/// Returns a second key, so that `Unswitchable` outlasts the result of the mutant's own build.
fn switch_key(mutant: &Mutant) -> String {
    format!("switch of {}", mutant.key)
}
