//! The server of the cases, whose scripts see a clock that stands still.

use std::{fs, panic::Location, time::Duration};

use tairlock_core::{
    dialect::{Capabilities, Command, Exchange, OpKind, Reply, coalesce},
    key::slot::{fence_key, queue_key, waiters_key},
    op::Op,
};

use super::{Case, Checked, ops::key};
use crate::differential::{
    LUA_FOLDER, Target,
    pipeline::Pipeline,
    sandbox::{EPOCH, Sandbox, Setting},
};

/// The way in which the client stores versioned values.
#[derive(Clone, Copy)]
pub(super) enum Form {
    Hashes,
    TairStrings,
}

/// A server, and the assertions about it.
///
/// In its texts, `$queue`, `$waiters` and `$fence` are the companions of the key `k`. `$now` is the
/// start of the clock, and `$past` and `$future` are 600 s away from it.
pub(in crate::differential) struct Session {
    pipeline: Pipeline<'static>,
    setting: Setting,
    pub(super) form: Form,
    /// Whether the server may be full, or deny a command.
    is_restricted: bool,
}

impl Session {
    pub(in crate::differential) fn start() -> Self {
        let pipeline = Pipeline::sandboxed(Target::with_all_scripts().dialects().remove(0));
        Self { pipeline, setting: Setting::default(), form: Form::Hashes, is_restricted: false }
    }

    pub(in crate::differential) const fn sandbox(&mut self) -> &mut Sandbox {
        self.pipeline.sandbox()
    }

    pub(in crate::differential) fn play(&mut self, case: Case) -> Checked {
        self.form = Form::Hashes;
        self.given(&[])?;
        case(self)
    }

