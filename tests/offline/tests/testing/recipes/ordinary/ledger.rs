//! The ledger that judges all programs and recipes.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

pub(super) const RIGHT: &str = "right";
pub(super) const WRONG: &str = "WRONG";
/// Stands for the error of a caller that has hung up, or whose instance has died.
pub(super) const NO_REPLY: &str = "no reply";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Harm {
    /// A job has had its effect again.
    Repeated,
    /// A job has had no effect, or its caller never got an answer, and no listing shows it.
    Lost,
    /// A job is listed with an unknown outcome, and needs a person.
    Unknown,
    /// A request began beside more others than the recipe's lock admits.
    Overlap,
    /// An instance's loop has ended without a signal.
    EndedLoop,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) effects: Vec<u64>,
    pub(crate) unknown: BTreeSet<u64>,
    pub(super) unanswered: Vec<u64>,
    /// The error with which the caller of a job has given up.
    pub(super) errors: BTreeMap<u64, String>,
    pub(super) overlaps: usize,
    pub(super) ended_loops: usize,
}

impl Ledger {
    /// Returns each harm that has occurred, with its count.
    pub(super) fn harms(&self, jobs: Range<u64>) -> Vec<(Harm, usize)> {
        let done = jobs.clone().filter(|job| self.effects.contains(job)).count();
        let unknown = self.unknown.range(jobs.start..).count();
        let open = jobs.filter(|job| !self.effects.contains(job) || self.unanswered.contains(job));
        let counts = [
            (Harm::Repeated, self.effects.len() - done),
            (Harm::Lost, open.filter(|job| !self.unknown.contains(job)).count()),
            (Harm::Unknown, unknown),
            (Harm::Overlap, self.overlaps),
            (Harm::EndedLoop, self.ended_loops),
        ];
        counts.into_iter().filter(|&(_, count)| count > 0).collect()
    }

    /// Returns [`RIGHT`] if each job has had its effect once. Otherwise it counts the jobs by their
    /// callers' errors, as in `1 Lost, 2 no reply`. What no error excuses is [`WRONG`].
    pub(super) fn cell(&self, jobs: Range<u64>) -> String {
        let mut counts = BTreeMap::<String, usize>::new();
        for job in jobs {
            let effects = self.effects.iter().filter(|it| **it == job).count();
            let outcome = match (effects, self.errors.get(&job).map(String::as_str)) {
                (2.., _) => format!("repeated ({WRONG})"),
                (0, None) => format!("lost ({WRONG})"),
                // That is what each further caller gets.
                _ if self.unknown.contains(&job) => "OutcomeUnknown".to_owned(),
                (1, None | Some(NO_REPLY)) => continue,
                (_, error) => error.unwrap().to_owned(),
            };
            *counts.entry(outcome).or_default() += 1;
        }
        counts.insert(format!("overlapping ({WRONG})"), self.overlaps);
        counts.insert(format!("loops ended ({WRONG})"), self.ended_loops);
        counts.retain(|_, count| *count > 0);
        let parts = Vec::from_iter(counts.iter().map(|(what, count)| format!("{count} {what}")));
        if parts.is_empty() { RIGHT.to_owned() } else { parts.join(", ") }
    }
}
