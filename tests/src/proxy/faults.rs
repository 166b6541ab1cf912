//! The faults that the proxy injects into commands and replies.

use std::fmt::Write as _;
use std::time::Duration;

use super::record::{begins_with, names_routine, text};

/// A fault of a single command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The command never arrives: the connection is cut instead of forwarding it.
    LoseRequest,
    /// The command is executed, but neither its reply nor any later one comes back on this connection,
    /// which stays open.
    Swallow,
    /// The command is executed, and the connection is cut instead of passing the reply on.
    SwallowAndCut,
    /// The command is executed, and the connection is cut after half of the reply's bytes.
    CutMidFrame,
    /// The command is executed, and its reply (and so all later ones) takes that much longer.
    Delay(Duration),
    /// The command is executed, and these bytes come back in place of its reply.
    Replace(Vec<u8>),
    /// The command is not executed, and these bytes come back.
    Answer(Vec<u8>),
    /// The command is not executed, and is refused as an unknown command.
    Unknown,
}

/// Returns a server's error reply to an unknown command.
pub(super) fn unknown(command: &[Vec<u8>]) -> Vec<u8> {
    let mut words = command.iter().map(|word| text(word));
    let name = words.next().unwrap_or_default();
    let mut reply = format!("-ERR unknown command '{name}', with args beginning with: ");
    for word in words {
        // Servers stop at 128 characters.
        if reply.len() > 128 {
            break;
        }
        let _ = write!(reply, "'{word}' ");
    }
    reply.push_str("\r\n");
    reply.into_bytes()
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    once: Vec<(String, Fault)>,
    always: Vec<(String, Fault)>,
    /// The fault of every command that has more than this number of bytes.
    pub(super) oversized: Option<(usize, Fault)>,
    pub(super) delay: Duration,
    pub(super) hold: bool,
    pub(super) black_hole: bool,
    pub(super) refuse: bool,
}

impl Faults {
    pub(super) fn once(&mut self, words: &str, fault: Fault) {
        self.once.push((words.into(), fault));
    }

    pub(super) fn always(&mut self, words: &str, fault: Fault) {
        // The latest fault of a command replaces earlier ones.
        self.always.retain(|(known, _)| !known.eq_ignore_ascii_case(words));
        self.always.push((words.into(), fault));
    }

    pub(super) fn allow(&mut self, words: &str) {
        self.once.retain(|(known, _)| !known.eq_ignore_ascii_case(words));
        self.always.retain(|(known, _)| !known.eq_ignore_ascii_case(words));
    }

    /// Returns the fault for this command; a fault set by `once` is consumed. A command that
    /// `is_routine` consumes only one that names it.
    pub(super) fn take_for(&mut self, command: &[Vec<u8>], is_routine: bool) -> Option<Fault> {
        let meets = |words: &str| {
            begins_with(command, words) && (!is_routine || names_routine(command, words))
        };
        if let Some(nth) = self.once.iter().position(|(words, _)| meets(words)) {
            return Some(self.once.remove(nth).1);
        }
        if let Some((limit, fault)) = &self.oversized
            && command.iter().map(Vec::len).sum::<usize>() > *limit
        {
            return Some(fault.clone());
        }
        let (_, fault) = self.always.iter().rfind(|(words, _)| begins_with(command, words))?;
        Some(fault.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(list: &[&str]) -> Vec<Vec<u8>> {
        list.iter().map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn command_fault_precedes_general_and_is_consumed() {
        let mut faults = Faults::default();
        faults.always("SET", Fault::Unknown);
        faults.once("set", Fault::Swallow);
        let set = words(&["SET", "k", "v"]);
        assert_eq!(faults.take_for(&words(&["GET", "k"]), false), None);
        assert_eq!(faults.take_for(&set, false), Some(Fault::Swallow));
        assert_eq!(faults.take_for(&set, false), Some(Fault::Unknown));
        faults.always("Set", Fault::LoseRequest);
        assert_eq!(faults.take_for(&set, false), Some(Fault::LoseRequest));
        faults.allow("SET");
        assert_eq!(faults.take_for(&set, false), None);
    }

    #[test]
    fn unknown_command_error_matches_the_servers() {
        let reply = unknown(&words(&["CAD", "k", "v"]));
        let text = "-ERR unknown command 'CAD', with args beginning with: 'k' 'v' \r\n";
        assert_eq!(String::from_utf8_lossy(&reply), text);
        assert!(unknown(&words(&["X", &"y".repeat(200), "no\r\nmore"])).ends_with(b"' \r\n"));
    }
}