    /// Begins again, on a healthy server that has only the data of `commands`.
    pub(super) fn given(&mut self, commands: &[&'static str]) -> Checked {
        if self.is_restricted {
            self.run("ACL SETUSER default +@all")?;
            self.run("CONFIG SET maxmemory 0")?;
            self.is_restricted = false;
        }
        self.setting = Setting { is_case: true, ..Setting::default() };
        self.run("FLUSHALL")?;
        commands.iter().try_for_each(|command| self.run(command).map(drop))
    }

    /// Sends a command, and returns its reply as words. Single quotes group an argument.
    pub(super) fn run(&mut self, line: &'static str) -> Result<String, String> {
        let (name, rest) = line.split_once(' ').unwrap_or((line, ""));
        let mut command = Command::new(name);
        for (nth, part) in expand(rest).split('\'').enumerate() {
            let words = if nth % 2 == 1 { vec![part] } else { part.split_whitespace().collect() };
            command = words.into_iter().fold(command, Command::arg);
        }
        self.send_plain(command)
    }

    pub(super) fn deny(&mut self, command: &str) -> Checked {
        self.is_restricted = true;
        let words = ["SETUSER", "default", &format!("-{command}")];
        self.send_plain(words.into_iter().fold(Command::new("ACL"), Command::arg)).map(drop)
    }

    pub(super) fn fill_memory(&mut self) -> Checked {
        self.is_restricted = true;
        self.run("CONFIG SET maxmemory 1").map(drop)
    }

    /// Gives scripts the replies of [`Setting::stubs`] in place of the server's.
    pub(super) fn stub(&mut self, stubs: &str) {
        stubs.clone_into(&mut self.setting.stubs);
    }

    /// Sets the scripts' clock to so many milliseconds after its start.
    pub(super) const fn set_clock(&mut self, millis: u64) {
        self.setting.millis = millis;
    }

    /// Executes `op`, and checks that the `Debug` form of its answer contains `expected`.
    #[track_caller]
    pub(super) fn answers(&mut self, op: &Op, expected: &str) -> Checked {
        self.answers_beside(op, None, expected)
    }

    /// As [`Self::answers`], with another client's command before the second round trip.
    #[track_caller]
    pub(super) fn answers_beside(
        &mut self,
        op: &Op,
        mut concurrent_write: Option<&'static str>,
        expected: &str,
    ) -> Checked {
        let capabilities = Capabilities::default();
        capabilities.set_coalescing(true);
        capabilities.force(OpKind::Release, "EVALSHA");
        capabilities.force(OpKind::Renew, "EVALSHA");
        if matches!(self.form, Form::Hashes) {
            capabilities.force(OpKind::Value, "EVALSHA");
        }
        self.sandbox().calls.clear();
        let mut exchange =
            Exchange::new(op, &capabilities).coalescing(Duration::MAX, Duration::ZERO);
        let answer = loop {
            let (batch, coalesced) = coalesce(exchange.next_batch());
            if let Some(answer) = exchange.on_replies(coalesced.expand(self.send(batch))) {
                break format!("{answer:?}");
            }
            if let Some(command) = concurrent_write.take() {
                self.run(command)?;
            }
        };
        verdict(answer.contains(&expand(expected)), expected, &answer)
    }

    /// Runs the script that consists of `files`, and checks its reply.
    #[track_caller]
    pub(super) fn script_returns(
        &mut self,
        files: &[&str],
        keys: &[&str],
        args: &[&str],
        expected: &str,
    ) -> Checked {
        let read = |file| fs::read_to_string(format!("{LUA_FOLDER}/{file}")).expect("a script");
        let source: String = files.iter().map(read).collect();
        let command = Command::new("EVAL").arg(source.as_str()).arg(keys.len() as u64);
        let command = keys.iter().chain(args).copied().fold(command, Command::arg);
        self.sandbox().calls.clear();
        let reply = words(&self.send(vec![command])[0]);
        verdict(reply == expected, expected, &reply)
    }

    /// Checks the reply to a command.
    #[track_caller]
    pub(super) fn reads(&mut self, command: &'static str, expected: &str) -> Checked {
        let reply = self.run(command)?;
        verdict(reply == expand(expected), expected, &reply)
    }

    /// Checks how many commands that begin with these words the last operation's scripts have sent.
    #[track_caller]
    pub(super) fn sent(&mut self, times: usize, words: &str) -> Checked {
        let head = expand(words) + " ";
        let calls = &self.sandbox().calls;
        let count = calls.iter().filter(|call| format!("{call} ").starts_with(&head)).count();
        verdict(count == times, &format!("{times} of {words}"), &calls.join("; "))
    }

    fn send_plain(&mut self, command: Command) -> Result<String, String> {
        match &self.pipeline.send(&vec![command])[0] {
            Reply::Error(error) => Err(format!("the server refuses a command of a case: {error}")),
            reply => Ok(words(reply)),
        }
    }

    fn send(&mut self, batch: Vec<Command>) -> Vec<Reply> {
        let wrap = |command| self.pipeline.sandbox().wrap(command, &self.setting);
        let batch = batch.into_iter().map(wrap).collect();
        let replies = self.pipeline.send(&batch);
        replies.into_iter().map(|reply| self.sandbox().take_report(0, reply)).collect()
    }
}

#[track_caller]
fn verdict(holds: bool, expected: &str, found: &str) -> Checked {
    let place = Location::caller();
    if holds { Ok(()) } else { Err(format!("{place}: expected {expected}, found {found}")) }
}

fn expand(text: &str) -> String {
    if !text.contains('$') {
        return text.to_owned();
    }
    let lock = key("k");
    let keys = [
        ("$queue", queue_key(&lock)),
        ("$waiters", waiters_key(&lock)),
        ("$fence", fence_key(&lock)),
    ];
    let times = [("$past", EPOCH - 600_000_000), ("$now", EPOCH), ("$future", EPOCH + 600_000_000)];
    let keys = keys.map(|(name, key)| (name, key.as_bytes().escape_ascii().to_string()));
    let times = times.map(|(name, time)| (name, time.to_string()));
    keys.iter().chain(&times).fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
}

fn words(reply: &Reply) -> String {
    match reply {
        Reply::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Array(parts) => Vec::from_iter(parts.iter().map(words)).join(" "),
        other => format!("{other:?}"),
    }
}
