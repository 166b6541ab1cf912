//! The recorded commands of clients, and their round trips.

use std::fmt::{self, Write as _};
use std::time::Instant;

/// A command as the client sent it.
#[derive(Clone, Debug)]
pub struct Command {
    /// The connection, counted from 0 in the order of acceptance.
    pub connection: usize,
    /// The round trip that it belongs to, counted from 1 over all connections.
    pub round_trip: usize,
    /// Its words.
    pub words: Vec<Vec<u8>>,
    /// Whether the server got it: not if a fault kept it back.
    pub forwarded: bool,
    /// When it was received.
    pub at: Instant,
}

impl Command {
    /// Its first word, in capitals.
    #[must_use]
    pub fn name(&self) -> String {
        self.words.first().map_or_else(String::new, |word| text(word).to_ascii_uppercase())
    }

    /// Whether it begins with these words, in capitals or not: `"SET"`, `"CLIENT TRACKING"`.
    #[must_use]
    pub fn is(&self, words: &str) -> bool {
        begins_with(&self.words, words)
    }

    /// The number of releases or renewals that it has coalesced; 0 for any other command.
    #[must_use]
    pub fn coalesced(&self) -> usize {
        let [_, script, keys, rest @ ..] = &self.words[..] else { return 0 };
        if !self.is("EVAL") || !script.ends_with(b"table.concat(digits)\n") {
            return 0;
        }
        // A member has one key or one argument, or both.
        let keys = text(keys).parse().unwrap_or(0);
        keys.min(rest.len() - keys)
    }

    /// The number of calls of stored scripts that it is, or that it replaces.
    #[must_use]
    pub fn script_calls(&self) -> usize {
        if self.is("EVALSHA") { 1 } else { self.coalesced() }
    }
}

/// Its words with blanks between, bytes that are no text escaped.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (nth, word) in self.words.iter().enumerate() {
            if nth > 0 {
                f.write_char(' ')?;
            }
            f.write_str(&text(word))?;
        }
        Ok(())
    }
}

pub(super) fn text(word: &[u8]) -> String {
    let plain = str::from_utf8(word).is_ok_and(|word| !word.contains(char::is_control));
    if plain { String::from_utf8_lossy(word).into_owned() } else { word.escape_ascii().to_string() }
}

pub(super) fn begins_with(command: &[Vec<u8>], words: &str) -> bool {
    let mut rest = command.iter();
    words
        .split_whitespace()
        .all(|word| rest.next().is_some_and(|next| next.eq_ignore_ascii_case(word.as_bytes())))
}

/// Returns whether `command` is a question for replicas or about eviction that joins a pipeline
/// once a second. Which pipeline that is depends on the speed of the machine.
pub(super) fn is_routine(command: &[Vec<u8>], trip: Trip) -> bool {
    (trip == Trip::Work && begins_with(command, "INFO replication")) || needs_second_word(command)
}

fn needs_second_word(command: &[Vec<u8>]) -> bool {
    let is_record = |key: &Vec<u8>| text(key).contains("tairlock:replicas");
    ["INFO memory", "INFO stats"].iter().any(|words| begins_with(command, words))
        || (begins_with(command, "HMGET") && command.get(1).is_some_and(is_record))
}

/// Returns whether `words` name the routine `command`. One about eviction needs its section, and
/// the look at the record its key.
pub(super) fn names_routine(command: &[Vec<u8>], words: &str) -> bool {
    words.split_whitespace().count() > usize::from(needs_second_word(command))
}

/// What a connection has received since the last reply was passed on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trip {
    Nothing,
    /// The probes of an opening.
    Probes,
    Work,
}

impl Trip {
    pub(super) fn with(self, command: &[Vec<u8>]) -> Self {
        let is_probe = begins_with(command, "SET")
            && command.get(1).is_some_and(|key| text(key).contains("tairlock:probe:"));
        if is_probe || self == Self::Probes { Self::Probes } else { Self::Work }
    }
}

#[derive(Debug, Default)]
pub(super) struct Record {
    pub(super) commands: Vec<Command>,
    /// The commands for which [`is_routine`] holds.
    pub(super) routine: Vec<Command>,
    pub(super) round_trips: usize,
}

impl Record {
    pub(super) fn count(&self, words: &str) -> usize {
        let routine = self.routine.iter().filter(|it| names_routine(&it.words, words));
        self.commands.iter().chain(routine).filter(|command| command.is(words)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_matched_by_first_words() {
        let words: Vec<Vec<u8>> = ["client", "Tracking", "ON"].map(Into::into).into();
        for yes in ["CLIENT", "CLIENT TRACKING", "client tracking on", ""] {
            assert!(begins_with(&words, yes), "{yes:?}");
        }
        for no in ["TRACKING", "CLIEN", "CLIENT SETINFO", "CLIENT TRACKING ON BCAST"] {
            assert!(!begins_with(&words, no), "{no:?}");
        }
    }

    #[test]
    fn binary_command_bytes_are_escaped() {
        assert_eq!(text("größe".as_bytes()), "größe");
        assert_eq!(text(b"\xff\r\n"), r"\xff\r\n");
    }
}
